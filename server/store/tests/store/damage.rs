//! Damage that a crash cannot explain is refused, with the file, the offset and a reason.

mod fixture;

mod apache_zookeeper_log;
mod compressed;
mod epoch_gap;
mod follower;
mod formats;
mod large_snapshot;
mod log;
mod missing;
mod quarantine;
mod repair;
