//! Measures event-loop stalls, which are iterations of 2 ms or more. During a stall of the core's
//! thread, no peer message is processed.
//!
//! The time that the thread waited for a CPU is subtracted, so a busy machine does not cause
//! stalls. The thread's CPU clock would give the same result, but Linux may reschedule the thread
//! at each read of it. On a shared CPU, that cost 15% of the write throughput.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::yield_now;

use crate::runtime::timing::Timing;

/// The minimum interval between samples of the run-queue time. A stall can be underestimated by
/// this much.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(1);

/// The sample interval once there was no long iteration for [`QUIET_AFTER`]. A sample is a system
/// call, and one per millisecond costs 0.7% on a shared CPU.
const QUIET_SAMPLE_INTERVAL: Duration = Duration::from_millis(20);
const QUIET_AFTER: Duration = Duration::from_millis(200);

/// The shortest iteration that counts as a stall.
pub(crate) const STALL_MIN: Duration = SAMPLE_INTERVAL.saturating_mul(2);

thread_local! {
    static STALLS: Arc<Mutex<Timing>> = Arc::default();
}

/// Returns the stalls of this thread. Other threads can read them.
#[must_use]
pub fn stalls() -> Arc<Mutex<Timing>> {
    STALLS.with(Arc::clone)
}

/// Discards the stalls recorded so far, including the current iteration.
pub async fn reset_stalls() {
    yield_now().await;
    STALLS.with(|stalls| *stalls.lock() = Timing::default());
}

/// Records a stall of this thread.
pub(crate) fn record(duration: Duration) {
    STALLS.with(|stalls| stalls.lock().record(duration));
}

/// Returns the time that the thread has waited for a CPU, which is the second field of `schedstat`.
pub(crate) fn time_in_run_queue(statistics: &File) -> Option<Duration> {
    let mut line = [0; 64];
    let length = statistics.read_at(&mut line, 0).ok()?;
    let waited_ns = str::from_utf8(&line[..length]).ok()?.split(' ').nth(1)?;
    waited_ns.parse().ok().map(Duration::from_nanos)
}

/// Measures iterations, using the last sample of the thread's run-queue time.
pub(crate) struct StallMeter {
    sampled_at: Instant,
    waited: Duration,
    quiet_from: Instant,
}

impl StallMeter {
    pub(crate) const fn new(now: Instant, waited: Duration) -> Self {
        Self { sampled_at: now, waited, quiet_from: now }
    }

    pub(crate) fn begin_iteration(&mut self, now: Instant, sample: impl FnOnce() -> Duration) {
        let interval = if now < self.quiet_from { SAMPLE_INTERVAL } else { QUIET_SAMPLE_INTERVAL };
        if now - self.sampled_at >= interval {
            (self.sampled_at, self.waited) = (now, sample());
        }
    }

    /// Returns the duration of the iteration without run-queue time, if it was a stall.
    pub(crate) fn end_iteration(
        &mut self,
        start: Instant,
        passed: Duration,
        sample: impl FnOnce() -> Duration,
    ) -> Option<Duration> {
        if passed < STALL_MIN {
            return None;
        }
        let before = std::mem::replace(&mut self.waited, sample());
        self.sampled_at = start + passed;
        let took = passed.saturating_sub(self.waited.saturating_sub(before));
        if took >= SAMPLE_INTERVAL {
            self.quiet_from = self.sampled_at + QUIET_AFTER;
        }
        (took >= STALL_MIN).then_some(took)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const MS: Duration = SAMPLE_INTERVAL;

    #[test]
    fn short_iterations_and_run_queue_time_are_not_stalls_and_are_rarely_sampled() {
        let (start, calls) = (Instant::now(), Cell::new(0));
        let mut meter = StallMeter::new(start, Duration::ZERO);
        let sample = || {
            calls.set(calls.get() + 1);
            MS
        };
        for iteration in 1..=4000 {
            let now = start + MS / 100 * iteration;
            meter.begin_iteration(now, sample);
            assert_eq!(meter.end_iteration(now, MS / 100, sample), None);
        }
        assert_eq!(calls.get(), 2);
        assert_eq!(meter.end_iteration(start + MS * 40, MS * 10, || { MS * 11 }), None);
        meter.begin_iteration(start + MS * 52, sample);
        assert_eq!(calls.get(), 2, "run-queue time does not raise the sample rate");
        let took = meter.end_iteration(start + MS * 52, MS * 10, || MS * 14);
        assert_eq!(took, Some(MS * 7));
        meter.begin_iteration(start + MS * 63, sample);
        assert_eq!(calls.get(), 3, "a stall raises the sample rate");
    }
}
