//! Finds and deletes the files that repairs, quarantines, synchronizations and purges have kept.

use std::fs;
use std::path::{Path, PathBuf};

use super::directories::Directories;
use crate::directories::placement::{QUARANTINE_PENDING, QUARANTINED, REPAIRING};
use crate::disk::Dir;
use crate::error::{Error, Result};
use crate::kept_files::is_kept;

/// The quarantined files and backup directories of a server.
#[derive(Debug)]
pub struct Backups {
    /// The paths, with the size of each in bytes.
    pub paths: Vec<(PathBuf, u64)>,
    directories: Directories,
}

impl Backups {
    /// Lists the backups. The server may be running.
    ///
    /// # Errors
    /// `Refused` if a resync or a repair is unfinished. `Io` if a directory cannot be read.
    pub fn find(directories: &Directories) -> Result<Self> {
        check_unneeded(directories)?;
        let mut paths = Vec::new();
        for dir in directories.distinct() {
            for path in entries(directories.path(*dir))? {
                if is_kept(&path.file_name().unwrap_or_default().to_string_lossy()) {
                    paths.push((path.clone(), bytes(&path)?));
                }
            }
        }
        paths.sort();
        Ok(Self { paths, directories: directories.clone() })
    }

    /// Deletes the backups.
    ///
    /// # Errors
    /// As for [`Self::find`], and `Io` if a file cannot be removed.
    pub fn delete(&self) -> Result<()> {
        check_unneeded(&self.directories)?;
        for (path, _) in &self.paths {
            let removed =
                if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
            removed.map_err(Error::io("remove", path))?;
        }
        Ok(())
    }
}

fn check_unneeded(directories: &Directories) -> Result<()> {
    let notes = [QUARANTINE_PENDING, QUARANTINED, REPAIRING];
    let mut paths = notes.iter().map(|name| directories.path(Dir::Data).join(name));
    let Some(path) = paths.find(|path| path.exists()) else { return Ok(()) };
    let what = "a resync or a repair has not finished, so the backups may be the only copy of the \
                data. Delete them when the server serves clients again";
    Err(Error::Refused { path, what: what.to_owned() })
}

fn entries(directory: &Path) -> Result<Vec<PathBuf>> {
    let list =
        || -> std::io::Result<_> { fs::read_dir(directory)?.map(|it| Ok(it?.path())).collect() };
    list().map_err(Error::io("list", directory))
}

fn bytes(path: &Path) -> Result<u64> {
    let metadata = fs::symlink_metadata(path).map_err(Error::io("read the length of", path))?;
    if metadata.is_dir() {
        entries(path)?.iter().map(|it| bytes(it)).sum()
    } else {
        Ok(metadata.len())
    }
}
