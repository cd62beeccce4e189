//! A rolling restart of the three-zone example on the lab, under write load.

use workload::report::Report;
pub use workload::rolling::{is_done, restart_servers};

use crate::commands::Kubectl;
use crate::kubernetes::lab;

/// Restarts all servers of the example under the load of the lab's writer pod. Calls `progress`
/// with a message for each step.
///
/// # Errors
/// Fails if a step times out or a pod was not restarted.
pub fn rolling_restart(
    kubectl: &Kubectl,
    progress: &mut dyn FnMut(&str),
) -> anyhow::Result<Report> {
    workload::rolling::rolling_restart(kubectl, &lab::writer(), progress)
}
