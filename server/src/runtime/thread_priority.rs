//! Lowers the CPU priority of background threads.

/// Adds `niceness` to the nice value of this thread.
#[cfg(target_os = "linux")]
pub(crate) fn lower_priority(niceness: i32) {
    if let Err(error) = rustix::process::nice(niceness) {
        tracing::debug!(%error, "failed to lower the priority of a background thread");
    }
}

/// Other systems would lower the priority of the whole process.
#[cfg(not(target_os = "linux"))]
pub(crate) fn lower_priority(_niceness: i32) {}
