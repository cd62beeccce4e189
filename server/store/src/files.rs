//! File operations whose errors name the operation and the path.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::disk::{Dir, Disk, File};
use crate::error::{Error, Result};

/// A [`Disk`] that reports failures as [`Error::Io`].
#[derive(Clone, Debug)]
pub(crate) struct Files {
    disk: Arc<dyn Disk>,
}

impl Files {
    pub(crate) fn new(disk: Arc<dyn Disk>) -> Self {
        Self { disk }
    }

    pub(crate) fn path(&self, dir: Dir, name: &str) -> PathBuf {
        self.disk.path(dir, name)
    }

    fn io_error(&self, op: &'static str, dir: Dir, name: &str) -> impl Fn(io::Error) -> Error {
        let path = self.disk.path(dir, name);
        move |source| Error::Io { op, path: path.clone(), source }
    }

    pub(crate) fn list(&self, dir: Dir) -> Result<Vec<String>> {
        self.disk.list(dir).map_err(self.io_error("list", dir, ""))
    }

    pub(crate) fn open(&self, dir: Dir, name: &str) -> Result<OpenFile> {
        let file = self.disk.open(dir, name);
        Ok(OpenFile {
            file: file.map_err(self.io_error("open", dir, name))?,
            path: self.disk.path(dir, name),
        })
    }

    pub(crate) fn create(&self, dir: Dir, name: &str) -> Result<OpenFile> {
        let file = self.disk.create(dir, name);
        Ok(OpenFile {
            file: file.map_err(self.io_error("create", dir, name))?,
            path: self.disk.path(dir, name),
        })
    }

    /// See [`Disk::create_zeroed`].
    pub(crate) fn create_zeroed(
        &self,
        dir: Dir,
        name: &str,
        head: &[u8],
        bytes: u64,
    ) -> Result<()> {
        self.disk.create_zeroed(dir, name, head, bytes).map_err(self.io_error(
            "preallocate",
            dir,
            name,
        ))
    }

    /// See [`Disk::free_bytes`].
    pub(crate) fn free_bytes(&self, dir: Dir) -> Result<Option<u64>> {
        self.disk.free_bytes(dir).map_err(self.io_error("read the free space of", dir, ""))
    }

    /// Removes an unfinished file to free its space. A failure is ignored, because the next startup
    /// removes the file.
    pub(crate) fn discard(&self, dir: Dir, name: &str) {
        let _ = self.disk.remove(dir, name);
    }

    pub(crate) fn rename(&self, dir: Dir, from: &str, to: &str) -> Result<()> {
        self.disk.rename(dir, from, to).map_err(self.io_error("rename", dir, from))
    }

    /// Returns whether [`Disk::hard_link`] succeeded.
    pub(crate) fn try_hard_link(&self, dir: Dir, from: &str, to: &str) -> bool {
        self.disk.hard_link(dir, from, to).is_ok()
    }

    /// Removes a file. It is not an error if the file does not exist.
    pub(crate) fn remove(&self, dir: Dir, name: &str) -> Result<()> {
        match self.disk.remove(dir, name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other.map_err(self.io_error("remove", dir, name)),
        }
    }

    pub(crate) fn sync_dir(&self, dir: Dir) -> Result<()> {
        self.disk.sync_dir(dir).map_err(self.io_error("sync directory", dir, ""))
    }

    pub(crate) fn exists(&self, dir: Dir, name: &str) -> Result<bool> {
        match self.disk.open(dir, name) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(self.io_error("open", dir, name)(error)),
        }
    }

    /// Returns the contents of a small file, or `None` if it does not exist.
    pub(crate) fn read_small(&self, dir: Dir, name: &str) -> Result<Option<Vec<u8>>> {
        if !self.exists(dir, name)? {
            return Ok(None);
        }
        let file = self.open(dir, name)?;
        let mut bytes = vec![0; file.size()? as usize];
        let read = file.read_at(0, &mut bytes)?;
        bytes.truncate(read);
        Ok(Some(bytes))
    }

    /// Replaces a small file atomically and durably.
    pub(crate) fn replace(&self, dir: Dir, name: &str, bytes: &[u8]) -> Result<()> {
        self.replace_with(dir, name, bytes, |temporary| self.disk.create(dir, temporary))
    }

    /// Like [`Self::replace`], but only the owner can read the file.
    pub(crate) fn replace_private(&self, dir: Dir, name: &str, bytes: &[u8]) -> Result<()> {
        self.replace_with(dir, name, bytes, |temporary| self.disk.create_private(dir, temporary))
    }

    fn replace_with(
        &self,
        dir: Dir,
        name: &str,
        bytes: &[u8],
        create: impl FnOnce(&str) -> io::Result<Box<dyn File>>,
    ) -> Result<()> {
        let temporary = format!("{name}.tmp");
        let file = create(&temporary).map_err(self.io_error("create", dir, &temporary))?;
        let mut file = OpenFile::new(file, self.path(dir, &temporary));
        file.write_at(0, bytes)?;
        file.sync()?;
        self.rename(dir, &temporary, name)?;
        self.sync_dir(dir)
    }
}

/// An open file whose errors include its path.
pub(crate) struct OpenFile {
    file: Box<dyn File>,
    path: PathBuf,
}

impl fmt::Debug for OpenFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OpenFile").field(&self.path).finish()
    }
}

impl OpenFile {
    pub(crate) fn new(file: Box<dyn File>, path: PathBuf) -> Self {
        Self { file, path }
    }

    fn io_error(&self, op: &'static str) -> impl Fn(io::Error) -> Error {
        move |source| Error::Io { op, path: self.path.clone(), source }
    }

    pub(crate) fn path(&self) -> &std::path::Path {
        &self.path
    }

    pub(crate) fn size(&self) -> Result<u64> {
        let size = self.file.size();
        size.map_err(self.io_error("read the length of"))
    }

    pub(crate) fn page_bytes(&self) -> u64 {
        self.file.page_bytes()
    }

    pub(crate) fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize> {
        let read = self.file.read_at(offset, buffer);
        read.map_err(self.io_error("read"))
    }

    /// Returns a buffer for reading the file in chunks. Its size is `bytes_max`, or the file's size
    /// if that is smaller.
    pub(crate) fn chunk_buffer(&self, bytes_max: usize) -> Result<Vec<u8>> {
        Ok(vec![0; self.size()?.clamp(1, bytes_max as u64) as usize])
    }

    pub(crate) fn write_at(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        let written = self.file.write_at(offset, bytes);
        written.map_err(self.io_error("write"))
    }

    pub(crate) fn truncate(&mut self, size: u64) -> Result<()> {
        let cut = self.file.truncate(size);
        cut.map_err(self.io_error("truncate"))
    }

    pub(crate) fn start_writeback(&mut self, offset: u64, bytes: u64) {
        self.file.start_writeback(offset, bytes);
    }

    pub(crate) fn sync(&mut self) -> Result<()> {
        let synced = self.file.sync();
        synced.map_err(self.io_error("sync"))
    }
}
