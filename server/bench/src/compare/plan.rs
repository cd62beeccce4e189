//! The loads of the comparison, one per table row.

use std::time::Duration;

use crate::process::Transport;
use crate::workload::{Mix, Operation, Pace, PathShape, Workload};

/// The size of the values in bytes, unless a row names another.
pub const VALUE_BYTES: usize = 100;

/// The number of znodes that are read and written.
pub const KEYS: u32 = 10_000;

/// The number of znodes in the rows with large values. They fit in Apache ZooKeeper's cache of
/// responses.
pub const LARGE_KEYS: u32 = 64;

/// A run of large writes takes this fraction of the usual time, because it writes gigabytes.
pub const LARGE_WRITES_DIVISOR: u32 = 3;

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
    value_bytes: usize,
    keys: u32,
    paths: PathShape,
}

impl Row {
    fn new(name: String, mix: Mix, sessions: usize, pace: Pace) -> Self {
        let paths = PathShape::Short;
        Self { name, mix, sessions, pace, value_bytes: VALUE_BYTES, keys: KEYS, paths }
    }

    pub(crate) fn closed(label: &str, shares: &str, sessions: usize, outstanding: usize) -> Self {
        let name = format!("{label} {sessions}×{outstanding}");
        Self::new(name, mix(shares), sessions, Pace::Outstanding(outstanding))
    }

    fn open(name: &str, is_by_session: bool) -> Self {
        let mut mix = mix("1/1");
        mix.is_by_session = is_by_session;
        Self::new(name.to_owned(), mix, 16, Pace::PerSecond(OFFERED_RATE))
    }

    /// Returns the workload of this row.
    #[must_use]
    pub fn workload(&self, measured: Duration) -> Workload {
        let has_large_writes = self.value_bytes > VALUE_BYTES && self.mix.has(&[Operation::Set]);
        Workload {
            mix: self.mix.clone(),
            sessions: self.sessions,
            pace: self.pace,
            value_bytes: self.value_bytes,
            keys: self.keys,
            paths: self.paths,
            warm_up: WARM_UP,
            measured: if has_large_writes { measured / LARGE_WRITES_DIVISOR } else { measured },
        }
    }

    /// Whether the row reads and writes the znodes of the warm-up, which most rows do.
    #[must_use]
    pub fn has_usual_keys(&self) -> bool {
        (self.value_bytes, self.keys, self.paths) == (VALUE_BYTES, KEYS, PathShape::Short)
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
pub const OPEN_LOOP_ROW: &str = "50/50, 16 sessions, 2,000/s offered";

/// The name of the row in which half of the sessions only read. Its latency is that of the reads.
pub const READERS_ROW: &str = "8 readers beside 8 writers, 2,000/s offered";

/// The rows whose p99.9 is that of the disk's syncs. It varies so much that they get more runs.
pub const TAIL_ROWS: [&str; 2] = ["set 16×1", "set 1×1"];

/// Returns the number of runs of a figure that varies much, if the others have `rounds`.
#[must_use]
pub const fn tail_rounds(rounds: usize) -> usize {
    3 * rounds - 2
}

/// The labels of the pipelined loads that differ only in their share of reads, with that share in
/// percent.
pub const READ_SHARES: [(&str, u32); 3] = [("read", 100), ("50/50", 50), ("set", 0)];

/// Returns the load that warms up a JVM. It has the operations of most rows.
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
    plaintext(64)
}

/// Returns the rows for one server beside ClickHouse Keeper. The Keeper of chdb accepts only 63
/// clients.
#[must_use]
pub fn beside_keeper() -> Vec<Row> {
    [plaintext(48), applications()].concat()
}

fn plaintext(pipelined_sessions: usize) -> Vec<Row> {
    let mut rows = pipelined(pipelined_sessions);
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

/// Returns the rows for three servers with TLS among themselves. Reads stay on one server, so
/// only writes can differ.
#[must_use]
pub fn quorum_tls() -> Vec<Row> {
    vec![Row::closed("quorum TLS set", "set", 48, 16)]
}

/// Returns the rows with the requests of applications. The listing comes before the rows that add
/// children to its parent.
#[must_use]
pub fn applications() -> Vec<Row> {
    let mut rows = vec![
        Row::closed("list 10,000 children", "children", 8, 1),
        Row { keys: 1_000, paths: PathShape::Deep, ..Row::closed("multi of ten", "multi", 16, 4) },
    ];
    for kilobytes in [100, 500] {
        for (label, shares) in [("read", "get"), ("set", "set")] {
            let row = Row::closed(&format!("{label} {kilobytes} kB"), shares, 8, 1);
            rows.push(Row { value_bytes: kilobytes * 1_000, keys: LARGE_KEYS, ..row });
        }
    }
    rows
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
