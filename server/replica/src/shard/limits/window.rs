//! Lets one connection fill a long link between the servers.
//!
//! With 1 MiB in flight and a round trip of 30 ms, a connection writes 35 MB/s at most. So beyond
//! that limit, it may have as much in flight as was answered within two round trips. That doubles
//! its rate until its writes take twice as long as they must, because something else limits them.
//!
//! The *round trip* is the shortest write. It has no queues in it, so a connection cannot raise its
//! own limit by filling them.

use crate::shard::io::Micros;

/// The shortest write of a shard. A link can become slower, so a write that had the shard to itself
/// may double it.
#[derive(Debug, Default)]
pub(crate) struct RoundTrip {
    pub(crate) shortest_us: Option<u64>,
    /// Whether the previous write left the shard idle.
    was_idle: bool,
}

impl RoundTrip {
    /// Counts an answered write. `is_idle` says whether it leaves the shard without requests.
    pub(crate) fn on_write(&mut self, took_us: u64, is_idle: bool) {
        let factor = if self.was_idle && is_idle { 2 } else { 1 };
        let longest_us = self.shortest_us.map_or(u64::MAX, |it| factor * it.max(1));
        *self = Self { shortest_us: Some(took_us.min(longest_us)), was_idle: is_idle };
    }
}

/// The bytes that a connection may have in flight, once it has reached the fixed limit.
#[derive(Debug)]
pub(crate) struct Window {
    pub(crate) bytes_max: usize,
    /// The start of the current measurement, and the size of the requests answered since.
    since: Micros,
    answered_bytes: u64,
}

impl Window {
    pub(crate) fn new(now: Micros) -> Self {
        Self { bytes_max: 0, since: now, answered_bytes: 0 }
    }

    /// Counts an answered request of size `bytes`, and adjusts the limit every two round trips.
    pub(crate) fn on_answered(&mut self, now: Micros, bytes: usize, round_trip_us: u64) {
        let period_us = 2 * round_trip_us;
        let elapsed_us = now.0.saturating_sub(self.since.0);
        if elapsed_us > period_us {
            let per_period = self.answered_bytes.saturating_mul(period_us) / elapsed_us;
            *self = Self { bytes_max: per_period as usize, ..Self::new(now) };
        }
        self.answered_bytes += bytes as u64;
    }
}
