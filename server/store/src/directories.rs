//! A server's directories on a real file system: which files belong in them, and whose data they
//! hold.

pub mod placement;

pub mod contents;
pub(crate) mod os_disk;
pub mod volume;

pub mod provenance;
