//! Times, which an archive counts in milliseconds since the Unix epoch, as transactions do.

use jiff::Timestamp;

/// The length of an hour.
pub const HOUR_MS: i64 = 60 * 60 * 1000;

/// How far the clocks of two hosts may differ. Synchronized clocks differ much less.
pub const CLOCK_SKEW_MS: i64 = 10_000;

/// How far a time may go back before a clock counts as wrong. A new leader causes smaller steps.
pub(crate) const CLOCK_STEP_MS: i64 = 1000;

/// Returns the time of this host.
#[must_use]
pub fn now_ms() -> i64 {
    Timestamp::now().as_millisecond()
}

/// Returns a time in the form of RFC 3339, in UTC and with milliseconds.
#[must_use]
pub fn format(time_ms: i64) -> String {
    match Timestamp::from_millisecond(time_ms) {
        Ok(time) => format!("{time:.3}"),
        Err(_) => format!("{time_ms} ms after 1970"),
    }
}

/// Parses a time in the form of RFC 3339.
#[must_use]
pub fn parse(text: &str) -> Option<i64> {
    text.parse().ok().map(Timestamp::as_millisecond)
}
