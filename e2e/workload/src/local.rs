//! The demo without Kubernetes: a rolling restart of three local servers, and then a killed leader,
//! under write load.
//!
//! `zab-server --dev` runs the servers, and starts each one again when it exits.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use testkit::raw_client::exchange;
use testkit::wait::poll_for;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};

use crate::proxied;
use crate::report::Report;
use crate::writes::{Plan, run_spread};

const SERVERS: usize = 3;
/// How long the clients write before and after the restarts, and before and after the kill.
const STEADY_LOAD_TIME: Duration = Duration::from_secs(1);
/// The limit for each step. A step takes a few seconds.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the demo with the binary `server`. Calls `progress` with a message for each step.
/// Returns the report of the rolling restart, and that of the killed leader.
///
/// # Errors
/// Fails if the servers do not start, or a step times out.
pub fn restart_and_kill(server: &Path, progress: &mut dyn FnMut(&str)) -> Result<[Report; 2]> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut terminate = runtime.block_on(async { signal(SignalKind::terminate()) })?;
    progress(&format!("Starting three servers\n$ zab-server --dev --servers {SERVERS} --port 0"));
    let mut ensemble = Ensemble::spawn(server)?;
    // Ctrl-C also reaches the supervisor, but a SIGTERM for this process would leave it running.
    let supervisor = Pid::from_child(&ensemble.supervisor);
    runtime.spawn(async move {
        terminate.recv().await;
        kill_process(supervisor, Signal::TERM)
    });
    let servers = ensemble.wait_for_start()?;
    let (address, _) = runtime.block_on(proxied::start(&servers))?;
    progress(&format!("Starting a proxy, like\n$ zab --server {servers} proxy --listen {address}"));
    let load = Load { runtime: runtime.handle().clone(), routes: [servers, address] };
    thread::spawn(move || runtime.block_on(std::future::pending::<()>()));

    progress("Starting two clients that write continuously, directly and through the proxy");
    let restart = load.during("restart", &mut ensemble, |ensemble| {
        let leader = ensemble.wait_for_leader()?;
        for id in Vec::from_iter(ensemble.servers.keys().copied().filter(|id| *id != leader)) {
            progress(&format!("Restarting server {id}, a follower, with SIGTERM"));
            ensemble.restart(id, Signal::TERM)?;
        }
        progress(&format!("Restarting server {leader}, the leader, with SIGTERM"));
        ensemble.restart(leader, Signal::TERM)
    })?;
    let kill = load.during("kill", &mut ensemble, |ensemble| {
        let leader = ensemble.wait_for_leader()?;
        progress(&format!("Killing server {leader}, the new leader, with SIGKILL"));
        ensemble.restart(leader, Signal::KILL)
    })?;
    progress("All servers are in sync again, and every acknowledged write was read back");
    Ok([restart, kill])
}

/// The same workload twice: directly, and through the proxy.
struct Load {
    runtime: Handle,
    /// The connect strings, in that order.
    routes: [String; 2],
}

impl Load {
    /// Writes while `disturb` runs, and then reads every acknowledged write back.
    fn during(
        &self,
        name: &str,
        ensemble: &mut Ensemble,
        disturb: impl FnOnce(&mut Ensemble) -> Result<()>,
    ) -> Result<Report> {
        let before = ensemble.table()?;
        let (stop, stopped) = tokio::sync::watch::channel(false);
        let writers = [0, 1].map(|route| {
            let plan = Plan {
                servers: self.routes[route].clone(),
                root: format!("/{name}-{route}"),
                sessions: 8,
                writes_per_second: 50,
                session_timeout_ms: 10_000,
            };
            let (runtime, stopped) = (self.runtime.clone(), stopped.clone());
            thread::spawn(move || runtime.block_on(run_spread(plan, stopped)))
        });
        ensemble.keep_running(STEADY_LOAD_TIME)?;
        let start = Instant::now();
        disturb(ensemble)?;
        let took = start.elapsed();
        ensemble.keep_running(STEADY_LOAD_TIME)?;
        stop.send_replace(true);
        let [direct, proxied] = writers.map(|it| it.join().ok().context("the workload panicked"));
        let (outcome, proxied) = (direct??, proxied??);
        Ok(Report { outcome, proxied, before, after: ensemble.table()?, took })
    }
}

/// One server process.
#[derive(Debug)]
struct Server {
    pid: Pid,
    http: SocketAddr,
}

