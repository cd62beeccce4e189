//! Keeps a standby from replacing its copy with the data of another ensemble.
//!
//! Apache ZooKeeper has no ensemble id, and a reinstalled source uses the same zxids again. A
//! standby with data therefore synchronizes only after one of two checks:
//!
//! 1. It asks for its own last transaction again. If the leader sends the same session, request
//!    number and time under that zxid, the leader continues this history.
//! 2. Otherwise it asks for a snapshot, and compares that with its tree. It never truncates its log
//!    on a leader's word, because TRUNC says nothing about the leader's data.
//!
//! Both checks use only the log and the tree, so they also work after a restart.

use zab::{Message, Zxid};

/// The start of a transaction's header: the session, the request number, the zxid and the time.
type Header = [u8; 28];

/// The last zxid that makes a leader send a snapshot.
const NO_HISTORY: Zxid = Zxid(-1);

/// The reason for refusing the snapshot of another ensemble.
pub(crate) const UNRELATED: &str = "the source's data does not continue this standby's copy, so the \
    source was reinstalled or is another ensemble; the copy is kept. Promote the standby, or empty \
    its data directories to copy the new source";

/// What a standby requires of a leader before it accepts the leader's history.
#[derive(Debug, Default)]
pub(crate) struct SourceCheck {
    /// The last transaction that was appended to the log.
    last: Option<(Zxid, Header)>,
    /// The end of the log, until the current leader has passed a check.
    unconfirmed: Option<Zxid>,
    /// Whether a leader did not repeat the last transaction.
    needs_snapshot: bool,
}

impl SourceCheck {
    pub(crate) fn on_appended(&mut self, zxid: Zxid, payload: &[u8]) {
        self.last = payload.first_chunk().map(|header| (zxid, *header));
    }

    /// Starts the check of a leader. Returns the ACKEPOCH to send for a log that ends at `last`.
    pub(crate) fn start(&mut self, last: Zxid) -> Message {
        self.unconfirmed = (last > Zxid::ZERO).then_some(last);
        self.last = self.last.filter(|(zxid, _)| *zxid == last && !self.needs_snapshot);
        let last = match (self.unconfirmed, self.last) {
            (None, _) => last,
            (Some(_), Some(_)) => Zxid(last.0 - 1),
            (Some(_), None) => NO_HISTORY,
        };
        // Only a promise that does not count may report less than the whole log.
        Message::AckEpoch { current: None, last }
    }

    /// Returns whether Zab may handle a packet of the leader. If not, the link must be closed, and
    /// the next check asks for a snapshot.
    pub(crate) fn admits(&mut self, message: &Message) -> bool {
        let Some(end) = self.unconfirmed else { return true };
        let is_admitted = match message {
            Message::LeaderInfo { .. } | Message::Diff { .. } | Message::Ping { .. } => true,
            Message::Propose { zxid, payload } | Message::Inform { zxid, payload } => {
                let received = payload.first_chunk().map(|header| (*zxid, *header));
                if received.is_some() && received == self.last {
                    self.unconfirmed = None;
                }
                self.unconfirmed.is_none() || *zxid < end
            }
            Message::Commit { zxid } => *zxid < end,
            Message::Run(run) => run.last() < end,
            _ => false,
        };
        self.needs_snapshot |= !is_admitted;
        is_admitted
    }

    /// Records that the leader's snapshot has passed the comparison.
    pub(crate) fn on_snapshot_accepted(&mut self) {
        (self.unconfirmed, self.needs_snapshot) = (None, false);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn asks_after(last: i64) -> Message {
        Message::AckEpoch { current: None, last: Zxid(last) }
    }

    fn proposal(zxid: i64, header: u8) -> Message {
        Message::Propose { zxid: Zxid(zxid), payload: Bytes::from(vec![header; 40]) }
    }

    /// Returns a check that has started for a log that ends with `proposal(7, 1)`.
    fn started() -> SourceCheck {
        let mut check = SourceCheck::default();
        check.on_appended(Zxid(7), &[1; 40]);
        assert_eq!(check.start(Zxid(7)), asks_after(6));
        check
    }

    #[test]
    fn leader_that_repeats_the_last_transaction_needs_no_snapshot() {
        let mut check = started();
        for message in [Message::Diff { to: Zxid(8) }, proposal(7, 1), proposal(8, 2)] {
            assert!(check.admits(&message), "{message:?}");
        }
    }

    #[test]
    fn leader_that_does_not_repeat_the_last_transaction_must_send_a_snapshot() {
        let trunc = Message::Trunc { to: Zxid(3) };
        for message in [proposal(7, 2), proposal(8, 1), trunc, Message::UpToDate] {
            let mut check = started();
            assert!(!check.admits(&message), "{message:?}");
            assert_eq!(check.start(Zxid(7)), asks_after(-1));
        }
    }
}
