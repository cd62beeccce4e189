//! What a backup reads from a server: a snapshot, the committed log, and their fingerprint.

pub(crate) mod fingerprint;
pub(crate) mod snapshot_export;

pub(crate) mod log_follower;
