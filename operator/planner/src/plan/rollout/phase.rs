//! The phases of a rollout.

use super::halting::Halt;

/// The phase of a rollout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    /// There has been no rollout: the ensemble has not been healthy on any revision yet.
    Bootstrapping,
    /// Every server runs the target revision or has no pod.
    Complete,
    /// Servers are being restarted.
    Rolling,
    /// Only servers that could not return to their cordoned nodes are left to restart.
    Cordoned,
    /// The remaining restarts wait for a maintenance window.
    WaitingForWindow,
    /// The spec forbids restarts.
    Paused(Pause),
    /// The rollout was halted for this reason.
    Halted(Halt),
}

impl Phase {
    /// Whether the rollout leaves the servers to other changes. These waits can last for days.
    pub fn is_at_rest(&self) -> bool {
        matches!(self, Self::Complete | Self::Cordoned | Self::WaitingForWindow)
    }
}

/// The setting that forbids restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pause {
    /// Only the rollout is paused.
    Rollout,
    /// The operator is paused, the ensemble is stopped, or a server is fenced.
    Maintenance,
}

impl Pause {
    /// Returns the path of the spec field that causes the pause.
    pub fn field(self) -> &'static str {
        match self {
            Self::Rollout => "spec.rollout.paused",
            Self::Maintenance => "spec.maintenance",
        }
    }
}
