//! Starts volumes that were restored from another namespace, or from a `ZabCluster` of another
//! name, as an independent ensemble.
//!
//! A server on such a volume waits and connects to no peer, because its data names the original's
//! servers. The operator writes a new ensemble id and the new addresses to `<name>-members`. The
//! waiting servers read them there, and elect a leader.

use crate::model::ensemble::Configuration;
use crate::model::quorum::majority;
use crate::model::reasons::Reason;
use crate::names;
use crate::observed::server::Server;
use crate::observed::server_report::{ServerReport, WaitReason};
use crate::plan::context::PlanContext;
use crate::plan::recovery;
use crate::plan::step::PlanBuilder;
use crate::stored::members_json::{MemberTable, Restored};

/// The entries that `<name>-members` needs for restored servers to start.
pub struct Restore {
    /// The change of the ensemble id.
    pub restored: Restored,
    /// The voters, with a version above any that the original ensemble has.
    pub configuration: Configuration,
}

/// A server that waits at startup, because its volume was restored from another ensemble.
#[derive(Clone, Copy)]
struct Waiting<'a> {
    server: &'a Server,
    report: &'a ServerReport,
}

/// Decides whether the ensemble is a restored copy, and reports the servers that wait.
pub fn plan(context: &PlanContext<'_>, builder: &mut PlanBuilder) -> Option<Restore> {
    let table = &context.inventory.members()?.table;
    let waiting = context.servers.iter().filter(|it| it.wait_reason == Some(WaitReason::Restored));
    let reports = &context.inventory.group.reports;
    let waiting = waiting.filter_map(|server| {
        let report = reports.get(&server.member.pod)?.as_ref().ok()?;
        Some(Waiting { server, report })
    });
    let waiting: Vec<Waiting<'_>> = waiting.collect();
    let persisted = table.restored.as_ref().filter(|it| it.namespace == context.desired.namespace);
    let mut unassigned = waiting.clone();
    unassigned.retain(|one| !persisted.is_some_and(|restored| covers(restored, one.report)));
    let restore = decide(context, table, &unassigned);
    let current = restore.as_ref().map(|restore| &restore.restored).or(persisted);
    let members_map = names::members_config_map(&context.desired.name);
    for Waiting { server, report } in waiting {
        let pod = &server.member.pod;
        match current.filter(|restored| covers(restored, report)) {
            Some(restored) => builder.wait(
                Reason::Restoring,
                format!(
                    "Pod {pod} has restored data. It starts with the new ensemble id {} once the \
                     kubelet has updated its copy of ConfigMap {members_map}.",
                    restored.to
                ),
            ),
            None => builder.wait(
                Reason::OtherEnsembleVolumes,
                format!(
                    "Pod {pod} cannot start: its volume was restored from another ZabCluster, but \
                     the other voters have data of this one. To resync it from them, delete PVC \
                     {} and then the pod. To use the restored data, restore the volumes of a \
                     majority of the voters.",
                    names::volume_claim(pod)
                ),
            ),
        }
    }
    restore
}

/// Whether all servers have adopted the new id. The directive is then removed: volumes that are
/// restored later need another id and epoch, or they would reuse the zxids of this copy.
pub fn is_complete(context: &PlanContext<'_>, table: &MemberTable) -> bool {
    let Some(restored) = &table.restored else { return false };
    let has_id = |report: &ServerReport| report.ensemble_id.as_ref() == Some(&restored.to);
    let observers = &context.inventory.pools.observers.reports;
    let mut observers = table.observers.iter().map(|it| observers.get(&it.member.pod));
    table.server_ensemble_id.as_ref() == Some(&restored.to)
        && context.servers.iter().all(|server| server.report.as_ref().is_some_and(has_id))
        && observers.all(|report| report.is_some_and(|report| report.as_ref().is_ok_and(has_id)))
}

/// Whether the server that sent `report` accepts `restored`. The server applies the same rule.
fn covers(restored: &Restored, report: &ServerReport) -> bool {
    let is_named = |id: &String| Some(id) == restored.from.as_ref() || *id == restored.to;
    report.epoch < restored.epoch && report.ensemble_id.as_ref().is_none_or(is_named)
}

fn decide(
    context: &PlanContext<'_>,
    table: &MemberTable,
    waiting: &[Waiting<'_>],
) -> Option<Restore> {
    if waiting.is_empty() || context.view.leader_view().is_some() {
        return None;
    }
    let voters_with = |id: &Option<String>| {
        waiting.iter().filter(|one| one.server.has_vote && one.report.ensemble_id == *id).count()
    };
    let ids = waiting.iter().map(|one| &one.report.ensemble_id);
    let from = ids.max_by_key(|id| (id.is_some(), voters_with(id)))?.clone();
    let voters = context.view.voters(context.servers);
    // One restored volume must not give a new id to an ensemble that has data of its own.
    let mut reports = context.servers.iter().flat_map(|server| &server.report);
    let has_other_id =
        from.is_some() && table.server_ensemble_id.iter().any(|id| Some(id) != from.as_ref());
    let is_restoring = table.restored.iter().any(|it| it.namespace == context.desired.namespace);
    let has_own_data = reports.any(ServerReport::has_formed) || has_other_id || is_restoring;
    if has_own_data && voters_with(&from) < majority(voters.len()) {
        return None;
    }
    // Volumes are not backed up at the same instant. One that starts late may hold later epochs of
    // the original, and the copy must never reuse their zxids.
    let epoch = recovery::unused_epoch(context, waiting.iter().map(|one| one.report.epoch));
    let uid = &context.desired.uid;
    let namespace = context.desired.namespace.clone();
    // A second restore into this resource must not get the id of the first.
    let replaced = table.server_ensemble_id.as_ref().filter(|id| Some(*id) != from.as_ref());
    // The id is derived, so that it is the same if the ConfigMap is lost halfway.
    let to = names::hash32(&(uid, &namespace, &from, replaced));
    Some(Restore {
        restored: Restored { namespace, from, to, epoch },
        configuration: Configuration { version: epoch << 32, voters },
    })
}
