//! Restarts the voters of a StatefulSet after `kubectl rollout restart`.
//!
//! That command writes the time to an annotation of the pod template, and new pods inherit it. A
//! pod with another value has yet to restart. The operator records nothing, so each request
//! restarts each pod once, however often the operator crashes.

use serde_json::{Value, json};

use super::RolloutState;
use super::cordon;
use super::gates::{self, Blocker};
use super::majority;
use super::phase::Phase;
use crate::model::reasons::Reason;
use crate::names::{IGNORED_RESTART_ANNOTATION, RESTARTED_AT_ANNOTATION};
use crate::objects::{self, Object};
use crate::observed::server::Server;
use crate::plan::context::PlanContext;
use crate::plan::membership::Membership;
use crate::plan::step::{PlanBuilder, Step};
use crate::plan::timing;

/// Annotates `set` with the request that its StatefulSet, `live`, had before this operator first
/// wrote it. Earlier releases ignored requests, and an operator upgrade must restart no server.
pub fn with_ignored_request(mut set: Object, live: Option<&Value>) -> Object {
    let ignored = live.and_then(|live| ignored_request(live).or_else(|| latest_request(live)));
    set.value["metadata"]["annotations"][IGNORED_RESTART_ANNOTATION] =
        json!(ignored.unwrap_or_default());
    set
}

fn ignored_request(set: &Value) -> Option<&str> {
    set["metadata"]["annotations"][IGNORED_RESTART_ANNOTATION].as_str()
}

fn latest_request(set: &Value) -> Option<&str> {
    set["spec"]["template"]["metadata"]["annotations"][RESTARTED_AT_ANNOTATION].as_str()
}

/// Whether the server's pod is older than the latest request for its StatefulSet.
pub fn is_pending(context: &PlanContext<'_>, server: &Server) -> bool {
    let key = objects::set_key(&context.desired.name, &server.member.zone);
    let set = context.inventory.group.objects.iter().find_map(|objects| objects.get(&key));
    let request = set.and_then(|set| {
        let ignored = ignored_request(set)?;
        latest_request(set).filter(|request| *request != ignored)
    });
    let pod = server.live_pod();
    request.zip(pod).is_some_and(|(request, pod)| pod.restarted_at.as_deref() != Some(request))
}

/// Plans one requested restart, or adds a wait that explains the delay. Servers that are down come
/// first, and the leader comes last.
pub fn plan(context: &PlanContext<'_>, rollout: &RolloutState, builder: &mut PlanBuilder) {
    let leader = context.view.leader_view().map(|leader_view| leader_view.leader);
    let pending = context.servers.iter().filter(|server| is_pending(context, server));
    let next = pending.min_by_key(|it| {
        (cordon::holds(context, it), !it.is_stopped(), it.is_up(), Some(it.member.id) == leader)
    });
    let Some(next) = next else { return };
    // A rollout restarts the servers anyway, and the other cases are reported elsewhere.
    if rollout.phase != Phase::Complete
        || context.desired.problem.is_some()
        || matches!(context.membership, Membership::Foreign(_))
    {
        return;
    }
    let cause = "kubectl rollout restart";
    let due = format!("{} needs a restart for {cause}", timing::display_name(next));
    if let Some(pause) = gates::pause(context) {
        return builder.wait(Reason::RolloutPaused, format!("{due}, but {pause}."));
    }
    if cordon::holds(context, next) {
        return cordon::report(next, builder);
    }
    // A quorum that serves without a stopped server does not need it. The kubelet's report alone
    // is no proof, because the server may have started since.
    let is_spare = majority::check_restart(context.view, next.member.id).is_ok();
    let checked = match next.is_stopped() && is_spare {
        true => gates::check_template(context, rollout, next),
        false => gates::check_restart(context, rollout, next),
    };
    match checked {
        Err(Blocker { left, detail }) => {
            builder.wait_until(left, Reason::RollingRestart, format!("{due}; {detail}."));
        }
        Ok(()) => builder.steps.extend(
            next.pod
                .as_ref()
                .map(|pod| Step::restart_pod(&next.member, pod, &format!("requested by {cause}"))),
        ),
    }
}
