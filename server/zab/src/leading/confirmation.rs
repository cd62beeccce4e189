//! Confirms that a quorum still follows this leader, which makes `sync` linearizable.
//!
//! A voter responds to a ping only while it follows this leader, and never follows it again after
//! promising a later epoch. If a quorum responds to a ping that was sent after a request arrived,
//! no later leader had committed anything at that arrival. The argument needs no clock.
//!
//! A voter that forwards a `sync` was following this leader after the client had sent it. For that
//! `sync` alone, this counts as the voter's response. With three voters, no ping is needed then.
//!
//! One round is in flight at a time. All requests that arrive meanwhile share the next round.

use bytes::Bytes;

use super::{Leading, Stage};
use crate::confirmation::ConfirmationRound;
use crate::io::{LinkId, Output};
use crate::learners::counts_toward_quorum;
use crate::message::Message;
use crate::progress::{self, Progress};
use crate::server::{Server, send};
use crate::zxid::Zxid;

impl Leading {
    /// Returns the first round that starts after this call, or `None` before leadership is
    /// established.
    pub(crate) fn confirm_leadership(
        &mut self,
        server: &Server,
        outputs: &mut Vec<Output>,
    ) -> Option<ConfirmationRound> {
        if self.stage != Stage::Broadcast {
            return None;
        }
        let round = self.rounds.started.next();
        if self.rounds.requested < round {
            self.rounds.requested = round;
            self.advance_rounds(server, outputs);
        }
        Some(round)
    }

    pub(crate) fn is_confirmed(&self, round: ConfirmationRound) -> bool {
        round <= self.rounds.confirmed
    }

    /// Whether `round` is confirmed for a `sync` that the learner on `link` has forwarded.
    pub(crate) fn is_confirmed_with(
        &self,
        server: &Server,
        round: ConfirmationRound,
        link: LinkId,
    ) -> bool {
        self.is_confirmed(round)
            || self.is_quorum_with(server, |it| it.link == link || it.round_answered >= round)
    }

    /// Handles a learner's response to a ping.
    pub(super) fn on_ping(
        &mut self,
        server: &Server,
        link: LinkId,
        zxid: Zxid,
        outputs: &mut Vec<Output>,
    ) {
        if let Some(progress) = self.learners.at_link(link)
            && zxid == progress.round_sent.ping_zxid()
        {
            progress.round_answered = progress.round_sent;
            self.advance_rounds(server, outputs);
        }
    }

    /// Completes the round in flight if a quorum has responded, and starts the requested one.
    pub(super) fn advance_rounds(&mut self, server: &Server, outputs: &mut Vec<Output>) {
        while self.rounds.confirmed < self.rounds.requested {
            self.rounds.started = self.rounds.confirmed.next();
            if !self.is_quorum_with(server, |it| it.round_answered == self.rounds.started) {
                return self.send_round(server, outputs);
            }
            self.rounds.confirmed = self.rounds.started;
        }
    }

    /// Whether this server and the learners that meet `condition` are a quorum.
    pub(crate) fn is_quorum_with(
        &self,
        server: &Server,
        condition: impl Fn(&Progress) -> bool,
    ) -> bool {
        let counts =
            |progress: &&Progress| condition(progress) && counts_toward_quorum(server, progress);
        let voters = self.learners.iter().filter(counts);
        let ids: Vec<_> = voters.map(|progress| progress.id).chain([server.id()]).collect();
        server.configurations.is_quorum(&ids)
    }

    /// Sends the round in flight to the voters that have not been sent it.
    fn send_round(&mut self, server: &Server, outputs: &mut Vec<Output>) {
        let round = self.rounds.started;
        debug_assert!(round > self.rounds.confirmed, "a confirmed round is not sent again");
        for progress in self.learners.iter_mut() {
            // Apache ZooKeeper ignores a ping before UPTODATE. A voter that owes a response gets no
            // further round, so that pings do not pile up on a slow link.
            let is_ready = progress.stage == progress::Stage::UpToDate
                && progress.round_answered == progress.round_sent;
            if is_ready && progress.round_sent < round && counts_toward_quorum(server, progress) {
                progress.round_sent = round;
                let ping = Message::Ping { zxid: round.ping_zxid(), sessions: Bytes::new() };
                send(progress.link, ping, outputs);
            }
        }
    }
}
