//! The objects of a pool, and the volumes of its observers.

use crate::desired::Desired;
use crate::ensemble::{Ensemble, ZoneName};
use crate::inventory::{Inventory, Kind, ObjectKey};
use crate::live;
use crate::names;
use crate::objects::{self, Object, config_map, disruption_budget, pods, service, stateful_set};
use crate::plan::provision::mend;
use crate::plan::step::{Draft, Step};
use crate::plan::wording::counted;
use crate::plan::{Report, marking, patience, volumes};
use crate::revision::{Revision, template_content};
use crate::server::Server;
use crate::words::Reason;

use super::found::Found;

/// Plans them. Says which revision the observers are to run, if there are to be any.
pub fn plan(
    voters: &Report,
    good: &Revision,
    theirs: &Inventory,
    found: &mut Found,
    draft: &mut Draft,
) -> Option<String> {
    let (desired, objects) = (&voters.desired, theirs.seen.objects.as_ref().ok()?);
    let observers = &theirs.members()?.table.observers;
    let keys = objects::pool_keys(&found.pool, observers, std::iter::empty());
    let taken = keys.iter().filter_map(|key| {
        let live = objects.get(key).filter(|live| !objects::is_of_pool(live, &found.pool))?;
        Some(format!("{key} ({})", objects::whose(live)))
    });
    let taken: Vec<String> = taken.collect();
    if !taken.is_empty() {
        let taken = taken.join(", ");
        let sentence = format!(
            "Objects of this name exist that belong to somebody else: {taken}. Give the pool another \
             name."
        );
        found.wait(Reason::NameTaken, sentence);
        return None;
    }
    let revision = pods::of_pool(good, &desired.name, &found.pool);
    // Where other zones are is nothing to an observer.
    let is_same = |zone: &ZoneName, name: &str| {
        let known = theirs.revision(name);
        known.is_some_and(|known| known.is_same_in(zone, &revision))
    };
    for server in &mut found.servers {
        server.know_revision(|zone, name| match is_same(zone, name) {
            true => revision.name().to_owned(),
            false => name.to_owned(),
        });
    }
    if theirs.seen.revisions.iter().all(|stored| !stored.contains_key(revision.name())) {
        let map = config_map::revision(desired, &revision).of_pool(&found.pool);
        draft.step(Step::Apply(map));
    }
    let mut wanted = vec![service::observers(desired, &found.pool)];
    let budget = disruption_budget::observers(desired, &found.pool, found.servers.len());
    if budget.is_none() {
        let key = objects::pool_budget_key(&found.pool.name);
        let live = objects.get(&key);
        draft.steps.extend(live.map(|live| Step::delete(key, &objects::version(live))));
    }
    wanted.extend(budget);
    wanted.extend(sets(desired, &revision, theirs, found, draft));
    for object in wanted {
        match objects.get(&object.key) {
            None => draft.step(Step::Apply(object.if_absent())),
            Some(live) => draft.steps.extend(mend(object, live)),
        }
    }
    look_after_volumes(voters, theirs, found, draft);
    tell(voters, &revision, found);
    Some(revision.name().to_owned())
}

/// Has its StatefulSets make no pods, whatever else is amiss. All else stays as it is.
pub fn stop(voters: &Report, theirs: &Inventory, found: &mut Found) {
    let all = theirs.seen.objects.iter().flatten().map(|(_, live)| live);
    let running = all.filter(|it| objects::is_of_pool(it, &found.pool) && live::replicas(it) > 0);
    let stop = running.filter_map(|live| {
        let zone = live["spec"]["selector"]["matchLabels"][names::ZONE_LABEL].as_str()?;
        let zone = (!zone.is_empty()).then(|| zone.to_owned());
        let revision = Revision::read(template_content(live)?).ok()?;
        let storage = stateful_set::claimed(&found.pool.storage, Some(live));
        let set =
            stateful_set::observers(&voters.desired, &found.pool, &zone, 0, &revision, &storage);
        Some(Step::Apply(set.onto(live)))
    });
    found.steps.extend(stop);
    tell_who_needs_a_person(voters, found);
}

