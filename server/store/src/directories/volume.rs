//! Operations on a server's directories as a whole: their incarnation, their owner, and
//! quarantining them for a resync.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use zab::{Epoch, ServerId};

use crate::directories::placement::{INCARNATION, OWNER, RESTORED, TEMPORARY, VERSION_DIR};
use crate::disk::Dir;
use crate::error::{Error, Result};
use crate::small_files::ensemble_file::{self, EnsembleId};

/// Far more than a line with an id or an epoch. `myid` is written by hand, and can be any file.
const LINE_BYTES_MAX: u64 = 4096;

/// Identifies one lifetime of a member's data. An emptied directory gets a new incarnation, which
/// shows administrators that a volume was lost. Voting does not depend on it, and a copy of a
/// directory has the same incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Incarnation(pub u64);

impl std::fmt::Display for Incarnation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Returns the incarnation of the open store in `data_dir`. If it has none, records `fresh` and
/// returns that.
///
/// # Errors
/// `Io` if the incarnation cannot be written.
pub fn incarnation(data_dir: &Path, fresh: Incarnation) -> Result<Incarnation> {
    let path = data_dir.join(VERSION_DIR).join(INCARNATION);
    if let Some(known) = first_line(&path).and_then(|it| u64::from_str_radix(&it, 16).ok()) {
        return Ok(Incarnation(known));
    }
    write_line(path, &fresh).map(|()| fresh)
}

/// The files whose first line is the id of the server that owns the directory.
pub const OWNER_FILES: [(Dir, &str); 2] = [(Dir::Home, "myid"), (Dir::Log, OWNER)];

/// Returns the owner of the data or log directory if it differs from `id`.
///
/// The files are read through `read`, because this check runs before a [`Disk`](crate::Disk)
/// exists. Opening one would create and lock the directories.
pub fn other_owner(id: ServerId, read: impl Fn(Dir, &str) -> Option<Vec<u8>>) -> Option<ServerId> {
    let mut owners = OWNER_FILES.iter().filter_map(|(dir, name)| owner(&read(*dir, name)?));
    owners.find(|owner| *owner != id)
}

/// Calls [`other_owner`] for a `dataDir` and `dataLogDir` on the file system.
#[must_use]
pub fn other_owner_of(data_dir: &Path, log_dir: &Path, id: ServerId) -> Option<ServerId> {
    let directory = |dir| match dir {
        Dir::Home => data_dir.to_owned(),
        Dir::Data => data_dir.join(VERSION_DIR),
        Dir::Log => log_dir.join(VERSION_DIR),
    };
    other_owner(id, |dir, name| fs::read(directory(dir).join(name)).ok())
}

fn owner(contents: &[u8]) -> Option<ServerId> {
    String::from_utf8_lossy(contents).split(['\n', '\r']).next()?.trim().parse().ok().map(ServerId)
}

/// Records `id` as the owner of an open store's log directory. Another member's log would be
/// consistent with this server's snapshots, but may lack writes that this server acknowledged.
///
/// # Errors
/// `Io` if the owner cannot be written.
pub fn own_log(log_dir: &Path, id: ServerId) -> Result<()> {
    let path = log_dir.join(VERSION_DIR).join(OWNER);
    let is_recorded = fs::read(&path).is_ok_and(|contents| owner(&contents) == Some(id));
    if is_recorded { Ok(()) } else { write_line(path, &id.0) }
}

/// Returns the ensemble id that is recorded in `data_dir`, without opening the store.
#[must_use]
pub fn ensemble(data_dir: &Path) -> Option<EnsembleId> {
    first_line(&data_dir.join(VERSION_DIR).join(ensemble_file::NAME))?.parse().ok()
}

/// Renames the `version-2` directory in a `dataDir` or `dataLogDir`, so that no server reads it.
/// Returns the new path, or `None` if there was no such directory. Nothing is deleted, including
/// directories that were quarantined earlier.
///
/// # Errors
/// `Io` if the directory cannot be renamed.
pub fn quarantine(directory: &Path, label: &str) -> Result<Option<PathBuf>> {
    let path = directory.join(VERSION_DIR);
    let mut names = (1_u64..).map(|nth| directory.join(format!("{VERSION_DIR}.{label}.{nth}")));
    let destination = names.find(|name| !name.exists()).expect("some numeric suffix is unused");
    match rename(&path, &destination) {
        Ok(()) => Ok(Some(destination)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(Error::Io { op: "rename", path, source }),
    }
}

/// Returns the first line of a file, or `None` if the file is empty or unreadable. Damage in later
/// lines is ignored.
pub(crate) fn first_line(path: &Path) -> Option<String> {
    let mut start = Vec::new();
    fs::File::open(path).ok()?.take(LINE_BYTES_MAX).read_to_end(&mut start).ok()?;
    String::from_utf8_lossy(&start).lines().next().map(str::to_owned)
}

fn write_line(path: PathBuf, line: &dyn std::fmt::Display) -> Result<()> {
    let written = replace(&path, format!("{line}\n").as_bytes(), None);
    written.map_err(|source| Error::Io { op: "write", path, source })
}

/// Replaces a small file atomically and durably. If `mode` is given, the permissions are set before
/// any content is written.
///
/// # Errors
/// If the file cannot be written.
pub fn replace(path: &Path, content: &[u8], mode: Option<u32>) -> io::Result<()> {
    replace_with(path, mode, |_| content)
}

/// Like [`replace`], for content that depends on the new file. `content` gets its temporary path.
///
/// # Errors
/// If the file cannot be written.
pub fn replace_with<T: AsRef<[u8]>>(
    path: &Path,
    mode: Option<u32>,
    content: impl FnOnce(&Path) -> T,
) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(TEMPORARY);
    // A crash may have left a read-only temporary file.
    let mut file = fs::File::create(&temporary).or_else(|error| {
        fs::remove_file(&temporary).map_err(|_| error)?;
        fs::File::create(&temporary)
    })?;
    if let Some(mode) = mode {
        file.set_permissions(fs::Permissions::from_mode(mode))?;
    }
    file.write_all(content(Path::new(&temporary)).as_ref())?;
    file.sync_all()?;
    rename(Path::new(&temporary), path)
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    fs::File::open(to.parent().expect("the path has a parent"))?.sync_all()
}

/// Returns the epoch that `zab restore` gave to the data in `data_dir`, if it wrote that data.
#[must_use]
pub fn restored_epoch(data_dir: &Path) -> Option<Epoch> {
    let text = fs::read_to_string(data_dir.join(VERSION_DIR).join(RESTORED)).ok()?;
    text.lines().next()?.parse().ok().map(Epoch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incarnation_persists_until_the_directory_is_quarantined() {
        let home = tempfile::tempdir().unwrap();
        let home = home.path();
        assert_eq!(quarantine(home, "old").unwrap(), None);
        for number in 1..=2 {
            fs::create_dir(home.join(VERSION_DIR)).unwrap();
            assert_eq!(incarnation(home, Incarnation(number)).unwrap(), Incarnation(number));
            assert_eq!(incarnation(home, Incarnation(9)).unwrap(), Incarnation(number));
            let destination = quarantine(home, "old").unwrap().unwrap();
            assert!(destination.ends_with(format!("version-2.old.{number}")));
            assert!(destination.join(INCARNATION).exists());
        }
    }
}
