//! Measures backup and restore: the latency of clients during a backup, the writes that are not in
//! the store yet, and the time to restore. It runs the `zab` command as a user would.

mod bench;

mod results;

mod at_risk;
mod latency;

pub mod markdown;

mod run;

pub use self::bench::BackupBench;
pub use self::results::Results;
