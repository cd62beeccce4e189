//! Finds a server's files, given the paths that a user knows.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use zab::Zxid;

use crate::backup::snapshot_export::open_read_only;
use crate::directories::placement::{self, FORMER_MEMBERS, LOCK_NAME, OWNER, VERSION_DIR};
use crate::directories::volume;
use crate::disk::Dir;
use crate::error::{Error, Result};
use crate::kept_files::is_own_history;
use crate::log::hard_links::HardLinks;
use crate::log::log_marker::SECOND_MARKER;
use crate::log::segment;
use crate::log::stray_logs::names;
use crate::recovery::quarantine;
use crate::set_aside::newest_deleted;
use crate::small_files::members_file::{self, SavedMembers};
use crate::snapshots::compression::Compression;
use crate::snapshots::snapshot_file;

/// The two kinds of files that hold a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// A snapshot, with any compression.
    Snapshot,
    /// A transaction log file.
    Log,
}

impl FileKind {
    /// Recognizes a file by its first bytes, or by its name if those are damaged.
    ///
    /// # Errors
    /// `Io` if the file cannot be read.
    pub fn of(path: &Path) -> Result<Option<Self>> {
        let mut start = [0; 8];
        open_read_only(path)?.read_at(0, &mut start)?;
        if start.starts_with(&segment::MAGIC) {
            return Ok(Some(Self::Log));
        }
        if start.starts_with(snapshot_file::MAGIC)
            || Compression::of_file_start(&start) != Compression::None
        {
            return Ok(Some(Self::Snapshot));
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        Ok(Self::of_name(quarantine::original_name(&name).unwrap_or(&name)).map(|(kind, _)| kind))
    }

    pub(super) fn of_name(name: &str) -> Option<(Self, Zxid)> {
        let log = segment::zxid_of(name).map(|zxid| (Self::Log, zxid));
        log.or_else(|| snapshot_file::zxid_of(name).map(|zxid| (Self::Snapshot, zxid)))
    }
}

/// A snapshot or a log file in a server's directories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryFile {
    /// The path of the file.
    pub path: PathBuf,
    /// The kind of the file.
    pub kind: FileKind,
    /// The zxid in the file's name.
    pub zxid: Zxid,
}

/// A file's directory and name. The directory is never `Log` if that is the same as `Data`.
pub(super) type Key = (Dir, String);

/// The size and modification time of each file that belongs to the store.
pub(super) type Listing = BTreeMap<Key, (u64, Option<SystemTime>)>;

/// The directories that hold the files of one server.
#[derive(Clone, Debug)]
pub struct Directories {
    data: PathBuf,
    log: PathBuf,
    /// False if the log was only assumed to be next to the snapshots.
    pub(super) is_log_known: bool,
}

impl Directories {
    /// Returns the directories of a server with these settings.
    #[must_use]
    pub fn configured(data_dir: &Path, log_dir: Option<&Path>) -> Self {
        let log = log_dir.unwrap_or(data_dir).join(VERSION_DIR);
        Self::new(data_dir.join(VERSION_DIR), Some(log))
    }

    /// Finds the directories. Each path may be the server's setting, its `version-2`, or a copy of
    /// that with another name.
    #[must_use]
    pub fn find(data: &Path, log: Option<&Path>) -> Self {
        Self::new(find_files(data), log.map(find_files))
    }

    fn new(data: PathBuf, log: Option<PathBuf>) -> Self {
        let is_log_known = log.is_some();
        let log = log.filter(|log| !placement::is_same(log, &data));
        Self { log: log.unwrap_or_else(|| data.clone()), data, is_log_known }
    }

    /// Returns the path of a directory.
    #[must_use]
    pub fn path(&self, dir: Dir) -> &Path {
        match dir {
            Dir::Home => setting(&self.data).unwrap_or(&self.data),
            Dir::Data => &self.data,
            Dir::Log => &self.log,
        }
    }

