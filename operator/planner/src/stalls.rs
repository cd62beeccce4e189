//! The rule behind `Stalled`: any wait or error that makes no progress past its deadline sets it.
//!
//! This module lists the waits and errors of a pass. `deadlines` has the deadline and the next
//! action of each, and `timers` measures the time without progress.

use std::time::Duration;

use crate::crd::ZabClusterStatus;
use crate::crd::spec::Mode;
use crate::deadlines::{self, CHECK_STEP, CHECK_WRITERS, NEW_NODE, RETRIES, Rule, SHORT, START};
use crate::memory::Memory;
use crate::outcome::{Failure, FailureKind, Outcome};
use crate::plan::membership::Membership;
use crate::plan::password;
use crate::plan::patience;
use crate::plan::phase::Phase;
use crate::plan::step::{Step, Wait};
use crate::plan::volumes::Resize;
use crate::plan::{Plan, Report};
use crate::quorum_view::QuorumView;
use crate::server::Server;
use crate::timers::{Cause, Milestone, Observation, Progress, Subject};
use crate::words::{ConditionType, Reason, Truth};

/// What to remember after the steps of `plan` have had this `outcome`. `recorded` is the status
/// from before the pass.
pub fn memory_after(plan: &Plan, outcome: &Outcome, recorded: &ZabClusterStatus) -> Memory {
    let found = &plan.report;
    let unread = [Reason::ObjectsUnknown, Reason::PodsUnknown, Reason::RecordUnknown];
    let seen = Observation {
        causes: causes(found, outcome),
        done: outcome.done.iter().map(ToString::to_string).collect(),
        generation: found.desired.generation,
        is_incomplete: found.wait(&unread).is_some(),
        is_unsettled: matches!(found.view, QuorumView::Unsettled { .. }),
        recorded: recorded_stall(recorded),
        uptime: plan.uptime,
    };
    let mut memory = plan.memory.clone();
    memory.timers = memory.timers.observe(&seen);
    outcome.note_leader_refusal(&mut memory);
    memory
}

fn recorded_stall(recorded: &ZabClusterStatus) -> Option<(Reason, String)> {
    let mut conditions = recorded.conditions.iter();
    let stalled = conditions.find(|it| it.type_ == ConditionType::Stalled.as_str())?;
    let reason = Reason::ALL.iter().find(|reason| reason.as_str() == stalled.reason)?;
    (stalled.status == Truth::True.as_str()).then(|| (*reason, stalled.message.clone()))
}

/// All waits and errors of a pass, most important first.
fn causes(found: &Report, outcome: &Outcome) -> Vec<Cause> {
    let halt = match &found.rolling.phase {
        Phase::Halted(halt) => Some(Wait::new(halt.reason(), halt.sentence())),
        Phase::Founding | Phase::Complete | Phase::Rolling | Phase::Paused(_) => None,
    };
    let others = [unexplained(found), resize(found)];
    let waits = halt.iter().chain(&found.waits).chain(others.iter().flatten());
    let mut causes: Vec<Cause> = waits.filter_map(|wait| of_wait(found, wait)).collect();
    causes.extend(outcome.failed.iter().map(|failure| of_failure(found, failure)));
    causes.extend(outcome.done.iter().map(|step| of_repeated_step(found, step)));
    causes.sort_by_key(|cause| match cause.reason {
        reason if reason.needs_a_person() => 0,
        // A step that fails usually explains the waits.
        Reason::StepFailed => 1,
        Reason::NoQuorum | Reason::QuorumUnknown => 2,
        _ => 3,
    });
    causes
}

/// A wait for unfinished work that the plan gives no reason for, so that it has a deadline too.
fn unexplained(found: &Report) -> Option<Wait> {
    if !found.waits.is_empty() {
        return None;
    }
    match (&found.rolling.phase, &found.membership, down(found)) {
        (Phase::Rolling, ..) => {
            let sentence = format!("The rollout to revision {} is not done.", found.rolling.target);
            Some(Wait::new(Reason::RollingRestart, sentence))
        }
        (_, Membership::Changing(change), _) => {
            Some(Wait::new(Reason::MembersChange, change.sentence()))
        }
        (_, _, Some(sentence)) => Some(Wait::new(Reason::MembersDown, sentence)),
        _ if found.view.led().is_none() => Some(Wait::new(Reason::NoLeader, "No leader is known.")),
        _ => None,
    }
}

/// A file system grows only while a pod has mounted it, and a paused operator requests no growth.
fn resize(found: &Report) -> Option<Wait> {
    match &found.volumes {
        Resize::UnderWay { sentence, .. } if found.desired.mode == Mode::Running => {
            Some(Wait::new(Reason::Resizing, sentence))
        }
        Resize::UnderWay { .. } | Resize::Done | Resize::Unknown => None,
    }
}

fn down(found: &Report) -> Option<String> {
    let down: Vec<String> = found.servers.iter().filter_map(Server::trouble).collect();
    (!down.is_empty()).then(|| format!("Servers that are not up: {}.", down.join("; ")))
}

