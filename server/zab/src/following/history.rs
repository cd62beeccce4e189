//! Handles DIFF, TRUNC and SNAP, which make a learner's log a prefix of its leader's log.
//!
//! The leader chooses among them by zxids alone, but every ensemble uses the same zxids. Suppose
//! that two of three servers start with empty disks, and reach 1:5 again. The third still has 1:9
//! of the old history. TRUNC to 1:5 would delete the last copy of four writes, and mix two trees.
//!
//! A leader is *proven* if it has this server's ensemble id, or one of its transactions.
//! - The learner refuses a leader that has another transaction under the same zxid, or lacks one
//!   that the learner knows to be committed.
//! - It asks an unproven leader to repeat a transaction, or else for a snapshot, which the caller
//!   compares with its own data.
//! - It sets aside what it removes, unless that is known to be redundant.
//! - It neither refuses a leader nor sets anything aside for the sake of sessions.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{Common, Comparison, DIAL_PAUSE_MS, Following, PacketResult, Request, Stage};
use crate::capabilities::Capabilities;
use crate::io::{Output, SetAside};
use crate::message::Affiliation;
use crate::server::{Server, close};
use crate::violation::LeaderViolation;
use crate::zxid::Zxid;

impl Following {
    fn is_leader_proven(&self) -> bool {
        match self.common.map(|common| common.comparison) {
            Some(Comparison::Equal) => true,
            Some(Comparison::Different) => false,
            _ => self.affiliation == Affiliation::SameEnsemble,
        }
    }

    /// Whether the leader may lack a write of this server, if its log has the zxid `common`.
    fn may_lack_writes(&self, server: &Server, common: Zxid) -> bool {
        let proven = if self.is_leader_proven() { common } else { Zxid::ZERO };
        server.last_change() > proven && !self.has_equal_snapshot
    }

    /// Whether the leader's plan does not apply to this server's log, which has only sessions.
    fn must_dispose(&self, server: &Server) -> bool {
        self.common.is_some_and(|common| common.comparison == Comparison::Different)
            || server.reported_summary().last < server.log.last()
    }

    pub(crate) fn awaits_unproven_history(&self) -> bool {
        matches!(self.stage, Stage::AwaitingPlan) && !self.is_leader_proven()
    }

    pub(super) fn on_common(
        &mut self,
        server: &Server,
        zxid: Zxid,
        header: &Bytes,
    ) -> PacketResult {
        if !matches!(self.stage, Stage::AwaitingPlan) {
            return Err(LeaderViolation::OutOfOrder { packet: "the common transaction" });
        }
        self.compare(server, zxid, header)
    }

    /// Compares the leader's transaction `zxid` with this server's.
    pub(super) fn compare(&mut self, server: &Server, zxid: Zxid, header: &Bytes) -> PacketResult {
        let comparison = match server.log.header(zxid) {
            None if header.is_empty() => Comparison::BothInSnapshots,
            None => Comparison::Impossible,
            Some(_) if header.is_empty() => Comparison::Impossible,
            Some(own) if own == header => Comparison::Equal,
            Some(_) if server.last_change() == Zxid::ZERO => Comparison::Different,
            Some(_) => return Err(LeaderViolation::OtherTransaction { zxid }),
        };
        self.common = Some(Common { zxid, comparison });
        Ok(())
    }

    pub(super) fn on_diff(&mut self, server: &Server, outputs: &mut Vec<Output>) -> PacketResult {
        self.on_plan()?;
        if let Some(Request::Repetition(_)) = self.request {
            return Ok(());
        }
        if self.must_dispose(server) {
            return self.reconnect_for(Request::Snapshot(Zxid::ZERO), "DIFF", outputs);
        }
        let last = server.log.last();
        // Apache ZooKeeper may have to prove its history with a snapshot. That would slow down a
        // migration, whose data has no id, and close the connections of a running server.
        let has_restarted = server.log.committed() == Zxid::ZERO && last > Zxid::ZERO;
        let needs_proof = self.capabilities.contains(Capabilities::HISTORY_CHECK)
            || (has_restarted && server.has_ensemble_id);
        let ends_in_both_snapshots =
            self.common == Some(Common { zxid: last, comparison: Comparison::BothInSnapshots });
        let is_accepted = self.is_leader_proven() || ends_in_both_snapshots || !needs_proof;
        if is_accepted && self.request.is_none() {
            return Ok(());
        }
        // The log may end with the start of an epoch, which the leader's snapshot need not reach.
        let kept = self.common.map_or(last, |common| common.zxid);
        self.request_proof(server, "DIFF", kept, outputs)
    }

    /// Requests the transaction `kept` from a leader that sends no header, or else a snapshot.
    fn request_proof(
        &mut self,
        server: &Server,
        packet: &'static str,
        kept: Zxid,
        outputs: &mut Vec<Output>,
    ) -> PacketResult {
        let can_repeat = !self.capabilities.contains(Capabilities::HISTORY_CHECK)
            && server.log.header(kept).is_some();
        let request = if can_repeat { Request::Repetition(kept) } else { Request::Snapshot(kept) };
        self.reconnect_for(request, packet, outputs)
    }

