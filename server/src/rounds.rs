//! The rounds of a thread: what it does between two looks at its sockets. On the core's thread that
//! is how long no peer is heard.
//!
//! They are measured in the thread's own processor time, which a busy machine does not lengthen. To
//! ask for it is a system call, so short rounds are measured together.
//!
//! All clients together have a share of a round. When that is spent they stand in line.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use tokio::task::{LocalSet, yield_now};

use crate::status::Timing;

/// How often the system is asked at most, and so by how much a round may seem longer than it was.
const GRAIN: Duration = Duration::from_millis(1);

/// What is counted. Less may be many short rounds.
const LONG: Duration = GRAIN.saturating_mul(2);

/// What clients may take of a round before the next begins its turn. To look at the sockets costs
/// a thousandth of it.
const CLIENTS_SHARE: Duration = Duration::from_millis(2);

thread_local! {
    static SPENT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    /// The lock is given in the order in which it is asked for. Whoever waits has a reference.
    static LINE: Rc<tokio::sync::Mutex<()>> = Rc::default();
    static LONG_ROUNDS: Arc<Mutex<Timing>> = Arc::default();
}

/// The long rounds of this thread, for any other to look at.
#[must_use]
pub fn long_rounds() -> Arc<Mutex<Timing>> {
    LONG_ROUNDS.with(Arc::clone)
}

/// Clients have taken so much more of this round.
pub fn spend(took: Duration) {
    SPENT.set(SPENT.get() + took);
}

/// Waits until something may be done for a client: nearly always not at all.
pub async fn clients_turn() {
    if SPENT.get() < CLIENTS_SHARE && LINE.with(Rc::strong_count) == 1 {
        return;
    }
    let line = LINE.with(Rc::clone);
    let _first = line.lock().await;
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
    let mut meter = Meter { asked: Instant::now(), used: processor_time() };
    // The runtime looks at sockets and timers between any two polls of this.
    Ok(runtime.block_on(poll_fn(|context| {
        let polled = work.as_mut().poll(context);
        SPENT.take();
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
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn many_busy_clients_take_one_share_of_a_round_and_none_is_passed_over() {
        let turns = Rc::new(RefCell::new(Vec::new()));
        let peer = async {
            for client in 0..50 {
                let turns = turns.clone();
                tokio::task::spawn_local(async move {
                    for _ in 0..3 {
                        clients_turn().await;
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
