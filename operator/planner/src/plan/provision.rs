//! The objects of an ensemble: make those that are missing, correct those that differ.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Value, json};

use super::marking;
use super::password;
use super::patience::{self, STUCK_SECONDS};
use super::rolling::Rolling;
use super::scene::Scene;
use super::step::{Draft, Step};
use crate::crd::spec::Mode;
use crate::desired::Desired;
use crate::ensemble::{ZoneName, ZoneVoters};
use crate::inventory::{Inventory, Kind, ObjectKey, Pod};
use crate::live;
use crate::names;
use crate::objects::{self, Object, config_map, disruption_budget, secret, service, stateful_set};
use crate::quorum_view::Led;
use crate::revision::{Revision, template_revision};
use crate::server::Server;
use crate::words::Reason;

/// Whether all that pods need is as it should be, as far as is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provisioned {
    /// They are.
    Yes,
    /// They are not, yet.
    No,
}

/// Plans the objects.
pub fn plan(scene: &Scene<'_>, rolling: &Rolling, draft: &mut Draft) -> Provisioned {
    let Scene { desired, ensemble, inventory, .. } = *scene;
    let (objects, revisions) = match (&inventory.seen.objects, &inventory.seen.revisions) {
        (Ok(objects), Ok(revisions)) => (objects, revisions),
        (Err(why), _) | (_, Err(why)) => {
            draft.wait(Reason::ObjectsUnknown, format!("The objects could not be read: {why}."));
            return Provisioned::No;
        }
    };
    let before = draft.steps.len();
    for (_, revision) in
        in_use(rolling, inventory).iter().filter(|(name, _)| !revisions.contains_key(*name))
    {
        // Applied, because one may be there that lost its label or its owner. Its name tells its
        // content.
        draft.step(Step::Apply(config_map::revision(desired, revision)));
    }
    let mut wanted = vec![service::peers(desired), service::client(desired, scene.formed)];
    wanted.push(secret::password(desired));
    let budget = disruption_budget::budget(desired, counted_pods(scene));
    if budget.is_none() {
        let key = ObjectKey { kind: Kind::PodDisruptionBudget, name: desired.name.clone() };
        if let Some(live) = objects.get(&key).filter(|live| objects::is_ours(live, desired)) {
            draft.step(Step::delete(key, &objects::version(live)));
        }
    }
    wanted.extend(budget);
    wanted.extend(ensemble.zones().iter().filter_map(|zone| {
        let live = objects.get(&objects::set_key(&desired.name, &zone.name));
        set(scene, rolling, zone, live.map(AsRef::as_ref))
    }));
    draft.wait_for(Reason::InvalidSpec, nowhere(scene, rolling, objects));
    let taken = wanted.iter().filter_map(|object| taken(&object.key, objects, desired));
    let taken: Vec<(ObjectKey, String)> = taken.collect();
    for object in wanted {
        match objects.get(&object.key) {
            None if object.key.kind == Kind::Secret => {
                draft.steps.extend(password::generate(scene, None))
            }
            None => draft.step(Step::Apply(object.if_absent())),
            Some(live) if !objects::is_ours(live, desired) => {}
            Some(live) => draft.steps.extend(mend(object, live)),
        }
    }
    if !taken.is_empty() {
        let named: Vec<&str> = taken.iter().map(|(_, whose)| whose.as_str()).collect();
        draft.wait(
            Reason::NameTaken,
            format!(
                "Objects of this name exist that belong to somebody else: {}. Give this ZabCluster, or \
                 its zones, other names.",
                named.join(", ")
            ),
        );
    }
    // Servers start without a disruption budget.
    if taken.iter().any(|(key, _)| key.kind != Kind::PodDisruptionBudget) {
        return Provisioned::No;
    }
    match draft.steps.iter().skip(before).any(Step::is_for_pods) {
        true => Provisioned::No,
        false => Provisioned::Yes,
    }
}

