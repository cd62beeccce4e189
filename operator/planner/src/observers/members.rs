//! Keeps the observers in the servers' configuration and in the members ConfigMap in line with the
//! pools.

use std::collections::BTreeSet;

use crate::crd::status::Role;
use crate::model::ensemble::{Member, Observer, PodSlot};
use crate::model::quorum::ServerId;
use crate::model::reasons::Reason;
use crate::objects::config_map;
use crate::observed::ids::IdAllocator;
use crate::observed::inventory::Inventory;
use crate::observed::quorum_view::{LeaderView, QuorumView};
use crate::observed::server::Server;
use crate::plan::Report;
use crate::plan::format::counted;
use crate::plan::members::persisted_state;
use crate::plan::step::{Leader, ObserverChange, PlanBuilder, Step};
use crate::stored::members_json::MemberTable;

use super::pool_state::PoolState;

/// Plans one reconfiguration if the configured observers differ from those that the pools specify.
pub fn plan(
    voters: &Report,
    inventory: &Inventory,
    pools: &mut [PoolState],
    builder: &mut PlanBuilder,
) {
    let Some(stored) = inventory.members() else { return };
    let leader_view = match &voters.view {
        QuorumView::Healthy(leader_view) if leader_view.version > 0 => Some(leader_view),
        _ => None,
    };
    let entering = new_observers(&stored.table, inventory, leader_view, pools);
    let is_gone = |observer: &&Observer| {
        let pod = &observer.member.pod;
        let is_wanted = pools.iter().any(|it| it.pool.name == observer.pool && it.wants_pod(pod));
        let pods = inventory.pools.observers.pods.as_ref();
        !is_wanted && pods.is_ok_and(|pods| pods.get(pod).is_none_or(|pod| pod.terminating))
    };
    let leaving: BTreeSet<ServerId> =
        stored.table.observers.iter().filter(is_gone).map(|it| it.member.id).collect();
    let Some((leader_view, leader)) = leader_view
        .and_then(|leader_view| Some((leader_view, Leader::find(&voters.servers, leader_view)?)))
    else {
        return;
    };
    // Removals come first: they free server ids and keep a single request small.
    let entering = if leaving.is_empty() { entering } else { Vec::new() };
    let missing = pools.iter().flat_map(|state| &state.servers);
    let missing = missing
        .filter(|server| is_missing_from_configuration(server, leader_view))
        .map(|it| &it.member);
    let missing = missing.filter(|member| !leaving.contains(&member.id));
    let joining: Vec<&Member> = entering.iter().map(|it| &it.member).chain(missing).collect();
    if joining.is_empty() && leaving.is_empty() {
        return;
    }
    let line = |member: &&Member| config_map::observer(&voters.desired, member);
    let summary = describe_change(&joining, &leaving, &stored.table);
    let change = Step::ChangeObservers(ObserverChange {
        leader,
        version: leader_view.version,
        joining: joining.iter().map(line).collect(),
        leaving: leaving.clone(),
        summary: summary.clone(),
    });
    let joining: BTreeSet<ServerId> = joining.iter().map(|member| member.id).collect();
    let mut table = stored.table.clone();
    table.observers.retain(|observer| !leaving.contains(&observer.member.id));
    table.observers.extend(entering);
    table.observers.sort_by_key(|observer| observer.member.id);
    // Every configured observer must be in the members ConfigMap, or nothing would ever remove it.
    // So the ConfigMap is written before an addition and after a removal.
    let update = || {
        persisted_state::replace(&voters.desired, stored, &table, format!("record that {summary}"))
    };
    let update = (table != stored.table).then(update);
    let steps = match leaving.is_empty() {
        true => [update, Some(change)],
        false => [Some(change), update],
    };
    let steps = Vec::from_iter(steps.into_iter().flatten());
    let observers = stored.table.observers.iter().chain(&table.observers);
    let changed = observers.filter(|it| joining.union(&leaving).any(|id| *id == it.member.id));
    let changed: BTreeSet<&String> = changed.map(|observer| &observer.pool).collect();
    for state in pools.iter_mut().filter(|state| changed.contains(&state.pool.name)) {
        state.steps.extend_from_slice(&steps);
    }
    builder.steps.extend(steps);
}

