//! The single-threaded async runtime of the core's thread and of each shard thread.
//!
//! An *iteration* is the work between two polls of the sockets. Each iteration renews the
//! [`client_share`] and is measured by the [`stall_meter`].

use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::Waker;
use std::time::Instant;

use tokio::task::LocalSet;

use crate::runtime::client_share;
use crate::runtime::stall_meter::{self, StallMeter, time_in_run_queue};

/// Runs `work`, and the tasks that it spawns, on this thread.
///
/// # Errors
/// Fails if the runtime cannot be created.
pub fn run<T>(work: impl Future<Output = T>) -> io::Result<T> {
    run_with(work, |_| ())
}

/// Like [`run`]. Each iteration polls `work`, runs the woken tasks, and then calls `at_end` with a
/// waker that starts another iteration.
pub(crate) fn run_with<T>(work: impl Future<Output = T>, at_end: impl Fn(&Waker)) -> io::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let tasks = LocalSet::new();
    let mut work = pin!(tasks.run_until(work));
    let statistics = File::open("/proc/thread-self/schedstat").ok();
    let sample = || statistics.as_ref().and_then(time_in_run_queue).unwrap_or_default();
    let mut meter = StallMeter::new(Instant::now(), sample());
    // The runtime polls sockets and timers between any two polls of this future.
    Ok(runtime.block_on(poll_fn(|context| {
        let start = Instant::now();
        meter.begin_iteration(start, sample);
        let polled = work.as_mut().poll(context);
        at_end(context.waker());
        client_share::renew();
        if let Some(took) = meter.end_iteration(start, start.elapsed(), sample) {
            stall_meter::record(took);
        }
        polled
    })))
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use tokio::task::yield_now;

    use super::*;
    use crate::runtime::client_scheduler::Cost;
    use crate::runtime::client_share::{CLIENT_SHARE, charge_clients, wait_for_client_slice};
    use crate::runtime::stall_meter::{STALL_MIN, reset_stalls, stalls};
    use crate::runtime::timing::Timing;

    #[test]
    fn busy_clients_get_one_share_per_iteration_in_order() {
        let slices = Rc::new(RefCell::new(Vec::new()));
        let peer = async {
            for client in 0..50 {
                let slices = slices.clone();
                tokio::task::spawn_local(async move {
                    for _ in 0..3 {
                        wait_for_client_slice(|| Cost::High).await;
                        slices.borrow_mut().push(client);
                        charge_clients(CLIENT_SHARE);
                    }
                });
            }
            while slices.borrow().len() < 150 {
                let before = slices.borrow().len();
                yield_now().await;
                assert!(slices.borrow().len() <= before + 1);
            }
        };
        run(peer).unwrap();
        assert_eq!(slices.borrow()[1..51], Vec::from_iter(0..50));
    }

    #[test]
    fn stalls_before_the_reset_are_not_counted() {
        let work = async {
            std::thread::sleep(STALL_MIN * 50);
            reset_stalls().await;
            assert_eq!(*stalls().lock(), Timing::default());
            std::thread::sleep(STALL_MIN * 50);
        };
        run(work).unwrap();
        assert_eq!(stalls().lock().count(), 1);
    }
}
