//! Promotes a standby to an independent ensemble, on request.
//!
//! 1. Once the source is stopped, the directive `detach` makes every server's history final.
//! 2. Once every server has reported that history, the directive `promote` makes the most advanced
//!    one the only voter, as in a recovery. The others join by an ordinary membership change.
//!
//! Each phase is one conditional write of the members ConfigMap. Until the second write, the
//! promotion is canceled if the request is withdrawn or the source returns.

use std::cmp::Reverse;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::json;

use super::volume_copies::refresh_member_list;
use crate::crd::standby::StandbyState;
use crate::error::Refusal;
use crate::model::ensemble::{Configuration, Member};
use crate::model::reasons::Reason;
use crate::model::standby_json::{Directive, Promoted, Standby};
use crate::names;
use crate::observed::inventory::{Kind, ObjectKey};
use crate::observed::quorum_view::QuorumView;
use crate::observed::server::Server;
use crate::observed::source_view::SourceView;
use crate::observed::standby_report::{History, StandbyReport};
use crate::plan::context::PlanContext;
use crate::plan::recovery;
use crate::plan::step::{PlanBuilder, Purpose, Step};

/// The delay between two observations while clients wait for a promotion, or soon may.
pub const POLL: Duration = Duration::from_millis(150);
/// How long after a new directive the operator polls and refreshes volumes. Later, the kubelets'
/// own periodic refresh is enough.
const URGENT_SECONDS: i64 = 60;
/// How long a forced promotion waits for a server that does not report. One failed scrape or one
/// restart must not discard its data.
const FORCED_WAIT_SECONDS: i64 = 10;

/// The name of the field in messages.
const FIELD: &str = "spec.bootstrap.fromZooKeeper";

/// A new state for the members ConfigMap.
pub struct Transition {
    /// The state of the standby.
    pub standby: Standby,
    /// The configuration with the first voter, if this transition chooses it.
    pub configuration: Option<Configuration>,
    /// What the write does, for messages.
    pub purpose: String,
}

/// Whether the ensemble is being promoted, or will be as soon as the source stops.
pub fn is_pending(context: &PlanContext<'_>) -> bool {
    context.standby.is_some_and(|standby| match standby.directive {
        Directive::Follow => is_requested(context),
        Directive::Detach | Directive::Promote => true,
        Directive::Done => false,
    })
}

/// Whether the next observation must follow after [`POLL`].
pub fn is_urgent(context: &PlanContext<'_>) -> bool {
    context.standby.is_some_and(|standby| match standby.directive {
        Directive::Follow | Directive::Detach => is_requested(context),
        Directive::Promote => is_recent(context, standby) && context.view.leader_view().is_none(),
        Directive::Done => false,
    })
}

fn is_requested(context: &PlanContext<'_>) -> bool {
    let desired = context.desired;
    desired.problem.is_none()
        && desired.standby.as_ref().is_some_and(|request| request.promote)
        && context.standby.is_some_and(|standby| !standby.has_stale_request)
}

fn is_forced(context: &PlanContext<'_>) -> bool {
    context.desired.standby.as_ref().is_some_and(|request| request.force)
}

/// Returns the seconds since the directive changed, unless that is unknown or in the future.
fn seconds_since(context: &PlanContext<'_>, standby: &Standby) -> Option<i64> {
    let seconds = context.now.duration_since(standby.since.as_ref()?.0).as_secs();
    (seconds >= 0).then_some(seconds)
}

fn is_recent(context: &PlanContext<'_>, standby: &Standby) -> bool {
    seconds_since(context, standby).is_some_and(|seconds| seconds < URGENT_SECONDS)
}

