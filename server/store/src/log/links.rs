//! Hard links that keep the needed log files when a cleanup script deletes their names.
//!
//! Apache ZooKeeper starts a log file only at a snapshot or a restart, so scripts keep the newest
//! three. zab-server starts one whenever the last is full, and can need more than three. Each
//! needed file therefore has a second name, which no pattern for ZooKeeper's files matches:
//!
//! ```text
//! dataLogDir/zab-links/100000001    version-2/log.100000001
//! dataLogDir/zab-links/marker       version-2/zab-log, which `grep log` also matches
//! ```
//!
//! A link only fills a gap before a log file that is still there. That file proves that the links
//! belong to the same history. An administrator who deletes the newest file, or all, means it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use zab::Zxid;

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
    /// Returns `None` for a disk that keeps no links.
    pub(crate) fn of(files: &'a Files) -> Option<Self> {
        files.real_log_directory().map(Self)
    }

    /// Returns the links from when the log was in `dataDir`, if it is elsewhere now.
    pub(crate) fn former(self, data: &'a Path) -> Option<Self> {
        (!is_same_file(self.0, data)).then_some(Self(data))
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
        file.metadata()?;
        let [outside, inside] = self.directories().map(|it| it.join(link));
        if [&outside, &inside].iter().any(|it| is_same_file(it, &file)) {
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
            match fs::remove_file(directory.join(link)) {
                Ok(()) => fs::File::open(directory)?.sync_all()?,
                // A link that stayed would bring its file back.
                Err(error) if directory.join(link).exists() => return Err(error),
                Err(_) => {}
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
        let links = self.list();
        let mut deleted = links.clone();
        deleted.retain(|name, _| !self.0.join(name).exists());
        if deleted.is_empty() {
            return deleted;
        }
        let entries = fs::read_dir(self.0).into_iter().flatten().flatten();
        let remaining = BTreeSet::from_iter(
            entries.filter_map(|it| segment::zxid_of(it.file_name().to_str()?)),
        );
        // `None` for a file without a link.
        let compare = |first: &Zxid, is_same: fn(&Path, &Path) -> bool| {
            let name = segment::name(*first);
            links.get(&name).map(|link| is_same(link, &self.0.join(name)))
        };
        // A copy has other inodes. It may be a peer's, whose older files are cut elsewhere, so its
        // first record vouches only for what comes before all of its files.
        let is_linked = |first: &Zxid| match remaining.first() == Some(first) {
            true => compare(first, has_same_first_record) == Some(true),
            false => compare(first, is_same_file) == Some(true),
        };
        let is_replaced = |first: &Zxid| compare(first, is_same_file) == Some(false);
        let newest = links.keys().filter_map(|name| segment::zxid_of(name)).max();
        deleted.retain(|name, _| match segment::zxid_of(name) {
            Some(first) => {
                remaining.range(first..).next().is_some_and(is_linked)
                    && !remaining.range(..first).next_back().is_some_and(is_replaced)
            }
            None => newest.as_ref().is_some_and(is_linked),
        });
        deleted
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

/// Returns the device and the inode of a file.
pub(crate) fn identity(metadata: io::Result<fs::Metadata>) -> Option<(u64, u64)> {
    metadata.ok().map(|it| (it.dev(), it.ino()))
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    identity(one.metadata()).is_some_and(|it| identity(other.metadata()) == Some(it))
}

fn has_same_first_record(one: &Path, other: &Path) -> bool {
    let read = |path: &Path| {
        let mut bytes = vec![0; FIRST_RECORD.count()];
        fs::File::open(path).ok()?.read_exact_at(&mut bytes, FIRST_RECORD.start).ok()?;
        Some(bytes)
    };
    read(one).is_some_and(|it| read(other) == Some(it))
}
