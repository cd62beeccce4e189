//! Measures what applications notice when a server of an ensemble fails or freezes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::local::proxy::LocalProxy;
use e2e::local::server::{Server, TIMEOUT};
use e2e::wait::poll_for;
use jute::request::SetDataRequest;
use jute::response::StatResponse;
use jute::{Decode as _, OpCode};
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use testkit::raw_client::RawClient;

use super::real_clients::{Library, Noticed, Writers};
use crate::process::{Kind, Options, Servers};

/// How long the clients write before the first trial's fault.
const BEFORE_FAULT: Duration = Duration::from_secs(2);

/// Each trial's fault comes this much later, so that it meets another phase of the heartbeats.
const PHASE_STEP: Duration = Duration::from_millis(37);

/// How long the clients write after a lasting fault, before anything else uses the CPUs.
const AFTER_FAULT: Duration = Duration::from_secs(1);

/// How long the clients write after a fault has ended, so that the delayed writes complete.
const AFTER_RECOVERY: Duration = Duration::from_secs(2);

const SESSION_TIMEOUT_MS: i32 = 30_000;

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
    /// The leader is frozen four times for 1.5 s.
    Freezes,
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
            Self::Freezes => "Leader frozen",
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
            Self::Freezes => {
                "it is suspended four times for 1.5 s. zab-server replaces it the first time, and \
                 then [raises its timeout](internals/consensus.md#heartbeats), so that all clients \
                 wait for the later freezes to end"
            }
            Self::KilledBehindProxy => {
                "all clients use [the proxy](proxy.md#crashes), and those of the leader count too"
            }
            Self::HungBehindProxy => {
                "the same with SIGSTOP. A session whose write it interrupts waits for its timeout"
            }
        }
    }

    /// Whether Apache ZooKeeper's reaction depends on `syncLimit`. It notices a closed connection
    /// at once.
    #[must_use]
    pub fn depends_on_timers(self) -> bool {
        !matches!(self, Self::Stopped | Self::Killed)
    }

    /// Whether the clients use `zab proxy`, which hides no fault of Apache ZooKeeper.
    #[must_use]
    pub fn has_proxy(self) -> bool {
        matches!(self, Self::KilledBehindProxy | Self::HungBehindProxy)
    }

    /// Whether the leader does not come back.
    fn is_lasting(self) -> bool {
        self.signal().is_some()
    }

    /// Returns the signal that causes a lasting fault.
    fn signal(self) -> Option<Signal> {
        match self {
            Self::Stopped => Some(Signal::TERM),
            Self::Killed | Self::KilledBehindProxy => Some(Signal::KILL),
            Self::Hung | Self::HungBehindProxy => Some(Signal::STOP),
            Self::Freezes => None,
        }
    }
}

/// The result of one fault.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Trial {
    /// The number of epochs that began.
    pub elections: i64,
    /// What the clients of each library noticed.
    pub clients: BTreeMap<Library, Noticed>,
    /// For freezes, the longest write of a session that was not connected to the frozen server.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub other_pauses_ms: BTreeMap<Library, f64>,
}

/// Runs `trials` trials of a fault. Each has a new ensemble of three.
pub fn measure(kind: &Kind, directory: &Path, fault: Fault, trials: usize) -> Result<Vec<Trial>> {
    let options = Options { has_short_timers: kind.is_tuned(), ..Options::default() };
    let mut results = Vec::new();
    for number in 0..u32::try_from(trials)? {
        let servers = Servers::start(kind, 3, &directory.join("ensemble"), &options)?;
        let delay = BEFORE_FAULT + PHASE_STEP * number;
        results.push(trial(kind, &servers, fault, delay)?);
    }
    Ok(results)
}

fn trial(kind: &Kind, servers: &Servers, fault: Fault, delay: Duration) -> Result<Trial> {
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

    let mut trial = Trial::default();
    if let Some(signal) = fault.signal() {
        leader.signal(signal)?;
        sleep(AFTER_FAULT);
    } else {
        trial.other_pauses_ms = freeze_leaders(servers, &writers)?;
        sleep(AFTER_RECOVERY);
    }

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

/// Freezes the current leader several times. Returns the longest write of the sessions that were
/// connected to another server when a freeze began.
fn freeze_leaders(
    servers: &Servers,
    writers: &BTreeMap<Library, Writers>,
) -> Result<BTreeMap<Library, f64>> {
    let members = servers.members();
    let mut pauses_ms = BTreeMap::new();
    for _ in 0..FREEZES {
        let leader = members[poll_for(TIMEOUT, "a leader", || servers.leader().map(Some))?];
        let frozen_sessions = sessions_of(leader)?;
        let positions = Vec::from_iter(writers.values().map(Writers::position));
        leader.pause()?;
        sleep(FREEZE);
        leader.resume()?;
        sleep(BETWEEN_FREEZES);
        for ((library, writers), position) in writers.iter().zip(positions) {
            let longest_ms = pauses_ms.entry(*library).or_default();
            *longest_ms = writers.pause_ms_since(position, &frozen_sessions).max(*longest_ms);
        }
    }
    Ok(pauses_ms)
}

/// Returns the epoch of a new write.
fn epoch(address: SocketAddr) -> Result<i64> {
    poll_for(TIMEOUT, "a write", || {
        let request = SetDataRequest { path: "/".into(), data: None, version: -1 };
        let mut client = RawClient::connect(address, SESSION_TIMEOUT_MS)?;
        let body = client.call(OpCode::SetData, &request)?.expect_ok(|| "set /".to_owned())?;
        client.close()?;
        Ok(Some(StatResponse::decode_all(&body)?.stat.mzxid >> 32))
    })
}
