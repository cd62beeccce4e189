//! Checks that the store's files are in the configured directories, and identifies those files by
//! name.
//!
//! Missing directories are created at startup, so a wrong `dataDir` or `dataLogDir` looks like a
//! new server. That server would serve incomplete data and accept writes. Files in an unexpected
//! directory reveal the mistake (ZOOKEEPER-2967).

use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use zab::Zxid;

use crate::apache_files;
use crate::error::{Error, Result};
use crate::files::UNFINISHED_COPY;
use crate::log::epoch_boundary::{self, EpochBoundary};
use crate::log::stray_logs::{self, Comparison};
use crate::log::{log_marker, segment, txn_log};
use crate::small_files::{ensemble_file, epoch_file, members_file, passwords_file, start_stamp};
use crate::snapshots::snapshot_file;

/// The subdirectory that holds the store's files. Apache ZooKeeper names it after the format
/// version.
pub const VERSION_DIR: &str = "version-2";

/// The file that a server locks while it uses a directory. Apache ZooKeeper ignores it.
pub const LOCK_NAME: &str = "zab.lock";

/// The file that marks a server that started without data and has not yet adopted a leader's
/// history.
pub(crate) const UNTRUSTED: &str = "untrusted";

/// The file that exists while the files of a damaged history are being renamed.
pub(crate) const QUARANTINE_PENDING: &str = "zab-setting-aside";

/// The file that exists from a completed quarantine until the server adopts a leader's history. The
/// server does not vote while it exists, regardless of any setting.
pub(crate) const QUARANTINED: &str = "zab-set-aside";

/// The file that lists the steps of a repair until all of them are done.
pub(crate) const REPAIRING: &str = "zab-repairing";

/// The file that exists until `zab restore` has written all other files.
pub const RESTORING: &str = "zab-restoring";

/// The file in which `zab restore` records what it has restored. A server that gets such data from
/// its leader writes only the first line, which has the epoch. Storing an ensemble id removes it.
pub const RESTORED: &str = "zab-restored";

/// The file that holds the directory's [`Incarnation`](crate::directories::volume::Incarnation).
pub const INCARNATION: &str = "zab-incarnation";

/// The file with a configured member list that shares no address with the stored members, but
/// belongs to the same ensemble.
pub const OUTDATED_MEMBERS: &str = "zab-outdated-members";

/// The name that `--forget-ensemble` gives to the file with the stored members.
pub(crate) const FORMER_MEMBERS: &str = "zab-former-members";

/// The file that records when, and in which pod, the data was last known not to be an old copy.
pub const CHECKED: &str = "zab-checked";

/// The file in a separate log directory that holds the id of the server that wrote the log.
pub(crate) const OWNER: &str = "zab-owner";

/// The store's files in `version-2` that are not named after a zxid.
pub(crate) const NAMES: &[&str] = &[
    apache_files::NAMES_FILE,
    ensemble_file::NAME,
    members_file::NAME,
    passwords_file::NAME,
    crate::small_files::standby_file::NAME,
    crate::small_files::trust_file::NAME,
    epoch_file::ACCEPTED,
    epoch_file::CURRENT,
    log_marker::MARKER,
    log_marker::SECOND_MARKER,
    log_marker::MARKER_REQUIRED,
    start_stamp::NAME,
    txn_log::PREPARED,
    UNTRUSTED,
    QUARANTINE_PENDING,
    QUARANTINED,
    REPAIRING,
    RESTORING,
    RESTORED,
    INCARNATION,
    OUTDATED_MEMBERS,
    FORMER_MEMBERS,
    CHECKED,
    OWNER,
    LOCK_NAME,
];

/// Whether a file with this name in `version-2` belongs to zab-server or Apache ZooKeeper. The
/// store modifies no other file.
#[must_use]
pub fn is_store_file(name: &str) -> bool {
    let is_final_name = |name: &str| {
        NAMES.contains(&name) || zxid_of(name).is_some() || EpochBoundary::parse(name).is_some()
    };
    is_final_name(name)
        || name == UNFINISHED_COPY
        || name.strip_suffix(TEMPORARY).is_some_and(|name| is_unfinished(name, is_final_name))
}

/// Whether a running server restores this small file after another program has deleted it.
pub(crate) fn is_restorable(name: &str) -> bool {
    // The creation time of `CHECKED` is a part of its meaning. Deleting `QUARANTINE_PENDING`
    // cancels a resync. The other two have no data.
    let is_excluded = [CHECKED, QUARANTINE_PENDING, LOCK_NAME, txn_log::PREPARED].contains(&name);
    (NAMES.contains(&name) && !is_excluded) || EpochBoundary::parse(name).is_some()
}

