//! What passes by itself in a pod, or else needs a person: only time tells which. It is kept by pod
//! and not by member, since a pod may be in the way long after its server has left the table.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::inventory::{Inventory, Pod, Ready};

/// What may be the matter with a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    /// It is being deleted.
    Terminating,
    /// It is a voter's, which answers its kubelet and not the operator.
    Unreachable,
    /// It is an observer's, whose StatefulSet has outlived its pool.
    PoolMissing,
}

/// The troubles that pods have, each with the time of this process at which it was first seen.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Troubles {
    since: BTreeMap<Troubled, Duration>,
    /// When pods were seen last.
    until: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Troubled {
    pod: String,
    uid: String,
    trouble: Trouble,
}

impl Troubles {
    /// Those that are seen now. A look that has failed ends none, and makes none older.
    pub fn take_in(&self, inventory: &Inventory, uptime: Duration) -> Self {
        let Inventory { seen, pools, .. } = inventory;
        if seen.pods.is_err() || pools.seen.pods.is_err() {
            return self.clone();
        }
        let pods = [seen, &pools.seen].map(|seen| seen.pods.iter().flatten());
        let since = pods.into_iter().flatten().filter_map(|(name, pod)| {
            let trouble = trouble(name, pod, inventory)?;
            let troubled = Troubled { pod: name.clone(), uid: pod.uid.clone(), trouble };
            let since = self.since.get(&troubled).copied().unwrap_or(uptime);
            Some((troubled, since))
        });
        let is_unknown = |it: &Troubled| it.trouble == Trouble::PoolMissing && pools.asked.is_err();
        let kept = self.since.clone().into_iter().filter(|(it, _)| is_unknown(it));
        Self { since: since.chain(kept).collect(), until: uptime }
    }

    /// The name of each pod, its trouble, and how long that has lasted.
    pub fn ages(&self) -> impl Iterator<Item = (&str, Trouble, Duration)> {
        let all = self.since.iter();
        all.map(|(it, since)| (it.pod.as_str(), it.trouble, self.until.saturating_sub(*since)))
    }
}

fn trouble(name: &str, pod: &Pod, inventory: &Inventory) -> Option<Trouble> {
    if pod.terminating {
        return Some(Trouble::Terminating);
    }
    if let Some(report) = inventory.seen.reports.get(name) {
        let is_ready = matches!(pod.ready, Ready::Since(_));
        return (is_ready && report.is_err()).then_some(Trouble::Unreachable);
    }
    let is_in_set = pod.pool.is_some() && !pod.is_orphan;
    let mut pools = inventory.pools.asked.as_ref().ok()?.iter();
    let has_pool = pools.any(|pool| pod.pool == pool.metadata.name);
    (is_in_set && !has_pool).then_some(Trouble::PoolMissing)
}