/// Returns the observers to add, and gives each pool that lacks some a wait that explains the
/// delay.
fn new_observers(
    table: &MemberTable,
    inventory: &Inventory,
    leader_view: Option<&LeaderView>,
    pools: &mut [PoolState],
) -> Vec<Observer> {
    let mut entering = Vec::new();
    for state in pools.iter_mut() {
        // No observer is added while a name conflict exists or the PVCs are unknown.
        let is_blocked = state.waits.iter().any(|wait| wait.reason == Reason::NameTaken)
            || inventory.group.volumes.is_err()
            || inventory.pools.observers.volumes.is_err();
        let vacant =
            state.pool.slots.iter().filter(|slot| {
                !is_blocked && state.servers.iter().all(|it| it.member.pod != slot.pod)
            });
        let vacant: Vec<&PodSlot> = vacant.collect();
        if vacant.is_empty() {
            continue;
        }
        let voting = leader_view.map(|leader_view| leader_view.voters.clone()).unwrap_or_default();
        let before = entering.len();
        assign_ids(table, inventory, &voting, &state.pool.name, &vacant, &mut entering);
        let suffix = match leader_view {
            None => " Waiting for the quorum to be confirmed.",
            Some(_) if entering.len() - before < vacant.len() => {
                " No observer ids are left. To free ids, delete the PVCs of removed observers."
            }
            Some(_) => "",
        };
        let message = format!("Adding {}.{suffix}", counted(vacant.len(), "observer"));
        state.wait(Reason::MembersChange, message);
    }
    entering
}

/// Appends an observer to `entering` for each vacant slot, as long as ids are available.
fn assign_ids(
    table: &MemberTable,
    inventory: &Inventory,
    voting: &BTreeSet<ServerId>,
    pool: &str,
    vacant: &[&PodSlot],
    entering: &mut Vec<Observer>,
) {
    let others = entering.iter().map(|it| it.member.id);
    let mut ids =
        IdAllocator::new(table, inventory).with_taken(voting.iter().copied().chain(others));
    for PodSlot { pod, zone } in vacant {
        let Some(id) = ids.for_observer(pod, inventory.pools.observers.ids_of(pod)) else {
            continue;
        };
        let member = Member::new(id, pod.clone(), zone.clone());
        entering.push(Observer { member, pool: pool.to_owned() });
    }
}

/// Whether the current configuration lacks this observer because it was removed outside the
/// operator. Such a server syncs like a voter and reports the follower role.
fn is_missing_from_configuration(server: &Server, leader_view: &LeaderView) -> bool {
    let report = server.report.as_ref().filter(|_| server.is_up());
    report.is_some_and(|report| {
        report.role == Role::Follower && report.configuration == leader_view.version
    })
}

/// Describes which observers join and leave.
fn describe_change(
    joining: &[&Member],
    leaving: &BTreeSet<ServerId>,
    table: &MemberTable,
) -> String {
    let observers = table.observers.iter().map(|it| &it.member);
    let gone: Vec<&Member> = observers.filter(|it| leaving.contains(&it.id)).collect();
    let mut parts = Vec::new();
    for (members, one, more) in [(joining, "joins", "join"), (&gone, "leaves", "leave")] {
        let named: Vec<String> =
            members.iter().map(|it| format!("server {} ({})", it.id, it.pod)).collect();
        if !named.is_empty() {
            let verb = if named.len() == 1 { one } else { more };
            parts.push(format!("{} {verb}", named.join(", ")));
        }
    }
    parts.join("; ")
}
