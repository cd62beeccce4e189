//! Recognizes the files that the store keeps for an administrator, and that no server reads.
//!
//! | Name | Kept by |
//! |---|---|
//! | `damaged-N.*` | a quarantine; see `recovery::quarantine` |
//! | `replaced-*`, `truncated-*`, `deleted-N.*` | a leader or a deletion; see `set_aside` |
//! | `apache-*` | a purge; see `apache_files` |
//! | `repair-backup.N` | `zab repair` |

use crate::files::BACKUP_PREFIX;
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
