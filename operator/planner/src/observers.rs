//! The plan for pools of observers: what they lack to be as they are asked for.
//!
//! It is made after the plan for the voters, from what that found, and only when that has nothing
//! to do. Observers are in no majority, so it need not be careful where that one must:
//!
//! - The configuration names an observer *before* it starts, and strikes it after it has gone. It
//!   is never one of the few strangers that a leader lets learn, where voters to come need a place;
//!   and its clients may write as soon as it serves them.
//! - It runs what all voters have run in good health before. Kubernetes restarts the pods, one at a
//!   time, and a zone when the one before it is done.

pub mod found;

pub mod members;
pub mod provision;
mod stalled;

pub mod status;

use std::collections::BTreeSet;

use crate::crd::ZabObserverPool;
use crate::crd::pool::PoolZone;
use crate::crd::spec::Mode;
use crate::desired::Desired;
use crate::inventory::{Inventory, Kind, ObjectKey};
use crate::objects;
use crate::plan::Report;
use crate::plan::step::{Draft, Step, Wait};
use crate::pool::DesiredPool;
use crate::revision::{Revision, template_content, template_revision};
use crate::server::Server;
use crate::words::Reason;
use found::Found;

/// What to do now, and what it is about.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// The next steps, in order.
    pub steps: Vec<Step>,
    /// The pools, and why nothing more is done for them.
    pub pools: Vec<Found>,
}

/// Decides. `voters` is what the plan for these has found.
pub fn plan(voters: &Report, inventory: &Inventory) -> Plan {
    let Ok(asked) = &inventory.pools.asked else { return Plan::default() };
    let table = inventory.members().map(|stored| &stored.table);
    let observers = table.map_or(&[][..], |table| &table.observers);
    let has_pods = inventory.pools.seen.pods.as_ref().is_ok_and(|pods| !pods.is_empty());
    if asked.is_empty() && observers.is_empty() && !has_pods {
        return Plan::default();
    }
    let theirs = &inventory.of_observers();
    let found = asked.iter().map(|resource| {
        let mut pool = DesiredPool::read(resource, &voters.desired);
        stay(&mut pool, resource, &voters.desired, theirs);
        let its = |server: &&Server| {
            observers.iter().any(|it| it.pool == pool.name && it.member == server.member)
        };
        let servers = voters.observers.iter().filter(its).cloned().collect();
        let recorded = status::own(resource);
        Found { pool, recorded, servers, steps: Vec::new(), waits: Vec::new() }
    });
    let mut pools: Vec<Found> = found.collect();
    let mut draft = Draft::default();
    let name = &voters.desired.name;
    match (unread(theirs), good(voters, inventory).filter(|_| voters.formed)) {
        _ if voters.desired.mode == Mode::Paused => {}
        (Some(why), _) => {
            let sentence = format!("The objects could not be read: {why}.");
            pools.iter_mut().for_each(|it| it.wait(Reason::ObjectsUnknown, &sentence));
        }
        _ if voters.desired.mode == Mode::Stopped => {
            for found in &mut pools {
                provision::stop(voters, theirs, found);
                draft.steps.extend_from_slice(&found.steps);
            }
            provision::end_abandoned(&[], theirs, &mut draft);
        }
        (None, None) => {
            let sentence = format!("It waits until all voters of ZabCluster {name} are up.");
            pools.iter_mut().for_each(|it| it.wait(Reason::Founding, &sentence));
        }
        (None, Some(good)) => {
            let mut used = BTreeSet::new();
            for found in &mut pools {
                let before = draft.steps.len();
                used.extend(provision::plan(voters, &good, theirs, found, &mut draft));
                found.steps.extend_from_slice(&draft.steps[before..]);
            }
            provision::end_abandoned(&pools, theirs, &mut draft);
            members::plan(voters, inventory, &mut pools, &mut draft);
            remove_old_revisions(used, theirs, &mut draft);
        }
    }
    if let Some(Wait { reason, sentence, .. }) = voters.wait(&Reason::STANDSTILL) {
        for found in &mut pools {
            found.wait(*reason, format!("In ZabCluster {name}, {sentence}"));
        }
    }
    Plan { steps: draft.steps, pools }
}

/// Leaves the observers of a zone where they are, if neither their pool nor the ensemble says any
/// more where that is.
fn stay(pool: &mut DesiredPool, resource: &ZabObserverPool, desired: &Desired, theirs: &Inventory) {
    let known = &desired.servers.placement.values;
    let is_lost =
        |zone: &&PoolZone| zone.topology_value.is_none() && !known.contains_key(&zone.name);
    for PoolZone { name, .. } in resource.spec.zones.iter().filter(is_lost) {
        let key = objects::observer_set_key(&pool.name, &Some(name.clone()));
        let live = theirs.seen.objects.iter().find_map(|objects| objects.get(&key));
        let before = live.and_then(|live| Revision::read(template_content(live)?).ok());
        let place = before.and_then(|before| before.placement.values.get(name).cloned());
        pool.placement.values.extend(place.map(|place| (name.clone(), place)));
    }
}

/// Why something of what is known of observers is not, if so.
fn unread(theirs: &Inventory) -> Option<&String> {
    let (objects, revisions) =
        (theirs.seen.objects.as_ref().err(), theirs.seen.revisions.as_ref().err());
    objects.or(revisions).or(theirs.seen.pods.as_ref().err()).or(theirs.seen.volumes.as_ref().err())
}

/// What all voters ran last in good health.
fn good(voters: &Report, inventory: &Inventory) -> Option<Revision> {
    let name = voters.rolling.last_good.as_ref()?;
    let mut templates = voters.rolling.templates.values();
    templates.find(|it| it.name() == name).cloned().or_else(|| inventory.revision(name))
}

/// Deletes the maps of revisions that no observer runs, nor will run.
fn remove_old_revisions(mut used: BTreeSet<String>, theirs: &Inventory, draft: &mut Draft) {
    if !draft.steps.is_empty() {
        return;
    }
    let pods = theirs.seen.pods.iter().flatten().filter_map(|(_, pod)| pod.revision.clone());
    let sets = theirs.seen.objects.iter().flatten();
    used.extend(
        pods.chain(sets.filter_map(|(_, live)| template_revision(live).map(str::to_owned))),
    );
    let stored = theirs.seen.revisions.iter().flatten();
    for (_, stored) in stored.filter(|(name, _)| !used.contains(*name)) {
        let key = ObjectKey { kind: Kind::ConfigMap, name: stored.name.clone() };
        draft.step(Step::delete(key, &stored.version));
    }
}
