//! Identifies the ensemble that a data directory comes from, and reassigns a restored copy to
//! another ensemble.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use zab::Epoch;

use crate::directories::os_disk::OsDisk;
use crate::directories::placement::VERSION_DIR;
use crate::directories::volume;
use crate::error::Result;
use crate::files::Files;
use crate::small_files::ensemble_file::{self, EnsembleId};
use crate::small_files::epoch_file;
use crate::small_files::members_file::{self, SavedMembers};

/// The ensemble metadata of a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Provenance {
    /// The ensemble id.
    pub ensemble: Option<EnsembleId>,
    /// The text of the last committed configuration.
    pub members: Option<Bytes>,
    /// The value of `acceptedEpoch`, or 0 if the file is missing.
    pub epoch: Epoch,
}

impl Provenance {
    /// Reads `data_dir` without opening the store, so nothing is written. A damaged file counts as
    /// missing. Opening the store reports the damage.
    #[must_use]
    pub fn read(data_dir: &Path) -> Self {
        let directory = data_dir.join(VERSION_DIR);
        let members = fs::read(directory.join(members_file::NAME)).ok();
        let members = members.and_then(|bytes| members_file::parse(&bytes));
        let epoch = volume::first_line(&directory.join(epoch_file::ACCEPTED));
        let epoch = epoch.and_then(|line| line.trim().parse().ok());
        Self {
            ensemble: volume::ensemble(data_dir),
            members: members.map(|saved| saved.current),
            epoch: Epoch(epoch.unwrap_or(0)),
        }
    }
}

/// Assigns the data to `ensemble`, with the configuration `members`. Snapshots and logs are not
/// changed.
///
/// # Errors
/// If the directories are in use, or a file cannot be written.
pub fn reassign(
    data_dir: &Path,
    log_dir: &Path,
    ensemble: EnsembleId,
    members: Bytes,
) -> Result<()> {
    let files = Files::new(Arc::new(OsDisk::open(data_dir, log_dir)?));
    // Write the id first. After a crash between the two writes, the old membership still shows that
    // the data is a copy, so the next startup repeats both.
    ensemble_file::write(&files, ensemble)?;
    members_file::write(&files, &SavedMembers { current: members, next: None })
}
