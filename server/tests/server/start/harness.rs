//! The test harness: runs servers as processes, on free ports or in a private network namespace.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::path::Path;
use std::process::{Command, ExitStatus};

use testkit::launcher::write_id;
pub(crate) use testkit::namespace::enter_network_namespace;
use testkit::namespace::is_in_namespace;
pub(crate) use testkit::process::TIMEOUT as WAIT_TIMEOUT;
use testkit::process::{self, Process};
use testkit::raw_client;
pub(crate) use testkit::wait::block_on;
use testkit::wait::poll_for;

pub(crate) use crate::server::SERVER;

/// Turns off the ports 7000 and 8080, which another test or program may have. Later lines of a
/// `zoo.cfg` override these.
pub(crate) const NO_DEFAULT_PORTS: &str = "metricsProvider.httpPort=0\nadmin.enableServer=false\n\
    metricsProvider.httpHost=127.0.0.1\n";

/// Returns `fixed` in a namespace. Elsewhere it returns a free port, which is the same in every
/// call from this thread. Each test has a thread of its own.
fn port(fixed: u64) -> u16 {
    thread_local!(static PORTS: RefCell<BTreeMap<u64, u16>> = RefCell::default());
    if is_in_namespace() {
        return fixed.try_into().unwrap();
    }
    let allocate = || testkit::free_port(Ipv4Addr::LOCALHOST);
    PORTS.with_borrow_mut(|ports| *ports.entry(fixed).or_insert_with(allocate))
}

pub(crate) fn client_port(id: u64) -> u16 {
    port(2180 + id)
}

pub(crate) fn quorum_port(id: u64) -> u16 {
    port(2280 + id)
}

pub(crate) fn election_port(id: u64) -> u16 {
    port(2380 + id)
}

pub(crate) fn http_port(id: u64) -> u16 {
    port(7000 + id)
}

pub(crate) fn client_address(id: u64) -> String {
    format!("127.0.0.1:{}", client_port(id))
}

pub(crate) fn http_address(id: u64) -> String {
    format!("127.0.0.1:{}", http_port(id))
}

/// Returns `host:quorum:election` of server `id`.
pub(crate) fn peer_address(id: u64) -> String {
    format!("127.0.0.1:{}:{}", quorum_port(id), election_port(id))
}

/// Returns the `server.N` line of server `id`.
pub(crate) fn member_line(id: u64) -> String {
    format!("server.{id}={};{}\n", peer_address(id), client_address(id))
}

/// Returns the lines that give server `id` its client port, without a member list.
pub(crate) fn standalone(id: u64) -> String {
    format!("clientPort={}\nclientPortAddress=127.0.0.1\n", client_port(id))
}

/// A server process, which is killed on drop.
pub(crate) struct Server {
    pub(crate) process: Process,
}

impl Server {
    /// Starts a server with the data directory `home/name`. Writes `id` to `myid`.
    pub(crate) fn start(home: &Path, name: &str, id: Option<u64>, zoo_cfg: &str) -> Self {
        let directory = home.join(name);
        fs::create_dir_all(&directory).unwrap();
        if let Some(id) = id {
            write_id(&directory, id).unwrap();
        }
        let file = home.join(format!("{name}.cfg"));
        let ports = if is_in_namespace() { "" } else { NO_DEFAULT_PORTS };
        let own = format!("dataDir={}\npreAllocSize=1024\n{ports}", directory.display());
        fs::write(&file, own + &process::large_host(zoo_cfg) + zoo_cfg).unwrap();
        let mut command = process::command(SERVER);
        command.arg(file);
        Self::with_new_log(command, &home.join(format!("{name}.log")))
    }

    /// Starts `binary` in `directory`, with the `zoo.cfg` that is there.
    pub(crate) fn start_in(binary: &Path, directory: &Path, variables: &[(&str, &str)]) -> Self {
        let mut command = process::command(binary);
        command.arg("zoo.cfg").current_dir(directory).env_clear().envs(variables.iter().copied());
        Self::with_new_log(command, &directory.join("server.log"))
    }

    fn with_new_log(command: Command, log: &Path) -> Self {
        fs::write(log, "").unwrap();
        Self { process: Process::start(command, log).unwrap() }
    }

    pub(crate) fn log(&self) -> String {
        self.process.log()
    }

    pub(crate) fn wait_for_line(&self, words: &[&str]) {
        self.process.wait_for_line(words).unwrap();
    }

    pub(crate) fn wait_for_exit(&mut self) -> ExitStatus {
        self.process.wait_for_exit(WAIT_TIMEOUT).unwrap()
    }

    pub(crate) fn wait_until_serving(&mut self, address: &str) {
        self.process.wait_until_serving(resolve(address)).unwrap();
    }
}

fn resolve(address: &str) -> SocketAddr {
    address.to_socket_addrs().unwrap().next().unwrap()
}

/// Sends `words` to `address` and returns the whole response, or `None` on any error.
pub(crate) fn exchange(address: &str, words: &str) -> Option<String> {
    raw_client::exchange(resolve(address), words, WAIT_TIMEOUT).ok()
}

pub(crate) fn http_get(address: &str, path: &str) -> Option<String> {
    raw_client::http_get(resolve(address), path).ok()
}

/// Returns the configuration of three servers on one host.
pub(crate) fn three_members(host: &str, client_host: &str) -> String {
    let mut lines = "tickTime=500\ninitLimit=20\nsyncLimit=10\n".to_owned();
    for id in 1..=3 {
        let (quorum, election) = (quorum_port(id), election_port(id));
        writeln!(lines, "server.{id}={host}:{quorum}:{election};{client_host}{}", client_port(id))
            .unwrap();
    }
    lines
}

/// Returns the first text in backticks that begins with `start`.
#[track_caller]
pub(crate) fn quoted<'a>(message: &'a str, start: &str) -> &'a str {
    message.split('`').find(|it| it.starts_with(start)).expect(message)
}

pub(crate) fn start_three(home: &Path, lines: impl Fn(u64) -> String) -> Vec<Server> {
    (1..=3).map(|id| Server::start(home, &format!("{id}"), Some(id), &lines(id))).collect()
}

/// Returns the configuration of server `id` in a loopback ensemble of three, with its HTTP port.
pub(crate) fn three_members_with_http(id: u64) -> String {
    three_members("127.0.0.1", "127.0.0.1:")
        + &format!("metricsProvider.httpPort={}\n", http_port(id))
}

#[track_caller]
pub(crate) fn wait_for<T>(what: &str, mut find: impl FnMut() -> Option<T>) -> T {
    poll_for(WAIT_TIMEOUT, what, || Ok(find())).unwrap()
}

/// Returns the `/status` document of server `id`.
pub(crate) fn status(id: u64) -> Option<serde_json::Value> {
    status_at(&http_address(id))
}

pub(crate) fn status_at(address: &str) -> Option<serde_json::Value> {
    let response = http_get(address, "/status")?;
    serde_json::from_str(response.split("\r\n\r\n").nth(1)?).ok()
}

pub(crate) fn ensemble_id(id: u64) -> Option<String> {
    status(id)?["ensemble_id"].as_str().map(str::to_owned)
}

pub(crate) fn wait_for_ensemble_id(id: u64) -> String {
    wait_for("the ensemble id", || ensemble_id(id))
}

/// Waits until server `id` is serving, and opens a session on it.
pub(crate) async fn client_of(id: u64) -> client::Client {
    wait_for("a server to serve", || status(id).filter(|it| it["clients"]["serving"] == true));
    let config = client::Config::new(&client_address(id));
    client::Client::connect(config).await.unwrap().0
}
