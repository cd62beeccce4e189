//! The state of the modelled store and restore Jobs.

use planner::observed::inventory::from_backup::RestorePod;

/// The store, and the pods of restore Jobs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Restores {
    /// The error with which the command fails.
    pub(crate) error: Option<String>,
    /// The ensemble whose archiver has the store's volume.
    pub(super) archiver: Option<String>,
    /// The only voter in whose zone the pod can be scheduled.
    pub(super) only_voter: Option<String>,
    /// The number of times that the command has written a data directory.
    pub(super) count: u32,
    pub(super) pods: Vec<JobPod>,
}

#[derive(Clone, Debug)]
pub(super) struct JobPod {
    pub(super) observed: RestorePod,
    /// The names of its PVCs, the data PVC first.
    pub(super) claims: Vec<String>,
    /// When the current attempt ends, or the pod if its Job is gone.
    pub(super) due: i64,
    pub(super) is_terminating: bool,
}

impl Restores {
    pub(super) fn uses(&self, claim: &String) -> bool {
        self.pods.iter().any(|pod| pod.claims.contains(claim))
    }
}
