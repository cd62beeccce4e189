//! Compares the members in the spec, in the members ConfigMap and in the servers' committed
//! configuration. Only the committed configuration decides which servers vote.

use std::collections::BTreeSet;

use super::format::{counted, list_servers};
use crate::model::desired::Desired;
use crate::model::ensemble::{Ensemble, PodSlot, ZoneName, pod_slots};
use crate::model::quorum::ServerId;
use crate::model::reasons::Reason;
use crate::names;
use crate::observed::server::Server;

/// How the members compare with the spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Membership {
    /// The members match the spec.
    InSync,
    /// The members do not match the spec yet.
    Changing(Change),
    /// The configuration has voters that the operator does not know, because it was changed
    /// externally. Holds the message for the status.
    Foreign(String),
}

/// The difference between the current members and the spec.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// Pod slots in the spec that have no member yet.
    pub vacant: Vec<PodSlot>,
    /// Members that should vote but do not yet.
    pub joining: BTreeSet<ServerId>,
    /// Members that still vote but are no longer in the spec.
    pub leaving: BTreeSet<ServerId>,
    /// Members that no longer vote and are no longer in the spec.
    pub removable: BTreeSet<ServerId>,
}

impl Membership {
    /// Whether all members in `zone` are removable, so that the zone needs no objects.
    pub fn is_zone_vacated(&self, ensemble: &Ensemble, zone: &ZoneName) -> bool {
        let Self::Changing(change) = self else { return false };
        let mut in_zone = ensemble.members.iter().filter(|member| member.zone == *zone);
        in_zone.all(|member| change.removable.contains(&member.id))
    }

    /// Returns the reason and message if an administrator must intervene.
    pub fn problem(&self) -> Option<(Reason, &str)> {
        match self {
            Self::InSync | Self::Changing(_) => None,
            Self::Foreign(message) => Some((Reason::ForeignVoters, message)),
        }
    }
}

impl Change {
    /// Whether the change adds any voter.
    pub fn adds_voters(&self) -> bool {
        !self.vacant.is_empty() || !self.joining.is_empty()
    }

    /// Describes the pending change in one sentence.
    pub fn message(&self) -> String {
        let mut parts = Vec::new();
        if !self.vacant.is_empty() {
            parts.push(format!("{} to create", counted(self.vacant.len(), "server")));
        }
        let named = [
            (&self.joining, "to join the voters"),
            (&self.leaving, "to leave the voters"),
            (&self.removable, "to shut down"),
        ];
        for (servers, what) in named.into_iter().filter(|(servers, _)| !servers.is_empty()) {
            parts.push(format!("{} {what}", list_servers(servers)));
        }
        format!("Membership change pending: {}.", parts.join("; "))
    }
}

/// Like [`compare`], without the `remote` voters of other sites. Those of a lost site are leaving.
pub fn of_site(
    desired: &Desired,
    ensemble: &Ensemble,
    mut voters: BTreeSet<ServerId>,
    remote: &[Server],
) -> Membership {
    voters.retain(|id| remote.iter().all(|server| server.member.id != *id));
    let is_lost =
        |server: &&Server| server.member.zone.iter().any(|site| desired.sites.is_lost(site));
    let lost: BTreeSet<ServerId> = remote.iter().filter(is_lost).map(|it| it.member.id).collect();
    match compare(desired, ensemble, &voters) {
        membership if lost.is_empty() || desired.problem.is_some() => membership,
        Membership::InSync => Membership::Changing(Change { leaving: lost, ..Change::default() }),
        Membership::Changing(change) => {
            Membership::Changing(Change { leaving: &change.leaving | &lost, ..change })
        }
        foreign @ Membership::Foreign(_) => foreign,
    }
}

/// Compares the members of `ensemble` with the spec. `voters` are the members that currently vote.
pub fn compare(desired: &Desired, ensemble: &Ensemble, voters: &BTreeSet<ServerId>) -> Membership {
    let known: BTreeSet<ServerId> = ensemble.members.iter().map(|member| member.id).collect();
    if !voters.is_subset(&known) {
        return Membership::Foreign(format!(
            "The committed voters are {}, but the operator only knows {}. \
             Either the ensemble was reconfigured externally or the members ConfigMap is wrong. \
             Restarts are blocked because the operator could misjudge the majority. If all of \
             these voters belong to this ensemble, delete ConfigMap {}, and the operator \
             recreates it. Otherwise, remove the unknown voters with `reconfig -remove <id>` as \
             user super, whose password is in Secret {}.",
            list_servers(voters),
            list_servers(&known),
            names::members_config_map(&desired.name),
            names::super_secret(&desired.name),
        ));
    }
    let slots = pod_slots(&desired.name, &desired.counts);
    let mut change = Change::default();
    for member in &ensemble.members {
        let is_wanted = slots.iter().any(|slot| slot.pod == member.pod);
        let is_voter = voters.contains(&member.id);
        if is_wanted && !is_voter {
            change.joining.insert(member.id);
        } else if !is_wanted && is_voter {
            change.leaving.insert(member.id);
        } else if !is_wanted {
            change.removable.insert(member.id);
        }
    }
    let is_vacant = |slot: &PodSlot| ensemble.members.iter().all(|member| member.pod != slot.pod);
    change.vacant = slots.into_iter().filter(is_vacant).collect();
    if change == Change::default() { Membership::InSync } else { Membership::Changing(change) }
}
