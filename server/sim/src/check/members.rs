//! Checks reconfigurations: no server uses a configuration before it is committed, and no server
//! leads without a quorum.

use bytes::Bytes;
use jute::txn::{Txn, TxnHeader, decode_log_payload};
use jute::{Decode, OpCode, Reader};
use zab::{Epoch, Zxid};

use super::ghosts::{Check, ProposedChange, name};
use crate::history::NodeId;
use crate::members::ModelMembers;

/// Selects the membership before or after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Before,
    After,
}

impl Check {
    /// Records a logged transaction if it is a reconfiguration. `node` is the history that it ends.
    pub(super) fn on_change(&mut self, zxid: Zxid, payload: &Bytes, node: NodeId) {
        if let Some(after) = members_in(payload).filter(|_| !self.is_promoted) {
            let before = self.members_of(self.histories.parent(node)).clone();
            self.changes.insert(zxid, ProposedChange { before, after, node });
        }
    }

    /// Returns the membership that applies once the whole history `node` is committed.
    fn members_of(&self, node: NodeId) -> &ModelMembers {
        let mut changes = self.changes.range(..=self.histories.zxid(node)).rev();
        let last = changes.find(|(_, change)| self.histories.contains(node, change.node));
        last.map_or(&self.initial_members, |(_, change)| &change.after)
    }

    /// ConfigurationCommitted: a server makes a configuration current only if a majority of the old
    /// members and a majority of the new members have it on disk.
    pub(crate) fn on_configured(&mut self, host: usize, version: Zxid) {
        let before = std::mem::replace(&mut self.servers[host].configured, version);
        // The version `epoch:0` is the initial configuration from the files, which is never
        // proposed.
        if before == version || version.counter() == 0 || self.is_promoted {
            return;
        }
        let is_committed = self.changes.get(&version).is_some_and(|change| {
            let has = |host: usize| {
                let server = &self.servers[host];
                server.is_untrusted || self.histories.contains(server.disk.floor, change.node)
            };
            self.histories.contains(self.committed(), change.node)
                || (change.before.is_majority(has) && change.after.is_majority(has))
        });
        if !is_committed {
            let message = format!("{} uses uncommitted configuration {version}", name(host));
            self.fail("ConfigurationCommitted", message);
        }
    }

    /// StandbyDurability: the first voter of a promoted standby has every transaction that any
    /// server of the standby has applied, and so every write that one has acknowledged.
    pub(crate) fn on_promoted(&mut self, host: usize, members: ModelMembers) {
        (self.initial_members, self.members, self.is_promoted) = (members.clone(), members, true);
        self.changes.clear();
        self.check_quorum("StandbyDurability", || format!("{} is promoted", name(host)));
    }

    /// Records the version of the current configuration that a server has saved.
    pub(crate) fn on_members_saved(&mut self, host: usize, version: Zxid) {
        self.servers[host].disk.configured = version;
    }

    /// Whether a server would know after a restart that it is a voter. A server that was removed,
    /// and added again while it was down, must first learn that from another server.
    pub(crate) fn knows_its_vote(&self, host: usize) -> bool {
        self.members_of(self.servers[host].disk.floor).voters().any(|voter| voter == host)
    }

    /// Returns the membership before the last committed change, if no fit server has saved that
    /// change as current. After a power loss, those servers would still use the previous
    /// membership.
    pub(crate) fn previous_members_on_disk(
        &self,
        is_fit: impl Fn(usize) -> bool,
    ) -> Option<&ModelMembers> {
        let is_committed = |node| self.histories.contains(self.committed(), node);
        let mut changes = self.changes.iter().rev();
        let (version, newest) = changes.find(|(_, change)| is_committed(change.node))?;
        let knows = |host| is_fit(host) && self.servers[host].disk.configured >= *version;
        (!(0..self.servers.len()).any(knows)).then_some(&newest.before)
    }

    /// Returns the version of the newest committed change, or zero.
    pub(crate) fn committed_version(&self) -> Zxid {
        let mut changes = self.changes.iter().rev();
        let newest = changes.find(|(_, it)| self.histories.contains(self.committed(), it.node));
        newest.map_or(Zxid::ZERO, |(version, _)| *version)
    }

    /// VoteWithoutDisk: a promise may count only if the server remembers its earlier promises and
    /// log. A copy may support the best history of all voters, which the checks of a new leader
    /// verify.
    pub(super) fn check_vote(&mut self, host: usize) {
        if self.servers[host].is_untrusted && !self.servers[host].is_copy {
            let message = format!(
                "{} sends a promise that counts, but has not been synchronized yet",
                name(host)
            );
            self.fail("VoteWithoutDisk", message);
        }
    }

    /// Whether a majority of the members before or after a proposed change has that change on disk.
    /// Returns `None` if the change is unknown.
    pub(crate) fn has_majority(&self, version: Zxid, of: Side) -> Option<bool> {
        let change = self.changes.get(&version)?;
        let has = |host: usize| self.histories.contains(self.servers[host].disk.floor, change.node);
        Some(match of {
            Side::Before => change.before.is_majority(has),
            Side::After => change.after.is_majority(has),
        })
    }

    /// EpochOnQuorum: a majority has saved a leader's epoch as current.
    pub(super) fn check_adopted(&mut self, host: usize, epoch: Epoch) {
        let members = self.members_of(self.servers[host].tip());
        if !members.is_majority(|host| self.servers[host].adopted >= epoch) {
            let message = format!("{} leads epoch {epoch}, which no majority adopted", name(host));
            self.fail("EpochOnQuorum", message);
        }
    }
}

/// Returns the membership that a transaction proposes, if it is a reconfiguration.
fn members_in(payload: &Bytes) -> Option<ModelMembers> {
    let header = TxnHeader::decode(&mut Reader::new(payload)).ok()?;
    if header.op != OpCode::Reconfig {
        return None;
    }
    match decode_log_payload(payload).ok()?.txn {
        Txn::SetData(txn) => ModelMembers::read(std::str::from_utf8(txn.data?).ok()?),
        _ => None,
    }
}
