//! The directory of `--dev`, which has a subdirectory for each server.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, bail, ensure};
use tempfile::TempDir;

use super::cleaner::Cleaner;

/// The most servers that `--dev` runs. Real ensembles have at most seven voters.
pub(super) const SERVERS_MAX: u16 = 9;

/// A directory that no other `--dev` uses.
#[derive(Debug)]
pub(super) enum Directory {
    /// It is removed on drop.
    Temporary(TempDir, Cleaner),
    /// The user has named it.
    Kept { path: PathBuf, _lock: File },
}

impl Directory {
    /// Creates and locks `kept`, or else creates a temporary directory.
    pub(super) fn open(kept: Option<&Path>) -> Result<Self> {
        let Some(path) = kept else {
            let private = fs::Permissions::from_mode(0o700);
            let created = tempfile::Builder::new()
                .prefix(super::cleaner::PREFIX)
                .permissions(private)
                .tempdir();
            let failed = "failed to create a temporary directory; set TMPDIR, or pass --dir";
            let created = created.context(failed)?;
            let cleaner = Cleaner::start(created.path()).context("failed to start a process")?;
            return Ok(Self::Temporary(created, cleaner));
        };
        let failed = || format!("failed to use {} for --dir", path.display());
        fs::create_dir_all(path).with_context(failed)?;
        let lock = File::create(path.join("zab-dev.lock")).with_context(failed)?;
        match lock.try_lock() {
            Ok(()) => Ok(Self::Kept { path: std::path::absolute(path)?, _lock: lock }),
            Err(TryLockError::WouldBlock) => bail!(
                "another `zab-server --dev` uses {}. Stop it, or pass another --dir",
                path.display()
            ),
            Err(TryLockError::Error(error)) => Err(error).with_context(failed),
        }
    }

    pub(super) fn path(&self) -> &Path {
        match self {
            Self::Temporary(directory, _) => directory.path(),
            Self::Kept { path, .. } => path,
        }
    }

    pub(super) fn is_temporary(&self) -> bool {
        matches!(self, Self::Temporary(..))
    }

    /// Returns the standard output for a server.
    pub(super) fn server_output(&self) -> io::Result<Stdio> {
        match self {
            Self::Temporary(_, cleaner) => cleaner.output(),
            Self::Kept { .. } => Ok(Stdio::null()),
        }
    }

    /// Returns the working directory of server `id`.
    pub(super) fn of_server(&self, id: u16) -> PathBuf {
        self.path().join(format!("server-{id}"))
    }

    /// Returns how many servers to run. The number cannot change, because new servers could
    /// outvote those that have the data.
    pub(super) fn server_count(&self, wanted: Option<u16>) -> Result<u16> {
        // The highest id counts, because a user may delete a server's directory to see it resync.
        let found = (1..=SERVERS_MAX).rfind(|id| self.of_server(*id).exists());
        let count = wanted.or(found).unwrap_or(1);
        let found = found.unwrap_or(count);
        ensure!(
            found == count,
            "{} was created with --servers {found}, not {count}. Pass that number or another --dir",
            self.path().display()
        );
        Ok(count)
    }
}
