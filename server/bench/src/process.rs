//! Starts the servers under test on loopback: zab-server or Apache ZooKeeper.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use e2e::local::ensemble::{Ensemble, PeerRouting};
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::{Program, Server};
use e2e::scratch::free_port;
use testkit::raw_client::RawClient;

use crate::delay::Network;
use crate::load::Target;
use crate::secure::{self, SecurePorts};

/// The JVM options of the tuned Apache ZooKeeper: the collector with the least overhead, the batch
/// sizes that its documentation recommends for mixed loads, and no digests.
pub const TUNING: [&str; 4] = [
    "-XX:+UseParallelGC",
    "-Dzookeeper.commitProcessor.maxReadBatchSize=200",
    "-Dzookeeper.commitProcessor.maxCommitBatchSize=200",
    "-Dzookeeper.digest.enabled=false",
];

/// The settings of all servers. The timers are those of Apache ZooKeeper's `zoo_sample.cfg`.
pub const CONFIGURATION: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=5\nmaxClientCnxns=0\n";

/// The timers with which the tuned Apache ZooKeeper detects a failure in 500 ms, as zab-server
/// does. The limits of a synchronization and of a session keep their durations.
pub const SHORT_TIMERS: [(&str, &str); 4] =
    [("tickTime", "250"), ("syncLimit", "2"), ("initLimit", "80"), ("maxSessionTimeout", "40000")];

/// The session timeout of the readiness check, in milliseconds.
const TIMEOUT_MS: i32 = 10_000;

/// A server implementation and its configuration.
#[derive(Clone, Debug)]
pub enum Kind {
    /// The zab-server binary at this path.
    Zab(PathBuf),
    /// An earlier build of zab-server, against which a change is measured.
    Baseline(PathBuf),
    /// Apache ZooKeeper.
    Java {
        /// Whether to apply the recommended performance settings.
        tuned: bool,
    },
}

impl Kind {
    /// Returns the name in reports.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Zab(_) => "zab",
            Self::Baseline(_) => "baseline",
            Self::Java { tuned: false } => "Java",
            Self::Java { tuned: true } => "Java tuned",
        }
    }

    /// Whether the server runs on a JVM.
    #[must_use]
    pub fn is_java(&self) -> bool {
        matches!(self, Self::Java { .. })
    }

    /// Whether the server is Apache ZooKeeper with tuned settings.
    #[must_use]
    pub fn is_tuned(&self) -> bool {
        matches!(self, Self::Java { tuned: true })
    }

    /// Returns the executable. A JVM's heap starts at the first size and may grow to the second.
    #[must_use]
    pub fn program(&self, (initial_heap_mib, heap_mib): (u32, u32)) -> Program {
        match self {
            Self::Zab(binary) | Self::Baseline(binary) => Program::Zab(binary.clone()),
            Self::Java { tuned } => {
                let mut options =
                    vec![format!("-Xms{initial_heap_mib}m"), format!("-Xmx{heap_mib}m")];
                let settings: &[&str] = if *tuned { &TUNING } else { &["-XX:+UseG1GC"] };
                options.extend(settings.iter().map(|&option| option.to_owned()));
                Program::Java(options)
            }
        }
    }
}

/// How the load is sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Transport {
    /// Without encryption.
    #[default]
    Plaintext,
    /// With mutual TLS.
    Tls,
}

/// How servers are started.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// How the load is sent.
    pub transport: Transport,
    /// Whether the servers use TLS among themselves.
    pub has_quorum_tls: bool,
    /// The curve of the certificates, with TLS.
    pub curve: testkit::pki::Curve,
    /// A command that wraps each server, such as `taskset -c 0`.
    pub prefix: Vec<String>,
    /// The heap of each JVM, if it is not 1 GiB for one server and 512 MiB for each of three.
    pub heap_mib: Option<u32>,
    /// Additional lines for `zoo.cfg`.
    pub lines: String,
    /// Whether the servers get [`SHORT_TIMERS`].
    pub has_short_timers: bool,
    /// Whether the servers connect to each other through a [`Network`].
    pub has_network: bool,
}

