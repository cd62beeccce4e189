//! What the demos print: their progress, and the result of a restart under write load.

use std::time::{Duration, Instant};

use crate::writes::Outcome;

/// The result of restarting the servers under write load.
#[derive(Clone, Debug)]
pub struct Report {
    /// What the write workload observed.
    pub outcome: Outcome,
    /// A table with the state of the ensemble before the restart.
    pub before: String,
    /// The same table after the restart.
    pub after: String,
    /// The duration of the restart.
    pub took: Duration,
}

impl Report {
    /// Prints the report. `subject` says what was done to the servers.
    ///
    /// # Errors
    /// Fails if an acknowledged write was lost.
    pub fn print(&self, subject: &str) -> anyhow::Result<()> {
        let Self { outcome, before, after, took } = self;
        println!("\nBefore the restart:\n{before}\nAfter the restart:\n{after}");
        println!("Result of {subject} under write load:\n");
        println!("  Acknowledged writes        {:>8}", outcome.acknowledged);
        println!("  Acknowledged writes lost   {:>8}", outcome.lost);
        println!(
            "  Failed requests            {:>8}      ({} of them took effect anyway)",
            outcome.unknown + outcome.refused,
            outcome.unknown_done
        );
        println!("  Disconnects                {:>8}", outcome.disconnects);
        println!("  Expired sessions           {:>8}", outcome.sessions_lost);
        println!("  Leader elections           {:>8}", outcome.elections);
        println!(
            "  Longest gap between writes {:>8} ms   ({} ms within one session)",
            outcome.longest_gap_ms, outcome.longest_session_gap_ms
        );
        println!("  Duration of the restart    {:>8.1} s", took.as_secs_f64());
        anyhow::ensure!(outcome.lost == 0, "{} acknowledged writes were lost", outcome.lost);
        Ok(())
    }
}

/// Returns a function that prints a message with the seconds since this call.
pub fn progress_printer() -> impl FnMut(&str) {
    let start = Instant::now();
    move |message| {
        // Continuation lines are aligned with the first line.
        let message = message.replace('\n', "\n           ");
        println!("[{:6.1} s] {message}", start.elapsed().as_secs_f64());
    }
}
