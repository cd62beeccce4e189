//! Monitors the memory use of server processes, and kills a server that exceeds the limit to
//! protect the machine.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result};
use rustix::process::{Pid, Signal, kill_process};

use crate::local::process::peak_mib;

/// The memory limit of a server during a scenario, in MiB. zab-server derives its budgets from
/// this amount, as it would in a container with this limit.
pub const LIMIT_MIB: u64 = 1024;

/// The sampling interval. A server can allocate a few hundred MiB in this time.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A thread that samples the memory use of server processes.
#[derive(Debug)]
pub struct MemoryMonitor {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Result<u64>>,
}

impl MemoryMonitor {
    /// Starts monitoring these processes.
    #[must_use]
    pub fn start(process_ids: Vec<u32>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let mut highest_mib = 0;
            while !stopped.load(Ordering::Relaxed) {
                for id in &process_ids {
                    let used_mib = peak_mib(*id).unwrap_or(0);
                    highest_mib = highest_mib.max(used_mib);
                    if used_mib > LIMIT_MIB {
                        let id =
                            Pid::from_raw(i32::try_from(*id)?).context("invalid process id")?;
                        kill_process(id, Signal::KILL)?;
                    }
                }
                std::thread::sleep(POLL_INTERVAL);
            }
            Ok(highest_mib)
        });
        Self { stop, thread }
    }

    /// Stops monitoring and returns the highest peak of any process, in MiB. A value above
    /// [`LIMIT_MIB`] means that the process was killed.
    ///
    /// # Errors
    /// Fails if a process over the limit could not be killed.
    ///
    /// # Panics
    /// Panics if the monitoring thread panicked.
    pub fn finish(self) -> Result<u64> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().expect("the monitoring thread does not panic")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peak_memory_of_a_running_process_is_positive() {
        assert!(peak_mib(std::process::id()).unwrap() > 0);
    }
}
