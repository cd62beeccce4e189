//! Limits concurrent reconciles. Otherwise, at operator startup or after a zone failure, a thousand
//! ensembles would hit the API server at once and all time out.
//!
//! A reconcile holds its slot only briefly and then continues without it, so a hung reconcile does
//! not block others. The total is capped too: if dozens are slow, the API server is the cause, and
//! more load would make it worse.

use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::timeout;

/// The number of slots. Each reconcile has about six requests in flight.
const SLOTS: usize = 8;
/// The maximum number of running reconciles, with or without a slot.
const RUNNING_MAX: usize = 32;
/// How long a reconcile may hold its slot. With healthy servers and a healthy API server, a
/// reconcile takes a tenth of this.
const SLOT_TIME_MAX: Duration = Duration::from_secs(1);

/// Returns the delay before a retry: `first`, doubled for each of the `earlier` failures.
pub fn backoff(first: Duration, earlier: u32, max: Duration) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(earlier)).min(max)
}

/// Admits reconciles in FIFO order, and limits how many run at once.
#[derive(Debug)]
pub struct ReconcileLimiter {
    slots: Semaphore,
    running: Semaphore,
}

impl Default for ReconcileLimiter {
    fn default() -> Self {
        Self { slots: Semaphore::new(SLOTS), running: Semaphore::new(RUNNING_MAX) }
    }
}

impl ReconcileLimiter {
    /// Waits for a slot, then runs `reconcile` to completion.
    pub async fn run<F: Future>(&self, reconcile: impl FnOnce() -> F) -> F::Output {
        let _running = self.running.acquire().await.expect("the semaphore is never closed");
        let slot = self.slots.acquire().await.expect("the semaphore is never closed");
        // The future is large, so it is created only after the wait.
        let mut reconcile = Box::pin(reconcile());
        if let Ok(ended) = timeout(SLOT_TIME_MAX, &mut reconcile).await {
            return ended;
        }
        drop(slot);
        reconcile.await
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::pending;
    use std::pin::pin;

    use futures::FutureExt as _;
    use futures::future::join_all;

    use super::*;

    #[tokio::test]
    async fn limiter_caps_concurrency_and_hung_reconciles_release_their_slot() {
        let (limiter, begun) = (ReconcileLimiter::default(), Cell::new(0));
        let hang = || {
            begun.set(begun.get() + 1);
            pending::<()>()
        };
        let mut hanging = pin!(join_all((0..=SLOTS).map(|_| limiter.run(hang))));
        assert!((&mut hanging).now_or_never().is_none());
        assert_eq!(begun.get(), SLOTS);
        tokio::select! {
            biased;
            _ = hanging => unreachable!("these reconciles never finish"),
            () = limiter.run(|| async {}) => assert_eq!(begun.get(), SLOTS + 1),
        }
        begun.set(0);
        let limiter = ReconcileLimiter::default();
        let all = join_all((0..1000).map(|_| limiter.run(hang)));
        assert!(timeout(5 * SLOT_TIME_MAX, all).await.is_err());
        assert!(begun.get() <= RUNNING_MAX);
    }
}
