//! Founding an ensemble, exactly once.
//!
//! The facts and the order in which they are written:
//!
//! 1. The *record*, ConfigMap `<name>-bootstrap`, is created (never applied) with the identity of
//!    the ensemble, its founding members and the key `initialize`; after it the table of members.
//!    Creation succeeds once; a second attempt, even by an operator with stale knowledge, is
//!    refused by the API server. Pods take `ZAB_DB_AUTOCREATE` from that key when their container
//!    starts, so the record exists before any StatefulSet does.
//! 2. When a server serves, the record is replaced, if it is still the version that was read, by
//!    one without `initialize`, which is immutable. From then on no server can start an empty
//!    database with a vote. `status.bootstrapped` repeats this, and clients find the servers.
//! 3. When a leader with a majority of synchronized voters is seen, the volumes are marked with
//!    the identity of the ensemble and of their server.
//!
//! A crash between any two of these leaves a state from which the next pass goes on: before 1
//! nothing exists; between 1 and 2 the servers may form the ensemble at any time, and 2 and 3 are
//! repeated until done. A record that is deleted by hand is made again: closed, if the status or a
//! marked volume says that the ensemble was formed; so it is also when a resource is created anew
//! over the volumes of an earlier one.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde_json::json;

use super::marking::{Marks, mark};
use super::membership::{self, Membership};
use super::revisions::LastGood;
use super::step::{Draft, Step};
use super::wording::counted;
use super::{found_volumes, remembered, revisions};
use crate::desired::Desired;
use crate::ensemble::{Configuration, Ensemble, places};
use crate::inventory::reading::MADE_ANEW;
use crate::inventory::{
    Inventory, Kind, ObjectKey, Permission, Pod, Process, Ready, Record, Recovered, StoredTable,
    Table, Unread, Volume,
};
use crate::names;
use crate::objects::{self, config_map};
use crate::quorum::{ServerId, majority};
use crate::quorum_view::{self, Led};
use crate::server::Server;
use crate::server_page::ServerReport;
use crate::words::Reason;

/// The ensemble, as recorded or about to be.
#[derive(Clone, Debug, PartialEq)]
pub struct Founded {
    /// The ensemble.
    pub ensemble: Ensemble,
    /// Whether it has been formed: no server may start an empty database with a vote.
    pub formed: bool,
}

/// Finds the record of the ensemble and the table of its members, or plans them. Without them
/// nothing else can be planned.
pub fn plan(desired: &Desired, inventory: &Inventory, draft: &mut Draft) -> Option<Founded> {
    let (record, table) = match (&inventory.record, &inventory.table) {
        (Ok(record), Ok(table)) => (record, table.as_ref().map(|stored| &stored.table)),
        (Err(unread), _) | (_, Err(unread)) => {
            let (reason, why) = match unread {
                Unread::Unknown(why) => (Reason::RecordUnknown, why),
                Unread::Foreign(why) => (Reason::NameTaken, why),
                Unread::Damaged(why) => (Reason::RecordDamaged, why),
            };
            draft.wait(
                reason,
                format!("The record of the ensemble could not be read, so nothing is done: {why}."),
            );
            return None;
        }
    };
    if let Some(record) = record.as_ref().filter(|it| is_to_begin_again(desired, it, inventory)) {
        begin_again(desired, record, inventory, draft);
        return None;
    }
    let mut founded = match record {
        Some(record) => Founded {
            ensemble: record.ensemble.clone(),
            formed: record.permission == Permission::Closed,
        },
        None => found(desired, inventory, draft)?,
    };
    if let Some(id) = table.and_then(Table::twice) {
        let map = names::members_config_map(&desired.name);
        let sentence =
            format!("ConfigMap {map} has server {id} twice, so nothing is done. {MADE_ANEW}.");
        draft.wait(Reason::RecordDamaged, sentence);
        return None;
    }
    match table {
        Some(table) if table.ensemble_id == founded.ensemble.id => {
            founded.ensemble.members.clone_from(&table.members);
        }
        Some(table) => {
            draft.wait(
                Reason::RecordDamaged,
                format!(
                    "ConfigMap {} is the table of another ensemble ({}), so nothing is done. If \
                     this one is {}, delete it: it is made anew from the record.",
                    names::members_config_map(&desired.name),
                    table.ensemble_id,
                    founded.ensemble.id,
                ),
            );
            return None;
        }
        None => {
            // Before it has formed nobody joins or leaves, and what else is known may be of an
            // earlier attempt.
            if founded.formed || may_have_formed(inventory) {
                let known = remembered::members(desired, &founded.ensemble, inventory);
                founded.ensemble.members = known.map_err(|why| unknown(&why, draft)).ok()?;
            }
            let mut table = Table::new(&founded.ensemble);
            table.last_good = revisions::written_down(desired, inventory);
            table.former = remembered::former(desired, &founded.ensemble, inventory);
            table.configuration = remembered::configuration(inventory);
            let alone = table.configuration.as_ref().filter(|it| it.is_recovery());
            table.recovered = recovered(desired, alone);
            table.orders.fence = remembered::fence(inventory);
            draft.step(Step::Create(config_map::members(desired, &table)));
        }
    }
    Some(founded)
}

