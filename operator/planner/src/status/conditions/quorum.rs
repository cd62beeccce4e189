//! Does a quorum serve, are clients served, and does it come back by itself?

use super::finding::{Finding, not_known};
use crate::plan::wording::counted;
use crate::plan::{Report, recovery};
use crate::quorum::majority;
use crate::quorum_view::QuorumView;
use crate::words::{ConditionType, Reason, Truth};

pub(super) fn healthy(found: &Report) -> Finding {
    let finding = |status, reason, sentence| {
        Finding::new(ConditionType::QuorumHealthy, status, reason, sentence)
    };
    if let Some(not_known) = not_known(ConditionType::QuorumHealthy, found) {
        return not_known;
    }
    if let Some(wait) = found.wait(&Reason::STOP).filter(|_| found.view.led().is_none()) {
        return Finding::because(ConditionType::QuorumHealthy, Truth::False, wait);
    }
    let voters = found.servers.iter().filter(|server| server.has_vote).count();
    match &found.view {
        QuorumView::Healthy(led) | QuorumView::Unsettled { led, .. } => finding(
            Truth::True,
            Reason::QuorumServes,
            format!(
                "Server {} leads epoch {}; {} of {} voters are synchronized, and a majority is {}.",
                led.leader,
                led.epoch,
                led.synced.len(),
                led.voters.len(),
                majority(led.voters.len()),
            ),
        ),
        QuorumView::NoQuorum { answered } => finding(
            Truth::False,
            Reason::NoLeader,
            format!(
                "No majority follows a leader; {answered} of {} answer.",
                counted(voters, "server")
            ),
        ),
        QuorumView::Unknown { seen } => finding(
            Truth::Unknown,
            Reason::TooFewSeen,
            format!(
                "Only {seen} of {} can be seen from here, too few to tell.",
                counted(voters, "server")
            ),
        ),
    }
}

pub(super) fn available(found: &Report, quorum: &Finding) -> Finding {
    let up = found.servers.iter().filter(|server| server.is_up()).count();
    let finding =
        |status, reason, sentence| Finding::new(ConditionType::Available, status, reason, sentence);
    match quorum.status {
        Truth::True if up > 0 => finding(
            Truth::True,
            Reason::Serving,
            match found.servers.len() {
                1 => "The only server serves clients.".to_owned(),
                all => format!("{up} of {all} servers serve clients."),
            },
        ),
        Truth::True => finding(
            Truth::False,
            Reason::NoServerReady,
            "A quorum exists, but no server is ready for clients yet.".to_owned(),
        ),
        status => finding(status, quorum.reason, quorum.sentence.clone()),
    }
}

/// Only empty volumes prove that a majority is lost. Whether nodes come back, a person knows.
pub(super) fn recovery_required(found: &Report, quorum: &Finding) -> Finding {
    let finding = |status, reason, sentence: &str| {
        Finding::new(ConditionType::RecoveryRequired, status, reason, sentence)
    };
    if quorum.status == Truth::True {
        return finding(Truth::False, quorum.reason, "A quorum serves.");
    }
    if !found.formed {
        return finding(Truth::False, Reason::NotFounded, "The ensemble has not formed yet.");
    }
    if found.wait(&Reason::STOP).is_some() || found.ensemble.is_none() {
        return finding(Truth::Unknown, quorum.reason, &quorum.sentence);
    }
    let survivors = recovery::survivors(found.servers.iter().chain(&found.observers));
    if let Some(lost) = found.wait(&[Reason::DataLost]) {
        return finding(Truth::True, lost.reason, &format!("{survivors} {}", lost.sentence));
    }
    let advice = "A quorum comes back with a majority of the voters; if too many are lost for good, \
                  see spec.recovery.";
    finding(Truth::Unknown, quorum.reason, &format!("{survivors} {advice}"))
}
