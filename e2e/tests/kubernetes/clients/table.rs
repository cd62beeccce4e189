//! The table of what the sessions of each library went through in each event.

use anyhow::{Result, ensure};

use crate::sessions::Outcome;

/// The rows so far, and the outcomes that fail the test.
#[derive(Default)]
pub(crate) struct Table {
    rows: Vec<String>,
    problems: Vec<String>,
}

impl Table {
    /// Adds a row for each address. Every client must work again, and every session must have
    /// survived unless it `may_expire`.
    pub(crate) fn add(&mut self, event: &str, all: &[Outcome], may_expire: fn(&Outcome) -> bool) {
        let libraries: Vec<&[Outcome]> = all.chunk_by(|a, b| a.library == b.library).collect();
        if self.rows.is_empty() {
            let names = libraries.iter().map(|it| format!("{:?}", it[0].library));
            self.push("event", "address", names);
        }
        let mut addresses = Vec::from_iter(libraries[0].iter().map(|it| it.group.address));
        addresses.dedup();
        for address in addresses {
            self.push(event, address, libraries.iter().map(|outcomes| cell(outcomes, address)));
        }
        for outcome in all.iter().filter(|it| it.is_stuck || it.has_expired) {
            let Outcome { library, group, .. } = outcome;
            let what = if outcome.is_stuck { "never reconnected" } else { "expired" };
            let line =
                format!("{event}: {library:?}, {}, {} s: {what}", group.address, group.timeout_s);
            eprintln!("{line}");
            self.problems.extend((outcome.is_stuck || !may_expire(outcome)).then_some(line));
        }
    }

    /// Fails the test if a session on `address` was disconnected, or had a failed request.
    pub(crate) fn expect_unnoticed(&mut self, event: &str, all: &[Outcome], address: &str) {
        let own = Vec::from_iter(all.iter().filter(|it| it.group.address == address));
        assert!(!own.is_empty(), "no session has the address {address}");
        let noticed = own.iter().filter(|it| it.was_disconnected || it.failed_requests > 0);
        self.problems.extend(noticed.map(|it| format!("{event}: a client noticed it: {it:?}")));
    }

    /// Prints the table, and fails if it has a problem.
    pub(crate) fn finish(mut self) -> Result<()> {
        eprintln!("\ndisconnected / failed requests / expired / never reconnected / longest pause");
        eprintln!("{}", self.rows.join("\n"));
        self.problems.dedup();
        ensure!(self.problems.is_empty(), "{}", self.problems.join("\n"));
        Ok(())
    }

    fn push(&mut self, event: &str, address: &str, cells: impl Iterator<Item = String>) {
        let cells = Vec::from_iter(cells.map(|cell| format!("{cell:24}"))).join(" | ");
        let row = format!("| {event:20} | {address:12} | {cells} |");
        eprintln!("{row}");
        self.rows.push(row);
    }
}

fn cell(outcomes: &[Outcome], address: &str) -> String {
    let own = || outcomes.iter().filter(|it| it.group.address == address);
    let disconnected = own().filter(|it| it.was_disconnected).count();
    let failed: usize = own().map(|it| it.failed_requests).sum();
    let expired = own().filter(|it| it.has_expired).count();
    let stuck = own().filter(|it| it.is_stuck).count();
    let pause_ms = own().map(|it| it.pause_ms).max().unwrap_or(0);
    format!("{disconnected} / {failed} / {expired} / {stuck} / {:.1} s", pause_ms as f64 / 1000.0)
}