/// What is noted of recoveries: one that the spec asks for already was carried out once, or is as
/// old as the ensemble. Whoever wants another says so anew.
fn recovered(desired: &Desired, alone: Option<&Configuration>) -> Option<Recovered> {
    let nonce = desired.recovery.nonce.clone();
    let survivor = alone.and_then(|alone| alone.voters.first().copied());
    let is_any = !nonce.is_empty() || survivor.is_some();
    let epoch = alone.map_or(0, Configuration::epoch);
    is_any.then_some(Recovered { nonce, survivor, reach: None, epoch })
}

/// Says that too little can be read to tell who belongs to the ensemble.
fn unknown(why: &str, draft: &mut Draft) {
    let sentence = format!("Who belongs to the ensemble is not known, so nothing is done: {why}.");
    draft.wait(Reason::RecordUnknown, sentence);
}

/// Whether the status or a volume says that the ensemble has formed, as far as is known.
fn may_have_formed(inventory: &Inventory) -> bool {
    let volumes = inventory.seen.volumes.as_ref();
    inventory.recorded.bootstrapped
        || volumes.map_or(true, |it| it.values().any(Volume::is_of_member))
}

/// Whether the spec asks for what an ensemble can only be founded with, and nothing has formed yet.
fn is_to_begin_again(desired: &Desired, record: &Record, inventory: &Inventory) -> bool {
    let Ok(volumes) = &inventory.seen.volumes else { return false };
    if desired.problem.is_some() || inventory.has_formed() {
        return false;
    }
    let (servers, _) = quorum_view::servers(&record.ensemble, inventory);
    let formed = servers.iter().filter(|server| server.may_have_formed()).count();
    // Whoever has brought data wants to go on with them. Those that are empty would outvote them.
    let has_data = volumes.values().any(Volume::is_of_member)
        || found_volumes::is_any_restored(desired, &record.ensemble, inventory);
    if has_data {
        return formed < majority(servers.len());
    }
    formed == 0
        && (found_volumes::asks_for_others(desired, record, inventory)
            || is_for_others(desired, &record.ensemble))
}

/// Whether the spec asks for other members than `ensemble` was to be founded with.
fn is_for_others(desired: &Desired, ensemble: &Ensemble) -> bool {
    let all = ensemble.members.iter().map(|member| member.id).collect();
    membership::compare(desired, ensemble, &all) != Membership::InSync
}

/// Takes a founding back: the StatefulSets, and when their pods are gone, the record. Volumes stay,
/// and the next founding asks whether they may hold data.
fn begin_again(desired: &Desired, record: &Record, inventory: &Inventory, draft: &mut Draft) {
    let mut sentence = String::from(
        "Nothing has formed yet, and the spec asks for other members or volumes than the ensemble was to be \
         founded with, or somebody has made volumes that may hold data. So founding begins again.",
    );
    let sets = delete_sets(desired, inventory);
    let pods: Vec<&str> =
        inventory.seen.pods.iter().flatten().map(|(pod, _)| pod.as_str()).collect();
    if !sets.is_empty() {
        draft.steps.extend(sets);
    } else if inventory.seen.objects.is_err() || inventory.seen.pods.is_err() {
        // Whether they are gone is not known.
    } else if !pods.is_empty() {
        draft.steps.extend(delete_orphans(&record.ensemble, inventory));
        let _ = write!(
            sentence,
            " It waits until these pods are gone: {}. One whose node is cut off stays until that is \
             back, or until somebody who knows that it does not run deletes it by force.",
            pods.join(", ")
        );
    } else {
        let map = |name: String| ObjectKey { kind: Kind::ConfigMap, name };
        if let Ok(Some(table)) = &inventory.table {
            let key = map(names::members_config_map(&desired.name));
            draft.step(Step::delete(key, &table.version));
        }
        // Last, because it alone tells that all this is to be done.
        let key = map(names::bootstrap_config_map(&desired.name));
        draft.step(Step::delete(key, &record.version));
    }
    draft.wait(Reason::Founding, sentence);
}

/// Deletes the StatefulSets of the ensemble.
fn delete_sets(desired: &Desired, inventory: &Inventory) -> Vec<Step> {
    found_volumes::sets(desired, inventory)
        .map(|(key, live)| Step::delete(key.clone(), &objects::version(live)))
        .collect()
}

