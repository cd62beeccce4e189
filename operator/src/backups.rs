//! Manages the archiver of each ensemble, and the `ZabBackup` and `ZabBackupSchedule` resources.
//!
//! One reconcile covers all of these for one ensemble. It runs in a controller of its own, so that
//! it can never delay a decision about the voters. The operator never connects to a store, and has
//! no finalizer here: no deletion waits for it, and none removes anything from an archive.

mod observe;
mod writer;

mod archiver;
mod resources;

pub mod reconcile;

pub mod controller;
