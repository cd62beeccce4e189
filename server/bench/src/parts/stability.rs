//! Counts the elections of a healthy ensemble whose servers are paused or short of CPU time.

use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use e2e::local::server::TIMEOUT;
use e2e::wait::poll_for;
use jute::request::SetDataRequest;
use jute::response::StatResponse;
use jute::{Decode as _, OpCode};
use serde::{Deserialize, Serialize};
use testkit::raw_client::RawClient;

use super::cgroup::CpuLimit;
use super::tool::Unavailable;
use crate::compare::plan::VALUE_BYTES;
use crate::load;
use crate::process::{Kind, Options, Servers};
use crate::workload::{Mix, Operation, Pace, PathShape, Workload};

const SESSION_TIMEOUT_MS: i32 = 30_000;

/// The length of a pause.
const PAUSE: Duration = Duration::from_millis(300);

/// The time between two pauses.
const BETWEEN_PAUSES: Duration = Duration::from_millis(400);

/// The CPU time of a throttled server in each period of 100 ms.
const QUOTA: Duration = Duration::from_millis(10);

/// Something that slows the servers down, and should cause no election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Disturbance {
    /// SIGSTOP for 300 ms, of the leader and of both followers in turn, under a light load.
    Pauses,
    /// A limit of a tenth of a CPU for each server, under a saturating load.
    Throttling,
}

impl Disturbance {
    /// Returns the name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Pauses => "Elections under pauses of 300 ms",
            Self::Throttling => "Elections under CPU throttling",
        }
    }
}

/// The result of one disturbance.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Stability {
    /// The number of epochs that began.
    pub elections: i64,
    /// The number of pauses, or of periods in which a server was throttled.
    pub interruptions: u32,
    /// What went wrong for the clients, if anything.
    pub load_failure: Option<String>,
}

/// Disturbs an ensemble of three for `duration`.
pub fn measure(
    kind: &Kind,
    directory: &Path,
    disturbance: Disturbance,
    duration: Duration,
) -> Result<Stability> {
    let options = Options { has_short_timers: kind.is_tuned(), ..Options::default() };
    let servers = Servers::start(kind, 3, directory, &options)?;
    let target = servers.target();
    let epoch_before = epoch(target.servers[0])?;
    let writes = |pace| {
        let workload = Workload {
            mix: Mix::only(Operation::Set),
            sessions: 12,
            pace,
            value_bytes: VALUE_BYTES,
            keys: 100,
            paths: PathShape::Short,
            warm_up: Duration::ZERO,
            measured: duration,
        };
        let outcome = load::run(&workload, &target);
        outcome.map_or_else(|error| Some(format!("{error:#}")), |outcome| outcome.failure())
    };
    let (interruptions, load_failure) = match disturbance {
        Disturbance::Pauses => thread::scope(|scope| {
            let load = scope.spawn(|| writes(Pace::PerSecond(500)));
            let pauses = pause_in_turn(&servers, duration)?;
            anyhow::Ok((pauses, load.join().expect("the load does not panic")))
        })?,
        Disturbance::Throttling => {
            let limits = target.processes.iter().map(|&id| CpuLimit::apply(id, QUOTA));
            let limits = limits
                .collect::<Result<Vec<_>>>()
                .context(Unavailable("CPU throttling needs root and the cgroup CPU controller"))?;
            let failure = writes(Pace::Outstanding(64));
            (limits.iter().map(CpuLimit::throttled_periods).sum::<Result<u32>>()?, failure)
        }
    };
    let elections = epoch(target.servers[0])? - epoch_before;
    Ok(Stability { elections, interruptions, load_failure })
}

/// Returns the number of pauses.
fn pause_in_turn(servers: &Servers, duration: Duration) -> Result<u32> {
    let start = Instant::now();
    let mut pauses = 0;
    while start.elapsed() < duration {
        thread::sleep(BETWEEN_PAUSES);
        let leader = poll_for(TIMEOUT, "a leader", || servers.leader().map(Some))?;
        let is_paused = |index| (index == leader) == (pauses % 2 == 0);
        let members = servers.members().into_iter().enumerate();
        let paused: Vec<_> = members.filter(|&(index, _)| is_paused(index)).collect();
        let until = Instant::now() + PAUSE;
        paused.iter().try_for_each(|(_, server)| server.pause())?;
        thread::sleep(until.saturating_duration_since(Instant::now()));
        paused.iter().try_for_each(|(_, server)| server.resume())?;
        pauses += 1;
    }
    Ok(pauses)
}

/// Returns the epoch of a new write.
pub(super) fn epoch(address: SocketAddr) -> Result<i64> {
    poll_for(TIMEOUT, "a write", || {
        let request = SetDataRequest { path: "/".into(), data: None, version: -1 };
        let mut client = RawClient::connect(address, SESSION_TIMEOUT_MS)?;
        let body = client.call(OpCode::SetData, &request)?.expect_ok(|| "set /".to_owned())?;
        client.close()?;
        Ok(Some(StatResponse::decode_all(&body)?.stat.mzxid >> 32))
    })
}
