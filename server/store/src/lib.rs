//! store: the transaction log, snapshots and epoch files, in the formats of Apache ZooKeeper 3.9.
//!
//! ```text
//! dataDir/myid                           the server id
//! dataDir/version-2/snapshot.<zxid>      the tree as of that transaction, also .gz or .snappy
//! dataDir/version-2/acceptedEpoch        the last epoch that the server accepted
//! dataDir/version-2/currentEpoch         the last epoch whose history the server adopted
//! dataDir/version-2/zab-ensemble         the ensemble id, once there is one
//! dataDir/version-2/zab-members          the membership, once it has changed
//! dataDir/version-2/zab-former-members   the membership before `--forget-ensemble`
//! dataDir/version-2/zab-session-key      the key and the mode of session passwords
//! dataDir/version-2/zab-standby          whether a standby follows, is detached or is promoted
//! dataDir/version-2/zab-tree-trust       whether the tree is a copy, doubted or wrong
//! dataLogDir/version-2/log.<zxid>        transactions, starting with that one
//! dataLogDir/version-2/prepared-log      the preallocated next log file
//! dataLogDir/version-2/zab-log           the log marker: the name of the newest log file
//! dataLogDir/version-2/zab-marker        a copy of the log marker
//! dataLogDir/version-2/zab-*-after-*     the last zxid before a log file that starts an epoch
//! dataLogDir/zab-links/*                 hard links to the closed log files that are needed
//! dataDir/version-2/zab-log-exists       records that the log marker must exist
//! dataDir/version-2/zab-started          the time of the last startup
//! dataDir/version-2/zab-set-aside        why damaged-* was quarantined; removed after a resync
//! dataDir/version-2/zab-repairing        the steps of an unfinished `zab repair`
//! dataDir/version-2/zab-restoring        marks an unfinished `zab restore`
//! dataDir/version-2/zab-restored         what `zab restore` has restored, until the first id
//! dataDir/version-2/zab-apache-files     the snapshots and logs that Apache ZooKeeper has left
//! dataDir/version-2/untrusted            marks a server that started empty, until it synchronizes
//! dataDir/version-2/zab-setting-aside    marks an unfinished quarantine
//! dataDir/version-2/zab-incarnation      tells this directory from one that has replaced it
//! dataDir/version-2/zab-checked          when and where the data was known to be no old copy
//! dataDir/version-2/zab-outdated-members a configured member list that is known to be outdated
//! dataLogDir/version-2/zab-owner         the id of the server that wrote a separate log
//! */version-2/zab.lock                   locked while a server uses the directory
//! */version-2/apache-*, damaged-*, ...   kept for an administrator; `kept_files` has the names
//! dataDir/copied-logs.<n>                redundant log files that were also in dataLogDir
//! ```
//!
//! One thread owns the [`Store`]. [`Maintenance`] and [`SnapshotWriter`] run concurrently on other
//! threads. Their I/O goes through the [`Disk`] trait, so a simulated disk can lose any unsynced
//! data.
//!
//! # Durability
//!
//! | Call | Durable when it returns |
//! |---|---|
//! | `append` | nothing |
//! | `sync` | everything appended, with one write and one `fdatasync` per batch |
//! | `save_epochs` | everything appended, then `acceptedEpoch`, then `currentEpoch` |
//! | `truncate` | removal of later snapshots, then of later transactions, newest first |
//! | `install_snapshot` | removal of later transactions, the snapshot, removal of all older files |
//! | `SnapshotWriter::write` | the snapshot, unless the history was truncated in the meantime |
//!
//! A crash between any two steps leaves a prefix of the appended transactions, which includes all
//! that were reported durable. The epoch files never claim more history than that prefix.
//!
//! The only defect that a crash can leave is a torn tail in the newest log file, which the next
//! startup truncates. Any other defect is damage, and the store refuses to open, reporting the file
//! and offset. Dropping transactions that may have been acknowledged is an administrator's
//! decision, unless other servers have them all (see [`quarantine_history`]).
//!
//! # Checksums
//!
//! Checksums cover every log record, the header of a log file, its durability watermark (stored
//! twice, in different pages), whole snapshots, and the epochs.
//!
//! They do not cover file names or the set of files. Nor can the store detect whether the newest
//! write before a power cut was durable, until the watermark after that write has reached the disk.

mod error;
mod options;

mod descriptors;
mod disk;

mod files;

mod small_files;
mod snapshots;

mod log;

mod apache_files;

mod directories;
pub mod formats;

mod set_aside;

mod empty_snapshot;
mod maintenance;
mod recovery;

mod deleted_files;
mod kept_files;

mod backup;
mod received_snapshot;

mod store;

pub mod offline;

pub use backup::fingerprint::{Fingerprint, InvalidFingerprint};
pub use backup::log_follower::{FollowError, LogFollower};
pub use backup::snapshot_export::{check_snapshot, newest_snapshot};
pub use deleted_files::{DeletedFiles, NotRestored};
pub use directories::os_disk::{FILE_MODE, OsDisk, volume_bytes};
pub use directories::{contents, placement, provenance, volume};
pub use disk::{Dir, Disk, File, FileId, LockState};
pub use empty_snapshot::trust_empty_snapshot;
pub use error::{ADVICE, Defect, Error, FORGET_COMMAND, Result};
pub use kept_files::unknown_files;
pub use log::needed_files::{EMPTIED_WAIT, OPEN_LOGS_MIN, open_logs_max};
pub use maintenance::retention::SNAPSHOTS_MIN;
pub use maintenance::spool_file::{SpoolFile, SpoolReader};
pub use maintenance::{Maintenance, Removed, SnapshotOutcome, SnapshotProgress, SnapshotWriter};
pub use options::{EmptyDir, Options};
pub use received_snapshot::{OfferedSnapshot, ReceivedSnapshot};
pub use recovery::quarantine::quarantine_history;
pub use recovery::{LoadTimes, Report, TornTail};
pub use small_files::ensemble_file::EnsembleId;
pub use small_files::members_file::SavedMembers;
pub use small_files::standby_file::StandbyState;
pub use snapshots::compression::Compression;
pub use store::{Recovered, Store};
