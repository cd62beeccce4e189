//! Time limits for servers: how long a server must be healthy before the next restart, and when a
//! server that is down counts as stuck or lost.

use std::collections::BTreeMap;
use std::time::Duration;

use super::context::PlanContext;
use super::gate::settling_seconds;
use super::wait::Wait;
use crate::crd::status::{WaitStatus, WaitSubject};
use crate::model::desired::Desired;
use crate::model::quorum::ServerId;
use crate::model::reasons::Reason;
use crate::observed::inventory::Readiness;
use crate::observed::memory::Age;
use crate::observed::server::{Server, ServerState};

/// How long a process may fail its readiness probe before it is assumed not to be a working server.
/// The first election of an ensemble takes a few seconds.
const PROBE_FAILURE_SECONDS: i64 = 60;

/// The time after which a failure to start no longer counts as transient.
pub const STUCK_SECONDS: i64 = 60;

/// The time after which a server that is not up counts as lost. Membership changes and requests to
/// the leader then stop waiting for it, since they could otherwise wait forever.
pub const LOST_SECONDS: i64 = 300;

/// The time after which a server that is not up is no longer assumed to be starting.
pub const START_SECONDS_MAX: i64 = 900;

/// The time after the grace period within which a healthy kubelet removes a pod.
const SHUTDOWN_SLACK_SECONDS: i64 = 60;

/// Returns the seconds until the server has been ready for long enough, or 0 if it already has.
pub fn seconds_to_settle(context: &PlanContext<'_>, server: &Server) -> i64 {
    let minimum = settling_seconds(context.desired, server);
    match server.pod.as_ref().map(|pod| pod.ready) {
        Some(Readiness::Since(_)) => (minimum - seconds_in_state(context, server)).max(0),
        Some(Readiness::NotSince(_)) | None => minimum,
    }
}

/// Whether the server is up and has been ready for long enough.
pub fn is_settled(context: &PlanContext<'_>, server: &Server) -> bool {
    server.is_up() && seconds_to_settle(context, server) == 0
}

/// Whether the voter or observer has been up for `spec.rollout.minReadySeconds`.
pub fn has_been_up(desired: &Desired, server: &Server, ages: &BTreeMap<ServerId, Age>) -> bool {
    let seconds = whole_seconds(ages, server, |age| age.stage);
    server.is_up() && seconds >= desired.rollout.min_ready_seconds
}

/// Returns how many seconds the server's pod has been observed unready, or `None` if it is ready or
/// missing.
pub fn not_ready_seconds(context: &PlanContext<'_>, server: &Server) -> Option<i64> {
    matches!(server.pod.as_ref()?.ready, Readiness::NotSince(_))
        .then(|| seconds_in_state(context, server))
}

/// Whether the server has failed its readiness probe for so long that it either formed no ensemble
/// or cannot serve it on this revision.
pub fn keeps_failing_probe(context: &PlanContext<'_>, server: &Server) -> bool {
    let fails = server.live_pod().is_some_and(|pod| pod.fails_probe);
    fails
        && not_ready_seconds(context, server)
            .is_some_and(|seconds| seconds >= PROBE_FAILURE_SECONDS)
}

/// Returns how many seconds the server's pod has been observed in its current state: ready,
/// unready, terminating or missing.
pub fn seconds_in_state(context: &PlanContext<'_>, server: &Server) -> i64 {
    whole_seconds(context.ages, server, |age| age.stage)
}

/// Returns the seconds since the server's current pod was first observed.
pub fn pod_seconds(context: &PlanContext<'_>, server: &Server) -> i64 {
    whole_seconds(context.ages, server, |age| age.pod)
}

fn whole_seconds(
    ages: &BTreeMap<ServerId, Age>,
    server: &Server,
    of: impl Fn(&Age) -> Duration,
) -> i64 {
    let age = ages.get(&server.member.id).map(of).unwrap_or_default();
    i64::try_from(age.as_secs()).unwrap_or(i64::MAX)
}

/// Whether the server has had no pod for longer than pod creation takes. A quota or an admission
/// policy may be rejecting the pod.
pub fn is_pod_overdue(context: &PlanContext<'_>, server: &Server) -> bool {
    server.state == ServerState::Missing && seconds_in_state(context, server) >= STUCK_SECONDS
}

/// Whether the server's pod is overdue and its StatefulSet has a revision other than `wanted`.
pub fn is_pod_overdue_on_other_revision(
    context: &PlanContext<'_>,
    server: &Server,
    wanted: &str,
) -> bool {
    is_pod_overdue(context, server)
        && server.pending_revision.as_ref().is_some_and(|awaits| awaits != wanted)
}

/// Whether the server's pod should have terminated by now. Its node is dead or unreachable, so
/// nothing changes until the node returns or an administrator acts.
pub fn is_stuck_terminating(context: &PlanContext<'_>, server: &Server) -> bool {
    stuck_terminating(context, server).is_some()
}

/// Returns the wait for a voter of which [`is_stuck_terminating`] is true.
pub fn stuck_terminating(context: &PlanContext<'_>, server: &Server) -> Option<Wait> {
    overdue_termination(context.desired, server, context.ages, &context.inventory.recorded.waits)
}

/// Returns a wait if the pod of a voter or observer should have terminated by now, according to
/// `ages` or because the `recorded` waits already say so.
pub fn overdue_termination(
    desired: &Desired,
    server: &Server,
    ages: &BTreeMap<ServerId, Age>,
    recorded: &[WaitStatus],
) -> Option<Wait> {
    let is_overdue =
        whole_seconds(ages, server, |age| age.stage) > termination_seconds_max(desired);
    (server.state == ServerState::Terminating)
        .then(|| stuck_pod(desired, &server.member.pod, &display_name(server)))
        .filter(|wait| is_overdue || wait.is_in(recorded))
}

/// Returns the seconds within which a deleted pod disappears if its node is healthy.
pub fn termination_seconds_max(desired: &Desired) -> i64 {
    desired.servers.pods.termination_grace_period_seconds + SHUTDOWN_SLACK_SECONDS
}

/// Returns the server that the status records as restarting. Ignores a server whose node has died
/// or whose pod is overdue, because the rollout does not wait for those.
pub fn restarting<'a>(context: &PlanContext<'a>) -> Option<&'a Server> {
    let recorded = context.inventory.recorded.rollout.as_ref()?.restarting.as_ref()?;
    let server = context.server(ServerId(u8::try_from(recorded.id).ok()?));
    server
        .filter(|server| !is_stuck_terminating(context, server) && !is_pod_overdue(context, server))
}

/// Returns the wait for a `pod` that is stuck terminating. The message starts with `name`.
pub fn stuck_pod(desired: &Desired, pod: &str, name: &str) -> Wait {
    let grace = desired.servers.pods.termination_grace_period_seconds;
    let message = format!(
        "{name} is still terminating after its grace period of {grace} s. Its node may be \
         unreachable and the server may still be running, so the operator does not force-delete \
         the pod. If the node is shut down, give it the taint \
         node.kubernetes.io/out-of-service=nodeshutdown:NoExecute."
    );
    Wait { subject: WaitSubject::pod(pod, true), ..Wait::new(Reason::CannotStart, message) }
}

/// Returns the subject for messages about a server, such as `Server 1 (example-0)`.
pub fn display_name(server: &Server) -> String {
    format!("Server {} ({})", server.member.id, server.member.pod)
}
