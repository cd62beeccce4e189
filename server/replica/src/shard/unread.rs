//! Answers that nobody takes, of all connections together.
//!
//! Each connection may have only so much unread, and who is silent for long is closed. But there
//! may be thousands, and each can keep values that have long been replaced. So whoever keeps most
//! has to go when all of them keep too much.

use std::cmp::Reverse;

use tree::DataTree;

use super::Shard;
use super::connection::State;

/// Output may grow by this part of all that may be unread before it is looked at.
const UNSEEN_SHARE: usize = 8;

impl Shard {
    /// Looks at all connections if much was made since the last time.
    #[inline]
    pub(super) fn limit_unread(&mut self, tree: &DataTree) {
        if self.books.unseen_bytes > self.books.limits.unread_bytes_of_all / UNSEEN_SHARE {
            self.close_greediest(tree);
        }
    }

    /// Closes the connections whose unread output keeps most memory, until the others keep no more
    /// than [`unread_bytes_of_all`](super::Limits::unread_bytes_of_all). Their sessions go on.
    ///
    /// Looks at every connection. The shard does so itself as it makes output, but a value that is
    /// replaced comes to count without any: to be called a few times per tick, in which nobody can
    /// replace more than a disk takes.
    pub fn close_greediest(&mut self, tree: &DataTree) {
        self.books.unseen_bytes = 0;
        self.books.litter.sweep();
        let keeps = self.connections.values().filter(|it| !it.output.is_empty());
        let mut kept: Vec<_> =
            keeps.map(|it| (Reverse(it.output.kept_bytes(tree)), it.id)).collect();
        let mut all: usize = kept.iter().map(|(Reverse(bytes), _)| bytes).sum();
        if all > self.books.limits.unread_bytes_of_all {
            kept.sort_unstable();
        }
        for (Reverse(bytes), connection) in kept {
            if all <= self.books.limits.unread_bytes_of_all {
                break;
            }
            all -= bytes;
            if let Some(it) = self.connections.get_mut(&connection) {
                std::mem::take(&mut it.output).discard(&mut self.books.litter);
                self.books.counters.unread_answers_closed += u64::from(it.state != State::Closing);
                self.books.close(it);
            }
        }
        self.books.counters.unread_bytes = all as u64;
    }
}
