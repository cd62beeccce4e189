//! The format of snapshot files, and how they are written and read.

pub(crate) mod compression;

pub(crate) mod snapshot_file;

pub(crate) mod snapshot_reader;

pub(crate) mod snapshot_load;