impl Server {
    /// Parses a line such as `Server 1: pid 1234, status page http://127.0.0.1:8080/status-page`.
    fn parse(line: &str) -> Option<(u32, Self)> {
        let (id, rest) = line.strip_prefix("Server ")?.split_once(": pid ")?;
        let (pid, page) = rest.split_once(", status page http://")?;
        let http = page.split('/').next()?.parse().ok()?;
        Some((id.parse().ok()?, Self { pid: Pid::from_raw(pid.parse().ok()?)?, http }))
    }

    fn metrics(&self) -> Result<String> {
        exchange(self.http, "GET /metrics HTTP/1.0\r\n\r\n", Duration::from_secs(2))
    }
}

/// A running `zab-server --dev`. Dropping it stops the servers, which removes their data.
#[derive(Debug)]
struct Ensemble {
    supervisor: Child,
    lines: mpsc::Receiver<String>,
    servers: BTreeMap<u32, Server>,
}

impl Ensemble {
    fn spawn(server: &Path) -> Result<Self> {
        let mut supervisor = Command::new(server)
            .args(["--dev", "--servers", &SERVERS.to_string(), "--port", "0"])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("failed to start {}", server.display()))?;
        let stdout = supervisor.stdout.take().context("standard output is not piped")?;
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            BufReader::new(stdout).lines().map_while(Result::ok).try_for_each(|it| sender.send(it))
        });
        Ok(Self { supervisor, lines, servers: BTreeMap::new() })
    }

    /// Returns the next line of the supervisor, and records the server that it announces.
    fn read_line(&mut self) -> Result<String> {
        let line = self.lines.recv_timeout(TIMEOUT);
        let line = line.context("`zab-server --dev` stopped, or started no server in time")?;
        self.servers.extend(Server::parse(&line));
        Ok(line)
    }

    /// Waits until all servers are announced, and returns the connect string.
    fn wait_for_start(&mut self) -> Result<String> {
        let mut connect_string = None;
        while self.servers.len() < SERVERS {
            if let Some(servers) = self.read_line()?.strip_prefix("Connect string: ") {
                connect_string = Some(servers.to_owned());
            }
        }
        connect_string.context("`zab-server --dev` printed no connect string")
    }

    /// Waits for `duration`, and fails if the supervisor has exited by then.
    fn keep_running(&mut self, duration: Duration) -> Result<()> {
        thread::sleep(duration);
        ensure!(self.supervisor.try_wait()?.is_none(), "`zab-server --dev` stopped");
        Ok(())
    }

    /// Waits until all servers serve and are in sync with a leader, and returns the leader's id.
    fn wait_for_leader(&mut self) -> Result<u32> {
        let leader = poll_for(TIMEOUT, "all servers to be in sync with a leader", || {
            if self.supervisor.try_wait()?.is_some() {
                return Ok(Some(None));
            }
            let mut leader = None;
            for (id, server) in &self.servers {
                let metrics = server.metrics()?;
                ensure!(metrics.contains("\nzab_serving 1\n"), "server {id} is not serving");
                let synced = metrics
                    .lines()
                    .filter(|line| line.starts_with("zab_voter_synced{") && line.ends_with(" 1"));
                if synced.count() == SERVERS {
                    leader = Some(*id);
                }
            }
            Ok(leader.map(Some))
        })?;
        leader.context("`zab-server --dev` stopped")
    }

    /// Sends `signal` to a server, and waits until its successor is in sync.
    fn restart(&mut self, id: u32, signal: Signal) -> Result<()> {
        let pid = self.servers[&id].pid;
        kill_process(pid, signal).with_context(|| format!("failed to signal server {id}"))?;
        while self.servers[&id].pid == pid {
            self.read_line()?;
        }
        self.wait_for_leader().map(drop)
    }

    /// Returns a table with the role and the process of each server.
    fn table(&mut self) -> Result<String> {
        let leader = self.wait_for_leader()?;
        let rows = self.servers.iter().map(|(id, server)| {
            let role = if *id == leader { "leader" } else { "follower" };
            format!("{id:<9}{role:<11}{}\n", server.pid.as_raw_nonzero())
        });
        Ok(format!("SERVER   ROLE       PID\n{}", rows.collect::<String>()))
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        // The pid of a supervisor that has exited may belong to another process.
        if matches!(self.supervisor.try_wait(), Ok(None)) {
            let _ = kill_process(Pid::from_child(&self.supervisor), Signal::TERM);
            let _ = self.supervisor.wait();
        }
    }
}