    /// Returns the data directory, and the log directory if it is another one.
    #[must_use]
    pub fn distinct(&self) -> &'static [Dir] {
        if self.data == self.log { &[Dir::Data] } else { &[Dir::Data, Dir::Log] }
    }

    /// Whether the directories hold no file of a server.
    ///
    /// # Errors
    /// `Io` if a directory cannot be read.
    pub fn is_empty(&self) -> Result<bool> {
        Ok(self.list()?.is_empty())
    }

    /// Returns the name under which a server last set aside its deleted files, if they are there.
    #[must_use]
    pub fn deleted_copy(&self) -> Option<String> {
        newest_deleted(&names(&self.data).ok()?)
    }

    /// Returns a number that changes whenever a server starts or logs a transaction. Snapshots do
    /// not count, because a start that fails may write the first one.
    ///
    /// # Errors
    /// `Io` if a directory cannot be read.
    pub fn fingerprint(&self) -> Result<u32> {
        let files = self.list()?.into_iter().filter(|it| snapshot_file::zxid_of(&it.0.1).is_none());
        let times = files.filter_map(|(_, (_, time))| time?.duration_since(UNIX_EPOCH).ok());
        Ok(times.map(|it| it.as_nanos()).sum::<u128>() as u32)
    }

    pub(super) fn key(&self, dir: Dir, name: &str) -> Key {
        (if dir == Dir::Log && self.data == self.log { Dir::Data } else { dir }, name.to_owned())
    }

    /// Returns the links that a server would use for the log.
    pub(super) fn links(&self) -> Option<HardLinks<'_>> {
        setting(&self.log).map(|_| HardLinks(&self.log))
    }

    /// Returns the path of a file, or of its link if a server would restore it from there.
    pub(super) fn file(&self, dir: Dir, name: &str) -> PathBuf {
        let path = self.path(dir).join(name);
        let has_data = path.metadata().is_ok_and(|metadata| metadata.len() > 0);
        let links = self.links().filter(|_| !has_data);
        links.and_then(|it| it.deleted().remove(name)).unwrap_or(path)
    }

    /// Lists the store's files, including those in quarantine, set aside, or left only as a link.
    pub(super) fn list(&self) -> Result<Listing> {
        let mut listing = Listing::new();
        for dir in self.distinct() {
            let names = names(self.path(*dir))?.into_iter();
            for name in names.filter(|name| is_server_file(name)) {
                // A running server may have removed the file.
                if let Ok(metadata) = fs::metadata(self.path(*dir).join(&name)) {
                    listing.insert((*dir, name), (metadata.len(), metadata.modified().ok()));
                }
            }
        }
        for (name, link) in self.links().map(HardLinks::deleted).unwrap_or_default() {
            if let Ok(metadata) = fs::metadata(link) {
                listing
                    .insert(self.key(Dir::Log, &name), (metadata.len(), metadata.modified().ok()));
            }
        }
        Ok(listing)
    }

    /// Refuses directories that the server refuses before it opens them.
    pub(super) fn check_placement(&self) -> Result<()> {
        if let (Some(data_dir), Some(log_dir)) = (setting(&self.data), setting(&self.log)) {
            placement::check(data_dir, log_dir)?;
        }
        let id = |path: PathBuf| volume::first_line(&path)?.trim().parse::<u64>().ok();
        match (id(self.path(Dir::Home).join("myid")), id(self.log.join(OWNER))) {
            (Some(id), Some(owner)) if id != owner => Err(Error::Refused {
                path: self.log.join(OWNER),
                what: format!(
                    "found the log of server {owner}, but myid is {id}. Set dataLogDir to this \
                     server's log"
                ),
            }),
            _ => Ok(()),
        }
    }
}

/// Returns the members that the server had when it last forgot its ensemble, if they are readable.
#[must_use]
pub fn former_members(data_dir: &Path) -> Option<SavedMembers> {
    members_file::parse(&fs::read(data_dir.join(VERSION_DIR).join(FORMER_MEMBERS)).ok()?)
}

/// Returns the value of `dataDir` or `dataLogDir` that leads to `directory`, if there is one.
fn setting(directory: &Path) -> Option<&Path> {
    let parent = directory.parent().filter(|_| directory.ends_with(VERSION_DIR))?;
    Some(if parent.as_os_str().is_empty() { Path::new(".") } else { parent })
}

fn find_files(path: &Path) -> PathBuf {
    // A path such as `.` does not show whether it is `version-2`.
    let absolute = path.file_name().is_none().then(|| fs::canonicalize(path).ok()).flatten();
    let path = absolute.unwrap_or_else(|| path.to_owned());
    let inner = path.join(VERSION_DIR);
    let has_files = names(&path).unwrap_or_default().iter().any(|name| is_server_file(name));
    if !inner.is_dir() && (has_files || path.ends_with(VERSION_DIR)) { path } else { inner }
}

/// The lock file is left out, because it holds nothing and a repair may create it. The second
/// marker appears only in place of the first.
fn is_server_file(name: &str) -> bool {
    (placement::is_store_file(name) && ![LOCK_NAME, SECOND_MARKER].contains(&name))
        || is_own_history(name)
}
