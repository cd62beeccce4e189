//! The `QuorumHealthy`, `Available` and `RecoveryRequired` conditions.

use super::finding::{Finding, unknown_finding};
use crate::model::quorum::majority;
use crate::model::reasons::{ConditionStatus, ConditionType, Reason};
use crate::observed::quorum_view::QuorumView;
use crate::plan::format::counted;
use crate::plan::{Report, recovery};

pub(super) fn healthy(report: &Report) -> Finding {
    let finding = |status, reason, message| {
        Finding::new(ConditionType::QuorumHealthy, status, reason, message)
    };
    if let Some(unknown) = unknown_finding(ConditionType::QuorumHealthy, report) {
        return unknown;
    }
    if let Some(wait) = report.wait(&Reason::STOP).filter(|_| report.view.leader_view().is_none()) {
        return Finding::from_wait(ConditionType::QuorumHealthy, ConditionStatus::False, wait);
    }
    let voters = report.all_servers().filter(|server| server.has_vote).count();
    match &report.view {
        QuorumView::Healthy(leader_view) | QuorumView::Unsettled { leader_view, .. } => finding(
            ConditionStatus::True,
            Reason::QuorumServes,
            format!(
                "Server {} is the leader in epoch {}; {} of {} voters are in sync, and a quorum \
                 needs {}.",
                leader_view.leader,
                leader_view.epoch,
                leader_view.synced.len(),
                leader_view.voters.len(),
                majority(leader_view.voters.len()),
            ),
        ),
        QuorumView::NoQuorum { answered } => finding(
            ConditionStatus::False,
            Reason::NoLeader,
            format!(
                "No leader has a quorum; {answered} of {} responded.",
                counted(voters, "server")
            ),
        ),
        QuorumView::Unknown { seen } => finding(
            ConditionStatus::Unknown,
            Reason::TooFewSeen,
            format!(
                "The quorum state is unknown: the operator can observe only {seen} of {}.",
                counted(voters, "server")
            ),
        ),
    }
}

pub(super) fn available(report: &Report, quorum: &Finding) -> Finding {
    let up = report.all_servers().filter(|server| server.is_up()).count();
    let finding =
        |status, reason, message| Finding::new(ConditionType::Available, status, reason, message);
    match quorum.status {
        ConditionStatus::True if up > 0 => finding(
            ConditionStatus::True,
            Reason::Serving,
            match report.all_servers().count() {
                1 => "The only server is serving clients.".to_owned(),
                all => format!("{up} of {all} servers are serving clients."),
            },
        ),
        ConditionStatus::True => finding(
            ConditionStatus::False,
            Reason::NoServerReady,
            "The ensemble has a quorum, but no server is ready for clients yet.".to_owned(),
        ),
        status => finding(status, quorum.reason, quorum.message.clone()),
    }
}

/// Evaluates `RecoveryRequired`. Only empty volumes prove that a majority is lost. For unreachable
/// nodes the status is `Unknown`, because only an administrator can know whether they will return.
pub(super) fn recovery_required(report: &Report, quorum: &Finding) -> Finding {
    let finding = |status, reason, message: &str| {
        Finding::new(ConditionType::RecoveryRequired, status, reason, message)
    };
    if quorum.status == ConditionStatus::True {
        return finding(ConditionStatus::False, quorum.reason, "The ensemble has a quorum.");
    }
    if !report.formed {
        return finding(
            ConditionStatus::False,
            Reason::NotFounded,
            "The ensemble has not bootstrapped yet.",
        );
    }
    if report.wait(&Reason::STOP).is_some() || report.ensemble.is_none() {
        return finding(ConditionStatus::Unknown, quorum.reason, &quorum.message);
    }
    let survivors = recovery::describe_survivors(report.all_servers().chain(&report.observers));
    if let Some(lost) = report.wait(&[Reason::DataLost]) {
        return finding(
            ConditionStatus::True,
            lost.reason,
            &format!("{survivors} {}", lost.message),
        );
    }
    let advice = "The quorum returns when a majority of the voters is running with its data. \
         If a majority is permanently lost, use spec.recovery.";
    finding(ConditionStatus::Unknown, quorum.reason, &format!("{survivors} {advice}"))
}
