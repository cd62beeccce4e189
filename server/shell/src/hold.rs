//! When a shard has its core wait: until it has told its watchers, and those who could not read
//! meanwhile have had a turn.
//!
//! Without the latter the core would go on the moment that the shard has caught up, and nobody
//! would ever read. But readers can be many and slow, too: so the core waits for them half of the
//! time at most, and never for long.

use std::collections::BTreeSet;

use replica::shard::Micros;
use replica::{ConnectionId, Pace};

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Hold {
    /// What the core was told last.
    pace: Pace,
    /// The connections that the core waits for, and since when.
    readers: Option<(BTreeSet<ConnectionId>, Micros)>,
    /// When it may wait for the next ones.
    readers_due: Micros,
}

impl Hold {
    /// These connections are woken, because the tree can be read again.
    pub(crate) fn woke(&mut self, now: Micros, readers: &BTreeSet<ConnectionId>) {
        if self.pace == Pace::Behind && self.readers.is_none() && now >= self.readers_due {
            self.readers = Some((readers.clone(), now));
        }
    }

    /// A connection has had a turn, or is gone.
    pub(crate) fn served(&mut self, connection: ConnectionId) {
        if let Some((readers, _)) = &mut self.readers {
            readers.remove(&connection);
        }
    }

    /// The core has waited long enough for those that are left.
    pub(crate) fn release(&mut self) {
        if let Some((readers, _)) = &mut self.readers {
            readers.clear();
        }
    }

    /// Whether all have that the core waits for: then there is [`news`](Self::news).
    pub(crate) fn has_served_all(&self) -> bool {
        self.readers.as_ref().is_some_and(|(readers, _)| readers.is_empty())
    }

    /// What the core is to be told, if anything, of a shard that has this pace with its watchers.
    pub(crate) fn news(&mut self, now: Micros, with_watchers: Pace) -> Option<Pace> {
        if let Some((_, since)) = self.readers.take_if(|(readers, _)| readers.is_empty()) {
            self.readers_due = Micros(now.0 + (now.0 - since.0));
        }
        let pace = if self.readers.is_some() { Pace::Behind } else { with_watchers };
        (std::mem::replace(&mut self.pace, pace) != pace).then_some(pace)
    }
}
