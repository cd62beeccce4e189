//! The desired and observed state of one observer pool.

use std::collections::BTreeSet;

use crate::crd::ZabObserverPoolStatus;
use crate::crd::spec::Mode;
use crate::model::pool::DesiredPool;
use crate::model::reasons::Reason;
use crate::observed::server::Server;
use crate::plan::gate::{Gate, Restrictions};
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
    /// The value for `status.ownSkipWindowNonce`.
    pub own_skip_window_nonce: String,
    /// The planned steps that concern this pool.
    pub steps: Vec<Step>,
    /// The reasons why the pool does not match its spec yet.
    pub waits: Vec<Wait>,
    /// The likely mistakes that do not keep the spec from being applied, as clauses.
    pub warnings: Vec<String>,
}

impl PoolState {
    /// Returns what the spec postpones for the observers.
    pub fn restrictions<'a>(&self, voters: &'a Report) -> Restrictions<'a> {
        let Report { desired, view, ages, closed, rollout, .. } = voters;
        let is_skipped =
            |nonce: &str, used: &str| window::is_skipped(nonce, self.has_status().then_some(used));
        let is_skipped =
            is_skipped(&desired.rollout.skip_window_nonce, &self.recorded.skip_window_nonce)
                || is_skipped(&self.pool.skip_window_nonce, &self.recorded.own_skip_window_nonce);
        let mut revisions = rollout.templates.values();
        let revision = revisions.find(|it| Some(it.name()) == rollout.last_good.as_deref());
        Restrictions {
            desired,
            view,
            ages,
            is_fenced: false,
            closed: closed.filter(|_| !is_skipped),
            revision,
        }
    }

    /// Returns the gate for the observers.
    pub fn gate<'a>(&'a self, voters: &'a Report) -> Gate<'a> {
        Gate {
            restrictions: self.restrictions(voters),
            servers: &self.servers,
            is_pool: true,
            voters: voters.all_servers().collect(),
            in_progress: BTreeSet::new(),
            suspects_write_loss: voters.rollout.suspects_write_loss(),
            outdated_zones: BTreeSet::new(),
        }
    }

    /// Records each `skipWindowNonce` as used once the observers have finished their changes. That
    /// of the ZabCluster also waits for the voters, whose changes the observers get next.
    pub fn end_skip(&mut self, voters: &Report) {
        let nonce = &voters.desired.rollout.skip_window_nonce;
        let is_done = self.steps.is_empty() && window::are_changes_done(&self.waits);
        let are_voters_done =
            voters.rollout.recorded.iter().any(|it| it.skip_window_nonce == *nonce);
        if is_done && are_voters_done || !self.has_status() {
            self.skip_window_nonce.clone_from(nonce);
        }
        if is_done && voters.desired.mode == Mode::Running || !self.has_status() {
            self.own_skip_window_nonce.clone_from(&self.pool.skip_window_nonce);
        }
    }

    fn has_status(&self) -> bool {
        !self.recorded.conditions.is_empty()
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