/// Plans the next phase of the promotion, or adds a wait that explains the delay.
pub fn plan(
    context: &PlanContext<'_>,
    standby: &Standby,
    builder: &mut PlanBuilder,
) -> Option<Transition> {
    // Without the PVCs, a decision could be neither recorded nor withdrawn there.
    if standby.directive == Directive::Detach && context.inventory.group.volumes.is_err() {
        return None;
    }
    if standby.belongs_to_source()
        && let Some(attempt) = unfinished_attempt(context, standby)
    {
        return Some(cancel(context, standby, attempt, builder));
    }
    let refuse = |detail: Refusal, builder: &mut PlanBuilder| {
        builder.wait(Reason::PromotionRefused, format!("The standby is not promoted: {detail}."));
    };
    match standby.directive {
        Directive::Follow if standby.has_stale_request => {
            let detail = format!(
                "{FIELD}.promote was already set when the standby was created, and may be left \
                 over in a manifest. Unset it, and set it again when you want to promote"
            );
            refuse(Refusal(detail), builder);
            None
        }
        Directive::Follow if is_requested(context) => {
            if let Err(detail) =
                check_source(context, standby).and_then(|()| check_servers(context))
            {
                refuse(detail, builder);
                return None;
            }
            builder.wait(Reason::Promoting, "Detaching the servers from the source.");
            let purpose = "detach the servers from the source".to_owned();
            let next = Standby { is_forced: is_forced(context), ..standby.clone() };
            Some(transition(context, &next, Directive::Detach, purpose))
        }
        Directive::Detach if must_cancel(context, standby) => {
            Some(cancel(context, standby, standby.attempt, builder))
        }
        Directive::Detach => {
            if let Some(message) = waiting_for_histories(context, standby) {
                builder.wait(Reason::Promoting, message);
                return None;
            }
            let first = choose(context, standby).map_err(|detail| refuse(detail, builder)).ok()?;
            let transition = promote(context, standby, &first);
            let configuration = transition.configuration.as_ref();
            builder.steps.extend(record_on_claims(context, standby.attempt, configuration));
            report_first_voter(&transition.standby, builder);
            Some(transition)
        }
        Directive::Promote => complete(context, standby, builder),
        Directive::Follow | Directive::Done => None,
    }
}

/// Returns an attempt that a server has detached for, and that the members ConfigMap does not know.
/// This happens after that ConfigMap or the whole resource was recreated.
fn unfinished_attempt(context: &PlanContext<'_>, standby: &Standby) -> Option<u32> {
    let detached = context.servers.iter().filter(|it| it.is_standby_in(StandbyState::Detached));
    let attempt = detached.filter_map(|server| Some(server.standby()?.attempt)).max()?;
    let is_current = attempt == standby.attempt && standby.directive == Directive::Detach;
    (attempt >= standby.attempt && !is_current).then_some(attempt)
}

/// Whether the request has changed since the servers were told to detach, or the source is back.
/// The proof that it had stopped is not repeated: a server forgets it when it detaches.
fn must_cancel(context: &PlanContext<'_>, standby: &Standby) -> bool {
    let view = SourceView::new(&standby.source, context.servers);
    let is_back = view.following > 0
        || view.answers()
        || (standby.has_unequal_votes && view.has_running_voter());
    !is_requested(context)
        || context.desired.standby.as_ref().is_some_and(|it| it.source != standby.source)
        || (!is_forced(context) && (standby.is_forced || is_back))
}

/// Returns the transition of `standby` to `directive`.
pub fn transition(
    context: &PlanContext<'_>,
    standby: &Standby,
    directive: Directive,
    purpose: String,
) -> Transition {
    let standby = Standby { directive, since: Some(Time(context.now)), ..standby.clone() };
    Transition { standby, configuration: None, purpose }
}

fn cancel(
    context: &PlanContext<'_>,
    standby: &Standby,
    attempt: u32,
    builder: &mut PlanBuilder,
) -> Transition {
    builder.steps.extend(record_on_claims(context, attempt, None));
    builder.wait(Reason::StandbySyncing, "The servers return to the source.");
    let next = Standby { attempt: attempt.saturating_add(1), ..standby.clone() };
    let purpose = "cancel the promotion and follow the source again".to_owned();
    transition(context, &next, Directive::Follow, purpose)
}

