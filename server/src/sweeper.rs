//! The thread that frees the [`Litter`] of all shards and gives free memory back to the system, so
//! that neither holds up anybody who has peers or clients to hear.

use std::io;
use std::sync::OnceLock;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use replica::Litter;

/// Heaps that may wait: those of as many clients as go in a round or two.
const WAITING_MAX: usize = 1024;

/// How often memory is given back. What a busy server needs again has to be cleared anew: every
/// second that costs 1 to 2 % of its writes.
const GIVING_BACK_EVERY: Duration = Duration::from_secs(10);

static SWEEPER: OnceLock<SyncSender<Litter>> = OnceLock::new();

/// Starts it.
///
/// # Errors
/// When the system gives no thread.
pub fn start() -> io::Result<()> {
    let (sweeper, heaps) = sync_channel(WAITING_MAX);
    std::thread::Builder::new().name("sweeper".to_owned()).spawn(move || sweep(&heaps))?;
    SWEEPER.get_or_init(|| sweeper);
    Ok(())
}

fn sweep(heaps: &Receiver<Litter>) {
    loop {
        let due = Instant::now() + GIVING_BACK_EVERY;
        while let Some(left) = due.checked_duration_since(Instant::now()) {
            drop(heaps.recv_timeout(left));
        }
        allocator::give_back();
    }
}

/// Has it freed by that thread; by this one where there is none, or it cannot keep up.
pub fn free(litter: Litter) {
    drop(SWEEPER.get().map(|sweeper| sweeper.try_send(litter)));
}
