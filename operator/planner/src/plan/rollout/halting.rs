//! Decides when a rollout is halted.
//!
//! Each reconcile decides again, from the pods and from the recorded state of this rollout. A new
//! target revision is a new rollout, so a changed spec is always tried.

use jiff::Timestamp;

use crate::crd::status::{HaltCause, RolloutStatus};
use crate::model::quorum::ServerId;
use crate::model::reasons::Reason;
use crate::model::tls::Stage;
use crate::observed::inventory::Inventory;
use crate::observed::quorum_view::{QuorumView, committed};
use crate::observed::server::{Server, ServerState};
use crate::plan::context::{PlanContext, is_for_same_servers};
use crate::plan::timing::{self, STUCK_SECONDS};
use crate::stored::members_json::Halted;

/// The timeout multiplier for a server that is still loading its data.
const LOADING_FACTOR: i64 = 10;
/// The number of elections within [`STORM_SECONDS`] that halts a rollout. One election is expected
/// when the leader restarts, and one more is tolerated.
pub const STORM_ELECTIONS: usize = 3;
/// The time window in which [`STORM_ELECTIONS`] are counted.
const STORM_SECONDS: i64 = 600;

/// The last sentence of every halt message.
const RETRY_HINT: &str = "To start a new rollout, change spec.image, spec.config, spec.pods or \
     spec.rollout.restartNonce.";

/// The reason why a rollout is halted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Halt {
    /// The category of the reason.
    pub cause: HaltCause,
    /// A clause that describes the reason, for use in messages.
    pub detail: String,
    /// The server that did not come back, for [`HaltCause::ServerNotBack`].
    pub server: Option<ServerId>,
    /// The epoch in which acknowledged writes were found missing, or 0 for the other causes.
    pub epoch: i64,
}

impl Halt {
    /// Returns the condition reason.
    pub fn reason(&self) -> Reason {
        match self.cause {
            HaltCause::ServerNotBack => Reason::RolloutHalted,
            HaltCause::ElectionStorm => Reason::ElectionStorm,
            HaltCause::CommittedWentBack => Reason::CommittedWentBack,
        }
    }

    /// Returns the message for the status.
    pub fn message(&self) -> String {
        let detail = &self.detail;
        match self.cause {
            HaltCause::ServerNotBack => format!(
                "The rollout is halted: {detail}. Until this server is healthy on the new \
                 revision, no other server is restarted and lost pods are recreated on the last \
                 good revision. {RETRY_HINT}"
            ),
            HaltCause::ElectionStorm => format!(
                "The rollout is halted: {detail}. No server is restarted, and lost pods are \
                 recreated on the last good revision. {RETRY_HINT}"
            ),
            HaltCause::CommittedWentBack => format!(
                "Restarts are halted: {detail}. Acknowledged writes may have been lost. Back up \
                 the volumes before you do anything else. {RETRY_HINT}"
            ),
        }
    }
}

/// Returns why the rollout to `target` is halted, if it is.
///
/// `unproven` is true if the last good revision differs from `target`. Otherwise there is nothing
/// to roll back to, and the operator keeps waiting for a server that does not come back.
pub fn halt(context: &PlanContext<'_>, target: &str, unproven: bool) -> Option<Halt> {
    let rollout = context.recorded_rollout();
    let previous = previous_halt(context);
    let previous_with = |cause| previous.clone().filter(|halt| halt.cause == cause);
    // Checked first: writes can be lost while the rollout is halted for another reason.
    let write_loss = previous_with(HaltCause::CommittedWentBack)
        .or_else(|| committed_went_back(context, rollout));
    if write_loss.is_some() {
        return write_loss;
    }
    if context.desired.problem.is_some() && previous.is_some() {
        // An invalid spec does not end a halt.
        return previous;
    }
    let stale = context.servers.iter().any(|server| server.runs_other_than(target));
    let same_stage = rollout.filter(|it| is_in_stage(it, context.inventory, context.tls.stage));
    if let Some(storm) = previous_with(HaltCause::ElectionStorm) {
        return Some(storm);
    }
    if stale
        && let Some(rollout) = same_stage
        && let Some(storm) = election_storm(rollout, context.now)
    {
        return Some(storm);
    }
    if !unproven {
        return None;
    }
    if let Some(halt) = previous_with(HaltCause::ServerNotBack)
        && !is_back(context, &halt, target)
    {
        return Some(halt);
    }
    context.servers.iter().find_map(|server| server_timeout(context, server, target))
}

/// Whether the server that caused `halt` has settled on `target`. Another healthy server on the
/// target is not enough. If that server is unknown, all servers on the target must have settled.
fn is_back(context: &PlanContext<'_>, halt: &Halt, target: &str) -> bool {
    let failed = halt.server.and_then(|id| context.server(id));
    let is_settled = |server: &Server| timing::is_settled(context, server);
    let mut tried =
        context.servers_on(target).filter(|server| failed.is_none_or(|failed| failed == *server));
    tried.next().is_some_and(is_settled) && tried.all(is_settled)
}

