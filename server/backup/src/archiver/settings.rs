//! The settings of the archiver.

use std::time::Duration;

use crate::create::Naming;
use crate::object_storage::StoreOptions;
use crate::retention::Policy;

/// What the archiver writes, where and how often.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The store. It is opened again after a failure, which reads the credentials again.
    pub store: StoreOptions,
    /// The labels, and the archive for a server without an ensemble id.
    pub naming: Naming,
    /// The time between log segments.
    pub interval: Duration,
    /// The longest time between backups.
    pub backup_interval: Duration,
    /// Which backups to keep.
    pub retention: Policy,
}
