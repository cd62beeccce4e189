//! Storage errors.

use std::io;
use std::path::{Path, PathBuf};

/// The result type of all file operations in this crate.
pub type Result<T> = std::result::Result<T, Error>;

/// The last sentence of every message about damaged files.
pub const ADVICE: &str = "Run `zab verify` on the data directory, and see docs/server/repair.md";

/// The command with which a server gives up its data and its ties to an ensemble.
pub const FORGET_COMMAND: &str = "`zab repair zoo.cfg --resync --forget-ensemble`";

/// The end of a message about files that a restore by file name, or a copy of a running server,
/// leaves behind.
pub(crate) const OLDER_COPY: &str = "This looks like an older copy of the log and the snapshots, or a \
    copy of a running server. If no other server has the later transactions and you accept their \
    loss, stop the server and run `zab repair zoo.cfg --truncate`";

/// What is wrong with some bytes, without a final period. The caller adds where they are from.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Defect(pub String);

/// A storage error. The messages are written for an administrator, and retrying never helps.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The operating system reported an error. After a failed write or sync, the contents of the
    /// disk are unknown, because the kernel drops the dirty pages. The store then rejects all
    /// further operations, and the process must exit.
    #[error("failed to {op} {}: {source}", path.display())]
    Io {
        /// The operation that failed, as a verb phrase.
        op: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error from the operating system.
        source: io::Error,
    },
    /// A file has damage that a crash cannot explain. Nothing was changed.
    #[error("{}. {ADVICE}", self.without_advice())]
    Corrupt {
        /// The damaged file.
        path: PathBuf,
        /// The offset of the damage, in bytes from the start of the file.
        offset: u64,
        /// What was found and what was expected, without a final period.
        what: String,
    },
    /// The files are individually intact but inconsistent with each other, or are in a format that
    /// this release cannot read. Nothing was changed.
    #[error("{}: {what}", path.display())]
    Refused {
        /// The file or directory that shows the problem.
        path: PathBuf,
        /// The problem and its remedy, without a final period.
        what: String,
    },
    /// A part of the history or an epoch is missing or implausible. Nothing was changed.
    #[error("{}. {ADVICE}", self.without_advice())]
    NeedsRepair {
        /// The file or directory that shows the problem.
        path: PathBuf,
        /// The problem, without a final period.
        what: String,
    },
    /// Another process uses a directory.
    #[error(
        "{}: the directory is locked by another process. Stop that process first",
        path.display()
    )]
    Locked {
        /// The directory.
        path: PathBuf,
    },
    /// An earlier operation failed, so the contents of the disk are unknown until the next startup.
    #[error(
        "storage is unusable until the server restarts, because an earlier operation failed: \
         {first}"
    )]
    Poisoned {
        /// The message of the first failure.
        first: String,
    },
}

impl Error {
    /// Whether the volume is full, or its quota is exhausted.
    pub(crate) fn is_storage_full(&self) -> bool {
        let Self::Io { source, .. } = self else { return false };
        matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }

    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::NotFound)
    }

    /// Returns a function that describes the failure of `op` on `path`.
    pub(crate) fn io(op: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { op, path: path.to_owned(), source }
    }

    /// Returns the message without [`ADVICE`], for the commands that the advice names.
    #[must_use]
    pub fn without_advice(&self) -> String {
        match self {
            Self::Corrupt { path, offset, what } => {
                format!("{} is damaged at offset {offset}: {what}", path.display())
            }
            Self::NeedsRepair { path, what } => format!("{}: {what}", path.display()),
            Self::Io { .. }
            | Self::Refused { .. }
            | Self::Locked { .. }
            | Self::Poisoned { .. } => self.to_string(),
        }
    }

    /// Whether a later start may succeed although no administrator has changed the files, their
    /// permissions or the configuration.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        use io::ErrorKind::{
            AlreadyExists, IsADirectory, NotADirectory, NotFound, PermissionDenied,
            ReadOnlyFilesystem,
        };
        match self {
            Self::Io { source, .. } => {
                let wrong_path = [NotFound, AlreadyExists, NotADirectory, IsADirectory];
                let denied = [PermissionDenied, ReadOnlyFilesystem];
                !wrong_path.contains(&source.kind()) && !denied.contains(&source.kind())
            }
            Self::Locked { .. } | Self::Poisoned { .. } => true,
            Self::Corrupt { .. } | Self::Refused { .. } | Self::NeedsRepair { .. } => false,
        }
    }
}