    /// Reconnects to the same leader, which already has this server's promise.
    pub(super) fn reconnect_for(
        &mut self,
        request: Request,
        packet: &'static str,
        outputs: &mut Vec<Output>,
    ) -> PacketResult {
        if self.request.replace(request).is_some() {
            return Err(LeaderViolation::NeedsSnapshot { packet });
        }
        let (wanted, kept) = match request {
            Request::Repetition(kept) => ("that transaction", kept),
            Request::Snapshot(kept) => ("a snapshot", kept),
        };
        let reason = format!("cannot use {packet} at {kept}; reconnecting to request {wanted}");
        close(self.link, reason, outputs);
        self.stage = Stage::Pausing { until: self.last_received_at.plus(DIAL_PAUSE_MS) };
        Ok(())
    }

    fn on_plan(&mut self) -> PacketResult {
        if !matches!(self.stage, Stage::AwaitingPlan) {
            return Err(LeaderViolation::OutOfOrder { packet: "DIFF, TRUNC or SNAP" });
        }
        debug_assert_eq!(
            self.buffered_bytes, 0,
            "no proposal is buffered before the history starts"
        );
        self.stage = Stage::Receiving { buffered: VecDeque::new() };
        Ok(())
    }

    pub(super) fn on_trunc(
        &mut self,
        server: &mut Server,
        to: Zxid,
        outputs: &mut Vec<Output>,
    ) -> PacketResult {
        self.on_plan()?;
        if let Some(Request::Repetition(kept)) = self.request {
            // The leader no longer has the transaction that it was asked to repeat.
            self.request = None;
            return self.reconnect_for(Request::Snapshot(kept.min(to)), "TRUNC", outputs);
        }
        let last = server.log.last();
        let committed = server.log.committed();
        if to > last || to < Zxid::ZERO {
            return Err(LeaderViolation::TruncOutOfRange { to, committed, last });
        }
        if self.must_dispose(server) {
            return self.reconnect_for(Request::Snapshot(Zxid::ZERO), "TRUNC", outputs);
        }
        if to < committed && self.may_lack_writes(server, to) && !server.may_discard_committed() {
            return Err(LeaderViolation::LosesCommitted { after: to, committed });
        }
        if to == last {
            return Ok(());
        }
        // A restarted server does not know how much of its log is committed.
        let has_restarted = committed == Zxid::ZERO;
        let needs_proof = has_restarted || self.capabilities.contains(Capabilities::HISTORY_CHECK);
        // The store may have no snapshot old enough to roll back a committed transaction. It has
        // none either if a leader sent a snapshot and never committed it.
        let is_possible = to >= committed && server.log.newest_up_to(to) == Some(to);
        if !is_possible {
            return self.reconnect_for(Request::Snapshot(to), "TRUNC", outputs);
        }
        if needs_proof && !self.is_leader_proven() {
            return self.request_proof(server, "TRUNC", to, outputs);
        }
        self.truncate(server, to, outputs);
        Ok(())
    }

    /// Removes the transactions after `to`, if there are any.
    pub(super) fn truncate(&self, server: &mut Server, to: Zxid, outputs: &mut Vec<Output>) {
        if server.log.committed() == Zxid::ZERO && to < server.last_change() {
            outputs.push(Output::SetAside(SetAside::After(to)));
        }
        if to < server.log.last() {
            server.truncate(to, outputs);
        }
    }

    pub(super) fn on_snap(
        &mut self,
        server: &mut Server,
        to: Zxid,
        configuration: &Bytes,
        outputs: &mut Vec<Output>,
    ) -> PacketResult {
        self.on_plan()?;
        let required = self.request.map(Request::kept);
        self.request = required.map(Request::Snapshot);
        let committed = server.log.committed();
        if to.epoch() > self.epoch || to < Zxid::ZERO {
            return Err(LeaderViolation::SnapOutOfRange { to, committed });
        }
        // The start of an epoch is no transaction, so no leader lacks it.
        let is_epoch_start = committed > Zxid::ZERO && committed.counter() == 0;
        let compared = self.common.map(|common| common.zxid);
        let common = match required.or(compared) {
            Some(kept) if !is_epoch_start => kept.min(to),
            _ => to,
        };
        let may_lack_writes = self.may_lack_writes(server, common);
        if common < committed && may_lack_writes && !server.may_discard_committed() {
            return Err(LeaderViolation::LosesCommitted { after: common, committed });
        }
        if let Some(required) = required
            && to < required
        {
            // A commit up to that zxid may rely on this server's copy, so the copy must be kept.
            return Err(LeaderViolation::SnapTooOld { to, required });
        }
        let last = server.log.last();
        let maybe_committed = if committed == Zxid::ZERO { last } else { committed };
        if may_lack_writes && common < maybe_committed.min(server.last_change()) {
            outputs.push(Output::SetAside(SetAside::All(to)));
        } else if may_lack_writes && !self.is_leader_proven() {
            outputs.push(Output::SetAside(SetAside::Unproven(to)));
        }
        if common < committed {
            if server.may_discard_committed() {
                outputs.push(Output::DiscardsCommitted { after: common, committed });
            }
            server.log.forget_committed();
        }
        server.install(to, configuration, outputs);
        Ok(())
    }
}
