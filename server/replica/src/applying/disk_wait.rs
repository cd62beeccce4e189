//! Measures how long committed transactions wait for the local disk. `replica::stalled_disk` has
//! the rules.

use zab::{Millis, Zxid};

/// How many times longer than the previous wait a stall is. The syncs of a disk that is only slow
/// grow gradually, because each one covers what arrived during the one before.
const SLOWDOWN_MIN: u64 = 3;

/// The progress of closing the connections because of a stall.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Drain {
    Running { steps_left: usize, next_at: Millis },
    Done,
}

/// The wait of one transaction, which a quorum of other servers has synced already.
#[derive(Debug, Default)]
pub(crate) struct DiskWait {
    /// The transaction, and the start of its wait.
    current: Option<(Zxid, Millis)>,
    previous_ms: u64,
    pub(crate) drain: Option<Drain>,
}

impl DiskWait {
    /// Ends the wait if its transaction is `durable`, and starts the next one. `awaited` is the
    /// newest committed transaction, if it waits for the disk. Returns whether a wait has ended.
    #[inline]
    pub(crate) fn update(&mut self, now: Millis, durable: Zxid, awaited: Option<Zxid>) -> bool {
        let ended = self.current.take_if(|(zxid, _)| *zxid <= durable || awaited.is_none());
        if let Some((_, since)) = ended {
            self.previous_ms = now.since(since);
        }
        self.current = self.current.or(awaited.map(|zxid| (zxid, now)));
        ended.is_some()
    }

    /// Returns when the current wait began.
    pub(crate) fn since(&self) -> Option<Millis> {
        self.current.map(|(_, since)| since)
    }

    /// Whether a wait of `waited_ms` is much longer than the previous one.
    pub(crate) fn is_unusual(&self, waited_ms: u64) -> bool {
        waited_ms >= SLOWDOWN_MIN * self.previous_ms
    }
}
