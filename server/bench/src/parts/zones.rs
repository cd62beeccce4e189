//! Measures ensembles whose voters are in three zones, with a delay between the zones.
//!
//! The ensembles of all servers run at the same time, and take turns under load. The zones are
//! assigned after the election, so each product has its leader in the same place.

mod java_clients;
mod requests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use e2e::local::server::TIMEOUT;
use serde::{Deserialize, Serialize};

use crate::compare::plan::{self, LARGE_KEYS, VALUE_BYTES};
use crate::delay::{self, Calibration};
use crate::load::{self, Target};
use crate::process::{Kind, Options, Servers};
use crate::report::Outcome;
use crate::workload::{Mix, Operation, Pace, PathShape, Workload};
use java_clients::JavaClients;
use requests::{SESSION_TIMEOUT_MS, Sessions};

const ZONES: u8 = 3;

/// The heap of a JVM, and the memory from which zab-server derives its limits.
const MEMORY_MIB: u32 = 1 << 10;

/// The writes per second of the other clients. It is low, because five JVMs share the CPUs.
pub const OTHER_WRITES_RATE: u32 = 200;

/// The large writes in flight. At a round trip of 30 ms, they allow 200 MB/s.
pub const LARGE_WRITES_IN_FLIGHT: usize = 64;

/// A throughput run is longer by this many round trips, so that it counts enough operations.
const EXTRA_ROUND_TRIPS: u32 = 30;

/// How the voters are spread over the zones.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "camelCase")]
pub enum Layout {
    /// One voter in each zone.
    Three,
    /// 2+2+1 voters, with the leader in a zone of two.
    Five,
}

impl Layout {
    /// Returns the name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Three => "3 voters",
            Self::Five => "2+2+1 voters",
        }
    }

    fn voters(self) -> u8 {
        match self {
            Self::Three => 3,
            Self::Five => 5,
        }
    }

    /// Returns the zone of the member `id`. The leader is in zone 0, and zone 2 has one voter.
    fn zone_of(self, id: u8, leader: u8) -> u8 {
        (id + self.voters() - leader) % self.voters() % ZONES
    }
}

/// A row of the tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[allow(missing_docs, reason = "`name` describes each")]
pub enum Measure {
    FollowerWrite,
    FollowerWriteBesideWrites,
    FollowerSync,
    FollowerSyncBesideWrites,
    Lock,
    Session,
    WatchEvent,
    LeaderWrite,
    LeaderSync,
    LargeWrites,
    SynchronousClients,
    CuratorLock,
}

impl Measure {
    /// Returns the name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::FollowerWrite => "Write on a follower",
            Self::FollowerWriteBesideWrites => "Write on a follower, beside other writes",
            Self::FollowerSync => "`sync` and read on a follower",
            Self::FollowerSyncBesideWrites => "`sync` and read on a follower, beside other writes",
            Self::Lock => "Take and release a lock on a follower",
            Self::Session => "Open and close a session on a follower",
            Self::WatchEvent => "Watch event in another zone",
            Self::LeaderWrite => "Write on the leader",
            Self::LeaderSync => "`sync` and read on the leader",
            Self::LargeWrites => "Pipelined writes of 100 kB",
            Self::SynchronousClients => "16 synchronous Java clients, half reads",
            Self::CuratorLock => "Curator lock, 8 sessions",
        }
    }

    /// Whether the figure is in operations per second. Otherwise it is a latency in ms.
    #[must_use]
    pub fn is_rate(self) -> bool {
        matches!(self, Self::LargeWrites | Self::SynchronousClients | Self::CuratorLock)
    }
}

/// The results of one layout at one round trip.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// The round trip between two zones, in ms.
    pub round_trip_ms: u32,
    /// What a forwarder did with that round trip.
    pub calibration: Calibration,
    /// The figure of each round, by the server's name in reports.
    pub figures: BTreeMap<Measure, BTreeMap<String, Vec<f64>>>,
}

/// The parameters of the part.
#[derive(Clone, Copy, Debug)]
pub struct Plan<'a> {
    /// The servers to measure.
    pub kinds: &'a [Kind],
    /// The round trips between two zones, in ms.
    pub round_trips_ms: &'a [u32],
    /// The number of runs of each row.
    pub rounds: usize,
    /// A throughput run takes a third of this, and a latency run a fifteenth.
    pub measured: Duration,
    /// The duration of the load that warms up the JVMs of an ensemble.
    pub java_warm_up: Duration,
}

