//! Latency histograms and their summary statistics.

use std::time::{Duration, Instant};

use anyhow::Result;
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use crate::statistics::median;

/// The resolution of the histogram, in ns.
const SHORTEST_NS: u64 = 1_000;

/// The largest recordable latency, in ns. Larger values are clamped to it.
const LONGEST_NS: u64 = 120_000_000_000;

/// The number of significant decimal digits of a recorded latency.
const PRECISION_DIGITS: u8 = 3;

/// The fewest samples of [`median_ms`]. Two outliers then do not change the result.
const SAMPLES_MIN: usize = 5;

/// Calls `sample` again and again for `duration`, and returns the median of its results in ms.
pub fn median_ms(duration: Duration, mut sample: impl FnMut() -> Result<Duration>) -> Result<f64> {
    let start = Instant::now();
    let mut samples_ms = Vec::new();
    while samples_ms.len() < SAMPLES_MIN || start.elapsed() < duration {
        samples_ms.push(sample()?.as_secs_f64() * 1e3);
    }
    Ok(median(&samples_ms))
}

/// A histogram of latencies.
#[derive(Clone, Debug)]
pub struct Latencies {
    histogram: Histogram<u64>,
}

impl Default for Latencies {
    fn default() -> Self {
        let histogram = Histogram::new_with_bounds(SHORTEST_NS, LONGEST_NS, PRECISION_DIGITS)
            .expect("the constant bounds and precision are valid");
        Self { histogram }
    }
}

impl Latencies {
    /// Records one latency.
    pub fn record(&mut self, latency_ns: u64) {
        self.histogram.saturating_record(latency_ns);
    }

    /// Adds the latencies of `other`.
    pub fn add(&mut self, other: &Self) {
        self.histogram.add(&other.histogram).expect("all histograms have the same bounds");
    }

    /// Returns the number of recorded latencies.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.histogram.len()
    }

    /// Returns the mean, the reported percentiles and the maximum.
    #[must_use]
    pub fn summary(&self) -> LatencySummary {
        let us = |ns: u64| ns as f64 / 1e3;
        let quantile = |q: f64| us(self.histogram.value_at_quantile(q));
        LatencySummary {
            mean_us: self.histogram.mean() / 1e3,
            p50_us: quantile(0.5),
            p90_us: quantile(0.9),
            p99_us: quantile(0.99),
            p999_us: quantile(0.999),
            max_us: us(self.histogram.max()),
        }
    }
}

/// Latency statistics in µs. All fields are 0 if nothing was recorded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the field names are self-explanatory")]
#[serde(rename_all = "camelCase")]
pub struct LatencySummary {
    pub mean_us: f64,
    pub p50_us: f64,
    pub p90_us: f64,
    pub p99_us: f64,
    pub p999_us: f64,
    pub max_us: f64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_accurate_to_three_digits() {
        let mut low = Latencies::default();
        (1..=900).for_each(|us| low.record(us * 1_000));
        let mut all = Latencies::default();
        (901..=1_000).for_each(|us| all.record(us * 1_000));
        all.add(&low);
        let summary = all.summary();
        assert_eq!(all.count(), 1_000);
        for (found, expected) in [
            (summary.p50_us, 500.0),
            (summary.p99_us, 990.0),
            (summary.p999_us, 999.0),
            (summary.max_us, 1_000.0),
        ] {
            assert!((found / expected - 1.0).abs() < 0.002, "found {found}, expected {expected}");
        }
    }

    #[test]
    fn latency_above_the_range_is_clamped() {
        let mut latencies = Latencies::default();
        latencies.record(u64::MAX);
        assert!(latencies.summary().max_us > 1.19e8);
    }
}
