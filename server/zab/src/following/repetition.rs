//! Proves the history of a leader that sends no header, such as Apache ZooKeeper.
//!
//! Suppose that such a leader plans to continue this server's log after 1:9. The learner reconnects
//! and reports 1:8, so that the leader sends 1:9 again. If that is the same transaction, and the
//! leader has committed it, the learner needs no snapshot.

use super::{Common, Comparison, Following, PacketResult, Request};
use crate::io::Output;
use crate::log_view::header_of;
use crate::message::Message;
use crate::server::Server;
use crate::zxid::Zxid;

impl Following {
    /// Handles a packet of the DIFF that must start with the transaction `kept`.
    pub(super) fn on_repetition(
        &mut self,
        server: &mut Server,
        kept: Zxid,
        message: &Message,
        outputs: &mut Vec<Output>,
    ) -> PacketResult {
        let is_committed = match message {
            Message::Propose { zxid, payload } | Message::Inform { zxid, payload }
                if *zxid == kept =>
            {
                self.compare(server, kept, &header_of(payload))?;
                if matches!(message, Message::Propose { .. }) {
                    return Ok(());
                }
                true
            }
            Message::Ping { .. } => return Ok(()),
            other => *other == Message::Commit { zxid: kept },
        };
        self.request = None;
        let is_same = self.common == Some(Common { zxid: kept, comparison: Comparison::Equal });
        if !is_committed || !is_same {
            return self.reconnect_for(Request::Snapshot(kept), "DIFF", outputs);
        }
        self.truncate(server, kept, outputs);
        Ok(())
    }
}