/// Measures all rows for `layout`, at each round trip.
pub fn measure(plan: &Plan<'_>, layout: Layout, directory: &Path) -> Result<Vec<Setting>> {
    let mut contenders = Vec::new();
    for kind in plan.kinds {
        let directory = directory.join(kind.name().replace(' ', "-"));
        contenders.push(Contender::start(kind, layout, &directory, plan.java_warm_up)?);
    }
    let targets = Vec::from_iter(contenders.iter().map(Contender::target));
    let mut java_clients = JavaClients::start(&targets, directory)?;
    let mut run_round = |index: usize, contender: &mut Contender, round_trip: Duration| {
        let duration = plan.measured / 3 + EXTRA_ROUND_TRIPS * round_trip;
        let mut figures = contender.latencies_ms(plan.measured / 15)?;
        let [synchronous, lock] = java_clients.rates(index, duration)?;
        figures.push((Measure::SynchronousClients, synchronous));
        figures.push((Measure::CuratorLock, lock));
        figures.push((Measure::LargeWrites, contender.large_writes(duration)?));
        contender.ensure_same_leader()?;
        anyhow::Ok(figures)
    };
    // A round without a delay warms up the client's JVM, and the servers for the rows' requests.
    for (index, contender) in contenders.iter_mut().enumerate() {
        run_round(index, contender, Duration::ZERO).context(contender.name)?;
    }
    let mut settings = Vec::new();
    // The shortest round trip comes last, when the JVMs are warmest.
    for &round_trip_ms in plan.round_trips_ms.iter().rev() {
        let round_trip = Duration::from_millis(round_trip_ms.into());
        let calibration = delay::calibrate(round_trip)?;
        contenders.iter().try_for_each(|contender| contender.set_delay(calibration.delay))?;
        let mut setting = Setting { round_trip_ms, calibration, figures: BTreeMap::new() };
        for round in 1..=plan.rounds {
            for (index, contender) in contenders.iter_mut().enumerate() {
                let name = contender.name;
                let label = format!("{}, {round_trip_ms} ms, round {round}, {name}", layout.name());
                let figures = run_round(index, contender, round_trip).context(label.clone())?;
                eprintln!("{label}: {figures:.2?}");
                for (measure, figure) in figures {
                    let by_server = setting.figures.entry(measure).or_default();
                    by_server.entry(name.to_owned()).or_default().push(figure);
                }
            }
        }
        settings.insert(0, setting);
    }
    Ok(settings)
}

/// The ensemble of one server, and its clients.
struct Contender {
    name: &'static str,
    layout: Layout,
    servers: Servers,
    /// The index of the leader.
    leader: u8,
    /// The client address of one server in each zone. The leader is first.
    addresses: [SocketAddr; ZONES as usize],
    sessions: Sessions,
}

impl Contender {
    fn start(kind: &Kind, layout: Layout, directory: &Path, warm_up: Duration) -> Result<Self> {
        let memory_bytes = u64::from(MEMORY_MIB) << 20;
        let options = Options {
            has_network: true,
            heap_mib: Some(MEMORY_MIB),
            lines: format!(
                "maxSessionTimeout={SESSION_TIMEOUT_MS}\nzab.memoryBytes={memory_bytes}\n"
            ),
            ..Options::default()
        };
        let servers = Servers::start(kind, layout.voters(), directory, &options)?;
        // The load also creates the znodes of the later loads.
        let duration = if kind.is_java() { warm_up } else { Duration::ZERO };
        let workload = plan::warm_up().workload(duration.max(Duration::from_millis(100)));
        let target = servers.target();
        load::run(&workload, &target)?;
        let leader = servers.leader()?;
        let addresses =
            std::array::from_fn(|zone| target.servers[(leader + zone) % target.servers.len()]);
        let sessions = Sessions::open(addresses)?;
        let leader = u8::try_from(leader)?;
        Ok(Self { name: kind.name(), layout, servers, leader, addresses, sessions })
    }

