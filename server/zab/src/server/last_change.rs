//! Finds the end of the history that an administrator would miss. Sessions are not part of it.

use super::{Server, UnchangedRange};
use crate::vote::StateSummary;
use crate::zxid::{Epoch, Zxid};

/// The last zxid that a server reports for a standalone history of sessions. It beats an empty log.
/// Any history with a znode beats it, because a write follows the creation of its session.
const ONLY_SESSIONS: Zxid = Zxid(1);

impl Server {
    /// Returns a zxid after which no transaction of the log changes a znode. It is zero if the
    /// whole history is *disposable*, which means that it has only sessions.
    pub(crate) fn last_change(&self) -> Zxid {
        let last = self.log.last();
        match self.unchanged {
            Some(range) if range.up_to == last => range.after,
            _ => last,
        }
    }

    /// See [`QuorumPeer::find_last_change`](crate::QuorumPeer::find_last_change).
    pub(crate) fn find_last_change(&mut self, initial: Option<Zxid>, is_change: fn(&[u8]) -> bool) {
        let log = &self.log;
        let initial = initial.filter(|it| *it == log.delivered() && !log.is_restoring());
        let mut after = match initial {
            Some(_) => Zxid::ZERO,
            None => log.first_after(Zxid::ZERO).map_or(log.last(), |first| Zxid(first.0 - 1)),
        };
        let mut entries = log.entries_after(initial.unwrap_or_default());
        if let Some(entry) = entries.rfind(|it| is_change(&it.payload)) {
            after = entry.zxid;
        }
        self.unchanged = Some(UnchangedRange { after, up_to: log.last() });
    }

    /// Returns the history that this server reports in votes and promises. The sessions of a
    /// standalone server must not outvote data. No ensemble relies on them until it has an epoch.
    pub(crate) fn reported_summary(&self) -> StateSummary {
        let StateSummary { current, mut last } = self.summary();
        if current.max(last.epoch()) == Epoch(0) && self.last_change() == Zxid::ZERO {
            last = last.min(ONLY_SESSIONS);
        }
        StateSummary { current, last }
    }
}
