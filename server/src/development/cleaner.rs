//! Removes the temporary directory of a `--dev` that was killed.
//!
//! A server cannot do that itself: it, or another server, may still be creating files. So a
//! separate process reads a pipe that `--dev` and all servers hold, and removes the directory when
//! the last of them has exited.

use std::io::{self, PipeWriter};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// The start of the name of a temporary directory.
pub(super) const PREFIX: &str = "zab-dev-";

/// The process that removes the directory. It is killed on drop.
#[derive(Debug)]
pub(super) struct Cleaner {
    process: Child,
    pipe: PipeWriter,
}

impl Cleaner {
    pub(super) fn start(directory: &Path) -> io::Result<Self> {
        let (reader, pipe) = io::pipe()?;
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("--dev-clean").arg(directory).process_group(0);
        let process = command.stdin(reader).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(Self { process, pipe })
    }

    /// Returns the standard output for a server, which keeps the directory while the server runs.
    pub(super) fn output(&self) -> io::Result<Stdio> {
        self.pipe.try_clone().map(Stdio::from)
    }
}

impl Drop for Cleaner {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// Waits for the end of standard input, and removes `directory` if `--dev` has created it.
pub(super) fn run(directory: &Path) -> io::Result<()> {
    if !directory.file_name().is_some_and(|name| name.as_bytes().starts_with(PREFIX.as_bytes())) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    io::copy(&mut io::stdin(), &mut io::sink())?;
    std::fs::remove_dir_all(directory)
}
