//! Sends the log and the audit log to files of a limited size, if variables name such files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::num::NonZeroUsize;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::OnceLock;

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use crate::logging::journal::{self, Stderr};
use crate::logging::log_limit::AUDIT_TARGET;

pub(super) const LOG_FILE: &str = "ZAB_LOG_FILE";
pub(super) const AUDIT_FILE: &str = "ZAB_AUDIT_LOG_FILE";

/// With the default count, each log stays below 1 GiB.
const DEFAULT_BYTES: usize = 64 << 20;
/// Apache ZooKeeper keeps as many old files of its audit log.
const DEFAULT_COUNT: usize = 10;

/// An archive is `NAME.zab-000001`. logrotate renames and overwrites `NAME.1`, and with `dateext`
/// also names with a date.
const ARCHIVE_PREFIX: &str = "zab-";

static LOG: OnceLock<LogFile> = OnceLock::new();
static AUDIT: OnceLock<LogFile> = OnceLock::new();

/// A variable whose value cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("environment variable {0}: {1}")]
pub struct Error(&'static str, String);

/// Returns the size of a full file, and the number of old files to keep.
///
/// # Errors
/// If one of them is invalid.
pub fn limits(environment: &BTreeMap<String, String>) -> Result<(u64, usize), Error> {
    let number =
        |name: &'static str, default| match environment.get(name).filter(|it| !it.is_empty()) {
            None => Ok(default),
            Some(text) => (text.parse().map(NonZeroUsize::get))
                .map_err(|_| Error(name, format!("expected a positive number, found {text:?}"))),
        };
    let bytes_max = number("ZAB_LOG_FILE_BYTES", DEFAULT_BYTES)? as u64;
    let count = number("ZAB_LOG_FILE_COUNT", DEFAULT_COUNT)?;
    Ok((bytes_max, count))
}

/// Sends all further lines to their files. Only a server calls this, and not a command such as
/// `--status`.
///
/// # Errors
/// If a limit is invalid, or a file cannot be opened.
pub fn start(environment: &BTreeMap<String, String>, is_audited: bool) -> Result<(), Error> {
    let variable = |name: &str| environment.get(name).filter(|it| !it.is_empty());
    let (bytes_max, count) = limits(environment)?;
    for (name, slot, is_used) in [(AUDIT_FILE, &AUDIT, is_audited), (LOG_FILE, &LOG, true)] {
        let Some(path) = variable(name).filter(|_| is_used) else { continue };
        let failed = |error| Error(name, format!("failed to open {path}: {error}"));
        let file = LogFile { path: std::path::absolute(path).map_err(failed)?, bytes_max, count };
        file.open().map_err(failed)?;
        slot.get_or_init(|| file);
    }
    if let Some(file) = LOG.get() {
        // Standard error may be a file that a rotation has deleted.
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let _ = file.open().and_then(|mut file| writeln!(file, "{panic}"));
            usual(panic);
        }));
    }
    Ok(())
}

/// Repeats a logged error on standard error, unless the log already goes there.
pub fn repeat_error(message: &str) {
    let Some(log) = LOG.get() else { return };
    let id = |it: io::Result<fs::Metadata>| it.ok().map(|it| (it.dev(), it.ino()));
    if id(log.path.metadata()) != id(journal::stderr_metadata()) {
        journal::print_error(&format!("zab-server: {message}"));
    }
}

#[derive(Debug)]
struct LogFile {
    path: PathBuf,
    bytes_max: u64,
    /// The number of old files to keep.
    count: usize,
}

impl LogFile {
    fn open(&self) -> io::Result<File> {
        File::options().create(true).append(true).open(&self.path)
    }

    /// Opens the file for each line, because logrotate or a second server may have renamed it.
    fn append(&self, line: &[u8]) -> io::Result<()> {
        let mut file = self.open()?;
        file.write_all(line)?;
        let is_full = |it: io::Result<fs::Metadata>| it.is_ok_and(|it| it.len() >= self.bytes_max);
        // The lock and the second check let only one thread or process rotate a file.
        if is_full(file.metadata())
            && file.try_lock().is_ok()
            && is_full(self.path.symlink_metadata())
            && let Err(error) = self.rotate()
        {
            writeln!(file, "failed to rotate {}: {error}", self.path.display())?;
        }
        Ok(())
    }

    /// Renames the file to the archive with the next number, and deletes the oldest archives.
    fn rotate(&self) -> io::Result<()> {
        let numbers = self.archive_numbers()?;
        let permissions = self.path.metadata()?.permissions();
        let next = numbers.last().map_or(1, |it| it.saturating_add(1));
        fs::rename(&self.path, self.archive(next))?;
        self.open()?.set_permissions(permissions)?;
        let older = numbers.iter().rev().map(|it| self.archive(*it)).filter(|it| it.exists());
        older.skip(self.count - 1).try_for_each(fs::remove_file)
    }

    /// The padding lets the names sort by age.
    fn archive(&self, number: u64) -> PathBuf {
        self.path.with_added_extension(format!("{ARCHIVE_PREFIX}{number:06}"))
    }

    /// Returns the numbers in use. They include those of archives to which another program has
    /// added an extension such as `.gz`, because it would overwrite them if a number were reused.
    fn archive_numbers(&self) -> io::Result<BTreeSet<u64>> {
        let prefix = self.path.with_added_extension(ARCHIVE_PREFIX);
        let prefix = prefix.to_string_lossy();
        let entries = fs::read_dir(self.path.parent().unwrap_or(&self.path))?.flatten();
        let numbers = entries.filter_map(|entry| {
            entry.path().to_string_lossy().strip_prefix(&*prefix)?.split('.').next()?.parse().ok()
        });
        Ok(numbers.collect())
    }
}

/// Chooses the destination of each line.
#[derive(Debug)]
pub(super) struct Router;

/// A file, and standard error for the lines that have no file or cannot be written to it.
#[derive(Debug)]
pub(super) struct Destination(Option<&'static LogFile>, Stderr);

impl MakeWriter<'_> for Router {
    type Writer = Destination;

    fn make_writer(&self) -> Destination {
        Destination(LOG.get(), Stderr(Level::INFO))
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Destination {
        let audit = AUDIT.get().filter(|_| event.target() == AUDIT_TARGET);
        Destination(audit.or(LOG.get()), Stderr(*event.level()))
    }
}

impl Write for Destination {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match self.0.map(|file| file.append(line)) {
            Some(Ok(())) => Ok(line.len()),
            _ => self.1.write(line),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