/// Whether this is the name of an unfinished store file.
pub(crate) fn is_temporary(name: &str) -> bool {
    name.ends_with(TEMPORARY) && is_store_file(name)
}

/// The suffix of a file that is still being written.
pub(crate) const TEMPORARY: &str = ".tmp";

fn is_unfinished(name: &str, is_final_name: impl Fn(&str) -> bool) -> bool {
    let snapshot = name.strip_prefix("new-").or_else(|| name.strip_prefix("received-"));
    is_final_name(name)
        || snapshot.and_then(snapshot_file::zxid_of).is_some()
        || name == txn_log::FALLBACK
}

/// Refuses directories that hold files which belong elsewhere. Changes nothing and creates no
/// directory.
///
/// # Errors
/// `Refused`, with both locations and the remedy. `Io` if an existing directory cannot be read.
pub fn check(data_dir: &Path, log_dir: &Path) -> Result<()> {
    let (data, log) = (data_dir.join(VERSION_DIR), log_dir.join(VERSION_DIR));
    let compare = |stray: &Path| {
        stray_logs::compare(stray, &log, HistoryFiles::find(&data)?.newest_snapshot())
    };
    for (key, directory) in [("dataDir", data_dir), ("dataLogDir", log_dir)] {
        let (inner, here) = (directory.join(VERSION_DIR), HistoryFiles::find(directory)?);
        if let Some(found) = here.any()
            && !(here.has_no_newer_state_than(&HistoryFiles::find(&inner)?)
                && (here.log.is_none() || compare(directory)? == Comparison::Redundant))
        {
            let advice = match directory.parent() {
                Some(parent) if directory.ends_with(VERSION_DIR) => {
                    format!("Set {key} to {}, without {VERSION_DIR}", parent.display())
                }
                _ => format!(
                    "Move the files there without overwriting any, or set {key} to the directory \
                     that contains {VERSION_DIR}"
                ),
            };
            let inner = inner.display();
            return refuse(
                directory,
                format!(
                    "found {found} in this directory, but with this {key} the server reads it \
                     from {inner}. {advice}"
                ),
            );
        }
    }
    if is_same(&data, &log) { Ok(()) } else { check_separate(data_dir, log_dir) }
}

/// Refuses a directory without [`VERSION_DIR`], for a server that must not create it.
///
/// # Errors
/// `Refused` if it is missing.
pub fn require_existing(directory: &Path) -> Result<()> {
    let inner = directory.join(VERSION_DIR);
    if inner.exists() {
        return Ok(());
    }
    let what = "this directory is missing, and datadir.autocreate is false. Mount the volume, or \
                create the directory for a new server";
    refuse(&inner, what.to_owned())
}

/// Refuses log files in `data_dir`, and snapshots or epochs in `log_dir`. The two must differ.
fn check_separate(data_dir: &Path, log_dir: &Path) -> Result<()> {
    let (data, log) = (data_dir.join(VERSION_DIR), log_dir.join(VERSION_DIR));
    let (in_data, in_log) = (HistoryFiles::find(&data)?, HistoryFiles::find(&log)?);
    let (data_dir, log_dir) = (data_dir.display(), log_dir.display());
    let (snapshots, logs) = (data.display(), log.display());
    let stray = match &in_data.log {
        Some(file) => Some((file, stray_logs::compare(&data, &log, in_data.newest_snapshot())?)),
        None => None,
    };
    match (stray, in_log.state()) {
        (Some((file, _)), Some(state)) if in_data.state().is_none() && in_log.log.is_none() => {
            refuse(
                &data,
                format!(
                    "found the log ({file}) in this directory and the snapshots ({state}) in \
                     {logs}, so dataDir={data_dir} and dataLogDir={log_dir} are swapped. Exchange \
                     the two settings"
                ),
            )
        }
        (Some((file, comparison)), _) if comparison != Comparison::Redundant => refuse(
            &data,
            format!(
                "found {file} in this directory, but with dataLogDir={log_dir} the server reads \
                 the log from {logs}. {}",
                stray_log_advice(comparison, &data, &log)
            ),
        ),
        (_, Some(state)) if !in_log.has_no_newer_state_than(&in_data) => refuse(
            &log,
            format!(
                "found {state} in this directory, but with dataDir={data_dir} the server reads \
                 snapshots and epochs from {snapshots}, and would start with outdated data or \
                 none. Move all snapshot.* files, {}, {} and {UNTRUSTED} to {snapshots}, and myid \
                 to {data_dir}, after backing up any file of the same name. If all data belongs \
                 in {log_dir}, set dataDir to that instead",
                epoch_file::ACCEPTED,
                epoch_file::CURRENT,
            ),
        ),
        _ => Ok(()),
    }
}

