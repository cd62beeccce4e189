//! The [`Disk`] implementation for a real file system.

use std::fs::{self, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use rustix::fs::FallocateFlags;
use rustix::io::Errno;

use crate::descriptors::{open_with_retry, sync_directory};
use crate::directories::placement::{self, LOCK_NAME, TEMPORARY, VERSION_DIR};
use crate::disk::{Dir, Disk, File, FileId, LockState, fill};
use crate::error::{Error, Result};
use crate::log::hard_links::HardLinks;
use crate::log::segment;
use crate::log::txn_log::PREPARED;

/// The mode of a new file, before the umask. Logs and snapshots have what a login needs, so other
/// users may not read them. Backup jobs and Kubernetes' `fsGroup` rely on the group.
pub const FILE_MODE: u32 = 0o660;

/// The data and log directories on a real file system, locked against use by a second server.
#[derive(Debug)]
pub struct OsDisk {
    home: PathBuf,
    data: PathBuf,
    log: PathBuf,
    copied_logs: Option<PathBuf>,
    restored: Vec<PathBuf>,
    has_links: bool,
    /// The identities of the data directory, and of the log directory if it is another one.
    directories: Vec<Option<FileId>>,
    /// The lock files of those directories.
    locks: Mutex<Locks>,
}

/// How often a lock file is touched. A script that deletes by age then never empties `version-2`,
/// and so cannot remove that directory itself.
const TOUCH_LOCK_EVERY: Duration = Duration::from_secs(600);

/// Locked files, which are unlocked on drop. Closing them is not enough while another thread starts
/// a process, because the child shares every descriptor until it executes its program.
#[derive(Debug)]
pub(crate) struct Locks(pub(crate) Vec<fs::File>);

impl Drop for Locks {
    fn drop(&mut self) {
        for file in &self.0 {
            // If this fails, closing the file releases the lock.
            let _ = file.unlock();
        }
    }
}

impl OsDisk {
    /// Durably creates `data_dir/version-2` and `log_dir/version-2` if they are missing, and locks
    /// both. Restores the needed log files that a cleanup script has deleted.
    ///
    /// # Errors
    /// If a directory cannot be created, is locked by another process, or has files that show that
    /// it is the wrong directory.
    pub fn open(data_dir: &Path, log_dir: &Path) -> Result<Self> {
        placement::check(data_dir, log_dir)?;
        let data = make_dir(data_dir)?;
        let log = make_dir(log_dir)?;
        let mut locks = vec![lock(&data)?];
        let same = fs::canonicalize(&data).ok() == fs::canonicalize(&log).ok();
        if !same {
            locks.push(lock(&log)?);
        }
        let directories = [&data, &log].map(|it| FileId::of(it.metadata()))[..locks.len()].to_vec();
        let (home, locks) = (data_dir.to_owned(), Mutex::new(Locks(locks)));
        let restored =
            HardLinks(&log).restore().map_err(Error::io("restore deleted files in", &log))?;
        let copied_logs = placement::quarantine_copied_logs(data_dir, log_dir)?;
        // This file becomes the next log file. Only its owner may change its mode.
        let _ = hide_from_others(&log.join(PREPARED));
        Ok(Self { home, data, log, copied_logs, restored, has_links: true, directories, locks })
    }

    /// Creates no hard links to the log files, which only protect them from cleanup scripts.
    #[must_use]
    pub fn without_links(self) -> Self {
        // Nothing would update what a server with links has left. A failure costs only space.
        let _ = HardLinks(&self.log).clear();
        Self { has_links: false, ..self }
    }

    /// Returns the deleted files that [`open`](Self::open) has restored.
    #[must_use]
    pub fn restored(&self) -> &[PathBuf] {
        &self.restored
    }

    /// Returns the directory to which [`open`](Self::open) moved redundant log files from
    /// `dataDir`, if any.
    #[must_use]
    pub fn copied_logs(&self) -> Option<&Path> {
        self.copied_logs.as_deref()
    }

    /// Checks the permissions that a server needs only after its start: to create files, and to
    /// write to the preallocated log file. Other files may be read-only until they must change.
    ///
    /// # Errors
    /// If a permission is missing. Other failures are ignored, because a server must start on a
    /// full volume.
    pub fn check_writable(&self) -> Result<()> {
        let check = |op, path: &Path, result: io::Result<()>| match result {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                Err(Error::io(op, path)(error))
            }
            _ => Ok(()),
        };
        for directory in [&self.data, &self.log] {
            // Recovery removes a file with this name if a crash has left it.
            let probe = directory.join(format!("{LOCK_NAME}{TEMPORARY}"));
            let created = fs::File::create(&probe).and_then(|_| fs::remove_file(&probe));
            check("create a file in", directory, created)?;
        }
        let prepared = self.log.join(PREPARED);
        check("write to", &prepared, OpenOptions::new().write(true).open(&prepared).map(drop))
    }

    /// Fails if [`open`](Self::open) or [`check_writable`](Self::check_writable) would lack a
    /// permission for `directory`, which is `dataDir` or `dataLogDir`. Changes nothing.
    ///
    /// # Errors
    /// If a directory or a file may not be written.
    pub fn predict_writable(directory: &Path) -> Result<()> {
        let inner = directory.join(VERSION_DIR);
        for path in [inner.clone(), inner.join(LOCK_NAME), inner.join(PREPARED)] {
            // A missing entry is created in the nearest directory that exists.
            let mut results = (path.ancestors().chain([Path::new(".")]))
                .map(|it| rustix::fs::access(it, rustix::fs::Access::WRITE_OK));
            if let Some(Err(error)) = results.find(|it| *it != Err(Errno::NOENT)) {
                return Err(Error::io("write to", &path)(error.into()));
            }
        }
        Ok(())
    }

    /// With its link left, a file would look as if a script had deleted it. A failure must not stop
    /// a purge, and the periodic check reports it.
    fn remove_link(&self, name: &str) {
        let _ = HardLinks(&self.log).remove(name);
    }

    fn dir(&self, dir: Dir) -> &Path {
        match dir {
            Dir::Home => &self.home,
            Dir::Data => &self.data,
            Dir::Log => &self.log,
        }
    }
}