/// Its StatefulSets. Those of zones that it has no more are deleted, and their pods with them.
fn sets(
    desired: &Desired,
    revision: &Revision,
    theirs: &Inventory,
    found: &Found,
    draft: &mut Draft,
) -> Vec<Object> {
    let pool = &found.pool;
    let live = |zone: &ZoneName| {
        let key = objects::observer_set_key(&pool.name, zone);
        theirs.seen.objects.iter().find_map(|objects| objects.get(&key)).map(|live| (key, live))
    };
    let mut left: Vec<&ZoneName> = found.servers.iter().map(|it| &it.member.zone).collect();
    left.retain(|zone| !pool.zones.contains(*zone));
    left.sort();
    left.dedup();
    // First the others must serve.
    let is_up = |pod: &str| found.servers.iter().any(|it| it.member.pod == pod && it.is_up());
    let are_others_up = pool.places.iter().all(|place| is_up(&place.pod));
    left.retain(|_| are_others_up);
    if are_others_up {
        draft.steps.extend(forgotten_sets(found, theirs));
    }
    for zone in left {
        if let Some((key, live)) = live(zone) {
            draft.step(Step::delete(key, &objects::version(live)));
            continue;
        }
        let its = found.servers.iter().filter(|server| server.member.zone == *zone);
        draft.steps.extend(its.filter_map(|server| end(server, "its pool has no place for it")));
    }
    let next = next_zone(desired, revision, found, |zone| {
        let before = Revision::read(template_content(live(zone)?.1)?).ok()?;
        Some(before.is_same_in(zone, revision))
    });
    let mut sets = Vec::new();
    for zone in &pool.zones {
        let live = live(zone).map(|(_, live)| live.as_ref());
        // A server that is not in the table would not start. If the table was lost, those that run
        // go on.
        let its = || pool.places.iter().filter(|place| place.zone == *zone);
        let is_known = |pod: &str| found.servers.iter().any(|it| it.member.pod == pod);
        let known = its().take_while(|place| is_known(&place.pod)).count();
        let running = live.map_or(0, live::replicas);
        let replicas = known.max(its().count().min(running));
        // Pods that have lost their set need it to go.
        let is_its = |it: &Server| it.member.zone == *zone && it.pod.is_some();
        if live.is_none() && replicas == 0 && !found.servers.iter().any(is_its) {
            continue;
        }
        let before = live.and_then(template_content).filter(|_| next != Some(zone));
        let before = before.and_then(|text| Revision::read(text).ok());
        let revision = before.as_ref().unwrap_or(revision);
        let storage = stateful_set::claimed(&pool.storage, live);
        sets.push(stateful_set::observers(desired, pool, zone, replicas, revision, &storage));
    }
    sets
}

/// Deletes the StatefulSets of a pool of whose zones nobody knows any more: the table of members
/// was lost with the last observer there.
fn forgotten_sets(found: &Found, theirs: &Inventory) -> Vec<Step> {
    let pool = &found.pool;
    let its = found.servers.iter().map(|server| &server.member.zone).chain(&pool.zones);
    let known: Vec<ObjectKey> =
        its.map(|zone| objects::observer_set_key(&pool.name, zone)).collect();
    let all = theirs.seen.objects.iter().flatten();
    let sets = all.filter(|(key, live)| {
        key.kind == Kind::StatefulSet && objects::is_of_pool(live, pool) && !known.contains(key)
    });
    sets.map(|(key, live)| Step::delete(key.clone(), &objects::version(live))).collect()
}

/// Ends observers that none of `pools` looks after, if their pods outlived their StatefulSets:
/// whoever deletes a set may leave its pods behind. The table may have lost them, too.
pub fn end_abandoned(pools: &[Found], theirs: &Inventory, draft: &mut Draft) {
    for (name, pod) in theirs.seen.pods.iter().flatten() {
        let knows = |found: &Found| {
            found.has_place(name) || found.servers.iter().any(|it| it.member.pod == *name)
        };
        if pod.is_orphan && !pod.terminating && !pools.iter().any(knows) {
            draft.step(Step::delete_pod(name, pod));
        }
    }
}

