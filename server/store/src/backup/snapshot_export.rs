//! Finds and verifies single snapshot files without opening the store, for backup and restore.

use std::fs;
use std::path::{Path, PathBuf};

use tree::DataTree;
use zab::Zxid;

use crate::directories::os_disk::OsFile;
use crate::directories::placement::VERSION_DIR;
use crate::error::{Error, Result};
use crate::files::OpenFile;
use crate::log::stray_logs::names;
use crate::snapshots::compression::Compression;
use crate::snapshots::snapshot_file;
use crate::snapshots::snapshot_load::{Loaded, load};
use crate::snapshots::snapshot_reader::{ReadError, SnapshotReader};

/// Returns the zxid and the path of the newest snapshot in a `dataDir`, without reading it.
///
/// # Errors
/// `Io` if the directory cannot be listed.
pub fn newest_snapshot(data_dir: &Path) -> Result<Option<(Zxid, PathBuf)>> {
    let directory = data_dir.join(VERSION_DIR);
    let snapshots = names(&directory)?.into_iter().filter_map(snapshot_file::parse_name);
    Ok(snapshots.map(|it| (it.zxid, directory.join(it.name))).max())
}

/// Verifies a snapshot file of any name and compression by loading its tree. Returns the tree, and
/// the name that the file must have in `version-2`.
///
/// # Errors
/// `Refused` if the file is damaged or does not record its last zxid. `Io` if it cannot be read.
pub fn check_snapshot(path: &Path) -> Result<(DataTree, String)> {
    let file = open_read_only(path)?;
    let mut start = [0; 8];
    file.read_at(0, &mut start)?;
    let compression = Compression::of_file_start(&start);
    match load(&SnapshotReader { file, compression }, None, 0) {
        Ok(Loaded { tree, .. }) => {
            let name = snapshot_file::name(Zxid(tree.last_zxid()), compression);
            Ok((tree, name))
        }
        Err(ReadError::Damaged(what)) => Err(Error::Refused { path: path.to_owned(), what }),
        Err(ReadError::Disk(error)) => Err(error),
    }
}

/// Opens a file that need not be in a server's directories.
pub(crate) fn open_read_only(path: &Path) -> Result<OpenFile> {
    let file = OsFile::read_only(fs::File::open(path).map_err(Error::io("open", path))?);
    Ok(OpenFile::new(Box::new(file), path.to_owned()))
}
