//! Who belongs to an ensemble whose table of members is lost, as far as anything tells of it: the
//! volumes, the status, the servers, and the record of how it was founded.

use std::collections::{BTreeMap, BTreeSet};

use super::found_volumes;
use crate::crd::status::Role;
use crate::desired::Desired;
use crate::ensemble::{Configuration, Ensemble, Member, places};
use crate::inventory::{Fence, Inventory};
use crate::live;
use crate::names;
use crate::quorum::ServerId;

/// The members: the ensemble may have others than it was founded with. One too many has no vote,
/// and goes again; one too few might lose its pod, and a majority with it.
///
/// # Errors
/// In words: something could not be read that may tell of more.
pub fn members(
    desired: &Desired,
    founded: &Ensemble,
    inventory: &Inventory,
) -> Result<Vec<Member>, String> {
    let seen = &inventory.seen;
    let unread = seen.volumes.as_ref().err().or(seen.pods.as_ref().err());
    if let Some(why) = unread.or(seen.objects.as_ref().err()) {
        return Err(why.clone());
    }
    let reports = || seen.reports.values().flatten();
    let mut voters: BTreeSet<ServerId> = reports().flat_map(|said| said.voters.clone()).collect();
    if voters.is_empty() {
        voters = configuration(inventory).map(|it| it.voters).unwrap_or_default();
    }
    let made: BTreeSet<String> = found_volumes::sets(desired, inventory)
        .flat_map(|(key, set)| {
            (0..live::replicas(set)).map(|ordinal| format!("{}-{ordinal}", key.name))
        })
        .collect();

    let mut known = ids(inventory);
    let places = places(&desired.name, &desired.counts);
    let is_place = |pod: &String| places.iter().any(|place| place.pod == *pod);
    // A founder may have left long ago. Where no leader names anybody, the spec tells.
    let is_there = |pod: &String| {
        made.contains(pod) || seen.volume_of(pod).is_some() || (voters.is_empty() && is_place(pod))
    };
    let is_all_lost = known.is_empty();
    let founders = founded.members.iter().filter(|it| is_all_lost || is_there(&it.pod));
    for Member { id, pod, .. } in founders {
        if !known.values().any(|it| it == id) {
            known.entry(pod.clone()).or_insert(*id);
        }
    }
    // A server that is down, and has lost its volume, is still one of those that a leader names.
    let nameless = voters.iter().filter(|id| !known.values().any(|it| it == *id));
    let nameless: Vec<ServerId> = nameless.copied().collect();
    let pods = made.iter().filter(|pod| !known.contains_key(*pod)).cloned();
    // It may have lost its StatefulSet, too. Then it is one of those that the spec asks for.
    let vacant = places.iter().map(|place| place.pod.clone());
    let vacant = vacant.filter(|pod| !known.contains_key(pod) && !made.contains(pod));
    let pods: Vec<String> = pods.chain(vacant).collect();
    known.extend(pods.into_iter().zip(nameless));

    // What a volume says of having left may be old: it counts for nothing against a vote.
    let has_left = |pod: &str, id| {
        !voters.contains(&id) && seen.volume_of(pod).is_some_and(|volume| volume.left.is_some())
    };
    let members = known.into_iter().filter(|(pod, id)| !has_left(pod, *id));
    let members = members.filter_map(|(pod, id)| {
        let zone = names::zone(&desired.name, &pod)?;
        Some(Member { id, pod, zone, volume_uid: None })
    });
    let mut members: Vec<Member> = members.collect();
    members.sort_by_key(|member| member.id);
    Ok(members)
}

/// Who votes, as far as volumes tell. After a recovery that may be one alone, and the others may
/// not know it yet.
pub fn configuration(inventory: &Inventory) -> Option<Configuration> {
    let volumes = inventory.seen.volumes.iter().flatten();
    // Whoever has left knows of no later one.
    let volumes = volumes.filter(|(_, volume)| volume.left.is_none());
    let marks = volumes.filter_map(|(_, volume)| volume.voters.clone());
    marks.max_by_key(|configuration| configuration.version)
}

/// Those that left the ensemble, as far as their volumes are still there to tell.
pub fn former(desired: &Desired, ensemble: &Ensemble, inventory: &Inventory) -> Vec<Member> {
    let left = inventory.seen.volumes.iter().flatten().filter(|(_, volume)| {
        volume.left.is_some() && volume.ensemble_id.as_ref() == Some(&ensemble.id)
    });
    let left = left.filter_map(|(claim, volume)| {
        let pod = names::pod(claim).filter(|pod| names::volume_claim(pod) == *claim)?;
        if ensemble.member_in(pod).is_some() {
            return None;
        }
        let (id, zone) = (ServerId(volume.member_id?), names::zone(&desired.name, pod)?);
        Some(Member { id, pod: pod.to_owned(), zone, volume_uid: None })
    });
    left.collect()
}

/// Ids that pods have had: by what their servers say, by the status, or by the marks on their
/// volumes.
pub fn ids(inventory: &Inventory) -> BTreeMap<String, ServerId> {
    let recorded =
        inventory.recorded.members.iter().filter_map(|member| {
            Some((member.pod.clone(), ServerId(u8::try_from(member.id).ok()?)))
        });
    let marked = inventory.seen.volumes.iter().flatten().filter_map(|(name, volume)| {
        Some((names::pod(name)?.to_owned(), ServerId(volume.member_id?)))
    });
    let said = inventory.seen.reports.iter();
    let said = said.filter_map(|(pod, said)| Some((pod.clone(), said.as_ref().ok()?.id)));
    // Marks are copied with their volumes, by backups for instance, and written by hand.
    let mut taken = BTreeMap::new();
    for (pod, id) in said.chain(recorded).chain(marked).filter(|(_, id)| *id != ServerId(0)) {
        if !taken.values().any(|it| *it == id) {
            taken.entry(pod).or_insert(id);
        }
    }
    taken
}

/// The fence that stood when the status was written.
pub fn fence(inventory: &Inventory) -> Option<Fence> {
    let fenced = inventory.recorded.members.iter().find(|member| member.role == Role::Fenced)?;
    Some(Fence::standing(ServerId(u8::try_from(fenced.id).ok()?)))
}
