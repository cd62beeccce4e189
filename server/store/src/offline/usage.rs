//! Detects a server that is using its directories.

use std::fmt;
use std::fs::{self, TryLockError};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use super::directories::Directories;
use crate::directories::placement::LOCK_NAME;
use crate::disk::Dir;
use crate::error::{Error, Result};
use crate::log::segment;

/// The evidence that a server is running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Usage {
    /// A process holds the lock on this directory, as zab-server and a running repair do.
    Locked(PathBuf),
    /// A process writes to a log file. Apache ZooKeeper takes no lock.
    Writing {
        /// The id of the process.
        process: u32,
        /// The log file.
        path: PathBuf,
    },
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Locked(path) => write!(f, "a running server has locked {}", path.display()),
            Self::Writing { process, path } => {
                write!(f, "process {process} is writing to {}", path.display())
            }
        }
    }
}

/// Returns the evidence that a server uses the directories, if there is any. Creates no file.
///
/// Apache ZooKeeper is detected only on Linux, after its first write, and if this process may see
/// its open files.
///
/// # Errors
/// `Io` if a lock file cannot be checked.
pub fn usage(directories: &Directories) -> Result<Option<Usage>> {
    for dir in directories.distinct() {
        let directory = directories.path(*dir);
        let path = directory.join(LOCK_NAME);
        let file = match fs::File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            file => file.map_err(Error::io("open", &path))?,
        };
        // The lock is released at once, so that the server can start during a long check.
        match file.try_lock_shared() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(Some(Usage::Locked(directory.to_owned()))),
            Err(TryLockError::Error(source)) => return Err(Error::io("lock", &path)(source)),
        }
    }
    Ok(log_writer(directories.path(Dir::Log)))
}

fn log_writer(directory: &Path) -> Option<Usage> {
    let directory = fs::canonicalize(directory).ok()?;
    fs::read_dir("/proc").ok()?.flatten().find_map(|entry| {
        let process = entry.file_name().to_str()?.parse().ok()?;
        fs::read_dir(entry.path().join("fd")).ok()?.flatten().find_map(|descriptor| {
            let path = fs::read_link(descriptor.path()).ok()?;
            segment::zxid_of(path.strip_prefix(&directory).ok()?.to_str()?)?;
            // The link of a descriptor is writable if the file is open for writing.
            let is_writable = descriptor.metadata().ok()?.permissions().mode() & 0o200 != 0;
            is_writable.then_some(Usage::Writing { process, path })
        })
    })
}