/// Creates `parent/version-2`, and syncs every directory that got a new entry.
fn make_dir(parent: &Path) -> Result<PathBuf> {
    let path = parent.join(VERSION_DIR);
    let fail = |source| Error::Io { op: "create directory", path: path.clone(), source };
    let missing: Vec<&Path> = path.ancestors().take_while(|dir| !dir.exists()).collect();
    fs::create_dir_all(&path).map_err(fail)?;
    for dir in missing {
        let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
        sync_directory(parent.unwrap_or(Path::new("."))).map_err(fail)?;
    }
    Ok(path)
}

fn hide_from_others(path: &Path) -> io::Result<()> {
    let mode = path.metadata()?.permissions().mode();
    fs::set_permissions(path, fs::Permissions::from_mode(mode & FILE_MODE))
}

/// Returns the options that create a file, or empty an existing one.
fn new_file(mode: u32) -> OpenOptions {
    let mut options = OpenOptions::new();
    // The mode applies only to a new file. Startup has removed any leftover with a temporary name.
    options.read(true).write(true).create(true).truncate(true).mode(mode);
    options
}

fn lock(dir: &Path) -> Result<fs::File> {
    let path = dir.join(LOCK_NAME);
    let fail = |source| Error::Io { op: "lock", path: path.clone(), source };
    let file =
        OpenOptions::new().create(true).truncate(false).write(true).open(&path).map_err(fail)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(Error::Locked { path: dir.to_owned() }),
        Err(TryLockError::Error(source)) => Err(fail(source)),
    }
}

impl Disk for OsDisk {
    fn path(&self, dir: Dir, name: &str) -> PathBuf {
        self.dir(dir).join(name)
    }

    fn list(&self, dir: Dir) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in open_with_retry(|| fs::read_dir(self.dir(dir)))? {
            let entry = entry?;
            // Skip names that are not UTF-8, directories and dangling links. None of them is a
            // store file.
            if let Ok(name) = entry.file_name().into_string()
                && entry.path().is_file()
            {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn open(&self, dir: Dir, name: &str) -> io::Result<Box<dyn File>> {
        let path = self.path(dir, name);
        let file = match open_with_retry(|| OpenOptions::new().read(true).write(true).open(&path)) {
            // Most files are only read. If this one must be written, the write reports the error.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                OsFile::read_only(open_with_retry(|| fs::File::open(&path))?)
            }
            // A cleanup script can run while the history is read.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let link = segment::zxid_of(name)
                    .and_then(|_| HardLinks(&self.log).deleted().remove(name));
                OsFile::writable(
                    OpenOptions::new().read(true).write(true).open(link.ok_or(error)?)?,
                )
            }
            other => OsFile::writable(other?),
        };
        Ok(Box::new(file))
    }