/// What the StatefulSet of a zone is to be, unless it is left as it is.
fn set(
    scene: &Scene<'_>,
    rolling: &Rolling,
    zone: &ZoneVoters,
    live: Option<&Value>,
) -> Option<Object> {
    let desired = scene.desired;
    // One whose template is to stay still stops, and starts again.
    let as_it_is = || {
        let live =
            live.filter(|live| desired.mode == Mode::Stopped || live::replicas(live) == 0)?;
        scene.revision(template_revision(live)?)
    };
    let revision = rolling.templates.get(&zone.name).cloned().or_else(as_it_is)?;
    let is_taken = live.is_some_and(|live| !objects::is_ours(live, desired));
    if is_taken && scene.membership.is_left(scene.ensemble, &zone.name) {
        return None;
    }
    let storage = stateful_set::claimed(&desired.storage, live);
    let zone = ZoneVoters { name: zone.name.clone(), voters: pods_of(scene, zone, live) };
    Some(stateful_set::stateful_set(desired, &zone, &revision, &storage))
}

/// How many pods the disruption budget is for.
fn counted_pods(scene: &Scene<'_>) -> usize {
    let ensemble = scene.ensemble;
    // Those that leave are selected by it until they are gone. One that stays because its node is
    // dead is no reason to keep the others.
    let counts =
        |(name, pod): &(&String, &Pod)| !pod.terminating || ensemble.member_in(name).is_some();
    let pods = scene.inventory.seen.pods.iter().flatten().filter(counts).count();
    // One that is about to join and does not come up would hold back the restart of all others.
    let is_stuck = |server: &&Server| {
        let down = !server.has_vote && !server.is_up();
        down && patience::stage_seconds(scene, server) >= STUCK_SECONDS
    };
    pods.max(ensemble.members.len()) - scene.servers.iter().filter(is_stuck).count()
}

/// What to say of members that have no StatefulSet, and get none because nobody knows where their
/// zones are: when a resource is made anew and names others than the one before it.
fn nowhere(
    scene: &Scene<'_>,
    rolling: &Rolling,
    objects: &BTreeMap<ObjectKey, Arc<Value>>,
) -> Option<String> {
    let is_lost = |zone: &ZoneVoters| {
        let key = objects::set_key(&scene.desired.name, &zone.name);
        !rolling.templates.contains_key(&zone.name) && !objects.contains_key(&key)
    };
    let zones = scene.ensemble.zones().into_iter().filter(is_lost);
    let zones: Vec<String> = zones.filter_map(|zone| zone.name).collect();
    (!zones.is_empty()).then(|| {
        format!(
            "Servers of this ensemble are in zones that spec.zones does not have: {}. Name them, with \
             state Draining if they are to be given up: nobody else knows where they are.",
            zones.join(", ")
        )
    })
}

/// What makes `live` what it should be, if it is not.
pub fn mend(object: Object, live: &Value) -> Option<Step> {
    // Who else writes to a Service may be a load balancer, which must.
    let others = match object.key.kind {
        Kind::Service | Kind::Secret => None,
        _ => live::set_by_others(live, &object.value),
    };
    if let Some(mut patch) = others {
        for name in ["uid", "resourceVersion"] {
            patch["metadata"][name] = live["metadata"][name].clone();
        }
        let purpose = "take back what others set in";
        return Some(Step::Patch { key: object.key, patch, purpose });
    }
    (!object.is_covered_by(live)).then(|| Step::Apply(object.onto(live)))
}

/// The object of this name, and whose it is, if it is not ours.
fn taken(
    key: &ObjectKey,
    objects: &BTreeMap<ObjectKey, Arc<Value>>,
    desired: &Desired,
) -> Option<(ObjectKey, String)> {
    let live = objects.get(key).filter(|live| !objects::is_ours(live, desired))?;
    Some((key.clone(), format!("{key} ({})", objects::whose(live))))
}

/// Takes in the maps that were left when a resource of this name was deleted without its objects:
/// what they belong to goes on.
pub fn adopt(desired: &Desired, inventory: &Inventory, draft: &mut Draft) {
    let record = inventory
        .record
        .iter()
        .flatten()
        .map(|it| (&it.version, names::bootstrap_config_map(&desired.name)));
    let table = inventory
        .table
        .iter()
        .flatten()
        .map(|it| (&it.version, names::members_config_map(&desired.name)));
    for (version, name) in record.chain(table).filter(|(version, _)| version.is_orphan) {
        let mut metadata = version.metadata();
        metadata["ownerReferences"] = objects::owner_references(desired);
        draft.step(Step::Patch {
            key: ObjectKey { kind: Kind::ConfigMap, name },
            patch: json!({ "metadata": metadata }),
            purpose: "adopt",
        });
    }
}