/// Fails if the source may still acknowledge writes, unless the promotion is forced.
fn check_source(context: &PlanContext<'_>, standby: &Standby) -> Result<(), Refusal> {
    let view = SourceView::new(&standby.source, context.servers);
    if is_forced(context) {
        return Ok(());
    }
    if view.following > 0 || view.answers() {
        return Err(
            "the source is still running. Stop its servers, and the promotion proceeds".into()
        );
    }
    if !standby.has_followed {
        return Err(Refusal(format!(
            "no server is known to have followed the hosts that {FIELD} names now, so they may be \
             wrong ({}). Correct them, or set {FIELD}.force",
            view.describe()
        )));
    }
    if standby.has_unequal_votes && !view.are_all_stopped() {
        return Err(Refusal(format!(
            "the source has weights or groups, so a minority of its servers can be a quorum ({}). \
             Stop all of them. If you are sure that they are stopped, set {FIELD}.force",
            view.describe()
        )));
    }
    if !view.is_stopped() {
        return Err(Refusal(format!(
            "the source may still have a quorum ({}). If you are sure that its servers are \
             stopped and stay stopped, set {FIELD}.force",
            view.describe()
        )));
    }
    Ok(())
}

/// Fails if detaching would not lead to a promotion, so that the servers keep looking for the
/// source in the meantime.
fn check_servers(context: &PlanContext<'_>) -> Result<(), Refusal> {
    let silent = pods(context.servers.iter().filter(|server| server.standby().is_none()));
    if !silent.is_empty() && !is_forced(context) {
        return Err(Refusal(format!(
            "the newest writes may be on a server that does not report its data ({silent}). Bring \
             it up, or set {FIELD}.force to promote without it"
        )));
    }
    let may_have_data = |server: &Server| server.standby().is_some() && !server.is_empty();
    if !context.servers.iter().any(may_have_data) {
        return Err(no_data());
    }
    Ok(())
}

fn no_data() -> Refusal {
    "no reachable server has data from the source, and the operator never starts an empty \
     ensemble in its place"
        .into()
}

fn pods<'a>(servers: impl Iterator<Item = &'a Server>) -> String {
    servers.map(|server| server.member.pod.as_str()).collect::<Vec<_>>().join(", ")
}

/// Returns the report of a server whose history is final in this attempt.
fn final_report<'a>(server: &'a Server, standby: &Standby) -> Option<&'a StandbyReport> {
    server
        .standby()
        .filter(|it| it.state == StandbyState::Detached && it.attempt == standby.attempt)
}

/// Returns a message if the history of a server is still missing.
fn waiting_for_histories(context: &PlanContext<'_>, standby: &Standby) -> Option<String> {
    let has_waited = seconds_since(context, standby).is_none_or(|it| it >= FORCED_WAIT_SECONDS);
    let is_given_up =
        |server: &Server| server.standby().is_none() && is_forced(context) && has_waited;
    let missing = context.servers.iter().filter(|it| final_report(it, standby).is_none());
    let missing = pods(missing.filter(|server| !is_given_up(server)));
    (!missing.is_empty())
        .then(|| format!("Waiting for these pods to detach from the source: {missing}."))
}

/// A server that has detached, and so could become the first voter.
struct Candidate<'a> {
    server: &'a Server,
    /// Its final history.
    history: History,
}

/// Returns the server with the greatest history.
fn choose<'a>(context: &PlanContext<'a>, standby: &Standby) -> Result<Candidate<'a>, Refusal> {
    let history = |server: &Server| final_report(server, standby)?.history;
    let candidate = |server: &'a Server| Some(Candidate { server, history: history(server)? });
    let rank = |candidate: &Candidate<'_>| {
        let keeps_volumes = context.deleted_volume_warning(candidate.server).is_none();
        (candidate.history, keeps_volumes, Reverse(candidate.server.member.id))
    };
    let candidates = context.servers.iter().filter_map(candidate);
    let chosen = candidates.max_by_key(rank).ok_or_else(no_data)?;
    // The volume is recorded once the server has followed the source, and so has served clients.
    let has_lost_data =
        |server: &&Server| server.member.volume_uid.is_some() && history(server).is_none();
    let lost = pods(context.servers.iter().filter(has_lost_data));
    if !lost.is_empty() && !is_forced(context) {
        return Err(Refusal(format!(
            "the newest writes may have been on a server that has lost its data ({lost}). Start \
             the source again until that server has synced, or set {FIELD}.force"
        )));
    }
    Ok(chosen)
}

