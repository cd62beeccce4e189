//! Tracks pod problems that are usually transient, but need an administrator if they persist.
//!
//! They are tracked by pod instead of by member, because a pod can block progress long after its
//! server was removed from the member table.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::observed::inventory::{Inventory, Pod, Readiness};

/// A problem of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PodProblem {
    /// The pod is being deleted.
    Terminating,
    /// A voter's pod is ready, but does not respond to the operator.
    Unreachable,
    /// An observer's StatefulSet still exists although its pool was deleted.
    PoolMissing,
}

/// The current pod problems, each with the process uptime at which it was first observed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PodProblems {
    since: BTreeMap<ProblemKey, Duration>,
    /// The uptime at which the pods were last listed successfully.
    until: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ProblemKey {
    pod: String,
    uid: String,
    problem: PodProblem,
}

impl PodProblems {
    /// Returns the problems after a new observation. If the pods could not be listed, no problem
    /// ends or ages.
    pub fn observe(&self, inventory: &Inventory, uptime: Duration) -> Self {
        let Inventory { group: voters, pools, .. } = inventory;
        if voters.pods.is_err() || pools.observers.pods.is_err() {
            return self.clone();
        }
        let pods = [voters, &pools.observers].map(|group| group.pods.iter().flatten());
        let since = pods.into_iter().flatten().filter_map(|(name, pod)| {
            let problem = problem(name, pod, inventory)?;
            let key = ProblemKey { pod: name.clone(), uid: pod.uid.clone(), problem };
            let since = self.since.get(&key).copied().unwrap_or(uptime);
            Some((key, since))
        });
        let is_unknown =
            |it: &ProblemKey| it.problem == PodProblem::PoolMissing && pools.resources.is_err();
        let kept = self.since.clone().into_iter().filter(|(it, _)| is_unknown(it));
        Self { since: since.chain(kept).collect(), until: uptime }
    }

    /// Returns each problem with its pod name and its duration.
    pub fn ages(&self) -> impl Iterator<Item = (&str, PodProblem, Duration)> {
        let all = self.since.iter();
        all.map(|(it, since)| (it.pod.as_str(), it.problem, self.until.saturating_sub(*since)))
    }
}

fn problem(name: &str, pod: &Pod, inventory: &Inventory) -> Option<PodProblem> {
    if pod.terminating {
        return Some(PodProblem::Terminating);
    }
    if let Some(report) = inventory.group.reports.get(name) {
        let is_ready = matches!(pod.ready, Readiness::Since(_));
        return (is_ready && report.is_err()).then_some(PodProblem::Unreachable);
    }
    let is_in_set = pod.pool.is_some() && !pod.is_orphan;
    let mut pools = inventory.pools.resources.as_ref().ok()?.iter();
    let has_pool = pools.any(|pool| pod.pool == pool.metadata.name);
    (is_in_set && !has_pool).then_some(PodProblem::PoolMissing)
}