/// Returns the remedy for log files in `data` that hold transactions which the log in `log` lacks.
fn stray_log_advice(comparison: Comparison, data: &Path, log: &Path) -> String {
    let (data, log) = (data.display(), log.display());
    let files =
        format!("all log.* files, {} and {}", log_marker::MARKER, epoch_boundary::NAME_PATTERN);
    match comparison {
        Comparison::Redundant | Comparison::Disjoint => format!(
            "That log lacks the transactions in {data}. Move {files} (where present) to {log} \
             without overwriting any file. If dataLogDir has no log, you can remove that setting \
             instead"
        ),
        Comparison::Longer(zxid) => format!(
            "That log is an incomplete copy: it lacks transaction {zxid}. Move {files} from {log} \
             to a backup directory, and then move the corresponding files from {data} to {log}"
        ),
        Comparison::Diverged(zxid) => format!(
            "The two logs diverge at transaction {zxid}, and each has transactions that the other \
             lacks. Do not copy one over the other. Back up both directories. If this server last \
             ran with this dataLogDir, move {files} from {data} to a backup directory. If it last \
             ran without dataLogDir, move those files from {log} to a backup directory, and then \
             move them from {data} to {log}"
        ),
    }
}

/// Moves the log files in `data_dir` to a directory that no server reads, and returns that
/// directory. Call it only with both directories locked, and after [`check`] has found the files
/// redundant.
///
/// If the files stayed, they would be mistaken for the whole log once `dataLogDir` is removed from
/// the configuration.
pub(crate) fn quarantine_copied_logs(data_dir: &Path, log_dir: &Path) -> Result<Option<PathBuf>> {
    let (data, log) = (data_dir.join(VERSION_DIR), log_dir.join(VERSION_DIR));
    if is_same(&data, &log) || HistoryFiles::find(&data)?.log.is_none() {
        return Ok(None);
    }
    let names = stray_logs::names(&data)?;
    let boundaries = names.iter().filter(|name| EpochBoundary::parse(name).is_some());
    let metadata =
        Vec::from_iter(boundaries.chain(names.iter().filter(|name| *name == log_marker::MARKER)));
    let is_log = |name: &&String| {
        segment::zxid_of(name).is_some() && has_expected_header(&data.join(name), name)
    };
    let mut candidates = (1_u64..).map(|nth| data_dir.join(format!("copied-logs.{nth}")));
    let destination =
        candidates.find(|candidate| !candidate.exists()).expect("some numeric suffix is unused");
    let sync = |path: &Path| fs::File::open(path)?.sync_all();
    let move_files = || {
        // A recent copy may not be durable yet.
        for entry in fs::read_dir(&log)? {
            let path = entry?.path();
            if path.is_file() {
                sync(&path)?;
            }
        }
        // A copy of only log.* lacks the marker and the epoch boundary files.
        if !log.join(log_marker::MARKER).exists() {
            for name in &metadata {
                let temporary = log.join(format!("{name}{TEMPORARY}"));
                fs::copy(data.join(name), &temporary)?;
                sync(&temporary)?;
                fs::rename(temporary, log.join(name))?;
            }
        }
        sync(&log)?;
        fs::create_dir(&destination)?;
        // Move the log files last, so that the next startup finishes an interrupted move.
        for name in metadata.iter().copied().chain(names.iter().filter(is_log)) {
            fs::rename(data.join(name), destination.join(name))?;
        }
        [&destination, data_dir, &data].into_iter().try_for_each(sync)
    };
    move_files().map_err(|source| Error::Io {
        op: "move copied logs to",
        path: destination.clone(),
        source,
    })?;
    Ok(Some(destination))
}

/// Whether there is a non-initial snapshot but no log, in a directory that zab-server has never
/// used.
///
/// This is normal for a server that has just received its first snapshot from a leader. It also
/// happens if the log is in a directory that is not configured. Only an administrator can
/// distinguish the two cases.
///
/// # Errors
/// `Io` if an existing directory cannot be read.
pub fn lacks_log(data_dir: &Path, log_dir: &Path) -> Result<bool> {
    let (data, log) = (data_dir.join(VERSION_DIR), log_dir.join(VERSION_DIR));
    let is_known = [log_marker::MARKER_REQUIRED, RESTORED].iter().any(|it| data.join(it).exists());
    if is_known || HistoryFiles::find(&log)?.log.is_some() {
        return Ok(false);
    }
    Ok(HistoryFiles::find(&data)?.newest_snapshot() > Some(Zxid::ZERO))
}

