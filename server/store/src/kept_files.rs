//! Recognizes the files that the store keeps for an administrator, and that no server reads.
//!
//! | Name | Kept by |
//! |---|---|
//! | `damaged-N.*` | a quarantine; see `recovery::quarantine` |
//! | `replaced-*`, `truncated-*`, `deleted-N.*` | a leader or a deletion; see `set_aside` |
//! | `apache-*` | a purge; see `apache_files` |
//! | `repair-backup.N` | `zab repair` |

use std::fs;
use std::path::{Path, PathBuf};

use crate::directories::placement::{VERSION_DIR, is_same, is_store_file, snapshot_in};
use crate::files::BACKUP_PREFIX;
use crate::log::hard_links;
use crate::recovery::quarantine;
use crate::{apache_files, set_aside};

/// Whether an entry of `version-2` has one of these names.
pub(crate) fn is_kept(name: &str) -> bool {
    let is_repair_backup =
        name.strip_prefix(BACKUP_PREFIX).is_some_and(|it| it.parse::<u64>().is_ok());
    is_repair_backup || is_own_history(name) || apache_files::is_renamed(name)
}

/// Whether the file is a part of a history that this server once had.
pub(crate) fn is_own_history(name: &str) -> bool {
    quarantine::original_name(name).is_some_and(quarantine::is_history_file)
        || set_aside::is_set_aside(name)
}

/// Returns the entries of both directories that belong to neither zab-server nor Apache ZooKeeper.
/// The store leaves them untouched.
#[must_use]
pub fn unknown_files(data_dir: &Path, log_dir: &Path) -> Vec<PathBuf> {
    let (data, log) = (data_dir.join(VERSION_DIR), log_dir.join(VERSION_DIR));
    let directories = if is_same(&data, &log) { vec![data] } else { vec![data, log] };
    let mut unknown = Vec::new();
    for entry in directories.iter().filter_map(|it| fs::read_dir(it).ok()).flatten().flatten() {
        let path = entry.path();
        let is_known = |name: &str| {
            (is_store_file(name) && path.is_file()) || is_kept(name) || name == hard_links::INSIDE
        };
        if !entry.file_name().to_str().is_some_and(is_known) {
            unknown.push(path);
        }
    }
    // Include snapshot copies that were left next to `version-2`.
    unknown.extend([data_dir, log_dir].into_iter().filter_map(snapshot_in));
    unknown.sort();
    unknown.dedup();
    unknown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_files_are_not_unknown() {
        let home = tempfile::tempdir().unwrap();
        let directory = home.path().join(VERSION_DIR);
        fs::create_dir_all(directory.join("repair-backup.1")).unwrap();
        for prefix in ["damaged-1.", "replaced-9.", "truncated-9.", "deleted-1.", "apache-", "my-"]
        {
            fs::write(directory.join(format!("{prefix}log.1")), "").unwrap();
        }
        assert_eq!(unknown_files(home.path(), home.path()), [directory.join("my-log.1")]);
    }
}
