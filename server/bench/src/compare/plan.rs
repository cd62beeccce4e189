//! The loads of the comparison, one per table row.

use std::time::Duration;

use crate::process::Transport;
use crate::workload::{Mix, Pace, PathShape, Workload};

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
    pub(crate) fn closed(
        label: &str,
        shares: &str,
        sessions: usize,
        outstanding: usize,
    ) -> Self {
        let name = format!("{label} {sessions}×{outstanding}");
        Self { name, mix: mix(shares), sessions, pace: Pace::Outstanding(outstanding) }
    }

    fn open(name: &str, is_by_session: bool) -> Self {
        let mut mix = mix("1/1");
        mix.is_by_session = is_by_session;
        let pace = Pace::PerSecond(OFFERED_RATE);
        Self { name: name.to_owned(), mix, sessions: 16, pace }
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

/// The requests per second in the rows with a fixed request rate. Half of them are writes.
///
/// The load generator spins before each request, so it takes a whole CPU at five times this rate.
/// Some hosts pause a virtual machine whose CPUs are all busy.
pub const OFFERED_RATE: u32 = 2_000;

/// The name of the row in which every session reads and writes at a fixed rate.
pub const OPEN_LOOP_ROW: &str = "50/50, 16 sessions, 2000/s offered";

/// The name of the row in which half of the sessions only read. Its latency is that of the reads.
pub const READERS_ROW: &str = "8 readers beside 8 writers, 2000/s offered";

/// The labels of the pipelined loads that differ only in their share of reads, with that share in
/// percent.
pub const READ_SHARES: [(&str, u32); 3] = [("read", 100), ("50/50", 50), ("set", 0)];

/// Returns the load that warms up a JVM. It has the operations of all rows.
#[must_use]
pub fn warm_up() -> Row {
    Row::closed("warm-up", "get=8,set=8,create=1,delete=1", 48, 16)
}

/// Returns the pipelined writes of a standalone server.
#[must_use]
pub fn writes() -> Row {
    Row::closed("set", "set", 64, 16)
}

/// Returns the rows for a standalone server.
#[must_use]
pub fn one_server(transport: Transport) -> Vec<Row> {
    if transport == Transport::Tls {
        return vec![Row::closed("TLS read", "get", 64, 16), Row::closed("TLS set", "set", 64, 16)];
    }
    let mut rows = pipelined(64);
    rows.extend([
        Row::closed("read", "get", 1, 1),
        Row::closed("set", "set", 16, 1),
        Row::closed("set", "set", 1, 1),
        Row::open(OPEN_LOOP_ROW, false),
        Row::open(READERS_ROW, true),
    ]);
    rows
}

/// Returns the rows for three servers. Sessions are spread over the servers.
#[must_use]
pub fn three_servers() -> Vec<Row> {
    pipelined(48)
}

/// Returns a row for each share of reads.
fn pipelined(sessions: usize) -> Vec<Row> {
    let row = |(label, percent)| {
        Row::closed(label, &format!("{percent}/{}", 100 - percent), sessions, 16)
    };
    READ_SHARES.map(row).to_vec()
}

fn mix(text: &str) -> Mix {
    text.parse().expect("the mixes of the plan are valid")
}
