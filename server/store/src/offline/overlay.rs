//! A [`Disk`] that reads real files and keeps every change in memory.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use super::directories::{Directories, Key};
use crate::directories::os_disk::OsFile;
use crate::disk::{Dir, Disk, File};

/// The part of a real file that shows through an overlay file.
#[derive(Debug)]
pub(super) struct BackingFile {
    pub(super) path: PathBuf,
    /// The offset in the real file that is offset 0 of the overlay file.
    pub(super) skip: u64,
    /// The offset in the overlay file from which the real file no longer shows.
    pub(super) end: u64,
}

/// The contents of an overlay file: zeros, covered by the backing file, covered by the writes.
#[derive(Debug, Default)]
pub(super) struct Contents {
    backing: Option<BackingFile>,
    size: u64,
    writes: Vec<(u64, Vec<u8>)>,
}

impl Contents {
    pub(super) fn of(backing: BackingFile) -> Self {
        Self { size: backing.end, backing: Some(backing), writes: Vec::new() }
    }

    pub(super) fn write(&mut self, offset: u64, bytes: &[u8]) {
        self.size = self.size.max(offset + bytes.len() as u64);
        self.writes.push((offset, bytes.to_vec()));
    }
}

type Shared = Arc<Mutex<Contents>>;

/// The files of a server. No operation changes a real file.
#[derive(Debug)]
pub(super) struct Overlay {
    directories: Directories,
    files: Mutex<BTreeMap<Key, Shared>>,
}

impl Overlay {
    pub(super) fn new(
        directories: Directories,
        files: impl Iterator<Item = (Key, Contents)>,
    ) -> Self {
        let files = files.map(|(key, contents)| (key, Arc::new(Mutex::new(contents))));
        Self { directories, files: Mutex::new(files.collect()) }
    }

    fn get(&self, dir: Dir, name: &str) -> Option<Shared> {
        lock(&self.files).get(&self.directories.key(dir, name)).cloned()
    }

    fn take(&self, dir: Dir, name: &str) -> io::Result<Shared> {
        let taken = lock(&self.files).remove(&self.directories.key(dir, name));
        taken.ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no operation panics while it holds the lock")
}

impl Disk for Overlay {
    /// Returns the path of the real file, so that messages name a file that exists.
    fn path(&self, dir: Dir, name: &str) -> PathBuf {
        let real = |contents: Shared| lock(&contents).backing.as_ref().map(|it| it.path.clone());
        self.get(dir, name).and_then(real).unwrap_or_else(|| self.directories.path(dir).join(name))
    }

    fn list(&self, dir: Dir) -> io::Result<Vec<String>> {
        let (dir, _) = self.directories.key(dir, "");
        let files = lock(&self.files);
        Ok(files.keys().filter(|key| key.0 == dir).map(|key| key.1.clone()).collect())
    }

    fn open(&self, dir: Dir, name: &str) -> io::Result<Box<dyn File>> {
        let contents = self.get(dir, name).ok_or(io::ErrorKind::NotFound)?;
        let real = lock(&contents).backing.as_ref().map(|it| fs::File::open(&it.path));
        Ok(Box::new(OverlayFile { real: real.transpose()?.map(OsFile::read_only), contents }))
    }

    fn create(&self, dir: Dir, name: &str) -> io::Result<Box<dyn File>> {
        lock(&self.files).insert(self.directories.key(dir, name), Shared::default());
        self.open(dir, name)
    }

    fn rename(&self, dir: Dir, from: &str, to: &str) -> io::Result<()> {
        let contents = self.take(dir, from)?;
        lock(&self.files).insert(self.directories.key(dir, to), contents);
        Ok(())
    }

    fn remove(&self, dir: Dir, name: &str) -> io::Result<()> {
        self.take(dir, name).map(drop)
    }

    fn sync_dir(&self, _dir: Dir) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Debug)]
struct OverlayFile {
    real: Option<OsFile>,
    contents: Shared,
}

impl File for OverlayFile {
    fn size(&self) -> io::Result<u64> {
        Ok(lock(&self.contents).size)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let contents = lock(&self.contents);
        let up_to =
            |end: u64, length: usize| end.saturating_sub(offset).min(length as u64) as usize;
        let length = up_to(contents.size, buffer.len());
        let mut read = 0;
        if let (Some(real), Some(backing)) = (&self.real, &contents.backing) {
            read =
                real.read_at(offset + backing.skip, &mut buffer[..up_to(backing.end, length)])?;
        }
        buffer[read..length].fill(0);
        for (at, bytes) in &contents.writes {
            let (from, to) =
                (offset.max(*at), (offset + length as u64).min(at + bytes.len() as u64));
            if from < to {
                let part = &bytes[(from - at) as usize..(to - at) as usize];
                buffer[(from - offset) as usize..][..part.len()].copy_from_slice(part);
            }
        }
        Ok(length)
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        // Recovery may rewrite a whole log file with the same bytes. That must cost no memory.
        let mut old = vec![0; bytes.len()];
        if self.read_at(offset, &mut old)? < bytes.len() || old != bytes {
            lock(&self.contents).write(offset, bytes);
        }
        Ok(())
    }

    fn truncate(&mut self, size: u64) -> io::Result<()> {
        let mut contents = lock(&self.contents);
        contents.size = size;
        if let Some(backing) = &mut contents.backing {
            backing.end = backing.end.min(size);
        }
        for (at, bytes) in &mut contents.writes {
            bytes.truncate(size.saturating_sub(*at) as usize);
        }
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }
}
