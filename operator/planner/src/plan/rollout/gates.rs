//! The conditions for taking down a voter outside a rollout.

use std::time::Duration;

use super::RolloutState;
use super::majority::{self, Shortfall};
use crate::observed::quorum_view::QuorumView;
use crate::observed::server::Server;
use crate::plan::context::PlanContext;
use crate::plan::templates;
use crate::plan::timing;

/// Why a server cannot be taken down now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocker {
    /// The shortest time for which this lasts, or `Duration::MAX` if that is unknown.
    pub left: Duration,
    /// What the operator waits for, as a clause that starts with "waiting".
    pub detail: String,
}

impl Blocker {
    /// Returns a blocker that lasts for an unknown time.
    pub fn new(detail: impl Into<String>) -> Self {
        Self { left: Duration::MAX, detail: detail.into() }
    }
}

impl From<Shortfall> for Blocker {
    fn from(shortfall: Shortfall) -> Self {
        Self::new(format!("waiting because {shortfall}"))
    }
}

/// Checks that `next` may be restarted now.
///
/// # Errors
/// Fails unless all other voters are up, have been up for a while, and are a majority. A single
/// voter may be restarted although it has no others.
pub fn check_restart(
    context: &PlanContext<'_>,
    rollout: &RolloutState,
    next: &Server,
) -> Result<(), Blocker> {
    let voters = || context.servers.iter().filter(|server| server.has_vote);
    if let Some(down) = voters().find(|server| !server.is_up() && server.member != next.member) {
        return Err(Blocker::new(format!("waiting for server {} to come up", down.member.id)));
    }
    if !matches!(context.view, QuorumView::Healthy(_)) {
        return Err(Blocker::new("waiting for the quorum to be confirmed"));
    }
    majority::check_restart(context.view, next.member.id)?;
    check_template(context, rollout, next)?;
    let seconds = context.desired.rollout.min_ready_seconds;
    let up = voters().filter(|server| server.is_up());
    match up.map(|server| seconds - timing::seconds_in_state(context, server)).max() {
        Some(left) if left > 0 => Err(Blocker {
            left: Duration::from_secs(left.unsigned_abs()),
            detail: format!("waiting until all voters have been up for {seconds} s"),
        }),
        Some(_) | None => Ok(()),
    }
}

/// Checks that the pod of `next` would be recreated from the current template.
///
/// # Errors
/// Fails if the StatefulSet is outdated, or its controller has not observed it.
pub fn check_template(
    context: &PlanContext<'_>,
    rollout: &RolloutState,
    next: &Server,
) -> Result<(), Blocker> {
    match templates::is_applied(context, &rollout.templates, &next.member.zone) {
        true => Ok(()),
        false => {
            Err(Blocker::new("waiting for Kubernetes to observe the template of its StatefulSet"))
        }
    }
}

/// Returns the setting that forbids restarts, if there is one.
pub fn pause(context: &PlanContext<'_>) -> Option<&'static str> {
    match context.fenced() {
        Some(_) => Some("spec.maintenance.fenced is set"),
        None => context.desired.rollout.paused.then_some("spec.rollout.paused is true"),
    }
}
