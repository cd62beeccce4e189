//! The members of an ensemble, the voter counts per zone, and the placement of the zones.
//!
//! These are three separate things:
//! - *Members* are the server ids and volumes that exist.
//! - *Counts* are what the spec asks for.
//! - *Placement* maps zones to nodes. It can be edited, and it is part of the revision.
//!
//! The serializable types are a stored format: [`Ensemble`] is `ensemble.json` in the bootstrap
//! ConfigMap, and `members.json` embeds the others. Their stored field names must not change.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::model::address::{Address, Usage};
use crate::model::quorum::ServerId;
use crate::names::{self, ports};

/// The name of a zone, or `None` in an ensemble without zones.
pub type ZoneName = Option<String>;

/// The mapping from zones to nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The node label that identifies zones.
    #[serde(rename = "topologyKey")]
    pub topology_key: String,
    /// The label value of each zone, by zone name.
    #[serde(rename = "values", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub values: BTreeMap<String, String>,
}

/// The number of voters in a zone, which may include members that are still joining.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZoneVoters {
    /// The name of the zone.
    pub name: ZoneName,
    /// The number of voters.
    pub voters: usize,
}

/// A pod that the spec asks for, with its zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodSlot {
    /// The name of the pod.
    pub pod: String,
    /// The name of the zone.
    pub zone: ZoneName,
}

/// Returns the pods that `counts` asks for, grouped by zone.
pub fn pod_slots(cluster: &str, counts: &[ZoneVoters]) -> Vec<PodSlot> {
    let mut slots = Vec::new();
    for zone in counts {
        let set = names::stateful_set(cluster, zone.name.as_deref());
        let pods = (0..zone.voters).map(|ordinal| format!("{set}-{ordinal}"));
        slots.extend(pods.map(|pod| PodSlot { pod, zone: zone.name.clone() }));
    }
    slots
}

/// A voting configuration that the servers have committed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configuration {
    /// The configuration version, which is the zxid that committed it.
    #[serde(rename = "version")]
    pub version: i64,
    /// The ids of the voters.
    #[serde(rename = "voters")]
    pub voters: BTreeSet<ServerId>,
}

impl Configuration {
    /// Returns the epoch in which the configuration was committed.
    pub fn epoch(&self) -> i64 {
        self.version >> 32
    }

    /// Whether a disaster recovery created this configuration. Such a configuration has one voter,
    /// and its version comes neither from a transaction nor from the bootstrap. See
    /// `plan::recovery`.
    pub fn is_recovery(&self) -> bool {
        self.voters.len() == 1 && self.version & 0xffff_ffff == 0 && self.epoch() > 1
    }
}

/// A member of an ensemble. The pairing of its id and its pod name is permanent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The server id.
    #[serde(rename = "id")]
    pub id: ServerId,
    /// The name of the pod.
    #[serde(rename = "pod")]
    pub pod: String,
    /// The name of the zone.
    #[serde(rename = "zone", default, skip_serializing_if = "Option::is_none")]
    pub zone: ZoneName,
    /// The UID of the PVC on which the server was last observed in sync. A claim with
    /// another UID counts as empty until the leader has synced the server.
    #[serde(default, rename = "volumeUID", skip_serializing_if = "Option::is_none")]
    pub volume_uid: Option<String>,
    /// The address outside the Kubernetes cluster, if the server has one.
    #[serde(rename = "address", default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Address>,
}

impl Member {
    /// Returns a member without a known volume or an outside address.
    pub fn new(id: ServerId, pod: String, zone: ZoneName) -> Self {
        Self { id, pod, zone, volume_uid: None, address: None }
    }

    /// Whether the member belongs to a site. Its zone is then the name of that site.
    pub fn is_of_site(&self) -> bool {
        self.address.as_ref().is_some_and(Address::is_of_site)
    }

    /// Whether the member takes no clients and does not stay leader.
    pub fn is_tie_breaker(&self) -> bool {
        self.address.as_ref().is_some_and(|address| address.usage == Usage::TieBreaker)
    }

    /// Returns the host, the quorum port and the election port, as in a `server.N` line.
    pub fn peer_address(&self, cluster: &str, namespace: &str) -> String {
        let (host, [_, quorum, election]) = match self.address.as_ref().filter(|it| it.is_of_site())
        {
            Some(address) => (address.host.clone(), address.ports()),
            None => (names::peer_host(&self.pod, cluster, namespace), ports::USUAL),
        };
        format!("{host}:{quorum}:{election}:")
    }
}

/// A non-voting member that belongs to an observer pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observer {
    /// The id, pod and zone.
    #[serde(flatten)]
    pub member: Member,
    /// The name of the pool.
    #[serde(rename = "pool")]
    pub pool: String,
}

/// An ensemble's permanent identity and its members, as stored in Kubernetes. The servers are the
/// source of truth for which members vote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ensemble {
    /// The bootstrap id, which is the UID of the resource that bootstrapped the ensemble.
    #[serde(rename = "id")]
    pub id: String,
    /// The zone placement at bootstrap.
    #[serde(rename = "placement")]
    pub placement: Placement,
    /// The members, sorted by id.
    #[serde(rename = "members")]
    pub members: Vec<Member>,
}

impl Ensemble {
    /// Creates a new ensemble with the members that `counts` asks for. A pod listed in `taken`
    /// keeps that id, and the others get the lowest free ids.
    pub fn bootstrap(
        id: &str,
        cluster: &str,
        counts: &[ZoneVoters],
        placement: &Placement,
        taken: &BTreeMap<String, ServerId>,
    ) -> Self {
        let mut free = (1..=u8::MAX).map(ServerId).filter(|id| !taken.values().any(|t| t == id));
        let mut members = Vec::new();
        for PodSlot { pod, zone } in pod_slots(cluster, counts) {
            // Ids run out only if observers have taken them all. The ensemble then starts smaller.
            let Some(id) = taken.get(&pod).copied().or_else(|| free.next()) else { continue };
            members.push(Member::new(id, pod, zone));
        }
        members.sort_by_key(|member| member.id);
        Self { id: id.to_owned(), placement: placement.clone(), members }
    }

    /// Returns the member with this id.
    pub fn member(&self, id: ServerId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Returns the member that runs in this pod.
    pub fn member_in(&self, pod: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.pod == pod)
    }

    /// Returns the member count of each zone that has members, ordered by the zone's lowest id.
    pub fn zones(&self) -> Vec<ZoneVoters> {
        zones(&self.members)
    }
}

/// Counts `members` by zone, in order of first appearance.
pub fn zones<'a>(members: impl IntoIterator<Item = &'a Member>) -> Vec<ZoneVoters> {
    let mut zones: Vec<ZoneVoters> = Vec::new();
    for member in members {
        match zones.iter_mut().find(|zone| zone.name == member.zone) {
            Some(zone) => zone.voters += 1,
            None => zones.push(ZoneVoters { name: member.zone.clone(), voters: 1 }),
        }
    }
    zones
}
