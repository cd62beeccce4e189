//! Gives each startup a timestamp that is greater than that of every earlier startup.
//!
//! Session ids are derived from the start time. A clock can be set back, and a machine without a
//! battery-backed clock has the same time at every boot. With the raw clock, session ids would then
//! be reused.

use crate::disk::Dir;
use crate::error::{Error, Result};
use crate::files::Files;
use crate::small_files::slot_file;

/// The file that holds the timestamp of the last startup, in milliseconds.
pub(crate) const NAME: &str = "zab-started";

/// The minimum difference between two start timestamps. Every 65,536 sessions use up one
/// millisecond of the id space, so this gap covers more sessions than one process opens.
const STARTS_APART_MS: i64 = 60_000;

/// Chooses and durably records the timestamp for a startup at `wall_ms`.
pub(crate) fn stamp(files: &Files, wall_ms: i64) -> Result<i64> {
    let before = read(files)?;
    let started_ms =
        before.map_or(wall_ms, |before| wall_ms.max(before.saturating_add(STARTS_APART_MS)));
    // Write both slots. Otherwise, damage to one slot would restore the previous timestamp, and
    // session ids could be reused.
    for _ in 0..2 {
        slot_file::write(files, Dir::Data, NAME, &started_ms.to_string())?;
    }
    Ok(started_ms)
}

/// Returns the timestamp of the last startup.
pub(crate) fn read(files: &Files) -> Result<Option<i64>> {
    let line = slot_file::read(files, Dir::Data, NAME).map_err(add_remedy)?;
    Ok(line.and_then(|line| line.parse().ok()))
}

fn add_remedy(error: Error) -> Error {
    match error {
        Error::Corrupt { path, what, .. } => {
            let what = format!(
                "{what}. Check that this machine's clock is correct, and then remove the file \
                 with `zab repair zoo.cfg`"
            );
            Error::Refused { path, what }
        }
        error => error,
    }
}
