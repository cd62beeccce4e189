//! Hard links that keep the needed log files when a cleanup script deletes their names.
//!
//! Apache ZooKeeper starts a log file only at a snapshot or a restart, so scripts keep the newest
//! three. zab-server starts one whenever the last is full, and can need more than three. Each needed
//! file therefore has a second name, which no pattern for ZooKeeper's files matches:
//!
//! ```text
//! dataLogDir/zab-links/100000001    version-2/log.100000001
//! dataLogDir/zab-links/marker       version-2/zab-log, which `grep log` also matches
//! ```
//!
//! A link only fills a gap before a log file that is still there. That file proves that the links
//! belong to the same history. An administrator who deletes the newest file, or all, means it.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use crate::files::Files;
use crate::log::log_marker::MARKER;
use crate::log::segment::{self, HEADER_BYTES, RECORD_HEAD_BYTES};

/// The directory of the links, beside `version-2`.
const OUTSIDE: &str = "zab-links";
/// The directory that is used instead if `version-2` is a volume of its own, or its parent is
/// read-only. `ls` and `*` skip it.
pub(crate) const INSIDE: &str = ".zab-links";

const MARKER_LINK: &str = "marker";

/// The checksum, the length and the transaction header of a log file's first record.
const FIRST_RECORD: Range<u64> =
    HEADER_BYTES..HEADER_BYTES + RECORD_HEAD_BYTES + jute::txn::TxnHeader::SIZE as u64;

/// The links of one `version-2` directory. Every `name` is that of a file in this directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Links<'a>(pub(crate) &'a Path);

impl<'a> Links<'a> {
    /// Returns `None` for a disk that is not a real file system.
    pub(crate) fn of(files: &'a Files) -> Option<Self> {
        files.real_log_directory().map(Self)
    }

    fn directories(self) -> [PathBuf; 2] {
        [self.0.with_file_name(OUTSIDE), self.0.join(INSIDE)]
    }

    /// Returns the path of each link, by the name of its file.
    pub(crate) fn list(self) -> BTreeMap<String, PathBuf> {
        let entries = self.directories().into_iter().filter_map(|it| fs::read_dir(it).ok());
        let parse = |entry: fs::DirEntry| {
            let link = entry.file_name().into_string().ok()?;
            let name = if link == MARKER_LINK { MARKER.to_owned() } else { format!("log.{link}") };
            link_name(&name).is_some().then(|| (name, entry.path()))
        };
        entries.flatten().flatten().filter_map(parse).collect()
    }

    /// Links a log file or the marker, unless it has its link. Ignores any other file.
    pub(crate) fn add(self, name: &str) -> io::Result<()> {
        let Some(link) = link_name(name) else { return Ok(()) };
        let file = self.0.join(name);
        let identity = |path: &Path| path.metadata().map(|it| (it.dev(), it.ino()));
        let wanted = identity(&file)?;
        let [outside, inside] = self.directories().map(|it| it.join(link));
        if [&outside, &inside].iter().any(|it| identity(it).is_ok_and(|it| it == wanted)) {
            return Ok(());
        }
        // A copy of the whole directory has separate files in place of links.
        self.remove(name)?;
        let create = |path: &Path| {
            let directory = path.parent().expect("a link is in a directory");
            let is_new = fs::create_dir(directory).is_ok();
            fs::hard_link(&file, path)
                .inspect_err(|_| drop(is_new.then(|| fs::remove_dir(directory))))
        };
        create(&outside).or_else(|_| create(&inside))
    }

    /// Durably removes the link of a file, if it has one.
    pub(crate) fn remove(self, name: &str) -> io::Result<()> {
        let Some(link) = link_name(name) else { return Ok(()) };
        for directory in self.directories() {
            if fs::remove_file(directory.join(link)).is_ok() {
                fs::File::open(directory)?.sync_all()?;
            }
        }
        Ok(())
    }

    /// Durably removes the links of all files but those that `keeps` selects.
    pub(crate) fn retain(self, keeps: impl Fn(&str) -> bool) -> io::Result<()> {
        self.list().keys().filter(|name| !keeps(name)).try_for_each(|name| self.remove(name))
    }

    /// Returns the links of the deleted files that belong before a remaining log file.
    pub(crate) fn deleted(self) -> BTreeMap<String, PathBuf> {
        let mut links = self.list();
        let newest = links.keys().filter_map(|name| segment::zxid_of(name)).max();
        let is_same = |(name, link): &(&String, &PathBuf)| {
            first_record(link).is_some_and(|it| first_record(&self.0.join(name)) == Some(it))
        };
        let remaining = links.iter().filter(is_same).filter_map(|it| segment::zxid_of(it.0)).max();
        links.retain(|name, _| {
            let belongs = match segment::zxid_of(name) {
                Some(first) => Some(first) < remaining,
                None => remaining.is_some() && remaining == newest,
            };
            belongs && !self.0.join(name).exists()
        });
        links
    }

    /// Gives the [deleted](Self::deleted) files their names back, and returns their paths.
    pub(crate) fn restore(self) -> io::Result<Vec<PathBuf>> {
        let restore = |(name, link): (String, PathBuf)| {
            let path = self.0.join(name);
            match fs::hard_link(&link, &path) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(path),
                // The directory may be a copy on a file system without links.
                Err(_) => fs::rename(link, &path).map(|()| path),
                Ok(()) => Ok(path),
            }
        };
        self.deleted().into_iter().map(restore).collect()
    }
}

fn link_name(name: &str) -> Option<&str> {
    match segment::zxid_of(name) {
        Some(_) => name.strip_prefix("log."),
        None => (name == MARKER).then_some(MARKER_LINK),
    }
}

fn first_record(path: &Path) -> Option<Vec<u8>> {
    let mut bytes = vec![0; FIRST_RECORD.count()];
    fs::File::open(path).ok()?.read_exact_at(&mut bytes, FIRST_RECORD.start).ok()?;
    Some(bytes)
}
