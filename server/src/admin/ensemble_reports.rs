//! The AdminServer commands that describe the ensemble.
//!
//! As in Apache ZooKeeper, a standalone or read-only server reports that it has no ensemble.

use std::cell::RefCell;
use std::collections::BTreeMap;

use membership::{HostPort, Members, WILDCARD_HOST};
use zab::{Membership, ServerId};

use super::connections::java_address;
use super::json::JsonWriter;
use super::sources::Sources;
use crate::monitoring::status::{Role, ServerStatus, Serving};
use crate::peers::{LearnerLink, Peers};

/// Returns the configuration if the server is a working member of an ensemble.
fn members(status: &ServerStatus) -> Option<&Members> {
    status.members.as_ref().filter(|_| status.serving == Serving::Yes)
}

/// Writes `leader`, or returns its error.
pub(super) fn leader(status: &ServerStatus, json: &mut JsonWriter) -> Option<String> {
    let (Some(members), Some(leader)) = (members(status), status.leader) else {
        return Some("server is not initialized".to_owned());
    };
    let addresses = members.servers().get(&leader).into_iter().flat_map(|it| &it.addresses);
    json.field("is_leader", status.role == Role::Leader);
    json.field("leader_id", leader.0);
    json.field("leader_ip", addresses.map(|it| it.host.as_str()).collect::<Vec<_>>().join("|"));
    None
}

pub(super) fn voting_view(sources: &Sources, status: &ServerStatus, json: &mut JsonWriter) {
    json.key("current_config").object();
    let servers = members(status).into_iter().flat_map(Members::servers);
    for (id, voter) in servers.filter(|(_, member)| member.membership == Membership::Voter) {
        json.key(id).object();
        json.list("server_addresses", texts(&voter.quorum_addresses()));
        json.list("election_addresses", texts(&voter.election_addresses()));
        let own = (*id == status.server).then(|| sources.client_address(status));
        let client = own.or(voter.client.as_ref()).map(HostPort::to_string);
        json.field("client_address", client.unwrap_or_default());
        json.field("learner_type", "participant");
        json.close();
    }
    json.close();
}

pub(super) fn zab_state(sources: &Sources, status: &ServerStatus, json: &mut JsonWriter) {
    let Some(own) = members(status).and(sources.own_member(status)) else {
        json.field("voting", false);
        return json.field("zabstate", "");
    };
    json.field("myid", status.server.0);
    json.field("is_leader", status.role == Role::Leader);
    own_addresses(json.key("quorum_address"), &own.quorum_addresses());
    own_addresses(json.key("election_address"), &own.election_addresses());
    json.field("client_address", sources.client_address(status).to_string());
    json.field("voting", status.voters().any(|voter| voter == status.server));
    let zxid = status.last_applied.0;
    json.field("last_zxid", format!("{zxid:#x}"));
    json.field("zab_epoch", zxid >> 32);
    json.field("zab_counter", zxid & 0xffff_ffff);
    json.field("zabstate", format!("{:?}", status.phase).to_lowercase());
}

/// Writes the properties of Apache ZooKeeper's address list. The addresses are this server's own,
/// so they count as reachable without a probe.
fn own_addresses(json: &mut JsonWriter, addresses: &[HostPort]) {
    let first = texts(addresses).next();
    json.object();
    json.field("empty", addresses.is_empty());
    json.list("all_addresses", texts(addresses));
    let wildcards = addresses.iter().map(|it| format!("{WILDCARD_HOST}:{}", it.port));
    json.list("wildcard_addresses", wildcards);
    json.list("all_ports", addresses.iter().map(|it| it.port));
    json.list("all_host_strings", addresses.iter().map(|it| &it.host));
    json.field("reachable_address", &first);
    json.list("all_reachable_addresses", texts(addresses));
    json.list("all_reachable_addresses_or_all", texts(addresses));
    json.field("reachable_or_one", &first);
    json.field("one", &first);
    json.close();
}

fn texts(addresses: &[HostPort]) -> impl Iterator<Item = String> {
    addresses.iter().map(HostPort::to_string)
}

/// Reports the links of the observers, relative to the last reset.
#[derive(Default)]
pub(super) struct Observers {
    at_reset: RefCell<BTreeMap<ServerId, LearnerLink>>,
}

impl Observers {
    pub(super) fn reset(&self, sources: &Sources) {
        self.at_reset.replace(links(sources));
    }

    pub(super) fn report(&self, sources: &Sources, status: &ServerStatus, json: &mut JsonWriter) {
        let (links, at_reset) = (links(sources), self.at_reset.borrow());
        let learners = status.learners.iter();
        let synced = learners.filter(|it| it.synced && it.membership == Membership::Observer);
        let observers: Vec<_> = synced.filter_map(|it| links.get(&it.id)).collect();
        json.field("synced_observers", observers.len());
        json.key("observers").array();
        for link in observers {
            let before =
                at_reset.get(&link.id).filter(|it| it.established_ms == link.established_ms);
            let since_reset = |count: fn(&LearnerLink) -> u64| {
                count(link).saturating_sub(before.map_or(0, count))
            };
            json.object();
            json.field("remote_socket_address", format!("/{}", java_address(link.address)));
            json.field("sid", link.id.0);
            json.field("established", link.established_ms);
            json.field("queued_packets", link.queued_packets);
            json.field("queued_packets_size", link.queued_bytes);
            json.field("packets_received", since_reset(|it| it.packets_received));
            json.field("packets_sent", since_reset(|it| it.packets_sent));
            json.field("requests", since_reset(|it| it.requests));
            // The leader queues each transaction for its observers when it commits it.
            json.field("last_zxid", status.last_applied.0);
            json.close();
        }
        json.close();
    }
}

fn links(sources: &Sources) -> BTreeMap<ServerId, LearnerLink> {
    let peers = sources.components().and_then(|it| it.peers.as_ref());
    let links = peers.map(Peers::learner_links).unwrap_or_default();
    links.into_iter().map(|link| (link.id, link)).collect()
}
