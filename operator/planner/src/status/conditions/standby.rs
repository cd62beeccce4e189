//! The conditions of a standby, where they differ from those of an ensemble that has its own
//! quorum, and the `BootstrapIgnored` condition.

use super::finding::{Finding, all_servers_are};
use crate::model::reasons::{ConditionStatus, ConditionType, Reason};
use crate::model::standby_json::{Directive, Standby};
use crate::observed::source_view::SourceView;
use crate::plan::Report;
use crate::plan::format::counted;
use crate::plan::step::Wait;

/// The waits that say why no server follows the source, with the most specific first.
const WITHOUT_LEADER: [Reason; 4] =
    [Reason::Promoting, Reason::SourceUnreachable, Reason::SourceRefuses, Reason::StandbySyncing];

/// Returns the standby, unless its promotion is complete.
fn standby(report: &Report) -> Option<&Standby> {
    report.standby.as_ref().filter(|standby| standby.directive != Directive::Done)
}

/// Returns the wait for a requested promotion.
pub(super) fn promotion(report: &Report) -> Option<&Wait> {
    report.wait(&[Reason::PromotionRefused, Reason::Promoting])
}

/// Evaluates `QuorumHealthy` as far as it is about the source's quorum.
pub(super) fn quorum(report: &Report) -> Option<Finding> {
    let type_ = ConditionType::QuorumHealthy;
    let standby = standby(report)?;
    let view = SourceView::new(&standby.source, &report.servers);
    if let Some(leader) = view.leader {
        let message = format!("The source has a quorum, and its server {leader} is the leader.");
        return Some(Finding::new(type_, ConditionStatus::True, Reason::Standby, message));
    }
    if report.view.leader_view().is_some() || report.wait(&[Reason::QuorumUnknown]).is_some() {
        return None;
    }
    let wait = WITHOUT_LEADER.iter().find_map(|reason| report.wait(&[*reason]));
    let wait = wait.or_else(|| promotion(report))?;
    let is_unknown = wait.reason == Reason::StandbySyncing;
    let status = if is_unknown { ConditionStatus::Unknown } else { ConditionStatus::False };
    Some(Finding::from_wait(type_, status, wait))
}

/// Evaluates `Degraded` while the servers are down only because they have no leader.
pub(super) fn degraded(report: &Report) -> Option<Finding> {
    let has_own_problem = report.servers.iter().any(|it| it.is_stuck() && !it.has_no_node())
        || report.wait(&[Reason::CannotStart, Reason::DataLost]).is_some();
    let wait = report.wait(&WITHOUT_LEADER).filter(|_| !has_own_problem)?;
    let is_problem = matches!(wait.reason, Reason::SourceUnreachable | Reason::SourceRefuses);
    Some(Finding::from_wait(ConditionType::Degraded, is_problem.into(), wait))
}

/// Evaluates `Progressing` during a promotion, and until the servers follow the source.
pub(super) fn progressing(report: &Report) -> Option<Finding> {
    let wait = promotion(report).or_else(|| report.wait(&[Reason::StandbySyncing]))?;
    Some(Finding::from_wait(ConditionType::Progressing, ConditionStatus::True, wait))
}

/// Evaluates `RecoveryRequired` while the voters are the source's.
pub(super) fn recovery_required(report: &Report) -> Option<Finding> {
    standby(report).filter(|standby| standby.belongs_to_source())?;
    let message = "A standby has no voters to recover. If the source is permanently lost, set \
                   spec.bootstrap.fromZooKeeper.promote.";
    let type_ = ConditionType::RecoveryRequired;
    Some(Finding::new(type_, ConditionStatus::False, Reason::Standby, message))
}

/// Returns `Ready` for a standby on which nothing is wrong.
pub(super) fn ready(report: &Report) -> Option<Finding> {
    let source = &standby(report)?.source;
    let hint = match report.desired.standby {
        Some(_) => "",
        None => " The spec no longer names that source. To promote the standby, add it again.",
    };
    let message = format!(
        "{} up, as a standby of {}.{hint}",
        all_servers_are(report.servers.len()),
        source.summary()
    );
    Some(Finding::new(ConditionType::Ready, ConditionStatus::True, Reason::Standby, message))
}

/// Describes the members of a standby that has as many as the spec asks for.
pub(super) fn describe_members(report: &Report) -> Option<String> {
    standby(report).filter(|standby| standby.belongs_to_source())?;
    Some(format!("The standby has {}, as specified.", counted(report.servers.len(), "server")))
}

/// Returns `BootstrapIgnored` if the spec names a source, but the ensemble did not start from it.
pub(super) fn ignored(report: &Report) -> Option<Finding> {
    let requested = &report.desired.standby.as_ref()?.source;
    let is_other = |it: &Standby| !it.belongs_to_source() && it.source.voters != requested.voters;
    let is_ignored = report.ensemble.is_some() && report.standby.as_ref().is_none_or(is_other);
    let message = "spec.bootstrap.fromZooKeeper has no effect, because this ensemble or its PVCs \
                   existed before. To follow the source instead, delete this ZabCluster and its \
                   PVCs, which discards their data, and create it again.";
    let (type_, reason) = (ConditionType::BootstrapIgnored, Reason::AlreadyBootstrapped);
    is_ignored.then(|| Finding::new(type_, ConditionStatus::True, reason, message))
}