    fn set_delay(&self, delay: Duration) -> Result<()> {
        let network = self.servers.network.as_ref().context("the ensemble has no forwarders")?;
        network.delay_between_zones(delay, |id| self.layout.zone_of(id, self.leader + 1));
        Ok(())
    }

    fn ensure_same_leader(&self) -> Result<()> {
        ensure!(self.servers.leader()? == usize::from(self.leader), "the leader has changed");
        Ok(())
    }

    /// Returns one server in each zone.
    fn target(&self) -> Target {
        Target { servers: self.addresses.into(), ..self.servers.target() }
    }

    /// Repeats the request of each latency row for `duration`.
    fn latencies_ms(&mut self, duration: Duration) -> Result<Vec<(Measure, f64)>> {
        let target = Target { read_back: false, ..self.target() };
        let sessions = &mut self.sessions;
        let mut figures = vec![
            (Measure::FollowerWrite, sessions.follower.write_ms(duration)?),
            (Measure::FollowerSync, sessions.follower.sync_and_read_ms(duration)?),
            (Measure::Lock, sessions.follower.lock_ms(duration)?),
            (Measure::Session, sessions.follower.new_session_ms(duration)?),
            (Measure::WatchEvent, sessions.watch_event_ms(duration)?),
            (Measure::LeaderWrite, sessions.leader.write_ms(duration)?),
            (Measure::LeaderSync, sessions.leader.sync_and_read_ms(duration)?),
        ];
        figures.extend(beside_other_writes(&target, || {
            Ok([
                (Measure::FollowerWriteBesideWrites, sessions.follower.write_ms(duration)?),
                (Measure::FollowerSyncBesideWrites, sessions.follower.sync_and_read_ms(duration)?),
            ])
        })?);
        Ok(figures)
    }

    /// Returns the large writes per second of one connection to a follower.
    fn large_writes(&self, duration: Duration) -> Result<f64> {
        let workload = Workload {
            value_bytes: 100_000,
            warm_up: duration / 4,
            ..writes(1, Pace::Outstanding(LARGE_WRITES_IN_FLIGHT), duration)
        };
        let target = Target { servers: vec![self.addresses[1]], ..self.target() };
        let outcome = load::run_on_existing_keys(&workload, &target)?;
        // A server that stalls for this short run, and then answers everything, has a rate of 0.
        rate(&Outcome { operations: outcome.operations.max(1), ..outcome })
    }
}

fn writes(sessions: usize, pace: Pace, measured: Duration) -> Workload {
    Workload {
        mix: Mix::only(Operation::Set),
        sessions,
        pace,
        value_bytes: VALUE_BYTES,
        keys: LARGE_KEYS,
        paths: PathShape::Short,
        warm_up: Duration::ZERO,
        measured,
    }
}

fn rate(outcome: &Outcome) -> Result<f64> {
    match outcome.failure() {
        Some(failure) => bail!(failure),
        None => Ok(outcome.rate),
    }
}

/// Calls `measure` while a session on each server of `target` makes small writes.
fn beside_other_writes<T>(target: &Target, measure: impl FnOnce() -> Result<T>) -> Result<T> {
    let workload = writes(target.servers.len(), Pace::PerSecond(OTHER_WRITES_RATE), TIMEOUT);
    thread::scope(|scope| {
        // The load reports that it runs, and ends when the receiver is dropped.
        let (running, is_running) = mpsc::channel();
        let is_done = move || running.send(()).is_err();
        let load = scope.spawn(|| load::run_until(&workload, target, is_done));
        let result = is_running.recv_timeout(TIMEOUT).map(|()| measure());
        drop(is_running);
        rate(&load.join().expect("a load does not panic")?).context("the other writes failed")?;
        result?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_put_any_leader_into_a_zone_of_two_and_the_next_members_into_the_others() {
        let zones = |layout: Layout, leader| {
            Vec::from_iter((1..=layout.voters()).map(|id| layout.zone_of(id, leader)))
        };
        assert_eq!(zones(Layout::Three, 3), [1, 2, 0]);
        assert_eq!(zones(Layout::Five, 1), [0, 1, 2, 0, 1]);
        assert_eq!(zones(Layout::Five, 4), [2, 0, 1, 0, 1]);
    }
}
