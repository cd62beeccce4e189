//! Totals since startup and quantiles over the last ten minutes, as in a Prometheus summary.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use replica::shard::Tally;

/// How long a value counts toward the quantiles. Apache ZooKeeper uses the same window.
const WINDOW: Duration = Duration::from_secs(600);

/// Values leave the window in groups that span this time.
const PERIOD: Duration = Duration::from_secs(120);

/// The significant digits of quantiles. Two digits give an error below 1 %.
const DIGITS: u8 = 2;

/// The significant digits of sampled quantiles. There is one such summary per namespace, and one
/// digit needs an eighth of the memory.
const SAMPLED_DIGITS: u8 = 1;

/// The totals of a series of values, and the distribution of the recent ones. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Summary {
    totals: Tally,
    periods: Vec<Period>,
}

/// The values that were recorded within [`PERIOD`] of `start`.
#[derive(Clone, Debug, PartialEq)]
struct Period {
    start: Instant,
    values: Arc<Histogram<u64>>,
}

impl Summary {
    /// Adds `value` `count` times.
    pub fn record(&mut self, now: Instant, value: u64, count: u64) {
        self.record_all(now, [(value, count)]);
    }

    /// Adds each value as many times as its count says.
    pub fn record_all(&mut self, now: Instant, values: impl IntoIterator<Item = (u64, u64)>) {
        let mut values = values.into_iter().filter(|(_, count)| *count > 0).peekable();
        if values.peek().is_none() {
            return;
        }
        let histogram = current(&mut self.periods, now, DIGITS);
        for (value, count) in values {
            let sum = value.saturating_mul(count);
            self.totals.merge(Tally { count, sum, min: value, max: value, last: value });
            insert(histogram, value, count);
        }
    }

    /// Adds the totals of `tally`. For the quantiles, its newest value is a sample that represents
    /// all of its values.
    pub fn record_sampled(&mut self, now: Instant, tally: Tally) {
        if tally.count > 0 {
            self.totals.merge(tally);
            insert(current(&mut self.periods, now, SAMPLED_DIGITS), tally.last, tally.count);
        }
    }

    /// Adds all values of `other`. The result is meant for reading only.
    pub fn merge(&mut self, other: &Self) {
        self.totals.merge(other.totals);
        self.periods.extend_from_slice(&other.periods);
    }

    /// Returns the totals since startup.
    #[must_use]
    pub fn totals(&self) -> Tally {
        self.totals
    }

    /// Returns the recent value at each of `quantiles`, or `None` if there are no recent values.
    #[must_use]
    pub fn quantiles(&self, now: Instant, quantiles: &[f64]) -> Option<Vec<u64>> {
        let mut recent = self.periods.iter().filter(|it| now.duration_since(it.start) < WINDOW);
        let mut all = Histogram::clone(&recent.next()?.values);
        for period in recent {
            all.add(&*period.values).expect("the histogram grows as needed");
        }
        // The histogram reports the upper end of a bucket, which may exceed every real value.
        Some(quantiles.iter().map(|it| all.value_at_quantile(*it).min(self.totals.max)).collect())
    }
}

/// Returns the histogram of the period that contains `now`.
fn current(periods: &mut Vec<Period>, now: Instant, digits: u8) -> &mut Histogram<u64> {
    if periods.last().is_none_or(|it| now >= it.start + PERIOD) {
        periods.retain(|it| now.duration_since(it.start) < WINDOW);
        let values = Histogram::new(digits).expect("up to five digits are supported");
        periods.push(Period { start: now, values: Arc::new(values) });
    }
    Arc::make_mut(&mut periods.last_mut().expect("there is a current period").values)
}

fn insert(histogram: &mut Histogram<u64>, value: u64, count: u64) {
    // The histogram cannot grow to the end of the range of u64.
    histogram.record_n(value.min(1 << 60), count).expect("the histogram grows as needed");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_cover_all_merged_summaries() {
        let now = Instant::now();
        let (mut low, mut high) = (Summary::default(), Summary::default());
        low.record_all(now, (1..=90).map(|value| (value, 1)));
        high.record(now, 1_000_000, 10);
        low.merge(&high);
        assert_eq!(low.quantiles(now, &[0.5, 0.9, 0.99]), Some(vec![50, 90, 1_000_000]));
        assert_eq!((low.totals().count, low.totals().sum), (100, 10_004_095));
    }

    #[test]
    fn quantiles_forget_old_values_and_totals_keep_them() {
        let start = Instant::now();
        let minute = |minutes: u64| start + Duration::from_secs(60 * minutes);
        let mut summary = Summary::default();
        assert_eq!(summary.quantiles(start, &[0.5]), None);
        summary.record(start, 100, 9);
        summary.record(minute(5), 7, 1);
        assert_eq!(summary.quantiles(minute(9), &[0.5]), Some(vec![100]));
        assert_eq!(summary.quantiles(minute(10), &[0.5]), Some(vec![7]));
        assert_eq!(summary.quantiles(minute(15), &[0.5]), None);
        assert_eq!((summary.totals().count, summary.totals().max), (10, 100));
        (6..600).for_each(|it| summary.record(minute(it), 1, 1));
        assert_eq!(summary.periods.len(), 5);
    }
}
