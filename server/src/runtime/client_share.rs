//! Limits the time that all clients together may use per event-loop iteration, so that a thread
//! returns to its sockets and peers in time. Once that share is spent, clients wait in the thread's
//! [`ClientScheduler`].

use std::cell::Cell;
use std::time::Duration;

use tokio::task::yield_now;

use crate::runtime::client_scheduler::{ClientScheduler, Cost};

/// The time that clients may use per event-loop iteration. Polling the sockets costs about a
/// thousandth of it.
pub const CLIENT_SHARE: Duration = Duration::from_millis(2);

thread_local! {
    /// The time that clients have used in the current iteration.
    static SPENT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    static SCHEDULER: ClientScheduler = ClientScheduler::default();
}

/// Charges time spent on clients to the current iteration.
pub fn charge_clients(took: Duration) {
    SPENT.set(SPENT.get() + took);
    SCHEDULER.with(|scheduler| scheduler.charge(took));
}

/// Returns the time that clients may still use in the current iteration.
#[must_use]
pub fn remaining() -> Duration {
    CLIENT_SHARE.saturating_sub(SPENT.get())
}

/// Waits until work may be done for a client. It nearly always returns immediately.
pub async fn wait_for_client_slice(cost: impl FnOnce() -> Cost) {
    if SPENT.get() < CLIENT_SHARE && SCHEDULER.with(ClientScheduler::is_empty) {
        return;
    }
    let _slot = SCHEDULER.with(ClientScheduler::clone).acquire(cost()).await;
    if SPENT.get() >= CLIENT_SHARE {
        yield_now().await;
        SPENT.take();
    }
}

/// Gives clients a fresh share, because an iteration has ended.
pub(crate) fn renew() {
    SPENT.take();
}
