//! Where a restore takes the data of a new ensemble from.

use crate::crd::spec::{FromBackup, FromVolume, ZabClusterSpec};

/// The source of a restore.
#[derive(Clone, Debug, PartialEq)]
pub enum RestoreSource {
    /// `spec.bootstrap.fromBackup`, with its defaults.
    Backup(Box<FromBackup>),
    /// `spec.bootstrap.fromVolume`.
    Volume(FromVolume),
}

impl RestoreSource {
    /// Returns the source that `spec` names, if any.
    pub fn read(spec: &ZabClusterSpec) -> Option<Self> {
        let bootstrap = spec.bootstrap.as_ref()?;
        match &bootstrap.from_backup {
            Some(backup) => Some(Self::Backup(backup.with_defaults(spec.backup.as_ref()).into())),
            None => bootstrap.from_volume.clone().map(Self::Volume),
        }
    }

    /// Returns the field of the spec.
    pub fn field(&self) -> &'static str {
        match self {
            Self::Backup(_) => "spec.bootstrap.fromBackup",
            Self::Volume(_) => "spec.bootstrap.fromVolume",
        }
    }

    /// Returns the requested time, zxid or backup, or `latest`.
    pub fn target(&self) -> &str {
        match self {
            Self::Backup(backup) => backup.target_option().1,
            Self::Volume(_) => "latest",
        }
    }

    /// Whether the source is on a volume, which only some nodes may reach.
    pub fn is_on_volume(&self) -> bool {
        match self {
            Self::Backup(backup) => backup.store.volume.is_some(),
            Self::Volume(_) => true,
        }
    }
}
