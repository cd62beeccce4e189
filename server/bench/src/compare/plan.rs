//! The loads of the comparison, one per table row.

use std::time::Duration;

use crate::process::Transport;
use crate::workload::{Mix, Operation, Pace, PathShape, Workload};

/// The size of all values, in bytes.
pub const VALUE_BYTES: usize = 100;

/// The number of znodes that are read and written.
pub const KEYS: u32 = 10_000;

/// The duration of the unmeasured load before each run.
const WARM_UP: Duration = Duration::from_millis(300);

/// One load, shown as one table row.
#[derive(Clone, Debug)]
pub struct Row {
    /// The label in the table.
    pub name: String,
    mix: Mix,
    sessions: usize,
    pace: Pace,
}

impl Row {
    fn closed(label: &str, mix: Mix, sessions: usize, outstanding: usize) -> Self {
        Self {
            name: format!("{label} {sessions}×{outstanding}"),
            mix,
            sessions,
            pace: Pace::Outstanding(outstanding),
        }
    }

    fn open(label: &str, mix: Mix, sessions: usize, rate: u32) -> Self {
        Self {
            name: format!("{label}, {sessions} sessions, {rate}/s offered"),
            mix,
            sessions,
            pace: Pace::PerSecond(rate),
        }
    }

    /// Returns the workload of this row.
    #[must_use]
    pub fn workload(&self, measured: Duration) -> Workload {
        Workload {
            mix: self.mix.clone(),
            sessions: self.sessions,
            pace: self.pace,
            value_bytes: VALUE_BYTES,
            keys: KEYS,
            paths: PathShape::Short,
            warm_up: WARM_UP,
            measured,
        }
    }

    /// Whether the row measures throughput. A row with a fixed request rate measures only latency.
    #[must_use]
    pub fn measures_rate(&self) -> bool {
        matches!(self.pace, Pace::Outstanding(_))
    }
}

/// The name of the row with a fixed request rate.
pub const OPEN_LOOP_ROW: &str = "50/50, 16 sessions, 10000/s offered";

/// The labels of the pipelined loads that differ only in their share of reads, with that share in
/// percent.
pub const READ_SHARES: [(&str, u32); 5] =
    [("read", 100), ("90/10", 90), ("75/25", 75), ("50/50", 50), ("set", 0)];

/// Returns the load that warms up a JVM. It has the operations of all rows.
#[must_use]
pub fn warm_up() -> Row {
    Row::closed("warm-up", mix("get=8,set=8,create=1,delete=1"), 48, 16)
}

/// Returns the rows for a standalone server.
#[must_use]
pub fn one_server(transport: Transport) -> Vec<Row> {
    if transport == Transport::Tls {
        return tls_rows(64);
    }
    let mut rows: Vec<_> = READ_SHARES.iter().map(|&share| by_read_share(share, 64)).collect();
    for (label, operation) in [("read", Operation::Get), ("set", Operation::Set)] {
        rows.extend([16, 1].map(|sessions| Row::closed(label, Mix::only(operation), sessions, 1)));
    }
    rows.push(Row::open("50/50", mix("50/50"), 16, 10_000));
    rows.push(Row::closed("create", Mix::only(Operation::Create), 16, 16));
    rows
}

/// Returns the rows for three servers. Sessions are spread over the servers.
#[must_use]
pub fn three_servers(transport: Transport) -> Vec<Row> {
    if transport == Transport::Tls {
        return tls_rows(48);
    }
    // A row of this table takes longer, because it has two configurations of Apache ZooKeeper.
    let shares = READ_SHARES.into_iter().filter(|&(_, percent)| percent != 75);
    shares.map(|share| by_read_share(share, 48)).collect()
}

fn by_read_share((label, percent): (&str, u32), sessions: usize) -> Row {
    Row::closed(label, mix(&format!("{percent}/{}", 100 - percent)), sessions, 16)
}

fn tls_rows(sessions: usize) -> Vec<Row> {
    let row = |(label, operation)| Row::closed(label, Mix::only(operation), sessions, 16);
    [("TLS read", Operation::Get), ("TLS set", Operation::Set)].map(row).to_vec()
}

fn mix(text: &str) -> Mix {
    text.parse().expect("the mixes of the plan are valid")
}
