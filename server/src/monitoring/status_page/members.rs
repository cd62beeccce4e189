//! The table of members, with what this server knows about each.
//!
//! The leader knows which learners are in sync. Any other server knows only its own state, and
//! with which members it has an election connection.

use std::collections::BTreeSet;

use membership::{HostPort, Member};
use serde::Serialize;
use zab::{Membership, ServerId};

use crate::monitoring::metrics::voter_lag;
use crate::monitoring::status::{Role, ServerStatus, Serving};

/// How urgent a state is. It selects a color and a symbol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Level {
    Good,
    Warning,
    Bad,
    Unknown,
}

/// One row of the table.
#[derive(Debug, Serialize)]
pub(super) struct Row {
    /// A string, because an id may exceed the integers of JavaScript.
    id: String,
    is_self: bool,
    address: Option<String>,
    role: &'static str,
    level: Level,
    state: &'static str,
    lag: Option<u64>,
}

/// Returns the members and any observers that are connected without being listed, by id.
pub(super) fn rows(status: &ServerStatus) -> Vec<Row> {
    let Some(members) = &status.members else { return Vec::new() };
    let mut ids: BTreeSet<ServerId> = members.servers().keys().copied().collect();
    ids.extend(status.learners.iter().map(|learner| learner.id).chain([status.server]));
    ids.into_iter().map(|id| row(status, id, members.servers().get(&id))).collect()
}

/// Returns the voters other than this server with which it has no election connection.
pub(super) fn unconnected_voters(status: &ServerStatus) -> Vec<ServerId> {
    let unconnected = status.replication.unconnected.as_deref().unwrap_or_default();
    status.voters().filter(|id| unconnected.contains(id)).collect()
}

fn row(status: &ServerStatus, id: ServerId, member: Option<&Member>) -> Row {
    let is_voter = member.is_some_and(|member| member.membership == Membership::Voter);
    let role = match (is_voter, status.leader) {
        (false, _) => "Observer",
        (true, None) => "Voter",
        (true, Some(leader)) if leader == id => "Leader",
        (true, Some(_)) => "Follower",
    };
    let is_self = id == status.server;
    let lag = match status.role {
        Role::Leader if is_voter => voter_lag(status, id),
        Role::Follower if is_self => voter_lag(status, id),
        _ => None,
    };
    let (level, state) = state(status, id);
    Row { id: id.to_string(), is_self, address: member.and_then(address), role, level, state, lag }
}

fn state(status: &ServerStatus, id: ServerId) -> (Level, &'static str) {
    if id == status.server {
        return match status.serving {
            Serving::Yes => (Level::Good, "In sync"),
            Serving::ReadOnly => (Level::Warning, "Read-only"),
            Serving::No(_) => (Level::Bad, "Not serving"),
        };
    }
    if status.role == Role::Leader {
        return match status.learners.iter().find(|learner| learner.id == id) {
            Some(learner) if learner.synced => (Level::Good, "In sync"),
            Some(_) => (Level::Warning, "Synchronizing"),
            None => (Level::Bad, "Not connected"),
        };
    }
    // A standby has no connection to the other servers of the standby.
    if status.standby.is_some() && status.voters().all(|voter| voter != id) {
        return (Level::Unknown, "Unknown");
    }
    let is_followed = status.serving == Serving::Yes && status.leader == Some(id);
    match &status.replication.unconnected {
        Some(_) if is_followed => (Level::Good, "Connected"),
        Some(unconnected) if unconnected.contains(&id) => (Level::Bad, "Not connected"),
        // An election connection is idle, and the kernel keeps that of a frozen process open.
        Some(_) => (Level::Unknown, "Unknown, connection open"),
        None => (Level::Unknown, "Unknown"),
    }
}

/// Returns the address for clients, or only the host if the member's line has no client port.
fn address(member: &Member) -> Option<String> {
    let host = member.addresses.first()?.host.clone();
    Some(match &member.client {
        Some(client) if client.is_wildcard() => HostPort { host, port: client.port }.to_string(),
        Some(client) => client.to_string(),
        None => host,
    })
}

#[cfg(test)]
mod tests {
    use zab::{LearnerStatus, Zxid};

    use super::*;
    use crate::monitoring::status::tests::{leader, looking};

    fn summary(status: &ServerStatus) -> Vec<String> {
        let line = |row: Row| format!("{} {} {} {:?}", row.id, row.role, row.state, row.lag);
        rows(status).into_iter().map(line).collect()
    }

    #[test]
    fn leader_shows_each_learner_with_its_lag() {
        let mut status = leader();
        let (id, membership) = (ServerId(77), Membership::Observer);
        status.learners.push(LearnerStatus { id, membership, synced: true, acked: Zxid(1) });
        let expected = [
            "1 Follower In sync Some(2)",
            "2 Follower Synchronizing Some(121)",
            "3 Leader In sync Some(1)",
            "4 Follower Not connected None",
            "77 Observer In sync None",
        ];
        assert_eq!(summary(&status), expected);
    }

    #[test]
    fn follower_shows_its_own_lag_and_its_connections() {
        let (role, serving) = (Role::Follower, Serving::Yes);
        let mut status = ServerStatus { role, serving, leader: Some(ServerId(1)), ..looking() };
        status.replication.unconnected = Some(vec![ServerId(1), ServerId(4)]);
        let expected = [
            "1 Leader Connected None",
            "2 Follower Unknown, connection open None",
            "3 Follower In sync Some(1)",
            "4 Follower Not connected None",
        ];
        assert_eq!(summary(&status), expected);
    }

    #[test]
    fn server_without_peer_ports_claims_nothing_about_other_members() {
        assert_eq!(summary(&looking())[1..3], ["2 Voter Unknown None", "3 Voter Not serving None"]);
    }
}