/// Deletes pods whose StatefulSet was deleted without them. They serve nobody.
fn delete_orphans(ensemble: &Ensemble, inventory: &Inventory) -> Vec<Step> {
    let delete = |(name, pod): (&String, &Pod)| {
        let member = ensemble.member_in(name)?;
        (!pod.terminating).then(|| Step::replace_idle(member, pod, "founding begins again"))
    };
    inventory.seen.pods.iter().flatten().filter_map(delete).collect()
}

/// What is still there of an ensemble that was deleted, and is about to go. Its volumes tell
/// nothing, and beside one of its pods a new one might be told what held for that.
fn is_going(volumes: &BTreeMap<String, Volume>, inventory: &Inventory) -> Option<String> {
    let pods = inventory.seen.pods.iter().flatten().filter(|(_, pod)| pod.terminating);
    let claims = volumes.iter().filter(|(_, volume)| volume.terminating);
    let going: Vec<&str> =
        pods.map(|(name, _)| name.as_str()).chain(claims.map(|(name, _)| name.as_str())).collect();
    (!going.is_empty()).then(|| {
        format!(
            "It waits until these pods and volume claims of an earlier ensemble are gone: {}. A pod \
             whose node is cut off stays until that is back, or until somebody who knows that it \
             does not run deletes it by force.",
            going.join(", ")
        )
    })
}

fn found(desired: &Desired, inventory: &Inventory, draft: &mut Draft) -> Option<Founded> {
    if let Some(problem) = &desired.problem {
        draft.wait(Reason::InvalidSpec, problem.sentence());
        return None;
    }
    let volumes = found_volumes::settled(desired, inventory, draft)?;
    let recorded = &inventory.recorded;
    let marked = volumes.iter().filter(|(_, volume)| volume.is_of_member() && !volume.terminating);
    let marked: BTreeMap<&String, &Volume> = marked.collect();
    let has_served = inventory
        .members()
        .is_some_and(|it| it.table.ensemble_id == desired.uid && it.table.last_good.is_some());
    let begins = !recorded.bootstrapped && marked.is_empty() && !has_served;
    if let Some(sentence) = is_going(volumes, inventory).filter(|_| begins) {
        // Pods of our own may hold what is to go. None of those that run is touched.
        let runs = |pod: &Pod| pod.process == Process::Running;
        if inventory.seen.pods.as_ref().is_ok_and(|pods| !pods.values().any(runs)) {
            draft.steps.extend(delete_sets(desired, inventory));
        }
        draft.wait(Reason::Founding, sentence);
        return None;
    }
    // Servers go on forming an ensemble, and serve, while its record is missing. Those of a
    // resource that was deleted may still be there, but its StatefulSets are not ours.
    let sets = delete_sets(desired, inventory);
    let mut reports = inventory.seen.reports.values().flatten();
    let serves = !sets.is_empty() && reports.any(ServerReport::has_formed);
    let formed = !begins || serves;
    let id = recorded
        .ensemble_id
        .clone()
        .or_else(|| marked.values().find_map(|volume| volume.ensemble_id.clone()))
        .unwrap_or_else(|| desired.uid.clone());
    let others = of_others(desired, volumes, &id, formed);
    if !others.is_empty() {
        draft.wait(
            Reason::OtherEnsembleVolumes,
            format!(
                "Volumes exist of different ensembles of this name, so it is not known whose data \
                 counts: {} are not of {id}. Delete the volume claims whose data is to be given \
                 up.",
                others.join(", ")
            ),
        );
        return None;
    }
    let elsewhere = found_volumes::log_elsewhere(desired, volumes);
    if let Some(sentence) = elsewhere.filter(|_| formed && sets.is_empty()) {
        draft.wait(Reason::StorageElsewhere, sentence);
        return None;
    }
    let ensemble = members(desired, inventory, &id, formed);
    let ensemble = ensemble.map_err(|why| unknown(&why, draft)).ok()?;
    let strange = found_volumes::strange(desired, volumes, &ensemble);
    if let Some(sentence) = strange.filter(|_| !formed) {
        let (servers, _) = quorum_view::servers(&ensemble, inventory);
        if servers.iter().any(Server::may_have_formed) {
            let sentence = "Servers may run on volumes that nobody has marked, so nothing is done \
                            before they say whether they have formed an ensemble, or are gone.";
            draft.wait(Reason::RecordUnknown, sentence);
        } else {
            // Nobody can delete a claim for good while there is a pod that has it.
            draft.steps.extend(sets);
            draft.wait(Reason::UnmarkedVolumes, sentence);
        }
        return None;
    }
    let permission = if formed { Permission::Closed } else { Permission::Open };
    let storage = found_volumes::with_storage_in_place(desired, inventory, &mut Draft::default());
    let record = config_map::record(desired, &ensemble, &storage.storage, permission);
    draft.step(Step::Create(record));
    Some(Founded { ensemble, formed })
}