/// Deletes the pod of an observer that has no set to do it.
fn end(server: &Server, why: &str) -> Option<Step> {
    Some(Step::replace_idle(&server.member, server.living_pod()?, why))
}

/// The zone whose observers are to run another revision now: none before the last one is done, and
/// those where some are down, on a dead node perhaps, after the others. `is_same` tells whether the
/// StatefulSet of a zone makes pods that are the same there, if there is one.
fn next_zone<'a>(
    desired: &Desired,
    revision: &Revision,
    found: &'a Found,
    is_same: impl Fn(&ZoneName) -> Option<bool>,
) -> Option<&'a ZoneName> {
    let is_new = |zone: &ZoneName| is_same(zone).unwrap_or(true);
    let is_done = |server: &Server| server.runs(revision.name()) && server.is_up();
    let mut in_new = found.servers.iter().filter(|server| is_new(&server.member.zone));
    if desired.rollout.paused || in_new.any(|server| !is_done(server)) {
        return None;
    }
    let is_well = |zone: &ZoneName| {
        let mut its = found.servers.iter().filter(|server| server.member.zone == *zone);
        its.all(Server::is_up)
    };
    found.pool.zones.iter().filter(|zone| !is_new(zone)).min_by_key(|zone| !is_well(zone))
}

/// Marks the volumes with their servers, whose ids they keep, and has them grow.
fn look_after_volumes(voters: &Report, theirs: &Inventory, found: &mut Found, draft: &mut Draft) {
    let Some(ensemble) = &voters.ensemble else { return };
    let members = found.servers.iter().map(|server| server.member.clone()).collect();
    let ensemble = &Ensemble { members, ..ensemble.clone() };
    let desired = &voters.desired.on_volumes(&found.pool.storage);
    draft.steps.extend(marking::mark(desired, ensemble, marking::Marks::default(), theirs));
    if let volumes::Resize::UnderWay { sentence, .. } =
        volumes::plan(desired, ensemble, theirs, draft)
    {
        found.wait(Reason::Resizing, sentence);
    }
}

/// Tells of observers on dead nodes, and on volumes that may be all that is left of a voter.
fn tell_who_needs_a_person(voters: &Report, found: &mut Found) {
    let desired = &voters.desired;
    let is_late = |it: &&Server| patience::is_late(desired, it, &voters.ages, &found.recorded.plan);
    let late: Vec<String> =
        found.servers.iter().filter(is_late).map(|it| patience::late(desired, it)).collect();
    late.into_iter().for_each(|sentence| found.wait(Reason::CannotStart, sentence));
    let misplaced = found.servers.iter().find(|it| it.is_misplaced()).and_then(Server::trouble);
    if let Some(trouble) = misplaced {
        let advice =
            "Give it its own back; or, while a quorum serves, delete its claim and its pod.";
        found.wait(Reason::MisplacedVolume, format!("Server {trouble}. {advice}"));
    }
}

/// Tells of observers that are not up, or not as they are to be.
fn tell(voters: &Report, revision: &Revision, found: &mut Found) {
    tell_who_needs_a_person(voters, found);
    let staying = || found.servers.iter().filter(|server| found.has_place(&server.member.pod));
    let down: Vec<String> = staying().filter_map(Server::trouble).collect();
    let (all, new) = (staying().count(), staying().filter(|it| it.runs(revision.name())).count());
    let is_stale = staying().any(|server| server.runs_other_than(revision.name()));
    let going = found.servers.len() - all;
    if !down.is_empty() {
        let sentence = format!("Servers that are not up: {}.", down.join("; "));
        found.wait(Reason::MembersDown, sentence);
    }
    if is_stale {
        let sentence = format!(
            "{new} of {all} observers run what the voters run; the others are restarted, zone after \
             zone."
        );
        found.wait(Reason::RollingRestart, sentence);
    }
    if going > 0 {
        found.wait(Reason::MembersChange, format!("{} to go.", counted(going, "observer")));
    }
}
