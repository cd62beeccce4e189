//! Passes take turns, so that a thousand ensembles do not all ask the API server in the second in
//! which the operator starts, or a zone is lost: none of them would be answered in time.
//!
//! A turn is short, and a pass goes on without it, so one that hangs keeps no other waiting. When
//! dozens take long it is the API server that is slow, and more of them would make it slower.

use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Passes that have a turn at once. Each has half a dozen requests on their way.
const TURNS: usize = 8;
/// Passes that are under way at once, with a turn or past it.
const UNDER_WAY_MAX: usize = 32;
/// A pass whose servers and API server are well takes a tenth of this.
const TURN_MAX: Duration = Duration::from_secs(1);

/// See the module. First come, first served.
#[derive(Debug)]
pub struct Pacing {
    turns: Semaphore,
    places: Semaphore,
}

impl Default for Pacing {
    fn default() -> Self {
        Self { turns: Semaphore::new(TURNS), places: Semaphore::new(UNDER_WAY_MAX) }
    }
}

impl Pacing {
    /// Begins `pass` when it is its turn, and brings it to its end.
    pub async fn take<F: Future>(&self, pass: impl FnOnce() -> F) -> F::Output {
        let _place = self.places.acquire().await.expect("nobody closes it");
        let turn = self.turns.acquire().await.expect("nobody closes it");
        // A pass is large, and needs no memory while it waits.
        let mut pass = Box::pin(pass());
        if let Ok(ended) = timeout(TURN_MAX, &mut pass).await {
            return ended;
        }
        drop(turn);
        pass.await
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
    async fn only_so_many_begin_at_once_and_those_that_hang_let_others_by() {
        let (pacing, begun) = (Pacing::default(), Cell::new(0));
        let hang = || {
            begun.set(begun.get() + 1);
            pending::<()>()
        };
        let mut hanging = pin!(join_all((0..=TURNS).map(|_| pacing.take(hang))));
        assert!((&mut hanging).now_or_never().is_none());
        assert_eq!(begun.get(), TURNS);
        tokio::select! {
            biased;
            _ = hanging => unreachable!("they hang"),
            () = pacing.take(|| async {}) => assert_eq!(begun.get(), TURNS + 1),
        }
        begun.set(0);
        let pacing = Pacing::default();
        let all = join_all((0..1000).map(|_| pacing.take(hang)));
        assert!(timeout(5 * TURN_MAX, all).await.is_err());
        assert!(begun.get() <= UNDER_WAY_MAX);
    }
}
