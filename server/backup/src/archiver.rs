//! The archiver, which keeps an ensemble restorable up to the last few seconds.
//!
//! It works on one timeline at a time, with four loops on one thread:
//!
//! - `receive` appends the servers' transactions to a buffer, and stops reading when that is full.
//! - `upload` stores the buffer as a log segment, and retries until the store accepts it.
//! - `maintain` takes backups and prunes.
//! - `announce` shows other archivers which backups this one keeps.
//!
//! It keeps no state outside the store. After a restart, it continues where the archive ends.

mod settings;

mod schedule;

mod status;

mod session;

mod announce;

mod maintain;
mod receive;
mod upload;

mod supervise;

pub use settings::Settings;
pub use status::{Counters, Monitor, Operation, Reason, Status};
pub use supervise::run;
