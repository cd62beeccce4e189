//! The rounds of a thread: what it does between two looks at its sockets. On the core's thread that
//! is how long no peer is heard.
//!
//! They are measured in the thread's own processor time, which a busy machine does not lengthen. To
//! ask for it is a system call, so short rounds are measured together.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use tokio::task::LocalSet;

use crate::status::Timing;

/// How often the system is asked at most, and so by how much a round may seem longer than it was.
const GRAIN: Duration = Duration::from_millis(1);

/// What is counted. Less may be many short rounds.
const LONG: Duration = GRAIN.saturating_mul(2);

thread_local! {
    static LONG_ROUNDS: Arc<Mutex<Timing>> = Arc::default();
}

/// The long rounds of this thread, for any other to look at.
#[must_use]
pub fn long_rounds() -> Arc<Mutex<Timing>> {
    LONG_ROUNDS.with(Arc::clone)
}

/// Runs `work` and the tasks that it starts on this thread.
///
/// # Errors
/// When the system does not give what a runtime needs.
pub fn run<T>(work: impl Future<Output = T>) -> io::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let tasks = LocalSet::new();
    let mut work = pin!(tasks.run_until(work));
    let mut meter = Meter { asked: Instant::now(), used: processor_time() };
    // The runtime looks at sockets and timers between any two polls of this.
    Ok(runtime.block_on(poll_fn(|context| {
        let polled = work.as_mut().poll(context);
        if let Some(took) = meter.end_round(Instant::now(), processor_time) {
            LONG_ROUNDS.with(|rounds| rounds.lock().record(took));
        }
        polled
    })))
}

fn processor_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// When the system was last asked for the processor time, and what it said.
struct Meter {
    asked: Instant,
    used: Duration,
}

impl Meter {
    /// What the round took, if it was long.
    fn end_round(&mut self, now: Instant, ask: impl FnOnce() -> Duration) -> Option<Duration> {
        if now - self.asked < GRAIN {
            return None;
        }
        let before = std::mem::replace(self, Self { asked: now, used: ask() });
        Some(self.used.saturating_sub(before.used)).filter(|took| *took >= LONG)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_rounds_and_sleep_count_for_nothing_and_seldom_ask_the_system() {
        let (start, mut calls) = (Instant::now(), 0);
        let mut meter = Meter { asked: start, used: Duration::ZERO };
        for round in 1..=1000 {
            let used = GRAIN / 100 * round;
            let ask = || {
                calls += 1;
                used
            };
            assert_eq!(meter.end_round(start + used, ask), None);
        }
        assert_eq!(calls, 10);
        assert_eq!(meter.end_round(start + GRAIN * 500, || GRAIN * 10), None);
        assert_eq!(meter.end_round(start + GRAIN * 600, || GRAIN * 17), Some(GRAIN * 7));
    }
}
