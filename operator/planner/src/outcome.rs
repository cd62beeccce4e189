//! The results of executing a plan's steps, and the rule for which steps may follow a failure.

use std::fmt;

use crate::crd::status::WaitSubject;
use crate::model::reasons::Reason;
use crate::names;
use crate::observed::inventory::Kind;
use crate::observed::memory::{LeaderRefusal, Memory};
use crate::plan::step::{Purpose, Step, Wait};

/// The results of executing a plan's steps.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcome {
    /// The steps that succeeded.
    pub done: Vec<Step>,
    /// The steps that failed, with their errors.
    pub failed: Vec<Failure>,
}

impl Outcome {
    /// Records in `memory` whether the leader rejected a request, so that the next plan can fix the
    /// cause.
    pub fn note_leader_refusal(&self, memory: &mut Memory) {
        let changes_secret = |step: &Step| match step {
            Step::GeneratePassword(_) => true,
            Step::Patch { key, .. } => key.kind == Kind::Secret,
            _ => false,
        };
        let failed = self.failed.iter().find(|failure| failure.step.is_for_leader());
        memory.leader_refusal = match failed.map(|failure| failure.kind) {
            // The Secret was just changed to fix the cause.
            _ if self.done.iter().any(changes_secret) => LeaderRefusal::None,
            Some(FailureKind::WrongPassword) => LeaderRefusal::Password,
            Some(_) => LeaderRefusal::Other,
            None if self.done.iter().any(Step::is_for_leader) => LeaderRefusal::None,
            // A rejected password counts for one reconcile only, because the leader may have been
            // restarted since.
            None if memory.leader_refusal == LeaderRefusal::Password => LeaderRefusal::Other,
            None => memory.leader_refusal,
        };
    }

    /// Whether `step` may still run after the failures so far.
    ///
    /// A failed update of one object does not block updates of other objects. All later steps are
    /// blocked if the API server is unavailable, or if a create, a replace or a membership change
    /// failed, because they may depend on it. Irreversible steps are also blocked if an object that
    /// pods need could not be written. If a PVC could not be deleted, or its replacement would not
    /// be admitted, its server keeps its PVCs and its pod.
    pub fn allows(&self, step: &Step) -> bool {
        self.failed.iter().all(|Failure { step: failed, kind, .. }| {
            let is_prerequisite = matches!(
                failed,
                Step::Create(_)
                    | Step::Replace { .. }
                    | Step::Patch { purpose: Purpose::RecordPromotion, .. }
                    | Step::Reconfigure(_)
                    | Step::ChangeObservers(_)
                    | Step::QuorumWrite(_)
                    | Step::WriteShared(_)
            );
            let answered = *kind != FailureKind::Unavailable;
            let is_same_server = pod_of_deleted_claim(failed).is_some_and(|pod| {
                let restarted = step.restart().map(|restart| restart.pod.as_str());
                pod_of_deleted_claim(step).or(restarted) == Some(pod)
            });
            let is_unsafe = is_same_server || failed.blocks_restarts() && step.is_irreversible();
            answered && (!is_prerequisite || failed.creates_job()) && !is_unsafe
        })
    }
}

fn pod_of_deleted_claim(step: &Step) -> Option<&str> {
    match step {
        Step::Delete { key, .. } if key.kind == Kind::PersistentVolumeClaim => {
            names::pod(&key.name)
        }
        Step::CheckAdmission(claim) => names::pod(&claim.key.name),
        _ => None,
    }
}

/// A step that failed.
#[derive(Clone, Debug, PartialEq)]
pub struct Failure {
    /// The step.
    pub step: Step,
    /// The error from the API server or the leader.
    pub message: String,
    /// The class of the error.
    pub kind: FailureKind,
}

impl Failure {
    /// Returns the failure as `status.waits` records it.
    pub fn to_wait(&self) -> Wait {
        let reason = if self.kind.is_error() { Reason::StepFailed } else { Reason::Applying };
        let subject = WaitSubject { step: Some(self.step.id()), ..WaitSubject::default() };
        Wait { subject, ..Wait::new(reason, self.to_string()) }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = match self.kind {
            FailureKind::Transient => "will retry",
            FailureKind::Refused | FailureKind::Unavailable | FailureKind::WrongPassword => {
                "failed"
            }
        };
        write!(f, "{label}: {}: {}", self.step, self.message)
    }
}

/// The classes of step failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The state changed since it was read, or a disruption budget blocks the step. The next
    /// reconcile tries again.
    Transient,
    /// The API server, an admission webhook or the leader rejected the request.
    Refused,
    /// The request did not get through or timed out, or the API server had an internal error.
    Unavailable,
    /// The leader rejected the superuser's password.
    WrongPassword,
}

impl FailureKind {
    /// Whether the failure is reported to the user as an error.
    pub fn is_error(self) -> bool {
        match self {
            Self::Transient => false,
            Self::Refused | Self::Unavailable | Self::WrongPassword => true,
        }
    }
}
