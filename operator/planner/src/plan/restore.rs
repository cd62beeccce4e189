//! Brings up volumes that were restored from another namespace, or from a `ZabCluster` of another
//! name, as an ensemble of their own.
//!
//! A server on such a volume waits and connects to no peer, because its data names the original's
//! servers. The operator writes a new ensemble id and the new addresses to `<name>-members`. The
//! waiting servers read them there, and elect a leader.

use super::recovery;
use super::scene::Scene;
use super::step::Draft;
use crate::ensemble::Configuration;
use crate::inventory::Table;
use crate::members_json::Restored;
use crate::names;
use crate::quorum::majority;
use crate::server::Server;
use crate::server_page::{Hold, ServerReport};
use crate::words::Reason;

/// What `<name>-members` must say for restored servers to start.
pub struct Restore {
    /// The change of the ensemble id.
    pub restored: Restored,
    /// The voters, under a version above any that the original has.
    pub configuration: Configuration,
}

/// Decides whether the ensemble is a restored copy, and reports the servers that wait.
pub fn plan(scene: &Scene<'_>, draft: &mut Draft) -> Option<Restore> {
    let table = &scene.inventory.members()?.table;
    let waiting = scene.servers.iter().filter(|server| server.hold == Some(Hold::Restored));
    let reports = &scene.inventory.seen.reports;
    let waiting = waiting.filter_map(|it| Some((it, reports.get(&it.member.pod)?.as_ref().ok()?)));
    let waiting: Vec<(&Server, &ServerReport)> = waiting.collect();
    let noted = table.restored.as_ref().filter(|it| it.namespace == scene.desired.namespace);
    let unassigned = waiting.iter().filter(|(_, said)| !noted.is_some_and(|it| covers(it, said)));
    let restore = decide(scene, table, &unassigned.copied().collect::<Vec<_>>());
    let current = restore.as_ref().map(|restore| &restore.restored).or(noted);
    let members_map = names::members_config_map(&scene.desired.name);
    for (server, said) in waiting {
        let pod = &server.member.pod;
        match current.filter(|restored| covers(restored, said)) {
            Some(restored) => draft.wait(
                Reason::Restoring,
                format!(
                    "Pod {pod} has restored data. It starts with the new ensemble id {} when the \
                     kubelet has updated its copy of ConfigMap {members_map}.",
                    restored.to
                ),
            ),
            None => draft.wait(
                Reason::OtherEnsembleVolumes,
                format!(
                    "Pod {pod} does not start: its volume was restored from another ZabCluster, \
                     but the other voters have data of this one. To resync it from them, delete \
                     PVC {} and then the pod. To use the restored data, restore the volumes of a \
                     majority of the voters.",
                    names::volume_claim(pod)
                ),
            ),
        }
    }
    restore
}

/// Whether all servers have taken the new id. The directive is removed then: volumes that are
/// restored later need another id and epoch, or they would reuse the zxids of this copy.
pub fn is_complete(scene: &Scene<'_>, table: &Table) -> bool {
    let Some(restored) = &table.restored else { return false };
    let has_id = |said: &ServerReport| said.ensemble_id.as_ref() == Some(&restored.to);
    let observers = &scene.inventory.pools.seen.reports;
    let mut observers = table.observers.iter().map(|it| observers.get(&it.member.pod));
    table.server_ensemble_id.as_ref() == Some(&restored.to)
        && scene.servers.iter().all(|server| server.report.as_ref().is_some_and(has_id))
        && observers.all(|said| said.is_some_and(|said| said.as_ref().is_ok_and(has_id)))
}

/// Whether the server that sent `said` accepts `restored`. The server applies the same rule.
fn covers(restored: &Restored, said: &ServerReport) -> bool {
    let is_named = |id: &String| Some(id) == restored.from.as_ref() || *id == restored.to;
    said.epoch < restored.epoch && said.ensemble_id.as_ref().is_none_or(is_named)
}

fn decide(
    scene: &Scene<'_>,
    table: &Table,
    waiting: &[(&Server, &ServerReport)],
) -> Option<Restore> {
    if waiting.is_empty() || scene.view.led().is_some() {
        return None;
    }
    let voters_with = |id: &Option<String>| {
        waiting.iter().filter(|(server, said)| server.has_vote && said.ensemble_id == *id).count()
    };
    let ids = waiting.iter().map(|(_, said)| &said.ensemble_id);
    let from = ids.max_by_key(|id| (id.is_some(), voters_with(id)))?.clone();
    let voters = scene.view.voters(scene.servers);
    // One restored volume must not give a new id to an ensemble that has data of its own.
    let has_own_data = scene.servers.iter().flat_map(|it| &it.report).any(ServerReport::has_formed)
        || (from.is_some() && table.server_ensemble_id.iter().any(|id| Some(id) != from.as_ref()))
        || table.restored.iter().any(|it| it.namespace == scene.desired.namespace);
    if has_own_data && voters_with(&from) < majority(voters.len()) {
        return None;
    }
    // Volumes are not backed up at the same instant. One that starts late may hold later epochs of
    // the original, and the copy must never reuse their zxids.
    let epoch = recovery::unused_epoch(scene, waiting.iter().map(|(_, said)| said.epoch));
    let (uid, namespace) = (&scene.desired.uid, scene.desired.namespace.clone());
    // A second restore into this resource must not get the id of the first.
    let replaced = table.server_ensemble_id.as_ref().filter(|id| Some(*id) != from.as_ref());
    // The id is derived, so that it is the same if the ConfigMap is lost halfway.
    let to = names::hash32(&(uid, &namespace, &from, replaced));
    Some(Restore {
        restored: Restored { namespace, from, to, epoch },
        configuration: Configuration { version: epoch << 32, voters },
    })
}
