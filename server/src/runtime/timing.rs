//! Distributions of durations, for metrics and four-letter words.

mod summary;

use std::time::{Duration, Instant};

use replica::shard::{Histogram, Tally};

pub use self::summary::Summary;

/// A distribution of durations: a [`Summary`] in microseconds, and a histogram with power-of-two
/// buckets.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Timing {
    micros: Summary,
    histogram: Histogram,
}

impl Timing {
    /// Adds one measurement. It reads the clock, so frequent callers use [`Self::record_at`].
    pub fn record(&mut self, duration: Duration) {
        self.record_many(duration, 1);
    }

    /// Adds `count` measurements of about the same duration. It reads the clock.
    pub fn record_many(&mut self, duration: Duration, count: u64) {
        self.record_at(Instant::now(), duration, count);
    }

    /// Adds `count` measurements of about the same duration, such as the requests of one batch.
    pub fn record_at(&mut self, now: Instant, duration: Duration, count: u64) {
        self.record_micros(now, [(whole_micros(duration), count)]);
    }

    fn record_micros(&mut self, now: Instant, values: impl IntoIterator<Item = (u64, u64)>) {
        let add = |&(micros, count): &(u64, u64)| self.histogram.add(micros, count);
        self.micros.record_all(now, values.into_iter().inspect(add));
    }

    /// Adds all measurements of `other`.
    pub fn merge(&mut self, other: &Self) {
        self.micros.merge(&other.micros);
        self.histogram.merge(&other.histogram);
    }

    /// Returns the measurements in microseconds.
    #[must_use]
    pub fn micros(&self) -> &Summary {
        &self.micros
    }

    /// Returns the number of measurements.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.micros.totals().count
    }

    /// Returns the maximum, or zero if there are no measurements.
    #[must_use]
    pub fn longest(&self) -> Duration {
        Duration::from_micros(self.micros.totals().max)
    }

    /// Returns the minimum in whole milliseconds, or 0 if there are no measurements.
    #[must_use]
    pub fn min_ms(&self) -> u64 {
        self.micros.totals().min / 1000
    }

    /// Returns the maximum in whole milliseconds, or 0 if there are no measurements.
    #[must_use]
    pub fn max_ms(&self) -> u64 {
        self.micros.totals().max / 1000
    }

    /// Returns the mean in milliseconds, or 0 if there are no measurements.
    #[must_use]
    pub fn average_ms(&self) -> f64 {
        average(self.micros.totals(), 1000)
    }

    /// Returns the measurements in buckets.
    #[must_use]
    pub fn histogram(&self) -> &Histogram {
        &self.histogram
    }
}

/// The time from the arrival of a request to its response.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RequestLatency {
    /// The latency of reads and pings since startup.
    pub reads: Timing,
    /// The latency of writes since startup.
    pub updates: Timing,
    /// The latency of all requests since the last reset, in microseconds.
    since_reset: Tally,
}

/// Returns the tally of `count` equal values.
fn repeated(value: u64, count: u64) -> Tally {
    Tally { count, sum: value.saturating_mul(count), min: value, max: value, last: value }
}

impl RequestLatency {
    /// Adds `count` reads that were answered together.
    pub fn record_reads(&mut self, now: Instant, took: Duration, count: u64) {
        let micros = whole_micros(took);
        self.since_reset.merge(repeated(micros, count));
        self.reads.record_micros(now, [(micros, count)]);
    }

    /// Adds writes. Each latency comes with their number.
    pub fn record_updates(&mut self, now: Instant, micros: impl IntoIterator<Item = (u64, u64)>) {
        let add = |&(micros, count): &(u64, u64)| self.since_reset.merge(repeated(micros, count));
        self.updates.record_micros(now, micros.into_iter().inspect(add));
    }

    /// Resets the minimum, mean and maximum.
    pub fn reset(&mut self) {
        self.since_reset = Tally::default();
    }

    /// Adds all measurements of `other`.
    pub fn merge(&mut self, other: &Self) {
        self.reads.merge(&other.reads);
        self.updates.merge(&other.updates);
        self.since_reset.merge(other.since_reset);
    }

    /// Returns the latency of all requests since startup.
    #[must_use]
    pub fn all(&self) -> Timing {
        let mut all = self.reads.clone();
        all.merge(&self.updates);
        all
    }

    /// Returns the number of requests since the last reset.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.since_reset.count
    }

    /// Returns the minimum since the last reset, in whole milliseconds.
    #[must_use]
    pub fn min_ms(&self) -> u64 {
        self.since_reset.min / 1000
    }

    /// Returns the maximum since the last reset, in whole milliseconds.
    #[must_use]
    pub fn max_ms(&self) -> u64 {
        self.since_reset.max / 1000
    }

    /// Returns the mean since the last reset, in milliseconds.
    #[must_use]
    pub fn average_ms(&self) -> f64 {
        average(self.since_reset, 1000)
    }
}

/// Returns the mean of `tally` divided by `unit`, or 0 if it is empty. It is rounded to four
/// decimals, as in Apache ZooKeeper.
#[must_use]
pub fn average(tally: Tally, unit: u64) -> f64 {
    let average = tally.sum as f64 / tally.count.max(1) as f64 / unit as f64;
    (average * 10_000.0).round() / 10_000.0
}

/// Returns `duration` in whole microseconds.
pub(crate) fn whole_micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timing_tracks_extremes_and_histogram() {
        let mut timing = Timing::default();
        assert_eq!((timing.min_ms(), timing.average_ms()), (0, 0.0));
        timing.record(Duration::from_millis(3));
        let mut other = Timing::default();
        other.record_many(Duration::from_micros(20), 2);
        other.record(Duration::from_secs(60));
        timing.merge(&other);
        assert_eq!((timing.count(), timing.min_ms(), timing.max_ms()), (4, 0, 60_000));
        assert_eq!(timing.average_ms(), 15_000.76);
        let buckets: Vec<_> = timing.histogram().cumulative().collect();
        assert_eq!(buckets[0], (0.000_032, 2));
        assert_eq!(buckets[6], (0.002_048, 2));
        assert_eq!(buckets[7], (0.004_096, 3));
        assert_eq!(buckets.last().unwrap().1, 3);
    }

    #[test]
    fn request_latency_keeps_its_distributions_after_a_reset() {
        let (mut latency, now) = (RequestLatency::default(), Instant::now());
        latency.record_reads(now, Duration::from_millis(1), 3);
        latency.record_updates(now, [(9000, 1)]);
        assert_eq!((latency.min_ms(), latency.average_ms(), latency.max_ms()), (1, 3.0, 9));
        latency.reset();
        assert_eq!((latency.min_ms(), latency.average_ms(), latency.max_ms()), (0, 0.0, 0));
        assert_eq!((latency.reads.count(), latency.updates.count()), (3, 1));
    }
}
