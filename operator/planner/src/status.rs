//! Pure: what was found and done → the status, its conditions worded for people.

mod conditions;
mod rollout;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use crate::crd::ZabClusterStatus;
use crate::crd::status::{Member, Membership, Role};
use crate::inventory::{Fence, Inventory};
use crate::names;
use crate::outcome::{Failure, Outcome};
use crate::plan::{Plan, Report, remembered};
use crate::server::Server;
use crate::server_page::Hold;
use crate::words::{ConditionType, Reason};
pub(crate) use conditions::finding::Finding;

/// Lines of the plan that are shown.
pub(crate) const PLAN_LINES_MAX: usize = 5;

/// `status` without the conditions that others have put there. They stay, and are no change.
pub fn own(mut status: ZabClusterStatus) -> ZabClusterStatus {
    let is_ours = |type_: &str| ConditionType::ALL.iter().any(|own| own.as_str() == type_);
    status.conditions.retain(|condition| is_ours(&condition.type_));
    status
}

/// The status after a pass. Equal to the recorded one when nothing changed, times included.
pub fn status(
    inventory: &Inventory,
    plan: &Plan,
    outcome: &Outcome,
    now: Timestamp,
) -> ZabClusterStatus {
    let recorded = &inventory.recorded;
    let found = &plan.report;
    let desired = &found.desired;
    let mut status = ZabClusterStatus {
        observed_generation: Some(desired.generation),
        operator: recorded.operator.clone(),
        contender: recorded.contender.clone(),
        replicas: recorded.replicas,
        selector: Some(names::selector(&names::voter_selector(&desired.name))),
        ready_replicas: recorded.ready_replicas,
        bootstrapped: recorded.bootstrapped || found.formed,
        storage_refused: found.waits.iter().any(|it| it.reason == Reason::StorageElsewhere),
        ensemble_id: recorded.ensemble_id.clone(),
        // Without the ensemble the planner has not looked up the defaults that it runs with.
        image_defaults: (recorded.image_defaults.clone())
            .filter(|_| found.ensemble.is_none() && recorded.bootstrapped)
            .or_else(|| Some(desired.image_defaults.clone())),
        version: recorded.version.clone(),
        membership: None,
        members: recorded.members.clone(),
        rollout: recorded.rollout.clone(),
        plan: plan_lines(plan, outcome),
        conditions: Vec::new(),
    };
    // What cannot be read is shown as it was.
    if let Some(ensemble) = found.ensemble.as_ref().filter(|_| inventory.seen.pods.is_ok()) {
        let voters = || found.servers.iter().filter(|server| server.has_vote);
        let up = voters().filter(|server| server.is_up()).count();
        status.replicas = i32::try_from(voters().count()).unwrap_or(i32::MAX);
        status.ready_replicas = i32::try_from(up).unwrap_or(i32::MAX);
        status.ensemble_id = Some(ensemble.id.clone());
        status.version = versions(found).or(status.version);
        status.membership = membership(found);
        status.members = members(found, inventory);
        status.rollout = rollout::status(found, inventory, outcome, now);
    }
    let findings = conditions::findings(inventory, plan, outcome, &status);
    status.conditions = merge(&recorded.conditions, findings, desired.generation, now);
    status
}

fn plan_lines(plan: &Plan, outcome: &Outcome) -> Vec<String> {
    // Nothing waits for a volume that does not grow.
    let failed = |of_volumes| {
        let those = move |failure: &&Failure| failure.step.is_for_volume() == of_volumes;
        outcome.failed.iter().filter(those).map(ToString::to_string)
    };
    let restarts = outcome
        .done
        .iter()
        .filter(|step| step.restart().is_some())
        .map(|step| format!("done: {step}"));
    let waits = plan.report.waits.iter().map(|wait| format!("waiting: {}", wait.sentence));
    failed(false).chain(restarts).chain(waits).chain(failed(true)).take(PLAN_LINES_MAX).collect()
}

fn versions(found: &Report) -> Option<String> {
    let reports = found.servers.iter().filter_map(|server| server.report.as_ref());
    let mut versions: Vec<String> = reports.filter_map(|said| said.version.clone()).collect();
    versions.sort();
    versions.dedup();
    (!versions.is_empty()).then(|| versions.join(", "))
}

fn membership(found: &Report) -> Option<Membership> {
    let led = found.view.led()?;
    let leader = found.ensemble.as_ref()?.member(led.leader)?;
    Some(Membership {
        leader: leader.pod.clone(),
        leader_id: i32::from(led.leader.0),
        epoch: led.epoch,
    })
}

fn members(found: &Report, inventory: &Inventory) -> Vec<Member> {
    let recorded = &inventory.recorded.members;
    // A table that is lost is made anew from this, also while the server has no pod.
    let fence = match inventory.members() {
        Some(stored) => stored.table.orders.fence.clone(),
        None => remembered::fence(inventory),
    };
    let synced = found.view.led().map(|led| led.synced.clone()).unwrap_or_default();
    let incarnation = |server: &Server| {
        let said = server.report.as_ref().and_then(|said| said.incarnation.clone());
        said.or_else(|| recorded.iter().find(|it| it.pod == server.member.pod)?.incarnation.clone())
    };
    let row = |server: &Server| Member {
        id: i32::from(server.member.id.0),
        pod: server.member.pod.clone(),
        zone: server.member.zone.clone(),
        role: match server.hold {
            Some(Hold::Fenced) => Role::Fenced,
            Some(Hold::Misplaced(_)) => Role::Misplaced,
            // Older operators cannot read a status with a role that they do not know.
            Some(Hold::Restored) | None => match &server.report {
                Some(said) => said.role,
                None if fence == Some(Fence::standing(server.member.id)) => Role::Fenced,
                None => Role::Unknown,
            },
        },
        incarnation: incarnation(server),
        pod_uid: server.pod.as_ref().map(|pod| pod.uid.clone()),
        synced: synced.contains(&server.member.id),
        revision: server.pod.as_ref().and_then(|pod| pod.revision.clone()),
    };
    found.servers.iter().map(row).collect()
}

/// Conditions from findings. The time of a condition is when its status changed.
pub(crate) fn merge(
    recorded: &[Condition],
    findings: Vec<Finding>,
    generation: i64,
    now: Timestamp,
) -> Vec<Condition> {
    findings
        .into_iter()
        .map(|finding| {
            let (type_, status) = (finding.type_.as_str(), finding.status.as_str());
            let since = recorded
                .iter()
                .find(|old| old.type_ == type_ && old.status == status)
                .map_or(Time(now), |old| old.last_transition_time.clone());
            Condition {
                type_: type_.to_owned(),
                status: status.to_owned(),
                reason: finding.reason.to_string(),
                message: finding.sentence,
                last_transition_time: since,
                observed_generation: Some(generation),
            }
        })
        .collect()
}
