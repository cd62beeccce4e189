//! The file operations that the store is built on. Production uses [`OsDisk`](crate::OsDisk). Tests
//! and the simulator use a disk that loses unsynced data.
//!
//! The crate relies only on these guarantees:
//! - A write survives a crash only if a later `sync` of the file has returned. Any subset of the
//!   sectors of unsynced writes may survive.
//! - A create, rename or remove survives a crash only if a later `sync_dir` of the directory has
//!   returned. Unsynced directory changes may survive independently of each other.
//! - A rename replaces its target atomically.

use std::fmt;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The number of zero bytes written between two syncs while a file is preallocated. Frequent syncs
/// keep the log's own syncs from queueing behind the whole file.
const ZEROS_BYTES: usize = 1024 * 1024;

/// Writes `head`, pads the file with zeros to `bytes`, and syncs it.
pub(crate) fn fill(mut file: Box<dyn File>, head: &[u8], bytes: u64) -> io::Result<()> {
    file.write_at(0, head)?;
    let zeros = vec![0; ZEROS_BYTES.min(bytes as usize)];
    let mut offset = head.len() as u64;
    while offset < bytes {
        let length = (bytes - offset).min(zeros.len() as u64);
        file.write_at(offset, &zeros[..length as usize])?;
        file.sync()?;
        offset += length;
    }
    file.sync()
}

/// The directories of a server. `Data` and `Log` may be the same directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Dir {
    /// `dataDir` itself, which holds `myid` and `initialize`.
    Home,
    /// `dataDir/version-2`, which holds the snapshots and epoch files.
    Data,
    /// `dataLogDir/version-2`, which holds the log files.
    Log,
}

/// Tells a file from another that later gets its name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileId {
    device: u64,
    inode: u64,
    /// File systems reuse the inode of a deleted file. Not all of them store this time.
    created: Option<SystemTime>,
}

impl FileId {
    pub(crate) fn of(metadata: io::Result<fs::Metadata>) -> Option<Self> {
        let metadata = metadata.ok()?;
        Some(Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            created: metadata.created().ok(),
        })
    }
}

/// What [`Disk::renew_locks`] has found, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LockState {
    /// The lock files are unchanged.
    Held,
    /// A lock file was deleted or replaced, and the directory is locked again.
    Renewed,
    /// A directory is gone, has been replaced, or is locked by another process.
    Lost,
}

/// The directories of one server. Every `name` is a plain file name inside a [`Dir`].
///
/// A disk is shared by the thread that owns the [`Store`](crate::Store) and the threads that write
/// snapshots and preallocate log files.
pub trait Disk: fmt::Debug + Send + Sync {
    /// Returns the path of a file, for use in messages.
    fn path(&self, dir: Dir, name: &str) -> PathBuf;

    /// Returns the names of the regular files in a directory, in any order.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn list(&self, dir: Dir) -> io::Result<Vec<String>>;

    /// Opens an existing file for reading and writing, or read-only if it is not writable.
    ///
    /// # Errors
    /// `NotFound` if the file does not exist.
    fn open(&self, dir: Dir, name: &str) -> io::Result<Box<dyn File>>;

    /// Creates a file, or truncates an existing one.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn create(&self, dir: Dir, name: &str) -> io::Result<Box<dyn File>>;

    /// Like [`Disk::create`], but only the owner can read the file.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn create_private(&self, dir: Dir, name: &str) -> io::Result<Box<dyn File>> {
        self.create(dir, name)
    }

    /// Creates a durable file that starts with `head` and is padded with zeros to `bytes`, which
    /// must be at least the length of `head`. Every block is written, so that later writes to the
    /// file allocate nothing. This is slow.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn create_zeroed(&self, dir: Dir, name: &str, head: &[u8], bytes: u64) -> io::Result<()> {
        fill(self.create(dir, name)?, head, bytes)
    }

    /// Like [`Disk::create_zeroed`], but may only reserve the blocks after `head`. They read as
    /// zeros. The first write to each makes its sync commit metadata too.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn create_reserved(&self, dir: Dir, name: &str, head: &[u8], bytes: u64) -> io::Result<()> {
        self.create_zeroed(dir, name, head, bytes)
    }

    /// Whether the syncs of several files may run on threads of their own. A simulated disk needs a
    /// fixed order.
    fn syncs_concurrently(&self) -> bool {
        false
    }

    /// Returns the id of a file, or `None` if it does not exist. A disk that no other program
    /// changes may return one id for all names.
    fn id(&self, _dir: Dir, _name: &str) -> Option<FileId> {
        Some(FileId::default())
    }

    /// Returns the free space on the directory's volume in bytes, if it is known.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn free_bytes(&self, _dir: Dir) -> io::Result<Option<u64>> {
        Ok(None)
    }

    /// Renames a file within a directory, replacing `to` if it exists.
    ///
    /// # Errors
    /// `NotFound` if `from` does not exist.
    fn rename(&self, dir: Dir, from: &str, to: &str) -> io::Result<()>;

    /// Gives a file the second name `to`, which must not exist.
    ///
    /// # Errors
    /// Any error from the operating system. Not every file system has hard links.
    fn hard_link(&self, _dir: Dir, _from: &str, _to: &str) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Removes a file.
    ///
    /// # Errors
    /// `NotFound` if the file does not exist.
    fn remove(&self, dir: Dir, name: &str) -> io::Result<()>;

    /// Makes all earlier creates, renames and removes in `dir` durable.
    ///
    /// # Errors
    /// Any error from the operating system. The error is fatal.
    fn sync_dir(&self, dir: Dir) -> io::Result<()>;

    /// Returns the log directory, if this disk keeps hard links to its files, and a second marker.
    fn real_log_directory(&self) -> Option<&Path> {
        None
    }

    /// Locks the directories again if their lock files were deleted.
    fn renew_locks(&self) -> LockState {
        LockState::Held
    }
}

/// An open file. It stays usable after it is renamed or removed.
pub trait File: fmt::Debug + Send + Sync {
    /// Returns the file's length in bytes.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn size(&self) -> io::Result<u64>;

    /// Returns the page size of the file's cache. Overwriting a whole page does not read it first.
    fn page_bytes(&self) -> u64 {
        1
    }

    /// Reads at `offset` until `buffer` is full or the file ends. Returns the number of bytes read.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;

    /// Writes all of `bytes` at `offset`. The file grows if necessary, and any gap reads as zeros.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Truncates the file to `size` bytes. The change is durable after the next `sync`.
    ///
    /// # Errors
    /// Any error from the operating system.
    fn truncate(&mut self, size: u64) -> io::Result<()>;

    /// Starts to write `bytes` bytes at `offset` to the disk. This neither waits nor makes anything
    /// durable, and a disk may ignore it.
    fn start_writeback(&mut self, _offset: u64, _bytes: u64) {}

    /// Sets the modification time to the present. A disk may ignore this.
    fn touch(&self) {}

    /// Makes the file's contents and length durable (`fdatasync`).
    ///
    /// # Errors
    /// Any error from the operating system. The error is fatal.
    fn sync(&mut self) -> io::Result<()>;
}
