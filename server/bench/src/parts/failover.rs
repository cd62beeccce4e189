//! Measures what applications notice when a server of an ensemble fails or stalls.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use e2e::local::links::Link;
use e2e::local::proxy::LocalProxy;
use e2e::local::server::{Server, TIMEOUT};
use e2e::local::stall::{self, Stall};
use e2e::wait::poll_for;
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};

use super::real_clients::{Library, Noticed, Writers};
use super::stability::epoch;
use super::tool::Unavailable;
use crate::process::{Kind, Options, Servers};

/// How long the clients write before the first trial's fault.
const BEFORE_FAULT: Duration = Duration::from_secs(2);

/// Each trial's fault comes this much later, so that it meets another phase of the heartbeats.
const PHASE_STEP: Duration = Duration::from_millis(37);

/// How long the clients write after a lasting fault, before anything else uses the CPUs.
const AFTER_FAULT: Duration = Duration::from_secs(1);

/// How long the clients write after a fault has ended, so that the delayed writes complete.
const AFTER_RECOVERY: Duration = Duration::from_secs(2);

/// How long the leader's disk stalls. It exceeds `syncLimit`.
const LONG_STALL: Duration = Duration::from_secs(12);

/// Each disk stalls once in each round of this length.
const ROUND_MS: u64 = 10_000;
const ROUNDS: u64 = 15;

const FREEZES: usize = 4;
const FREEZE: Duration = Duration::from_millis(1500);
const BETWEEN_FREEZES: Duration = Duration::from_millis(2500);

/// A fault of an ensemble.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "camelCase")]
pub enum Fault {
    /// The leader gets SIGTERM.
    Stopped,
    /// The leader gets SIGKILL.
    Killed,
    /// The leader gets SIGSTOP.
    Hung,
    /// The leader's peer traffic is withheld without an error, in both directions.
    CutOff,
    /// The leader is frozen four times for 1.5 s.
    Freezes,
    /// The syncs of each server block for 1 to 3 s in every 10 s, for 150 s.
    ShortStalls,
    /// The leader's syncs block for 12 s.
    #[value(alias = "own-disk-stalled")]
    DiskStalled,
    /// The leader gets SIGKILL, and the clients use `zab proxy`.
    KilledBehindProxy,
    /// The leader gets SIGSTOP, and the clients use `zab proxy`.
    HungBehindProxy,
}

impl Fault {
    /// Returns the name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Stopped => "Leader stopped",
            Self::Killed => "Leader killed",
            Self::Hung => "Leader hung",
            Self::CutOff => "Leader cut off",
            Self::Freezes => "Leader frozen",
            Self::ShortStalls => "Short disk stalls",
            Self::DiskStalled => "Long disk stall",
            Self::KilledBehindProxy => "Leader killed, proxy",
            Self::HungBehindProxy => "Leader hung, proxy",
        }
    }

    /// Returns what happens, for the report.
    #[must_use]
    pub fn description(self) -> &'static str {
        match self {
            Self::Stopped => "it gets SIGTERM, on which zab-server transfers its leadership",
            Self::Killed => "it gets SIGKILL",
            Self::Hung => "it gets SIGSTOP, and never continues",
            Self::CutOff => "relays silently withhold its peer traffic",
            Self::Freezes => "it is suspended four times for 1.5 s",
            Self::ShortStalls => "each server's syncs block for 1 to 3 s in every 10 s, for 150 s",
            Self::DiskStalled => "the leader's syncs block for 12 s",
            Self::KilledBehindProxy => {
                "all clients use [the proxy](proxy.md#crashes), and those of the leader count too"
            }
            Self::HungBehindProxy => {
                "the same with SIGSTOP. A session whose write it interrupts waits for its timeout"
            }
        }
    }

    /// Whether Apache ZooKeeper's reaction depends on `syncLimit`. It notices a closed connection
    /// at once, and its leader commits without its own disk.
    #[must_use]
    pub fn depends_on_timers(self) -> bool {
        !matches!(self, Self::Stopped | Self::Killed | Self::DiskStalled)
    }

    /// Whether the clients use `zab proxy`, which hides no fault of Apache ZooKeeper.
    #[must_use]
    pub fn has_proxy(self) -> bool {
        matches!(self, Self::KilledBehindProxy | Self::HungBehindProxy)
    }

    /// Whether the leader does not come back.
    fn is_lasting(self) -> bool {
        self.has_proxy() || matches!(self, Self::Stopped | Self::Killed | Self::Hung | Self::CutOff)
    }
}

/// The result of one fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Trial {
    /// The number of epochs that began.
    pub elections: i64,
    /// What the clients of each library noticed.
    pub clients: BTreeMap<Library, Noticed>,
}

/// Runs `trials` trials of a fault. Each has a new ensemble of three.
pub fn measure(kind: &Kind, directory: &Path, fault: Fault, trials: usize) -> Result<Vec<Trial>> {
    let stalls_disk = matches!(fault, Fault::ShortStalls | Fault::DiskStalled);
    let prefix = if stalls_disk {
        stall::prefix(directory).context(Unavailable("stalling a disk needs a C compiler"))?
    } else {
        Vec::new()
    };
    let (has_links, has_short_timers) = (fault == Fault::CutOff, kind.is_tuned());
    let options = Options { prefix, has_links, has_short_timers, ..Options::default() };
    let mut results = Vec::new();
    for number in 0..u32::try_from(trials)? {
        let servers = Servers::start(kind, 3, &directory.join("ensemble"), &options)?;
        let delay = BEFORE_FAULT + PHASE_STEP * number;
        results.push(trial(kind, &servers, directory, fault, delay)?);
    }
    Ok(results)
}