/// Volumes in the way that are of other ensembles than `id`. Those of servers that left an earlier
/// one are in nobody's way, unless a new one is to begin with them.
fn of_others<'a>(
    desired: &Desired,
    volumes: &'a BTreeMap<String, Volume>,
    id: &str,
    formed: bool,
) -> Vec<&'a str> {
    let places = places(&desired.name, &desired.counts);
    let is_used = |(name, volume): &(&String, &Volume)| {
        let is_place = || places.iter().any(|it| names::pod(name) == Some(&it.pod));
        volume.is_of_member() || (!formed && is_place())
    };
    let is_other = |(_, volume): &(&String, &Volume)| {
        let of = volume.ensemble_id.as_ref();
        of.is_some_and(|of| *of != id || volume.left.is_some())
    };
    let others = volumes.iter().filter(is_used).filter(is_other);
    others.map(|(name, _)| name.as_str()).collect()
}

/// The members by the table, if it is left; otherwise those that the spec gives it, and if it has
/// `formed`, whoever else belongs to it by the status and the volumes. Whoever the spec does not
/// ask for leaves as from any other ensemble.
fn members(
    desired: &Desired,
    inventory: &Inventory,
    id: &str,
    formed: bool,
) -> Result<Ensemble, String> {
    let placement = &desired.servers.placement;
    if let Ok(Some(StoredTable { table, .. })) = &inventory.table
        && table.ensemble_id == id
    {
        let (id, placement) = (id.to_owned(), placement.clone());
        return Ok(Ensemble { id, placement, members: table.members.clone() });
    }
    let mut taken = remembered::ids(inventory);
    // Nobody gets the id of an observer either.
    let observers = inventory.pools.seen.volumes.iter().flatten();
    taken
        .extend(observers.filter_map(|(claim, it)| Some((claim.clone(), ServerId(it.member_id?)))));
    let mut ensemble = Ensemble::found(id, &desired.name, &desired.counts, placement, &taken);
    if formed {
        ensemble.members = remembered::members(desired, &ensemble, inventory)?;
    }
    Ok(ensemble)
}

/// Plans what follows once the ensemble has been formed: withdraw the permission, then mark its
/// volumes. One sample is enough, for to withdraw it early is the safe side: a server that
/// starts later joins without a vote until it is synchronized.
pub fn complete(
    desired: &Desired,
    founded: &Founded,
    led: Option<&Led>,
    last_good: &LastGood,
    inventory: &Inventory,
    draft: &mut Draft,
) {
    let ensemble = &founded.ensemble;
    // Kubernetes asks the servers too, and may reach them when the operator does not.
    let is_ready = |pod: &Pod| matches!(pod.ready, Ready::Since(_));
    let mut pods = inventory.seen.pods.iter().flatten();
    let forms = led.is_some()
        || inventory.recorded.bootstrapped
        || pods.any(|(name, pod)| is_ready(pod) && ensemble.member_in(name).is_some());
    if !founded.formed && !forms {
        draft.wait(
            Reason::Founding,
            format!(
                "The ensemble is being founded: {} to start and to elect the first leader.",
                counted(ensemble.members.len(), "server")
            ),
        );
        return;
    }
    // First of all: until it is closed, whoever lost a volume begins anew and votes.
    if let Ok(Some(record)) = &inventory.record
        && record.permission == Permission::Open
    {
        let read = json!({ "metadata": record.version.metadata() });
        let storage = record.storage.as_ref().unwrap_or(&desired.storage);
        let closed = config_map::record(desired, ensemble, storage, Permission::Closed).onto(&read);
        draft.step(Step::Replace {
            object: closed,
            purpose: "record that the ensemble is formed".to_owned(),
        });
    }
    if let Err(why) = &inventory.seen.volumes {
        return draft
            .wait(Reason::VolumesUnknown, format!("The volumes could not be listed: {why}."));
    }
    // Without a leader they may all be empty, and nobody would fill them.
    if let Some(led) = led {
        let voting = Configuration { version: led.version, voters: led.voters.clone() };
        let voting = Some(voting).filter(|it| it.version > 0);
        // The status may be older than the table, and marks would go to and fro.
        let noted = inventory.members().and_then(|stored| stored.table.last_good.as_deref());
        let marks =
            Marks { voting: voting.as_ref(), last_good: noted.or(last_good.name.as_deref()) };
        draft.steps.extend(mark(desired, ensemble, marks, inventory));
    }
}
