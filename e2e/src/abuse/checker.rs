//! Runs a scenario against a fresh ensemble and decides whether the ensemble passed.

use std::fmt;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::time::timeout;

use super::control_client::{ControlClient, Latencies};
use super::memory::{LIMIT_MIB, MemoryMonitor};
use super::scenario::{Scenario, Target};
use super::tally::Tally;
use crate::local::ensemble::Ensemble;
use crate::local::server::{Kind, Program, TIMEOUT};
use crate::scratch::last_lines;

/// The settings of the ensemble under test.
///
/// - The leader timeout is 20 s, so that a slow server on a busy machine does not cause an
///   election.
/// - The minimum session timeout is short, so that abandoned sessions expire within seconds.
/// - `maxCnxns` is low enough for the abusive client to exceed it.
const SETTINGS: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=10\npreAllocSize=16384\n\
                       minSessionTimeout=1000\nmaxSessionTimeout=40000\nmaxCnxns=1000\n";

/// The JVM options of Apache ZooKeeper. The heap is half of [`LIMIT_MIB`].
const JVM_OPTIONS: [&str; 2] = ["-Xmx512m", "-XX:+UseSerialGC"];

/// The time limits of a scenario. The limit for zab-server covers the longest scenario on a busy
/// machine. Apache ZooKeeper runs only for comparison, and fails a scenario after one minute.
const ZAB_TIMEOUT: Duration = Duration::from_secs(180);
const JAVA_TIMEOUT: Duration = Duration::from_secs(60);

/// How long to wait after a scenario for delayed effects, such as session expiry and queued
/// requests.
const SETTLE_TIME: Duration = Duration::from_secs(4);

/// The number of log lines of each server that are printed when a scenario fails.
const LOG_TAIL_LINES: usize = 15;

/// The ids of the ensemble members.
const IDS: [u8; 3] = [1, 2, 3];

/// The longest event-loop iterations of any server. A thread does not poll its sockets during an
/// iteration.
#[derive(Clone, Copy, Debug, Default)]
pub struct LongestStall {
    /// The longest iteration of a core thread, during which no peer message was processed.
    pub core: Duration,
    /// The longest iteration of any other shard, if there are others. It bounds how long that shard
    /// kept the core from changing the tree.
    pub shard: Option<Duration>,
}

/// One reason why an ensemble failed a scenario.
#[derive(Clone, Debug)]
pub struct Failure {
    /// A few words for the report, without addresses or system errors.
    pub summary: String,
    /// The underlying error with its causes, if there is one.
    pub cause: Option<String>,
}

impl Failure {
    pub(super) fn new(summary: impl Into<String>) -> Self {
        Self { summary: summary.into(), cause: None }
    }

    fn caused_by(summary: impl Into<String>, error: &anyhow::Error) -> Self {
        Self { summary: summary.into(), cause: Some(format!("{error:#}")) }
    }