    fn create(&self, dir: Dir, name: &str) -> io::Result<Box<dyn File>> {
        let file = open_with_retry(|| new_file(FILE_MODE).open(self.path(dir, name)))?;
        Ok(Box::new(OsFile::writable(file)))
    }

    fn create_private(&self, dir: Dir, name: &str) -> io::Result<Box<dyn File>> {
        let file = open_with_retry(|| new_file(0o600).open(self.path(dir, name)))?;
        Ok(Box::new(OsFile::writable(file)))
    }

    fn create_zeroed(&self, dir: Dir, name: &str, head: &[u8], bytes: u64) -> io::Result<()> {
        match fill_direct(&self.path(dir, name), head, bytes) {
            // Not every file system supports direct I/O.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                fill(self.create(dir, name)?, head, bytes)
            }
            done => done,
        }
    }

    fn create_reserved(&self, dir: Dir, name: &str, head: &[u8], bytes: u64) -> io::Result<()> {
        let file = open_with_retry(|| new_file(FILE_MODE).open(self.path(dir, name)))?;
        if rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes).is_err() {
            // A sparse file would hide a full volume until the log needs the space.
            return self.create_zeroed(dir, name, head, bytes);
        }
        file.write_all_at(head, 0)?;
        file.sync_all()
    }

    fn id(&self, dir: Dir, name: &str) -> Option<FileId> {
        FileId::of(self.path(dir, name).metadata())
    }

    fn free_bytes(&self, dir: Dir) -> io::Result<Option<u64>> {
        let volume = rustix::fs::statvfs(self.dir(dir))?;
        Ok(Some(volume.f_bavail.saturating_mul(volume.f_frsize)))
    }

    fn rename(&self, dir: Dir, from: &str, to: &str) -> io::Result<()> {
        self.remove_link(from);
        fs::rename(self.path(dir, from), self.path(dir, to))
    }

    fn hard_link(&self, dir: Dir, from: &str, to: &str) -> io::Result<()> {
        fs::hard_link(self.path(dir, from), self.path(dir, to))
    }

    fn remove(&self, dir: Dir, name: &str) -> io::Result<()> {
        self.remove_link(name);
        fs::remove_file(self.path(dir, name))
    }

    fn sync_dir(&self, dir: Dir) -> io::Result<()> {
        sync_directory(self.dir(dir))
    }

    fn syncs_concurrently(&self) -> bool {
        true
    }

    fn real_log_directory(&self) -> Option<&Path> {
        self.has_links.then_some(&self.log)
    }

    fn renew_locks(&self) -> LockState {
        let mut locks = self.locks.lock().unwrap_or_else(PoisonError::into_inner);
        let directories = [&self.data, &self.log].into_iter().zip(&self.directories);
        let states = directories.zip(&mut locks.0).map(|((directory, opened), file)| {
            if FileId::of(directory.metadata()) == *opened {
                renew_lock(directory, file)
            } else {
                LockState::Lost
            }
        });
        states.fold(LockState::Held, LockState::max)
    }
}

fn renew_lock(directory: &Path, file: &mut fs::File) -> LockState {
    let found = directory.join(LOCK_NAME).metadata();
    let age = found.as_ref().ok().and_then(|it| it.modified().ok()?.elapsed().ok());
    if age > Some(TOUCH_LOCK_EVERY) {
        let _ = file.set_modified(SystemTime::now());
    }
    if FileId::of(found) == FileId::of(file.metadata()) {
        return LockState::Held;
    }
    let Ok(renewed) = lock(directory) else { return LockState::Lost };
    *file = renewed;
    LockState::Renewed
}

/// The size of a page in the page cache. The offsets, lengths and buffer addresses of direct writes
/// are multiples of it, which satisfies the alignment rules of any disk.
const PAGE_BYTES: usize = 4096;

/// The size of a direct write. A sync of the log waits for the one that is in progress.
const DIRECT_WRITE_BYTES: usize = 64 * 1024;

