//! Clients that use only the outside addresses of the servers.

use std::fs::{self, File};
use std::net::TcpStream;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::{Client, Config, Options, Tls, Watch};
use e2e::commands::Kubectl;
use e2e::local::clients::Clients;
use e2e::scratch::Scratch;
use e2e::trust_file::TrustFile;
use e2e::workload::{Plan, run_trusting};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use testkit::background::Background;

use super::site::Place;
use crate::common::{NAME, entry};

/// The CA of an ensemble.
pub(super) struct Outsider(String);

impl Outsider {
    pub(super) fn trusting(kubectl: &Kubectl) -> Result<Self> {
        entry(kubectl, &format!("{NAME}-ca"), "ca.crt").map(Self)
    }

    fn connect(&self, clients: &Clients, servers: &str) -> Result<Client> {
        let options = Options::new().tls(Tls::trusting(self.0.as_bytes())?);
        Ok(clients.wait(Client::connect_with(Config::new(servers), options))?.0)
    }

    /// Returns the text of `/zookeeper/config`.
    pub(super) fn members(&self, servers: &str) -> Result<String> {
        let clients = Clients::new()?;
        let client = self.connect(&clients, servers)?;
        let (data, _) = clients.wait(client.get_data("/zookeeper/config", Watch::No))?;
        Ok(String::from_utf8(data.unwrap_or_default().to_vec())?)
    }

    /// Returns the number of znodes below `root`.
    pub(super) fn count(&self, servers: &str, root: &str) -> Result<usize> {
        let clients = Clients::new()?;
        let client = self.connect(&clients, servers)?;
        clients.wait(client.sync(root))?;
        Ok(clients.wait(client.get_children(root, Watch::No))?.len())
    }

    /// Runs `action` while a session writes below `root`, and prints the longest pause. Checks that
    /// neither the session nor an acknowledged write is lost.
    pub(super) fn writing(
        &self,
        servers: &str,
        root: &str,
        action: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let (scratch, background) = (Scratch::new("site-writer")?, Background::new()?);
        let trusted = scratch.path().join("ca.crt");
        fs::write(&trusted, &self.0)?;
        let plan = Plan {
            servers: servers.to_owned(),
            root: root.to_owned(),
            sessions: 1,
            writes_per_second: 10,
            session_timeout_ms: 30_000,
        };
        let (stop, stopped) = tokio::sync::watch::channel(false);
        let writer =
            background.runtime().spawn(run_trusting(plan, TrustFile(Some(trusted)), stopped));
        // A pause is measured only between two writes.
        sleep(Duration::from_secs(3));
        action()?;
        sleep(Duration::from_secs(2));
        stop.send_replace(true);
        let outcome = background.runtime().block_on(writer)??;
        eprintln!("{root}: {outcome:?}");
        ensure!(outcome.lost == 0 && outcome.sessions_lost == 0 && outcome.acknowledged > 20);
        // A write fails with each connection attempt, so an outage shows as many of them.
        ensure!(outcome.unknown < 50, "no server accepted the client for a while");
        Ok(())
    }

    /// Prints the latency of 200 consecutive writes of a client on the node of `place`.
    pub(super) fn print_latency(&self, place: Place, server: &str) -> Result<()> {
        let networks = Path::new(&std::env::var("KUBECONFIG")?).with_file_name("net");
        let network = File::open(networks.join(place.zone))?;
        let measure = || -> Result<Vec<Duration>> {
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
            let clients = Clients::new()?;
            let client = self.connect(&clients, server)?;
            let write = |_| {
                let start = Instant::now();
                clients.wait(client.set_data("/upgrade", &[0; 100], -1)).map(|_| start.elapsed())
            };
            (0..200).map(write).collect()
        };
        let mut times = scope(|threads| threads.spawn(measure).join().unwrap())?;
        times.sort();
        eprintln!("writes from site {}: median {:?}, p99 {:?}", place.name, times[100], times[198]);
        Ok(())
    }
}

/// Returns the largest number of `servers` that refused connections at once while `action` ran.
pub(super) fn most_down_during(
    servers: &[String],
    action: impl FnOnce() -> Result<()>,
) -> Result<usize> {
    let is_done = AtomicBool::new(false);
    let is_down = |server: &&String| {
        TcpStream::connect_timeout(&server.parse().unwrap(), Duration::from_secs(1)).is_err()
    };
    scope(|threads| {
        let observer = threads.spawn(|| {
            let mut most = 0;
            while !is_done.load(Ordering::Relaxed) {
                most = most.max(servers.iter().filter(is_down).count());
                sleep(Duration::from_millis(200));
            }
            most
        });
        let result = action();
        is_done.store(true, Ordering::Relaxed);
        result.map(|()| observer.join().unwrap())
    })
}