/// The revisions that pods are or will be made from, by name. A pod starts only with the map of its
/// own.
fn in_use(rolling: &Rolling, inventory: &Inventory) -> BTreeMap<String, Revision> {
    let pods = inventory.seen.pods.iter().flatten().filter_map(|(_, pod)| pod.revision.as_ref());
    let run = pods.collect::<BTreeSet<_>>().into_iter();
    let templates =
        rolling.templates.values().map(|revision| (revision.name().to_owned(), revision.clone()));
    run.filter_map(|name| Some((name.clone(), inventory.revision(name)?)))
        .chain(templates)
        .collect()
}

/// How many pods the StatefulSet of a zone makes: up to the last that is a member. It is made
/// smaller only when all who vote are known: else one of them may go.
fn pods_of(scene: &Scene<'_>, zone: &ZoneVoters, live: Option<&Value>) -> usize {
    let its = scene.ensemble.members.iter().filter(|member| member.zone == zone.name);
    let ordinals = its.filter_map(|member| member.pod.rsplit_once('-')?.1.parse::<usize>().ok());
    let needed = ordinals.max().map_or(0, |last| last + 1);
    let are_known = |led: &Led| led.voters.iter().all(|id| scene.ensemble.member(*id).is_some());
    if scene.view.led().is_some_and(are_known) {
        return needed;
    }
    let running = live.map_or(0, live::replicas);
    needed.max(running)
}

/// Deletes what is left of servers and revisions that are gone.
pub fn clean_up(scene: &Scene<'_>, rolling: &Rolling, draft: &mut Draft) {
    remove_left_sets(scene, draft);
    remove_old_revisions(scene, rolling, draft);
}

/// Deletes the StatefulSets of zones that all their servers have left, and pods that somebody left
/// behind who deleted such a set. Volumes do not go with them.
fn remove_left_sets(scene: &Scene<'_>, draft: &mut Draft) {
    let (Some(stored), Ok(objects)) = (scene.inventory.members(), &scene.inventory.seen.objects)
    else {
        return;
    };
    let needed = match scene.view.led() {
        Some(led) => &led.voters,
        None if scene.desired.mode == Mode::Stopped => &BTreeSet::new(),
        None => return,
    };
    let former = &stored.table.former;
    let voting = former.iter().filter(|member| needed.contains(&member.id));
    let used: BTreeSet<&ZoneName> =
        scene.ensemble.members.iter().chain(voting).map(|member| &member.zone).collect();
    let left: BTreeSet<&ZoneName> = former.iter().map(|member| &member.zone).collect();
    for zone in left.difference(&used) {
        let key = objects::set_key(&scene.desired.name, zone);
        if let Some(live) = objects.get(&key).filter(|live| objects::is_ours(live, scene.desired)) {
            draft.step(Step::delete(key, &objects::version(live)));
        }
    }
    let pods = scene.inventory.seen.pods.as_ref().ok();
    let gone = former.iter().filter(|member| {
        let key = objects::set_key(&scene.desired.name, &member.zone);
        !needed.contains(&member.id) && !objects.contains_key(&key)
    });
    draft.steps.extend(gone.filter_map(|member| {
        let pod = pods?.get(&member.pod).filter(|pod| !pod.terminating)?;
        Some(Step::replace_idle(member, pod, "it has left, and its StatefulSet is gone"))
    }));
}

/// Deletes the maps of revisions that no pod runs, nor will run.
fn remove_old_revisions(scene: &Scene<'_>, rolling: &Rolling, draft: &mut Draft) {
    let inventory = scene.inventory;
    let (Ok(revisions), Ok(pods), Ok(objects)) =
        (&inventory.seen.revisions, &inventory.seen.pods, &inventory.seen.objects)
    else {
        return;
    };
    if !draft.steps.is_empty() || inventory.seen.volumes.is_err() {
        return;
    }
    let mut used: BTreeSet<String> = pods.values().filter_map(|pod| pod.revision.clone()).collect();
    used.extend(objects.values().filter_map(|live| template_revision(live).map(str::to_owned)));
    used.insert(rolling.target.clone());
    used.extend(rolling.templates.values().map(|revision| revision.name().to_owned()));
    used.extend(rolling.stored_good.clone());
    used.extend(marking::good_revisions(scene.desired, inventory).map(str::to_owned));
    for (_, stored) in revisions.iter().filter(|(hash, _)| !used.contains(*hash)) {
        let key = ObjectKey { kind: Kind::ConfigMap, name: stored.name.clone() };
        draft.step(Step::delete(key, &stored.version));
    }
}
