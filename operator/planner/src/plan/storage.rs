//! Plans the changes of volumes: expansion, cleanup and the move to another storage class.

pub mod volume_probe;

pub mod storage_class;

pub mod volume_replacement;
pub mod volumes;