/// Returns the halt that an earlier reconcile recorded, if it still applies. The members ConfigMap
/// takes precedence over the status, which can be wiped.
fn previous_halt(context: &PlanContext<'_>) -> Option<Halt> {
    let persisted = context.inventory.members().and_then(|stored| stored.table.halted.as_ref());
    let persisted = persisted.map(|persisted| {
        let Halted { cause, epoch, server, .. } = *persisted;
        (&persisted.spec_hash, Halt { cause, detail: persisted.reason.clone(), server, epoch })
    });
    let recorded = || {
        let recorded = context.inventory.recorded.rollout.as_ref()?;
        let cause = recorded.halted_cause.unwrap_or(HaltCause::ServerNotBack);
        let detail =
            recorded.halted_reason.clone().filter(|_| recorded.halted_revision.is_some())?;
        let server = recorded.halted_server.and_then(|id| u8::try_from(id).ok()).map(ServerId);
        Some((&recorded.asked, Halt { cause, detail, server, epoch: 0 }))
    };
    let (spec_hash, halt) = persisted.or_else(recorded)?;
    let still_applies = match halt.cause {
        // A zone change does not clear this halt: a server removed by it may hold the last copy of
        // the writes.
        HaltCause::CommittedWentBack => {
            let is_later = halt.epoch == 0 || halt.epoch >= context.recovered_epoch();
            is_for_same_servers(spec_hash, context.spec_hash) && is_later
        }
        HaltCause::ServerNotBack | HaltCause::ElectionStorm => spec_hash == context.spec_hash,
    };
    still_applies.then_some(halt)
}

/// Detects lost writes. A serving leader has committed everything that earlier leaders committed,
/// unless it was elected without some acknowledged writes.
fn committed_went_back(context: &PlanContext<'_>, rollout: Option<&RolloutStatus>) -> Option<Halt> {
    // Requires a confirmed quorum: a new leader may still be committing its last transactions.
    let QuorumView::Healthy(leader_view) = context.view else {
        return None;
    };
    let recorded = rollout.and_then(|rollout| rollout.committed);
    let epoch = context.recovered_epoch();
    let before = context.committed_before.max(recorded).filter(|before| before.epoch >= epoch)?;
    let now = committed(context.all_servers(), leader_view)?;
    (now < before).then(|| Halt {
        cause: HaltCause::CommittedWentBack,
        detail: format!(
            "the ensemble had committed up to {before}, but the current leader, server {}, has \
             only committed up to {now}",
            leader_view.leader
        ),
        server: None,
        epoch: leader_view.epoch,
    })
}

/// Whether the `recorded` rollout belongs to the TLS `stage`. Each stage restarts the leader once,
/// so the elections of one stage do not count against the next.
pub fn is_in_stage(recorded: &RolloutStatus, inventory: &Inventory, stage: Stage) -> bool {
    inventory.revision(&recorded.target).is_none_or(|target| target.tls == stage)
}

fn election_storm(rollout: &RolloutStatus, now: Timestamp) -> Option<Halt> {
    let first = rollout.recent_elections.iter().rev().nth(STORM_ELECTIONS - 1)?;
    (now.duration_since(first.0).as_secs() <= STORM_SECONDS).then(|| Halt {
        cause: HaltCause::ElectionStorm,
        detail: format!(
            "leadership is unstable, with {STORM_ELECTIONS} elections within {STORM_SECONDS} s"
        ),
        server: None,
        epoch: 0,
    })
}

/// Returns a halt if `server` was restarted on `target` and did not come back in time.
fn server_timeout(context: &PlanContext<'_>, server: &Server, target: &str) -> Option<Halt> {
    // A joining server may never have run any revision, and a waiting one does not try to serve.
    if !server.has_vote || server.wait_reason.is_some() {
        return None;
    }
    let allowed = context.desired.rollout.member_timeout_seconds;
    let id = server.member.id;
    let pod = &server.member.pod;
    let detail = match &server.state {
        // An empty server with no leader to sync from cannot serve on any revision.
        ServerState::Down(_) if server.is_empty() && context.view.leader_view().is_none() => None,
        ServerState::Down(detail) if server.runs(target) && server.other_ensemble.is_none() => {
            let is_loading =
                server.report.as_ref().is_some_and(|report| report.loading().is_some());
            let allowed = allowed.saturating_mul(if is_loading { LOADING_FACTOR } else { 1 });
            // Without a quorum, clients are not served until this server is rolled back, so the
            // timeout is shorter. A second server may have failed during its restart and come back
            // on the new revision too.
            let is_needed =
                matches!(context.view, QuorumView::NoQuorum { .. }) && server.is_stuck();
            let allowed = if is_needed { allowed.min(STUCK_SECONDS) } else { allowed };
            // A crash-looping server may be briefly ready after each start, so use the age of its
            // pod.
            let flapping = server.is_flapping();
            let down = if flapping {
                timing::pod_seconds(context, server)
            } else {
                timing::not_ready_seconds(context, server)?
            };
            let failed = if flapping {
                format!("crashed {} times on the new revision", server.crashes())
            } else {
                format!("did not become ready on the new revision within {allowed} s")
            };
            (down > allowed).then(|| format!("server {id} ({pod}) {failed}: {detail}"))
        }
        // A StatefulSet has the target in its template only for the server that is trying it.
        ServerState::Missing if server.awaits_revision(target) => {
            // A StatefulSet has one template, and another of its servers may need the last good
            // revision.
            let in_zone = context.servers.iter().filter(|it| it.member.zone == server.member.zone);
            let missing = in_zone.filter(|it| it.state == ServerState::Missing).count();
            let is_needed = missing > 1 || matches!(context.view, QuorumView::NoQuorum { .. });
            let allowed = if is_needed { allowed.min(STUCK_SECONDS) } else { allowed };
            let detail = server.create_error.as_deref().map(|detail| detail.trim_end_matches('.'));
            let detail = detail.unwrap_or("check the events of its StatefulSet");
            (timing::seconds_in_state(context, server) > allowed).then(|| {
                format!(
                    "no pod of the new revision was created for server {id} ({pod}) within \
                     {allowed} s: {detail}"
                )
            })
        }
        _ => None,
    };
    detail.map(|detail| Halt {
        cause: HaltCause::ServerNotBack,
        detail,
        server: Some(id),
        epoch: 0,
    })
}