fn promote(context: &PlanContext<'_>, standby: &Standby, first: &Candidate<'_>) -> Transition {
    let Candidate { server, history } = *first;
    let id = server.member.id;
    let pod = &server.member.pod;
    let epochs = context.servers.iter().filter_map(|it| Some(it.standby()?.accepted_epoch));
    let version = recovery::unused_epoch(context, epochs.chain([history.epoch])) << 32;
    let promoted = Some(Promoted { pod: pod.clone(), zxid: history.zxid });
    let purpose = format!("promote server {id} ({pod}) as the first voter");
    Transition {
        configuration: Some(Configuration { version, voters: [id].into() }),
        ..transition(context, &Standby { promoted, ..standby.clone() }, Directive::Promote, purpose)
    }
}

/// Returns the steps that record the first voter on its PVC, and on no other. They precede the
/// write of the members ConfigMap, so that a promotion outlives that ConfigMap from its start.
fn record_on_claims(
    context: &PlanContext<'_>,
    attempt: u32,
    configuration: Option<&Configuration>,
) -> Vec<Step> {
    let annotate = |server: &Server| {
        let Member { id, pod, .. } = &server.member;
        let wanted = configuration.filter(|configuration| configuration.voters.contains(id));
        let volume = context.inventory.group.volume_of(pod);
        let volume = volume.filter(|volume| volume.voters.as_ref() != wanted)?;
        let voters = wanted.map(|configuration| json!(configuration).to_string());
        let patch = json!({ "metadata": {
            "uid": volume.uid,
            "resourceVersion": volume.resource_version,
            "annotations": {
                names::VOTERS_ANNOTATION: voters,
                names::PROMOTION_ANNOTATION: wanted.map(|_| attempt.to_string()),
            },
        }});
        let key = ObjectKey { kind: Kind::PersistentVolumeClaim, name: names::volume_claim(pod) };
        Some(Step::Patch { key, patch, purpose: Purpose::RecordPromotion })
    };
    context.servers.iter().filter_map(annotate).collect()
}

/// Ends the promotion once the leader is stable and its pod is ready.
fn complete(
    context: &PlanContext<'_>,
    standby: &Standby,
    builder: &mut PlanBuilder,
) -> Option<Transition> {
    if let QuorumView::Healthy(leader_view) = context.view
        && context.server(leader_view.leader).is_some_and(Server::is_up)
    {
        let purpose = "record that the promotion is complete".to_owned();
        return Some(transition(context, standby, Directive::Done, purpose));
    }
    report_first_voter(standby, builder);
    None
}

fn report_first_voter(standby: &Standby, builder: &mut PlanBuilder) {
    let pod = standby.promoted.as_ref().map_or("The most advanced server", |it| &it.pod);
    builder.wait(Reason::Promoting, format!("{pod} is taking over as the first voter."));
}

/// Returns the steps that refresh the member lists of the servers that have not followed the
/// directive.
pub fn refresh_volumes(context: &PlanContext<'_>, standby: &Standby) -> Vec<Step> {
    let is_behind = |server: &&Server| match standby.directive {
        Directive::Follow => server.standby().is_some_and(|report| {
            report.state == StandbyState::Detached || !report.is_about(&standby.source)
        }),
        Directive::Detach => {
            let is_busy = server.is_standby_in(StandbyState::Loading);
            server.standby().is_some() && !is_busy && final_report(server, standby).is_none()
        }
        Directive::Promote => server.standby().is_some(),
        Directive::Done => false,
    };
    let subject = format!("{:?}-{}", standby.directive, standby.attempt);
    let annotate = |server| refresh_member_list(context, server, &subject);
    if !is_recent(context, standby) {
        return Vec::new();
    }
    context.servers.iter().filter(is_behind).filter_map(annotate).collect()
}
