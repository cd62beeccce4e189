//! The raw results of a comparison. A row has one cell per contender, and a cell has several runs.

use serde::{Deserialize, Serialize};

use super::bare_sync::BareSync;
use crate::report::Outcome;

/// The rows of a comparison, and the settings with which they were measured.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Throughput {
    /// The number of runs for a contender in most rows.
    pub rounds: usize,
    /// The measured duration of each run, in seconds.
    pub seconds: f64,
    /// The duration of the load that warms up a JVM, in seconds.
    pub java_warm_up_seconds: f64,
    /// The rows for a standalone server.
    pub one: Vec<RowResult>,
    /// The rows for three servers.
    pub three: Vec<RowResult>,
    /// The rows with the requests of applications, for a standalone server.
    #[serde(default)]
    pub applications: Vec<RowResult>,
}

impl Throughput {
    /// Takes the settings and the rows of `newer`. A row replaces the one of the same name.
    pub fn merge(&mut self, newer: Self) {
        let tables = [
            (&mut self.one, newer.one),
            (&mut self.three, newer.three),
            (&mut self.applications, newer.applications),
        ];
        for (old, new) in tables {
            for row in new {
                match old.iter_mut().find(|old| old.name == row.name) {
                    Some(old) => *old = row,
                    None => old.push(row),
                }
            }
        }
        self.rounds = newer.rounds;
        self.seconds = newer.seconds;
        self.java_warm_up_seconds = newer.java_warm_up_seconds;
    }

    /// Returns the rows of all tables.
    pub fn rows(&self) -> impl Iterator<Item = &RowResult> {
        self.one.iter().chain(&self.three).chain(&self.applications)
    }

    /// Whether any contender failed in any row.
    #[must_use]
    pub fn has_failure(&self) -> bool {
        self.rows().any(RowResult::has_failure)
    }
}

/// The results of all contenders for one load.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RowResult {
    /// The label in the table.
    pub name: String,
    /// Whether the row measures throughput. It is false for a fixed request rate.
    pub measures_rate: bool,
    /// One cell per contender, in the order of the contenders.
    pub cells: Vec<Cell>,
    /// The disk's own latency after each round, in the row that is compared with it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bare_syncs: Vec<BareSync>,
}

impl RowResult {
    /// Whether any contender failed.
    #[must_use]
    pub fn has_failure(&self) -> bool {
        self.cells.iter().any(|cell| cell.failure.is_some())
    }
}

/// The runs of one contender in one row.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Cell {
    /// The contender's name.
    pub contender: String,
    /// The completed runs.
    pub runs: Vec<Run>,
    /// The failure that stopped further runs, if any.
    pub failure: Option<String>,
}

/// One measured run.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Run {
    /// The measurements.
    pub outcome: Outcome,
    /// Whether the run was still disturbed after all repeats.
    pub disturbed: bool,
}
