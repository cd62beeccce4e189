//! The test harness: runs servers as processes in a private network namespace.

use std::env;
use std::fmt::Write as _;
use std::fs;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Command, ExitStatus};

pub(crate) use testkit::process::TIMEOUT as WAIT_TIMEOUT;
use testkit::process::{self, Process};
use testkit::raw_client;
use testkit::wait::poll_for;

/// The environment variable that is set when a test runs inside its namespace.
const INSIDE: &str = "ZAB_TEST_INSIDE";

/// Reruns the current test in new network and mount namespaces, where all ports are free and
/// loopback is the only interface. `prepare` is a shell script that runs there first.
///
/// Returns true inside the namespace, where the caller runs the test body. Returns false outside,
/// after the inner run has passed.
pub(crate) fn enter_network_namespace(prepare: &str) -> bool {
    if env::var_os(INSIDE).is_some() {
        return true;
    }
    let test = std::thread::current();
    let name = test.name().unwrap();
    let mut command = Command::new("unshare");
    if fs::metadata("/proc/self").unwrap().uid() != 0 {
        command.args(["--user", "--map-root-user"]);
    }
    let script = format!(
        "set -e\nip link set lo up\n{prepare}\nexec \"$0\" --exact {name} --include-ignored --nocapture"
    );
    command.args(["--net", "--mount", "sh", "-c", &script]).arg(env::current_exe().unwrap());
    let output = command.env(INSIDE, "yes").output().expect("unshare (util-linux) runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{}{}", text(&output.stdout), text(&output.stderr));
    assert!(text(&output.stdout).contains(" 1 passed"), "there is no test {name}");
    false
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
            fs::write(directory.join("myid"), id.to_string()).unwrap();
        }
        let file = home.join(format!("{name}.cfg"));
        let own = format!("dataDir={}\npreAllocSize=1024\n", directory.display());
        fs::write(&file, own + zoo_cfg).unwrap();
        let mut command = process::command(env!("CARGO_BIN_EXE_zab-server"));
        command.arg(file).env_remove(INSIDE);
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
    exchange(address, &format!("GET {path} HTTP/1.1\r\nHost: zab\r\nConnection: close\r\n\r\n"))
}

pub(crate) fn block_on(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test);
}

/// Returns the configuration of three servers on one host. Server N has client port 2180 + N,
/// quorum port 2280 + N and election port 2380 + N.
pub(crate) fn three_members(host: &str, client_host: &str) -> String {
    let mut lines = "tickTime=500\ninitLimit=20\nsyncLimit=10\n".to_owned();
    for id in 1..=3 {
        let (quorum, election) = (2280 + id, 2380 + id);
        writeln!(lines, "server.{id}={host}:{quorum}:{election};{client_host}{}", 2180 + id)
            .unwrap();
    }
    lines
}

pub(crate) fn start_three(home: &Path, lines: impl Fn(u64) -> String) -> Vec<Server> {
    (1..=3).map(|id| Server::start(home, &format!("{id}"), Some(id), &lines(id))).collect()
}

/// Returns the configuration of server `id` in a loopback ensemble of three, with HTTP port 7000 +
/// `id`.
pub(crate) fn three_members_with_http(id: u64) -> String {
    three_members("127.0.0.1", "") + &format!("metricsProvider.httpPort={}\n", 7000 + id)
}

#[track_caller]
pub(crate) fn wait_for<T>(what: &str, mut find: impl FnMut() -> Option<T>) -> T {
    poll_for(WAIT_TIMEOUT, what, || Ok(find())).unwrap()
}

/// Returns the `/status` document of server `id`.
pub(crate) fn status(id: u64) -> Option<serde_json::Value> {
    let response = http_get(&format!("127.0.0.1:{}", 7000 + id), "/status")?;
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
    let config = client::Config::new(&format!("127.0.0.1:{}", 2180 + id));
    client::Client::connect(config).await.unwrap().0
}