    /// Summarizes the error of a scenario by its outermost message.
    fn of_scenario(error: &anyhow::Error) -> Self {
        match error.chain().next() {
            Some(it) if it.is::<std::io::Error>() => Self::caused_by("a connection failed", error),
            _ => Self::caused_by(error.to_string(), error),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cause {
            Some(cause) if *cause != self.summary => write!(f, "{} ({cause})", self.summary),
            _ => f.write_str(&self.summary),
        }
    }
}

/// The result of one scenario against one implementation.
#[derive(Clone, Debug)]
pub struct Report {
    /// The scenario that was run.
    pub scenario: Scenario,
    /// The implementation under test.
    pub kind: Kind,
    /// The read latencies of the control client.
    pub reads: Latencies,
    /// The write latencies of the control client.
    pub writes: Latencies,
    /// The longest event-loop stalls. Only zab-server reports them.
    pub stall: Option<LongestStall>,
    /// The number of leader elections during the scenario.
    pub elections: u64,
    /// The peak resident memory of any server.
    pub peak_mib: u64,
    /// The responses that the abusive client received.
    pub responses: Tally,
    /// The reasons why the scenario failed. Empty if it passed.
    pub failures: Vec<Failure>,
}

/// Runs `scenario` against three servers of `kind`. `shards` overrides `zab.ioShards`.
///
/// # Errors
/// Fails if the ensemble or the control client cannot start.
pub fn check(scenario: &Scenario, kind: Kind, shards: Option<u16>) -> Result<Report> {
    let mut ensemble = start_ensemble(scenario, kind, shards)?;
    let leader = ensemble.wait_until_new_leader(&IDS)?;
    let control_client = ControlClient::start(IDS.map(|id| ensemble.address(id)).into())?;
    // The last zxid shows the leader's epoch only after the control client's first write.
    let epoch = epoch(&ensemble, leader)?;
    let mut process_ids = Vec::new();
    for id in IDS {
        process_ids.push(ensemble.running(id)?.process_id());
    }
    let memory = MemoryMonitor::start(process_ids);

    let mut failures = Vec::new();
    let timeout = if kind == Kind::Java { JAVA_TIMEOUT } else { ZAB_TIMEOUT };
    let responses = run_scenario(scenario, target(&ensemble, kind, leader)?, timeout)
        .unwrap_or_else(|error| {
            failures.push(Failure::of_scenario(&error));
            Tally::default()
        });
    sleep(SETTLE_TIME);

    // Wait for a leader before stopping the control client, whose verification needs one.
    let healthy = ensemble.wait_until_healthy(&IDS, TIMEOUT);
    let elections = match healthy.and_then(|leader| self::epoch(&ensemble, leader)) {
        Ok(now) => now - epoch,
        Err(error) => {
            failures.push(Failure::caused_by("the ensemble stopped serving", &error));
            0
        }
    };
    if elections > 0 {
        failures.push(Failure::new("leader election"));
    }
    let control = control_client.stop().unwrap_or_else(|error| {
        failures.push(Failure::caused_by("the control client failed", &error));
        Default::default()
    });
    if !control.losses.is_empty() {
        failures.push(Failure::new(format!("the control client lost {}", control.losses)));
    }
    let peak_mib = memory.finish()?;
    if peak_mib > LIMIT_MIB {
        failures.push(Failure::new(format!("a server exceeded {LIMIT_MIB} MiB and was killed")));
    }
    for id in IDS {
        if ensemble.ensure_running(id).is_err() {
            failures.push(Failure::new(format!("server {id} exited")));
        }
    }
    if !failures.is_empty() {
        for id in IDS {
            eprintln!("--- member {id}\n{}", last_lines(&ensemble.log(id), LOG_TAIL_LINES));
        }
    }
    Ok(Report {
        scenario: *scenario,
        kind,
        reads: control.reads,
        writes: control.writes,
        stall: (kind == Kind::Zab).then(|| longest_stall(&ensemble)).flatten(),
        elections,
        peak_mib,
        responses,
        failures,
    })
}

fn start_ensemble(scenario: &Scenario, kind: Kind, shards: Option<u16>) -> Result<Ensemble> {
    let program = match kind {
        Kind::Java => Program::Java(JVM_OPTIONS.map(str::to_owned).into()),
        Kind::Zab => Program::of(kind)?,
    };
    let shards = shards.map(|count| format!("zab.ioShards={count}\n")).unwrap_or_default();
    let settings = format!("{SETTINGS}zab.memoryBytes={}\n{shards}", LIMIT_MIB << 20);
    let mut ensemble =
        Ensemble::configured(&format!("abuse-{}", scenario.name), &[kind; 3], &settings)?;
    for id in IDS {
        ensemble.start_program(id, &program)?;
    }
    ensemble.wait_until_serving(&IDS)?;
    Ok(ensemble)
}

/// Reads the stalls from `/metrics`. Returns `None` if a server does not respond.
fn longest_stall(ensemble: &Ensemble) -> Option<LongestStall> {
    let mut stall = LongestStall::default();
    for id in IDS {
        let (_, metrics) = ensemble.running(id).ok()?.http_get("/metrics").ok()?;
        for series in metrics.lines().filter_map(|it| it.strip_prefix("zab_longest_round_seconds"))
        {
            let (labels, seconds) = series.split_once(' ')?;
            let longest = Duration::from_secs_f64(seconds.parse().ok()?);
            match labels {
                "{shard=\"0\"}" => stall.core = stall.core.max(longest),
                _ => stall.shard = stall.shard.max(Some(longest)),
            }
        }
    }
    Some(stall)
}

/// Runs the scenario on a new runtime.
fn run_scenario(scenario: &Scenario, target: Target, limit: Duration) -> Result<Tally> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let running = async { timeout(limit, (scenario.run)(target)).await };
    runtime.block_on(running).context("the scenario timed out")?
}

fn target(ensemble: &Ensemble, kind: Kind, leader: u8) -> Result<Target> {
    let followers = IDS.into_iter().filter(|id| *id != leader);
    let followers: Result<_> =
        followers.map(|id| Ok(ensemble.running(id)?.client_address())).collect();
    let (server, followers) = (ensemble.running(leader)?, followers?);
    let http = (kind == Kind::Zab).then(|| server.http_address());
    Ok(Target { leader: server.client_address(), followers, http })
}

/// Returns the epoch of a member's last applied transaction, which is the upper half of its zxid.
fn epoch(ensemble: &Ensemble, id: u8) -> Result<u64> {
    let zxid = ensemble.running(id)?.zxid().context("the member reports no zxid")?;
    let digits = zxid.strip_prefix("0x").with_context(|| format!("malformed zxid {zxid}"))?;
    Ok(u64::from_str_radix(digits, 16)? >> 32)
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn failure_summary_omits_system_errors() {
        let error = anyhow::Error::from(io::Error::other("broken pipe"));
        let failure = Failure::of_scenario(&error);
        assert_eq!(failure.summary, "a connection failed");
        assert_eq!(failure.to_string(), "a connection failed (broken pipe)");
        let failure = Failure::of_scenario(&error.context("a new client was rejected"));
        assert_eq!(failure.summary, "a new client was rejected");
    }
}
