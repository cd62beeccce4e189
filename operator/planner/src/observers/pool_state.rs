//! The desired and observed state of one observer pool.

use std::collections::BTreeSet;

use crate::crd::ZabObserverPoolStatus;
use crate::model::pool::DesiredPool;
use crate::model::reasons::Reason;
use crate::observed::server::Server;
use crate::plan::gate::{Gate, Holds};
use crate::plan::step::{Step, Wait};
use crate::plan::{Report, window};

/// The desired and observed state of a pool, and the part of the plan that concerns it.
#[derive(Clone, Debug, PartialEq)]
pub struct PoolState {
    /// The desired state.
    pub pool: DesiredPool,
    /// The pool's status, as last written by this operator.
    pub recorded: ZabObserverPoolStatus,
    /// The pool's observers, including those that are being removed.
    pub servers: Vec<Server>,
    /// Whether the pool has a Job that probes a storage class, or may have one.
    pub may_have_probe: bool,
    /// The value for `status.skipWindowNonce`.
    pub skip_window_nonce: String,
    /// The planned steps that concern this pool.
    pub steps: Vec<Step>,
    /// The reasons why the pool does not match its spec yet.
    pub waits: Vec<Wait>,
    /// The likely mistakes that do not keep the spec from being applied, as clauses.
    pub warnings: Vec<String>,
}

impl PoolState {
    /// Returns what the spec holds back from the observers.
    pub fn holds<'a>(&self, voters: &'a Report) -> Holds<'a> {
        let Report { desired, view, ages, closed, .. } = voters;
        let closed = closed.filter(|_| !window::is_skipped(&desired.rollout, self.used_nonce()));
        Holds { desired, view, ages, is_fenced: false, closed }
    }

    /// Returns the gate for the observers.
    pub fn gate<'a>(&'a self, voters: &'a Report) -> Gate<'a> {
        Gate {
            holds: self.holds(voters),
            servers: &self.servers,
            is_pool: true,
            voters: voters.all_servers().collect(),
            in_progress: BTreeSet::new(),
            suspects_write_loss: voters.rollout.suspects_write_loss(),
            outdated_zones: BTreeSet::new(),
        }
    }

    /// Records `spec.rollout.skipWindowNonce` as used, once the voters and then the observers have
    /// finished their changes.
    pub fn end_skip(&mut self, voters: &Report) {
        let nonce = &voters.desired.rollout.skip_window_nonce;
        let is_done = voters.rollout.recorded.iter().any(|it| it.skip_window_nonce == *nonce)
            && self.steps.is_empty()
            && window::are_changes_done(&self.waits);
        if is_done || self.used_nonce().is_none() {
            self.skip_window_nonce.clone_from(nonce);
        }
    }

    /// Returns `None` if the pool has no status yet, or has lost it.
    fn used_nonce(&self) -> Option<&str> {
        (!self.recorded.conditions.is_empty()).then_some(&self.recorded.skip_window_nonce)
    }

    /// Returns the waits that keep the pool from being ready.
    pub fn problems(&self) -> impl Iterator<Item = &Wait> {
        self.waits.iter().filter(|wait| wait.reason != Reason::WaitingForWindow)
    }

    /// Adds a wait.
    pub fn wait(&mut self, reason: Reason, message: impl Into<String>) {
        self.waits.push(Wait::new(reason, message));
    }

    /// Whether `step` was planned for this pool.
    pub fn owns_step(&self, step: &Step) -> bool {
        self.steps.contains(step)
    }

    /// Whether the pool's spec calls for an observer in `pod`.
    pub fn wants_pod(&self, pod: &str) -> bool {
        self.pool.slots.iter().any(|slot| slot.pod == pod)
    }
}