/// Returns the newest snapshot that is directly in `directory`.
pub(crate) fn snapshot_in(directory: &Path) -> Option<PathBuf> {
    Some(directory.join(HistoryFiles::find(directory).ok()?.snapshot?))
}

/// The newest history file of each kind in one directory.
#[derive(Debug, Default)]
struct HistoryFiles {
    log: Option<String>,
    snapshot: Option<String>,
    epoch: Option<String>,
}

impl HistoryFiles {
    fn find(directory: &Path) -> Result<Self> {
        let mut found = Self::default();
        let fail = |source| Error::Io { op: "list", path: directory.to_owned(), source };
        let entries = match fs::read_dir(directory) {
            Ok(entries) => entries,
            // Creating the directory later reports whatever is in the way.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(found),
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => return Ok(found),
            Err(error) => return Err(fail(error)),
        };
        for entry in entries {
            let entry = entry.map_err(fail)?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            let kind = if segment::zxid_of(&name).is_some() {
                &mut found.log
            } else if snapshot_file::zxid_of(&name).is_some() {
                &mut found.snapshot
            } else if [epoch_file::ACCEPTED, epoch_file::CURRENT, UNTRUSTED].contains(&&*name) {
                &mut found.epoch
            } else {
                continue;
            };
            // Keep the newest file of each kind, for comparisons and error messages.
            let is_newer = |it: &String| (zxid_of(it), it) < (zxid_of(&name), &name);
            if kind.as_ref().is_none_or(is_newer) && has_expected_header(&entry.path(), &name) {
                *kind = Some(name);
            }
        }
        Ok(found)
    }

    /// Returns a file that belongs in `dataDir`: a snapshot or an epoch file.
    fn state(&self) -> Option<&str> {
        self.snapshot.as_deref().or(self.epoch.as_deref())
    }

    fn any(&self) -> Option<&str> {
        self.log.as_deref().or(self.state())
    }

    fn newest_snapshot(&self) -> Option<Zxid> {
        self.snapshot.as_deref().and_then(zxid_of)
    }

    /// Whether any snapshots and epochs in this directory are mere leftovers of a copy, because
    /// `whole` has epoch files too and an equal or newer snapshot.
    fn has_no_newer_state_than(&self, whole: &Self) -> bool {
        (self.epoch.is_none() || whole.epoch.is_some())
            && self.newest_snapshot() <= whole.newest_snapshot()
    }
}

/// Returns the zxid in the name of a snapshot or log file.
fn zxid_of(name: &str) -> Option<Zxid> {
    snapshot_file::zxid_of(name).or_else(|| segment::zxid_of(name))
}

/// Whether a file starts with the magic number that its name implies. Another application's log may
/// also be named `log.1`, and a file without a header holds no data.
fn has_expected_header(path: &Path, name: &str) -> bool {
    let mut first = [0; 4];
    let is_file = path.is_file();
    let mut begins_with = |magic: &[u8; 4]| {
        is_file
            && fs::File::open(path).and_then(|mut file| file.read_exact(&mut first)).is_ok()
            && first == *magic
    };
    if segment::zxid_of(name).is_some() {
        begins_with(&segment::MAGIC)
    } else if snapshot_file::is_plain(name) {
        begins_with(snapshot_file::MAGIC)
    } else {
        is_file
    }
}

pub(crate) fn is_same(one: &Path, other: &Path) -> bool {
    match (fs::canonicalize(one), fs::canonicalize(other)) {
        (Ok(one), Ok(other)) => one == other,
        _ => one == other,
    }
}

fn refuse(path: &Path, what: String) -> Result<()> {
    Err(Error::Refused { path: path.to_owned(), what })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documentation_of_the_crate_lists_every_file() {
        for name in NAMES {
            assert!(include_str!("../lib.rs").contains(&format!("/version-2/{name} ")), "{name}");
        }
    }

    #[test]
    fn store_files_are_recognized_by_name() {
        for name in [
            "log.1f",
            "snapshot.0",
            "snapshot.1f.gz",
            "acceptedEpoch",
            "currentEpoch.tmp",
            "prepared-log",
            "prepared-log.tmp",
            "prepared-log.hurried.tmp",
            "new-snapshot.1f.tmp",
            "received-snapshot.0.tmp",
            "zab-log",
            "zab-log-exists",
            "zab.lock",
            "untrusted",
        ] {
            assert!(is_store_file(name), "{name}");
            assert_eq!(is_temporary(name), name.ends_with(".tmp"), "{name}");
        }
        for name in [
            "lost+found",
            ".snapshot",
            "log",
            "log.",
            "log.old",
            "notes.tmp",
            "snapshot.1f.bak",
            "myid",
        ] {
            assert!(!is_store_file(name) && !is_temporary(name), "{name}");
        }
    }
}