fn trial(
    kind: &Kind,
    servers: &Servers,
    directory: &Path,
    fault: Fault,
    delay: Duration,
) -> Result<Trial> {
    let (ensemble, members) = (&servers.ensemble, servers.members());
    let first = epoch(members[0].client_address())?;
    let addresses = ensemble.addresses(&[1, 2, 3]);
    let proxy = fault.has_proxy().then(|| LocalProxy::start(&addresses)).transpose()?;
    let connect_string = proxy.as_ref().map_or(addresses, |it| it.address.clone());
    let mut writers = BTreeMap::new();
    for library in Library::ALL {
        writers.insert(library, Writers::start(library, &connect_string, ensemble.directory())?);
    }
    sleep(delay);
    // With short timers, the start of the clients can slow new JVMs enough for an election.
    let (before, leader) = poll_for(TIMEOUT, "a leader", || {
        Ok(Some((epoch(members[0].client_address())?, members[servers.leader()?])))
    })?;
    ensure!(before == first || kind.is_tuned(), "the ensemble lost its leader before the fault");
    let is_disconnecting = fault.is_lasting() && !fault.has_proxy();
    let excluded = if is_disconnecting { sessions_of(leader)? } else { BTreeSet::new() };
    writers.values_mut().for_each(|it| it.begin(&excluded));

    inject(fault, servers, directory)?;
    sleep(if fault.is_lasting() { AFTER_FAULT } else { AFTER_RECOVERY });

    let mut trial = Trial { elections: 0, clients: BTreeMap::new() };
    let awaited = before + i64::from(fault.is_lasting());
    for (library, mut writers) in writers {
        let (noticed, epoch) = poll_for(TIMEOUT, "all sessions to write again", || {
            let (noticed, epoch) = writers.noticed()?;
            Ok(epoch.filter(|&epoch| epoch >= awaited).map(|epoch| (noticed, epoch)))
        })?;
        trial.elections = trial.elections.max(epoch - before);
        trial.clients.insert(library, noticed);
    }
    Ok(trial)
}

/// Returns the sessions that are connected to `server`.
fn sessions_of(server: &Server) -> Result<BTreeSet<i64>> {
    let connections = server.four_letter_word("cons")?;
    let fields = connections.split(',').filter_map(|field| field.strip_prefix("sid=0x"));
    fields.map(|id| Ok(u64::from_str_radix(id, 16)?.cast_signed())).collect()
}

/// Causes `fault`. If it is not lasting, this returns when it has ended.
fn inject(fault: Fault, servers: &Servers, directory: &Path) -> Result<()> {
    let (members, leader) = (servers.members(), servers.leader()?);
    let process = Pid::from_raw(members[leader].process_id().try_into()?).context("no process")?;
    match fault {
        Fault::Stopped => kill_process(process, Signal::TERM)?,
        Fault::Killed | Fault::KilledBehindProxy => kill_process(process, Signal::KILL)?,
        Fault::Hung | Fault::HungBehindProxy => kill_process(process, Signal::STOP)?,
        Fault::CutOff => {
            servers.ensemble.links().set_between(&[u8::try_from(leader + 1)?], Link::Silent);
        }
        Fault::Freezes => {
            for _ in 0..FREEZES {
                let leader = members[poll_for(TIMEOUT, "a leader", || servers.leader().map(Some))?];
                leader.pause()?;
                sleep(FREEZE);
                leader.resume()?;
                sleep(BETWEEN_FREEZES);
            }
        }
        Fault::ShortStalls => std::thread::scope(|scope| {
            let stalls =
                |(disk, server)| scope.spawn(move || stall_in_each_round(disk, directory, server));
            let threads = Vec::from_iter((0..).zip(members.iter().copied()).map(stalls));
            threads.into_iter().try_for_each(|it| it.join().expect("a stall does not panic"))
        })?,
        Fault::DiskStalled => ensure!(stall(directory, members[leader], LONG_STALL)?, NO_SYNC),
    }
    Ok(())
}

const NO_SYNC: &str = "no sync was blocked; expected a server that is linked dynamically";

/// Stalls a disk on a fixed schedule, in which the stalls of two disks sometimes overlap.
fn stall_in_each_round(disk: u64, directory: &Path, server: &Server) -> Result<()> {
    let mut has_blocked = false;
    for round in 0..ROUNDS {
        let start = (round * 2900 + disk * 3700 + round * round * disk * 1300) % 7000;
        let length = 1000 + (round * 700 + disk * 1100) % 2001;
        sleep(Duration::from_millis(start));
        has_blocked |= stall(directory, server, Duration::from_millis(length))?;
        sleep(Duration::from_millis(ROUND_MS - start - length));
    }
    ensure!(has_blocked, NO_SYNC);
    Ok(())
}

/// Blocks the syncs of `server`. Returns whether it attempted one.
fn stall(directory: &Path, server: &Server, duration: Duration) -> Result<bool> {
    let stall = Stall::begin(directory, server)?;
    sleep(duration);
    stall.end()
}