/// Running servers. Dropping this kills them.
#[derive(Debug)]
pub struct Servers {
    pub(crate) ensemble: Ensemble,
    pub(crate) network: Option<Network>,
    secure: Option<SecurePorts>,
}

impl Servers {
    /// Starts `count` servers with empty data directories under `directory`, and waits until all of
    /// them serve.
    pub fn start(kind: &Kind, count: u8, directory: &Path, options: &Options) -> Result<Self> {
        delete_directory(directory)?;
        let heap_mib = options.heap_mib.unwrap_or(if count == 1 { 1024 } else { 512 });
        let program = kind.program((heap_mib, heap_mib));
        let routing = if count == 1 { PeerRouting::Standalone } else { PeerRouting::Direct };
        let kinds = vec![if kind.is_java() { Java } else { Zab }; count.into()];
        let zoo_cfg = format!("{CONFIGURATION}{}", options.lines);
        let mut ensemble = Ensemble::in_directory(directory, &kinds, &zoo_cfg, routing)?;
        ensemble.prefix.clone_from(&options.prefix);
        if options.has_short_timers {
            let ids = Vec::from_iter(ensemble.ids());
            SHORT_TIMERS.iter().for_each(|(key, value)| ensemble.set(&ids, key, value));
        }
        if options.has_quorum_tls {
            let lines = secure::quorum_lines(directory)?;
            ensemble.ids().for_each(|id| ensemble.add_lines(id, &lines));
        }
        let mut secure = None;
        if options.transport == Transport::Tls {
            let (mut lines, config) = secure::issue_certificates(directory, options.curve)?;
            if kind.is_tuned() {
                lines += &secure::boringssl_lines()?;
            }
            let servers = Vec::from_iter(ensemble.ids().map(|id| {
                let port = free_port();
                ensemble.add_lines(id, &format!("{lines}secureClientPort={port}\n"));
                ([127, 0, 0, 1], port).into()
            }));
            secure = Some(SecurePorts { servers, config });
        }
        let network = options.has_network.then(|| Network::start(&ensemble)).transpose()?;
        for id in ensemble.ids() {
            let member_list = match &network {
                Some(network) => network.member_list(&ensemble, id),
                None => ensemble.member_list(id),
            };
            ensemble.launch(id, &program, &member_list)?;
        }
        for id in ensemble.ids() {
            let server = ensemble.running_mut(id)?;
            let address = server.client_address();
            server.wait_until("the server is serving", || {
                let client = RawClient::connect_if_serving(address, TIMEOUT_MS);
                client.and_then(RawClient::close).is_ok()
            })?;
        }
        Ok(Self { ensemble, network, secure })
    }

    /// Returns the servers as the target of a load whose writes are read back.
    #[must_use]
    pub fn target(&self) -> Target {
        Target {
            servers: self.members().into_iter().map(Server::client_address).collect(),
            secure: self.secure.clone(),
            processes: self.members().into_iter().map(Server::process_id).collect(),
            read_back: true,
            ..Target::default()
        }
    }

    /// Returns the servers. A server's id is its index plus one.
    #[must_use]
    pub fn members(&self) -> Vec<&Server> {
        self.ensemble.ids().flat_map(|id| self.ensemble.running(id)).collect()
    }

    /// Returns the index of the leader.
    pub fn leader(&self) -> Result<usize> {
        let leads = |server: &Server| server.mode().as_deref() == Some("leader");
        self.members().into_iter().position(leads).context("no server is the leader")
    }
}

/// Deletes `directory` if it exists.
pub fn delete_directory(directory: &Path) -> Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)
            .with_context(|| format!("failed to delete {}", directory.display()))?;
        // Freeing the blocks can stall the disk, which must not happen during a measurement.
        rustix::fs::syncfs(fs::File::open(directory.with_file_name("."))?)?;
    }
    Ok(())
}