fn of_wait(found: &Report, wait: &Wait) -> Option<Cause> {
    let (deadline, next_action) = deadline(found, wait.reason)?;
    let is_subject = |server: &&Server| wait.server.is_none_or(|id| id == server.member.id);
    let servers = || found.servers.iter().filter(is_subject);
    let is_outage = matches!(wait.reason, Reason::NoQuorum | Reason::Founding | Reason::Starting);
    let sentence = match down(found).filter(|_| is_outage) {
        Some(down) => format!("{} {down}", wait.sentence),
        None => wait.sentence.clone(),
    };
    let remedy = servers().find_map(Server::remedy).filter(|_| is_outage || wait.server.is_some());
    let message = match next_action {
        Some(action) => deadlines::message(&sentence, deadline, remedy.unwrap_or(action)),
        None => sentence,
    };
    let progress = match (wait.reason, &found.volumes) {
        (Reason::Resizing, Resize::UnderWay { resized, .. }) => {
            [(Milestone::Resized, i64::try_from(*resized).unwrap_or(i64::MAX))].into()
        }
        _ if wait.server.is_some() => servers().flat_map(milestones).collect(),
        _ => progress(found),
    };
    Some(Cause {
        reason: wait.reason,
        subject: wait.server.map_or(Subject::Ensemble, Subject::Server),
        deadline,
        message,
        is_crash_loop: wait.server.is_some() && servers().any(patience::is_flapping),
        progress,
    })
}

/// How long a wait may last without progress, and the next action unless the wait's sentence has
/// one. It is `None` if the spec asks for the wait.
fn deadline(found: &Report, reason: Reason) -> Option<(Duration, Option<&'static str>)> {
    let desired = &found.desired;
    let is_held_back = (desired.mode == Mode::Paused && !found.formed)
        || (reason == Reason::MembersChange && found.wait(&[Reason::Fenced]).is_some());
    let restart_seconds = desired.servers.pods.termination_grace_period_seconds
        + desired.rollout.member_timeout_seconds
        + desired.rollout.min_ready_seconds;
    // Servers that have never run, or have no node yet, cannot elect a leader any sooner.
    let is_starting = !found.formed || found.servers.iter().any(Server::may_get_a_new_node);
    let (time, next_action) = match reason.rule() {
        Rule::NeedsPerson => return Some((Duration::ZERO, None)),
        Rule::Requested => return None,
        Rule::After(_, action) if reason == Reason::NoQuorum && is_starting => (START, action),
        Rule::After(time, action) => (time, action),
        Rule::AfterRestart(time, action) => {
            (time.saturating_add(Duration::from_secs(restart_seconds.unsigned_abs())), action)
        }
    };
    (time.is_zero() || !is_held_back).then_some((time, Some(next_action)))
}

/// Only success is progress for a failing step.
fn of_failure(found: &Report, Failure { step, message, kind }: &Failure) -> Cause {
    let reason = Reason::StepFailed;
    let mut pods = found.servers.iter().filter_map(Server::living_pod);
    let may_restarts_help = pods.any(|pod| password::refers_to_secret(&found.desired, pod));
    let deadline = match (kind, step) {
        (FailureKind::WrongPassword, _) if !may_restarts_help => Duration::ZERO,
        (FailureKind::Refused, _) => Duration::ZERO,
        // The disruption budget refuses it until a drained pod has started on another node.
        (FailureKind::NotNow, Step::Evict(_)) => NEW_NODE,
        _ => RETRIES,
    };
    let next_action = match step {
        Step::Evict(_) => "check the PodDisruptionBudgets that select the pod, and their pods",
        _ if *kind == FailureKind::WrongPassword && may_restarts_help => {
            "bring all voters up, so that the operator can restart them; if it has done so, change \
             spec.rollout.restartNonce; if a voter is lost for good, delete the other pods one at \
             a time while a majority stays up"
        }
        _ if *kind == FailureKind::WrongPassword => {
            "put the username and password of the superuser in spec.config into the Secret"
        }
        _ if step.is_for_leader() => {
            "check that the operator reaches port 2181 of the servers, and read the leader's log"
        }
        _ if step.is_for_volume() => {
            "check that the storage class allows volume expansion, or revert the size in the spec"
        }
        _ => CHECK_STEP,
    };
    let message =
        deadlines::message(&format!("Could not {step}: {message}"), deadline, next_action);
    let subject = Subject::Step(step.to_string());
    Cause { reason, subject, deadline, message, is_crash_loop: false, progress: Progress::new() }
}

/// A step that succeeds again and again is undone by somebody.
fn of_repeated_step(found: &Report, step: &Step) -> Cause {
    let (reason, deadline) = (Reason::Applying, SHORT);
    let sentence = format!("The operator has to {step} again and again");
    let message = deadlines::message(&sentence, deadline, CHECK_WRITERS);
    let subject = Subject::Step(step.to_string());
    Cause { reason, subject, deadline, message, is_crash_loop: false, progress: progress(found) }
}

/// The milestones of the whole ensemble.
fn progress(found: &Report) -> Progress {
    let configuration = found.view.led().map(|led| (Milestone::Configuration, led.version));
    found.servers.iter().flat_map(milestones).chain(configuration).collect()
}

fn milestones(server: &Server) -> Vec<(Milestone, i64)> {
    let id = server.member.id;
    let Some(pod) = server.living_pod() else { return Vec::new() };
    let stages = [!server.has_no_node(), !server.is_stopped(), server.is_up()];
    let mut reached = vec![(Milestone::Start(id), stages.into_iter().map(i64::from).sum())];
    reached.extend(pod.revision.clone().map(|revision| (Milestone::Revision(id, revision), 1)));
    match server.report.as_ref().filter(|said| !said.serving) {
        Some(said) if said.recovery().is_some() => {
            #[expect(clippy::cast_possible_truncation, reason = "the ratio is between 0 and 1")]
            reached.push((Milestone::Loaded(id), (said.recovery_progress * 100.0) as i64));
        }
        // Without a leader the log is whatever the server had before.
        Some(said) if said.leader.is_some() && pod.crashes == 0 => {
            reached.push((Milestone::Synced(id), (said.logged.epoch << 32) | said.logged.counter));
        }
        Some(_) | None => {}
    }
    reached
}
