//! Restores the files that another program has deleted while the server runs.
//!
//! A small file comes back from memory. A log file comes back from its link, or like a snapshot
//! from the descriptor that the store keeps open. This needs neither the tree nor a leader, and
//! leaves no gap in the log for backups and learners.
//!
//! The markers and epochs are restored first, and the snapshot last. After a crash in between, the
//! server therefore refuses the files, and does not start with a shorter history.

use std::path::PathBuf;

use zab::Zxid;

use crate::directories::placement::{UNFINISHED_COPY, is_restorable};
use crate::disk::Dir;
use crate::error::{Error, Result};
use crate::files::OpenFile;
use crate::log::links::Links;
use crate::log::log_marker::{self, MARKER};
use crate::maintenance::{Damaged, Maintenance, is_nearly_full};
use crate::small_files::passwords_file;

/// What [`Maintenance::restore_deleted`] has found and done.
#[derive(Debug, Default)]
pub struct DeletedFiles {
    /// The files that were missing, and exist again.
    pub restored: Vec<PathBuf>,
    /// Why a file is still missing. A new snapshot may replace it.
    pub failure: Option<Error>,
}

impl Maintenance {
    /// Restores the needed files that are missing. Does nothing if a whole directory is gone or has
    /// been replaced. It knows a small file from the first call on, so call it at startup.
    #[must_use]
    pub fn restore_deleted(&self) -> DeletedFiles {
        let mut found = DeletedFiles::default();
        if !self.files.renew_locks() {
            return found;
        }
        let small = self.restore_small_files(&mut found.restored);
        // A purge holds the lock, so check without it first.
        let history = match self.missing_history() {
            Ok(missing) if missing.is_empty() => Ok(()),
            _ => self.restore_history(&self.history_generation.lock(), &mut found.restored),
        };
        found.failure = small.and(history).err();
        if !found.restored.is_empty() {
            log_marker::touch_newest(&self.files);
        }
        found
    }

    fn restore_small_files(&self, restored: &mut Vec<PathBuf>) -> Result<()> {
        for dir in [Dir::Log, Dir::Data] {
            let is_private = |name: &str| name == passwords_file::NAME;
            restored.extend(self.files.restore_small(dir, is_restorable, is_private)?);
        }
        restored.extend(self.files.restore_small(Dir::Home, |name| name == "myid", |_| false)?);
        Ok(())
    }

    /// Returns the missing log files, oldest first, and then the snapshot if it is missing.
    fn missing_history(&self) -> Result<Vec<((Dir, Zxid), String)>> {
        let mut needed =
            Vec::from_iter(self.needed.lock().iter().map(|(k, it)| (*k, it.name.clone())));
        let mut names = self.files.list(Dir::Log)?;
        names.extend(self.files.list(Dir::Data)?);
        names.sort_unstable();
        needed.retain(|(_, name)| names.binary_search(name).is_err());
        needed.sort_by_key(|((dir, _), _)| *dir == Dir::Data);
        Ok(needed)
    }

    /// Restores the snapshot and the log files. A failure does not stop the other files.
    pub(crate) fn restore_history(
        &self,
        _lock: &Damaged,
        restored: &mut Vec<PathBuf>,
    ) -> Result<()> {
        if let Some(links) = Links::of(&self.files) {
            restored.extend(links.restore().unwrap_or_default());
        }
        let mut result = Ok(());
        for (key, name) in self.missing_history()? {
            let open = self.needed.lock().get_mut(&key).and_then(|it| it.open.take());
            let copied = self.copy_back(key.0, &name, open.as_ref());
            if copied.is_ok() {
                self.needed.add(&self.files, key, &name);
                restored.push(self.files.path(key.0, &name));
            } else if let Some(file) =
                self.needed.lock().get_mut(&key).filter(|_| key.0 == Dir::Log)
            {
                // A deleted snapshot stays closed instead, because a new one may need its space.
                file.open = open;
            }
            result = result.and(copied);
        }
        if restored.is_empty() { result } else { result.and(self.files.sync_dir(Dir::Log)) }
    }

    fn copy_back(&self, dir: Dir, name: &str, open: Option<&OpenFile>) -> Result<()> {
        let refuse = |what: &str| Error::Refused {
            path: self.files.path(dir, name),
            what: format!("the file was deleted, and {what}"),
        };
        let open = open.ok_or_else(|| refuse("the server no longer has it open"))?;
        // The copy would lack the records that are appended to the deleted file later.
        self.active.close_if(|path| path == open.path())?;
        if is_nearly_full(&self.files, dir, open.size()?)? {
            return Err(refuse("the volume has no space to write it again"));
        }
        let copied = self.files.create(dir, UNFINISHED_COPY).and_then(|mut copy| {
            open.copy_to(&mut copy)?;
            self.files.rename(dir, UNFINISHED_COPY, name)
        });
        copied.inspect_err(|_| self.files.discard(dir, UNFINISHED_COPY))?;
        self.files.sync_dir(dir)
    }

    /// Links the needed log files again whose links a script has deleted, such as by their age.
    ///
    /// # Errors
    /// If the file system has no hard links.
    pub fn add_missing_links(&self) -> std::io::Result<()> {
        let Some(links) = Links::of(&self.files) else { return Ok(()) };
        let missing = || {
            let linked = links.list();
            let needed = self.needed.lock();
            let logs = needed.range((Dir::Log, Zxid::ZERO)..).map(|(_, it)| it.name.clone());
            Vec::from_iter(logs.chain([MARKER.to_owned()]).filter(|it| !linked.contains_key(it)))
        };
        if missing().is_empty() || !self.files.renew_locks() {
            return Ok(());
        }
        let _lock = self.history_generation.lock();
        // A file that was deleted just now is restored by the next call.
        let add = |name: &String| match links.add(name) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            added => added,
        };
        missing().iter().try_for_each(add)
    }
}
