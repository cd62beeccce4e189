//! Generates the administrators' reconfigurations, and keeps a quorum possible.
//!
//! No protocol can recover if no majority has an intact disk. Administrators therefore never
//! request such a configuration, and no disk is lost while a pending change could lead to one.

use std::collections::BTreeSet;

use bytes::Bytes;
use jute::request::ReconfigRequest;
use jute::{Decode, Encode, OpCode, Text};
use testkit::Random;
use zab::Membership;

use super::{Phase, World};
use crate::client::{Client, ClientRequest};
use crate::members::{self, LEADER_PREFIX, ModelMember, ModelMembers, QUORUM_PORT};
use crate::profile::SECOND;
use crate::trace::Time;

/// The maximum number of concurrent reconfig requests. All their possible orders are enumerated.
const CHANGES_MAX: usize = 3;

/// The alternative quorum port, for changing a member's address.
const OTHER_PORT: u16 = 2889;

/// How long after the safety phase administrators keep drawing random changes. After that they
/// request a change that must succeed, because with a single voter in a group nearly all random
/// ones are invalid.
const DRAWING_US_MAX: Time = 60 * SECOND;

impl World {
    /// Whether a host may be unable to participate for longer than the other servers' timeouts.
    pub(super) fn is_unfit(&self, host: usize) -> bool {
        let it = &self.hosts[host];
        self.check.servers[host].is_untrusted || it.media_fault.is_some() || it.has_persistent_fault
    }

    /// Whether every membership that may still result has a quorum without the hosts selected by
    /// `is_lost`. `additional` is one more reconfig request to take into account.
    pub(super) fn has_quorum_without(
        &self,
        is_lost: impl Fn(usize) -> bool,
        additional: Option<&Bytes>,
    ) -> bool {
        let open: Vec<_> = self.check.model.open_changes().chain(additional).collect();
        if open.len() > CHANGES_MAX {
            return false;
        }
        let requests: Vec<_> =
            open.iter().filter_map(|body| ReconfigRequest::decode_all(body).ok()).collect();
        let is_fit = |host: usize| !is_lost(host) && !self.is_unfit(host);
        let knows = |host: usize| is_fit(host) && self.check.knows_its_vote(host);
        if !self.check.members.is_majority(knows) {
            return false;
        }
        let before = self.check.previous_members_on_disk(is_fit);
        let now = [&self.check.members].into_iter().chain(self.check.proposed()).chain(before);
        // Explore all orders of the open requests. The bit mask marks those already applied.
        let mut next: Vec<(ModelMembers, u32)> = now.map(|it| (it.clone(), 0)).collect();
        let mut seen = BTreeSet::new();
        while let Some((members, done)) = next.pop() {
            if !members.is_majority(is_fit) {
                return false;
            }
            for (index, request) in requests.iter().enumerate() {
                let bit = 1 << index;
                if done & bit == 0
                    && let Ok(changed) = members.changed(request)
                    && seen.insert((changed.clone(), done | bit))
                {
                    next.push((changed, done | bit));
                }
            }
        }
        true
    }

    /// Draws an administrator's next request.
    pub(super) fn draw_change(&mut self, client: usize) -> ClientRequest {
        let is_promoted = self.is_promoted();
        let it = &mut self.clients[client];
        let has_reconfigured = self.phase != Phase::Safety && it.changes_since_heal > 0;
        if !has_reconfigured && !is_promoted && it.random.one_in(4) {
            let body = match self.now > self.profile.safety_us + DRAWING_US_MAX {
                true => self.same_members(),
                false => self.draw_members(client),
            };
            let request = ClientRequest { op: OpCode::Reconfig, body };
            if self.has_quorum_without(|_| false, Some(&request.body)) {
                return request;
            }
        }
        self.clients[client].draw_set(client)
    }

    /// Returns a reconfig to the current members, which no leader has a reason to refuse.
    fn same_members(&self) -> Bytes {
        let all = self.check.members.lines().join(",");
        let (joining, leaving, new_members) = (Text::NULL, Text::NULL, all.as_str().into());
        ReconfigRequest { joining, leaving, new_members, current_config_id: -1 }.to_bytes()
    }

    /// Draws a reconfig. It adds, removes or changes a member, or replaces the whole list, with or
    /// without groups. It sometimes names the next leader.
    fn draw_members(&mut self, client: usize) -> Bytes {
        let hosts = self.source_hosts() as u64;
        let Client { random, members_version, .. } = &mut self.clients[client];
        let servers: Vec<_> = (1..=hosts).map(|id| (id, draw_member(random))).collect();
        let (id, member) = random.pick(&servers);
        let joining = if random.one_in(3) { String::new() } else { members::line(id, member) };
        let leaves = joining.is_empty() || !random.one_in(3);
        let leaving = if leaves { (1 + random.below(hosts)).to_string() } else { String::new() };
        let mut chosen = ModelMembers::new(servers.into_iter().filter(|_| !random.one_in(4)));
        if self.profile.has_groups && !random.one_in(4) {
            chosen = chosen.in_groups(random);
        }
        let mut lines = chosen.lines();
        // A weight of 1 is the default and may be omitted.
        lines.retain(|it| !(it.starts_with("weight") && it.ends_with("=1") && random.one_in(2)));
        // With groups, only a full list is valid, so draw one more often.
        let names_all = random.one_in(4) != self.check.members.has_groups();
        let all = (names_all && !lines.is_empty()).then(|| lines.join(","));
        // The named leader is often not a voter, which the server must refuse.
        let joining = match random.one_in(6) && !joining.is_empty() {
            true => format!("{joining},{LEADER_PREFIX}{}", 1 + random.below(hosts)),
            false => joining,
        };
        let request = ReconfigRequest {
            joining: joining.as_str().into(),
            leaving: leaving.as_str().into(),
            new_members: all.as_deref().map_or(Text::NULL, Text::from),
            current_config_id: members_version.filter(|_| random.one_in(2)).unwrap_or(-1),
        };
        request.to_bytes()
    }
}

fn draw_member(random: &mut Random) -> ModelMember {
    let membership = if random.one_in(4) { Membership::Observer } else { Membership::Voter };
    let quorum_port = if random.one_in(8) { OTHER_PORT } else { QUORUM_PORT };
    ModelMember { membership, quorum_port }
}
