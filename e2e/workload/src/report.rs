//! What the demos print: their progress, and the result of a restart under write load.

use std::time::{Duration, Instant};

use crate::writes::Outcome;

/// The result of restarting the servers under write load.
#[derive(Clone, Debug)]
pub struct Report {
    /// What the write workload observed.
    pub outcome: Outcome,
    /// What the same workload observed through `zab proxy`.
    pub proxied: Outcome,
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
        println!("\nBefore the restart:\n{}\nAfter the restart:\n{}", self.before, self.after);
        self.print_result(subject)
    }

    /// Like [`print`](Self::print), without the state of the ensemble.
    ///
    /// # Errors
    /// Fails if an acknowledged write was lost.
    pub fn print_result(&self, subject: &str) -> anyhow::Result<()> {
        let outcomes = || [&self.outcome, &self.proxied].into_iter();
        let row = |name: &str, value: fn(&Outcome) -> u64, note: &str| {
            let cells = Vec::from_iter(outcomes().map(|it| format!("{:>8}", value(it))));
            println!("  {name:<27}{}{note}", cells.join("    "));
        };
        let each = |value: fn(&Outcome) -> u64| {
            Vec::from_iter(outcomes().map(|it| value(it).to_string())).join(" and ")
        };
        println!("Result of {subject} under write load:\n");
        println!("{:>37}{:>12}", "direct", "zab proxy");
        row("Acknowledged writes", |it| it.acknowledged, "");
        row("Acknowledged writes lost", |it| it.lost, "");
        let note = format!("      ({} of them took effect anyway)", each(|it| it.unknown_done));
        row("Failed requests", |it| it.unknown + it.refused, &note);
        row("Disconnects", |it| it.disconnects, "");
        row("Expired sessions", |it| it.sessions_lost, "");
        row("Leader elections", |it| it.elections, "");
        let note =
            format!(" ms   ({} ms within one session)", each(|it| it.longest_session_gap_ms));
        row("Longest gap between writes", |it| it.longest_gap_ms, &note);
        println!("  Duration of the restart    {:>8.1} s", self.took.as_secs_f64());
        let lost: u64 = outcomes().map(|it| it.lost).sum();
        anyhow::ensure!(lost == 0, "{lost} acknowledged writes were lost");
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
