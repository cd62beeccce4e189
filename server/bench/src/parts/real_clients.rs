//! Runs writers that use Apache ZooKeeper's Java client and kazoo, and reads what they report.
//!
//! A writer repeats a failed write until it succeeds. It prints `SESSION MICROSECONDS FAILURES
//! EPOCH` for each write, and `SESSION disconnected` when its library reports a lost connection.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use e2e::local::server::{TIMEOUT, write_file};
use e2e::local::{java, python};
use e2e::repository;
use serde::{Deserialize, Serialize};
use testkit::process::{self, Process};

use super::tool::Unavailable;

/// The number of sessions of each library.
pub const SESSIONS: usize = 12;

/// The time between two writes of a session.
pub const INTERVAL: Duration = Duration::from_millis(25);

/// A client library.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Library {
    /// Apache ZooKeeper's own client.
    Java,
    /// The Python client.
    Kazoo,
}

impl Library {
    /// All libraries.
    pub const ALL: [Self; 2] = [Self::Java, Self::Kazoo];

    /// Returns the name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Java => "Java",
            Self::Kazoo => "kazoo",
        }
    }
}

/// What the sessions of one library have noticed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Noticed {
    /// The longest write of any session, with all its attempts, in ms.
    pub pause_ms: f64,
    /// The number of sessions that count.
    pub sessions: usize,
    /// The number of lost connections.
    pub disconnects: usize,
    /// The number of attempts that ended with an error.
    pub failures: usize,
}

/// The writers of one library. Dropping this kills them.
#[derive(Debug)]
pub(super) struct Writers {
    process: Process,
    /// The length of the output that is ignored.
    skipped: usize,
    /// The sessions that count.
    sessions: BTreeSet<i64>,
}

impl Writers {
    /// Starts the writers, and waits until each has written.
    pub(super) fn start(library: Library, connect_string: &str, directory: &Path) -> Result<Self> {
        let mut command = match library {
            Library::Java => {
                let mut command = java_command(directory)?;
                // The optimizing compiler would compete with the servers for most of a trial.
                command.arg("-XX:TieredStopAtLevel=1").arg("-cp").arg(java::jars()?.join("*"));
                command.arg(repository().join("e2e/clients/java/Writers.java"));
                command
            }
            Library::Kazoo => {
                let python =
                    python::with_kazoo().context(Unavailable("kazoo cannot be installed"))?;
                let mut command = process::command(python);
                command.arg(repository().join("e2e/clients/kazoo/writers.py"));
                command
            }
        };
        command.args([connect_string, &SESSIONS.to_string(), &INTERVAL.as_millis().to_string()]);
        let process = Process::start(command, &directory.join(format!("{library:?}.log")))?;
        let mut writers = Self { process, skipped: 0, sessions: BTreeSet::new() };
        e2e::wait::poll_for(TIMEOUT, "a write of each session", || {
            writers.sessions = summarize(&writers.process.log(), |_| true).1.into_keys().collect();
            Ok((writers.sessions.len() == SESSIONS).then_some(()))
        })
        .with_context(|| process::last_lines(&writers.process.log(), 20))?;
        Ok(writers)
    }

    /// Forgets the output so far, and ignores the sessions in `excluded` from now on.
    pub(super) fn begin(&mut self, excluded: &BTreeSet<i64>) {
        self.sessions.retain(|session| !excluded.contains(session));
        self.skipped = self.position();
    }

    /// Returns the position in the output after the last complete write.
    pub(super) fn position(&self) -> usize {
        self.process.log().rfind('\n').map_or(0, |end| end + 1)
    }

    /// Returns the longest write after `position` in ms, without the sessions in `excluded`.
    pub(super) fn pause_ms_since(&self, position: usize, excluded: &BTreeSet<i64>) -> f64 {
        let counts = |session| !excluded.contains(&session);
        summarize(&self.process.log()[position..], counts).0.pause_ms
    }

    /// Returns what the sessions have noticed since [`Self::begin`], and the latest epoch in which
    /// all of them have written.
    pub(super) fn noticed(&mut self) -> Result<(Noticed, Option<i64>)> {
        self.process.ensure_running()?;
        let log = self.process.log();
        let (noticed, epochs) = summarize(&log[self.skipped..], |it| self.sessions.contains(&it));
        let have_all_written = epochs.len() == self.sessions.len();
        Ok((noticed, epochs.into_values().min().filter(|_| have_all_written)))
    }
}

/// Returns the command for a JVM whose libraries log nothing.
pub(super) fn java_command(directory: &Path) -> Result<Command> {
    let quiet = r#"<configuration><root level="OFF"/></configuration>"#;
    let logback = write_file(directory, "clients-logback.xml", quiet)?;
    let mut command = process::command("java");
    command.arg(format!("-Dlogback.configurationFile={}", logback.display()));
    Ok(command)
}

/// Returns what the sessions that count have noticed, and the epoch of the last write of each.
fn summarize(output: &str, counts: impl Fn(i64) -> bool) -> (Noticed, BTreeMap<i64, i64>) {
    let (mut noticed, mut epochs) = (Noticed::default(), BTreeMap::new());
    for line in output.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
        let numbers: Vec<i64> = line.split(' ').map_while(|word| word.parse().ok()).collect();
        match numbers[..] {
            [session] if counts(session) => noticed.disconnects += 1,
            [session, micros, failures, epoch] if counts(session) => {
                noticed.pause_ms = noticed.pause_ms.max(micros as f64 / 1e3);
                noticed.failures += usize::try_from(failures).unwrap_or_default();
                epochs.insert(session, epoch);
            }
            _ => {}
        }
    }
    (Noticed { sessions: epochs.len(), ..noticed }, epochs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_has_only_complete_lines_of_the_sessions_that_count() {
        let output = "7 900 0 1\n8 disconnected\n9 disconnected\nPicked up options\n\
                      8 250000 2 2\n9 9000000 1 2\n7 1000 0 2\n7 999999 0 1";
        let noticed = Noticed { pause_ms: 250.0, sessions: 2, disconnects: 1, failures: 2 };
        assert_eq!(summarize(output, |it| it != 9), (noticed, [(7, 2), (8, 2)].into()));
    }
}