/// The flag for direct I/O.
#[cfg(target_os = "linux")]
const DIRECT_IO: i32 = rustix::fs::OFlags::DIRECT.bits().cast_signed();
/// macOS has no `O_DIRECT`, so the writes go through the page cache.
#[cfg(not(target_os = "linux"))]
const DIRECT_IO: i32 = 0;

/// Preallocates a file with direct I/O. The zeros are never read, so bypassing the page cache saves
/// both memory and a copy.
fn fill_direct(path: &Path, head: &[u8], bytes: u64) -> io::Result<()> {
    let first = PAGE_BYTES.min(bytes as usize);
    if !bytes.is_multiple_of(PAGE_BYTES as u64) || head.len() > first {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let file = open_with_retry(|| new_file(FILE_MODE).custom_flags(DIRECT_IO).open(path))?;
    let mut buffer = vec![0; DIRECT_WRITE_BYTES + PAGE_BYTES];
    let start = buffer.as_ptr().align_offset(PAGE_BYTES);
    let zeros = &mut buffer[start..start + DIRECT_WRITE_BYTES];
    file.set_len(bytes)?;
    zeros[..head.len()].copy_from_slice(head);
    file.write_all_at(&zeros[..first], 0)?;
    zeros[..head.len()].fill(0);
    let mut offset = first as u64;
    while offset < bytes {
        let length = (bytes - offset).min(zeros.len() as u64);
        file.write_all_at(&zeros[..length as usize], offset)?;
        offset += length;
    }
    file.sync_data()
}

#[derive(Debug)]
pub(crate) struct OsFile {
    file: fs::File,
    is_writable: bool,
}

impl OsFile {
    pub(crate) fn read_only(file: fs::File) -> Self {
        Self { file, is_writable: false }
    }

    fn writable(file: fs::File) -> Self {
        Self { file, is_writable: true }
    }

    /// Returns the file for a change. For a read-only file, the kernel would report a bad file
    /// descriptor or an invalid argument, which hides the cause.
    fn for_change(&self) -> io::Result<&fs::File> {
        if self.is_writable { Ok(&self.file) } else { Err(Errno::ACCESS.into()) }
    }
}

impl File for OsFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn page_bytes(&self) -> u64 {
        PAGE_BYTES as u64
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut read = 0;
        while read < buffer.len() {
            match self.file.read_at(&mut buffer[read..], offset + read as u64) {
                Ok(0) => break,
                Ok(n) => read += n,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(read)
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.for_change()?.write_all_at(bytes, offset)
    }

    fn truncate(&mut self, size: u64) -> io::Result<()> {
        self.for_change()?.set_len(size)
    }

    /// Linux starts to write the dirty pages of a range that is not needed, and keeps them cached.
    #[cfg(target_os = "linux")]
    fn start_writeback(&mut self, offset: u64, bytes: u64) {
        // The next sync reports any error.
        let _ = rustix::fs::fadvise(
            &self.file,
            offset,
            bytes.try_into().ok(),
            rustix::fs::Advice::DontNeed,
        );
    }

    fn touch(&self) {
        // The kernel's own clock keeps the order with other files. A failure changes only that.
        let now = rustix::fs::Timespec { tv_sec: 0, tv_nsec: rustix::fs::UTIME_NOW };
        let times = rustix::fs::Timestamps { last_access: now, last_modification: now };
        let _ = rustix::fs::futimens(&self.file, &times);
    }

    fn sync(&mut self) -> io::Result<()> {
        // On macOS the standard library uses `F_FULLFSYNC`, which also flushes the drive's cache.
        self.file.sync_data()
    }
}

/// Returns the size of the volume that holds `directory`, or `None` if the system does not report
/// it.
#[must_use]
pub fn volume_bytes(directory: &Path) -> Option<u64> {
    let volume = rustix::fs::statvfs(directory).ok()?;
    // A volume without a limit, such as a tmpfs with size=0, reports 0 blocks.
    Some(volume.f_blocks.saturating_mul(volume.f_frsize)).filter(|bytes| *bytes > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_is_released_while_a_copy_of_its_descriptor_is_open() {
        let home = tempfile::tempdir().unwrap();
        let file = lock(home.path()).unwrap();
        let _in_a_child = file.try_clone().unwrap();
        drop(Locks(vec![file]));
        lock(home.path()).unwrap();
    }
}
