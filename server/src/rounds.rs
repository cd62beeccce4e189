//! The rounds of a thread: what it does between two looks at its sockets. On the core's thread that
//! is how long no peer is heard.
//!
//! They are measured without the time in which the thread waited for a processor, so a busy machine
//! does not lengthen them. The thread's processor clock would tell that too, but Linux takes each
//! look at it as a chance to run somebody else: on a shared core that cost 15 % of the writes.
//!
//! All clients together have a share of a round. When that is spent they stand in line.

use std::cell::Cell;
use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::os::unix::fs::FileExt;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::{LocalSet, yield_now};

use crate::line::{Cost, Line};
use crate::status::Timing;

/// How often the system is asked at most, and so by how much a round may seem shorter than it was.
const GRAIN: Duration = Duration::from_millis(1);

/// The same when no round has been long for [`CALM_AFTER`]. To ask is a system call: every
/// millisecond it takes 0.7 % of a server that shares its processor.
const CALM_GRAIN: Duration = Duration::from_millis(20);
const CALM_AFTER: Duration = Duration::from_millis(200);

/// What is counted.
const LONG: Duration = GRAIN.saturating_mul(2);

/// What clients may take of a round before the next begins its turn. To look at the sockets costs
/// a thousandth of it.
pub const CLIENTS_SHARE: Duration = Duration::from_millis(2);

thread_local! {
    static SPENT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    static LINE: Line = Line::default();
    static LONG_ROUNDS: Arc<Mutex<Timing>> = Arc::default();
}

/// The long rounds of this thread, for any other to look at.
#[must_use]
pub fn long_rounds() -> Arc<Mutex<Timing>> {
    LONG_ROUNDS.with(Arc::clone)
}

/// Forgets this round and those before it.
pub async fn count_from_now() {
    yield_now().await;
    LONG_ROUNDS.with(|rounds| *rounds.lock() = Timing::default());
}

/// Clients have taken so much more of this round.
pub fn spend(took: Duration) {
    SPENT.set(SPENT.get() + took);
    LINE.with(|line| line.spend(took));
}

/// Waits until something may be done for a client: nearly always not at all.
pub async fn clients_turn(cost: impl FnOnce() -> Cost) {
    if SPENT.get() < CLIENTS_SHARE && LINE.with(Line::is_empty) {
        return;
    }
    let _first = LINE.with(Line::clone).stand(cost()).await;
    if SPENT.get() >= CLIENTS_SHARE {
        yield_now().await;
        SPENT.take();
    }
}

/// Runs `work` and the tasks that it starts on this thread.
///
/// # Errors
/// When the system does not give what a runtime needs.
pub fn run<T>(work: impl Future<Output = T>) -> io::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let tasks = LocalSet::new();
    let mut work = pin!(tasks.run_until(work));
    let statistics = File::open("/proc/thread-self/schedstat").ok();
    let ask = || statistics.as_ref().and_then(time_in_run_queue).unwrap_or_default();
    let mut meter = Meter::new(Instant::now(), ask());
    // The runtime looks at sockets and timers between any two polls of this.
    Ok(runtime.block_on(poll_fn(|context| {
        let start = Instant::now();
        meter.begin_round(start, ask);
        let polled = work.as_mut().poll(context);
        SPENT.take();
        if let Some(took) = meter.end_round(start, start.elapsed(), ask) {
            LONG_ROUNDS.with(|rounds| rounds.lock().record(took));
        }
        polled
    })))
}

/// The second number of a thread's `schedstat`.
fn time_in_run_queue(statistics: &File) -> Option<Duration> {
    let mut line = [0; 64];
    let length = statistics.read_at(&mut line, 0).ok()?;
    let waited_ns = str::from_utf8(&line[..length]).ok()?.split(' ').nth(1)?;
    waited_ns.parse().ok().map(Duration::from_nanos)
}

/// When the system was last asked how long the thread has waited for a processor, and what it said.
struct Meter {
    asked: Instant,
    waited: Duration,
    calm_from: Instant,
}

impl Meter {
    const fn new(now: Instant, waited: Duration) -> Self {
        Self { asked: now, waited, calm_from: now }
    }

    fn begin_round(&mut self, now: Instant, ask: impl FnOnce() -> Duration) {
        let grain = if now < self.calm_from { GRAIN } else { CALM_GRAIN };
        if now - self.asked >= grain {
            (self.asked, self.waited) = (now, ask());
        }
    }

    /// What the round took, if it was long.
    fn end_round(
        &mut self,
        start: Instant,
        passed: Duration,
        ask: impl FnOnce() -> Duration,
    ) -> Option<Duration> {
        if passed < LONG {
            return None;
        }
        let before = std::mem::replace(&mut self.waited, ask());
        self.asked = start + passed;
        let took = passed.saturating_sub(self.waited.saturating_sub(before));
        if took >= GRAIN {
            self.calm_from = self.asked + CALM_AFTER;
        }
        (took >= LONG).then_some(took)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use super::*;

    #[test]
    fn many_busy_clients_take_one_share_of_a_round_and_none_is_passed_over() {
        let turns = Rc::new(RefCell::new(Vec::new()));
        let peer = async {
            for client in 0..50 {
                let turns = turns.clone();
                tokio::task::spawn_local(async move {
                    for _ in 0..3 {
                        clients_turn(|| Cost::High).await;
                        turns.borrow_mut().push(client);
                        spend(CLIENTS_SHARE);
                    }
                });
            }
            while turns.borrow().len() < 150 {
                let before = turns.borrow().len();
                yield_now().await;
                assert!(turns.borrow().len() <= before + 1);
            }
        };
        run(peer).unwrap();
        assert_eq!(turns.borrow()[1..51], Vec::from_iter(0..50));
    }

    #[test]
    fn short_rounds_and_waiting_count_for_nothing_and_seldom_ask_the_system() {
        let (start, calls) = (Instant::now(), Cell::new(0));
        let mut meter = Meter::new(start, Duration::ZERO);
        let ask = || {
            calls.set(calls.get() + 1);
            GRAIN
        };
        for round in 1..=4000 {
            let now = start + GRAIN / 100 * round;
            meter.begin_round(now, ask);
            assert_eq!(meter.end_round(now, GRAIN / 100, ask), None);
        }
        assert_eq!(calls.get(), 2);
        assert_eq!(meter.end_round(start + GRAIN * 40, GRAIN * 10, || GRAIN * 11), None);
        meter.begin_round(start + GRAIN * 52, ask);
        assert_eq!(calls.get(), 2, "to have waited is no reason to look closely");
        let took = meter.end_round(start + GRAIN * 52, GRAIN * 10, || GRAIN * 14);
        assert_eq!(took, Some(GRAIN * 7));
        meter.begin_round(start + GRAIN * 63, ask);
        assert_eq!(calls.get(), 3, "after a long round it looks closely");
    }

    #[test]
    fn what_a_thread_did_to_get_ready_is_not_counted() {
        let work = async {
            std::thread::sleep(LONG * 50);
            count_from_now().await;
            assert_eq!(*long_rounds().lock(), Timing::default());
            std::thread::sleep(LONG * 50);
        };
        run(work).unwrap();
        assert_eq!(long_rounds().lock().count(), 1);
    }
}
