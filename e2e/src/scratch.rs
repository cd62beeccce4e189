//! Scratch directories, free ports and the download cache. All are safe for concurrent tests.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context as _, Result};
pub use testkit::process::last_lines;

/// A temporary directory. Dropping it removes the directory, unless the test is panicking.
#[derive(Debug)]
pub struct Scratch {
    path: PathBuf,
}

impl Scratch {
    /// Creates a new directory with `name` in its path. Several tests may use the same name.
    ///
    /// # Errors
    /// Fails if the directory cannot be created.
    pub fn new(name: &str) -> Result<Self> {
        static NEXT_NUMBER: AtomicUsize = AtomicUsize::new(0);
        let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
        let path = std::env::temp_dir().join(format!("zab-{name}-{}-{number}", std::process::id()));
        // An earlier process with the same id may have left this directory.
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path)?;
        Ok(Self { path: path.canonicalize()? })
    }

    /// Returns the path of the directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if std::thread::panicking() {
            show_logs(&self.path);
            eprintln!("the server directories are kept in {}", self.path.display());
        } else {
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// Prints the end of each `server.log` in `directory` and its direct subdirectories.
fn show_logs(directory: &Path) {
    let below = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    for directory in below.chain([directory.to_owned()]) {
        if let Ok(log) = fs::read_to_string(directory.join("server.log")) {
            eprintln!("--- {}\n{}", directory.display(), last_lines(&log, 40));
        }
    }
}

/// Returns the path of the entry `name` in the download cache, and an exclusive lock on it. The
/// lock excludes other threads and processes until the file is dropped.
///
/// # Errors
/// Fails if `HOME` is not set or the lock file cannot be created.
pub fn lock_cache_entry(name: &str) -> Result<(PathBuf, File)> {
    let home = std::env::var_os("HOME");
    let home = home.context("failed to locate the cache directory: HOME is not set")?;
    let cache = Path::new(&home).join(".cache/zab");
    fs::create_dir_all(&cache)?;
    let lock = File::create(cache.join(format!("{name}.lock")))?;
    lock.lock()?;
    Ok((cache.join(name), lock))
}

/// Returns a free loopback port. No two live processes get the same port, and none gets it twice.
#[must_use]
pub fn free_port() -> u16 {
    testkit::free_port(Ipv4Addr::LOCALHOST)
}
