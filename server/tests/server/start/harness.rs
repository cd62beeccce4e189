//! The test harness: runs servers as processes in a private network namespace.

use std::env;
use std::fmt::Write as _;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The timeout for any wait. It is far above the normal duration, to allow for a busy machine.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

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
    pub(crate) process: Child,
    log: PathBuf,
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
        let log = home.join(format!("{name}.log"));
        let mut command = Command::new(env!("CARGO_BIN_EXE_zab-server"));
        command.arg(file).stdin(Stdio::null()).stdout(Stdio::null()).env_remove(INSIDE);
        command.stderr(fs::File::create(&log).unwrap());
        Self { process: command.spawn().unwrap(), log }
    }

    /// Starts `binary` in `directory`, with the `zoo.cfg` that is there.
    pub(crate) fn start_in(binary: &Path, directory: &Path, variables: &[(&str, &str)]) -> Self {
        let log = directory.join("server.log");
        let mut command = Command::new(binary);
        command.arg("zoo.cfg").current_dir(directory).env_clear().envs(variables.iter().copied());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(fs::File::create(&log).unwrap());
        Self { process: command.spawn().unwrap(), log }
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    /// Waits until the server logs a line that contains all of `words`.
    pub(crate) fn wait_for_line(&self, words: &[&str]) {
        let start = Instant::now();
        let is_there = |line: &str| words.iter().all(|word| line.contains(word));
        while !self.log().lines().any(is_there) {
            assert!(start.elapsed() < WAIT_TIMEOUT, "no line with {words:?}: {}", self.log());
            sleep(Duration::from_millis(50));
        }
    }

    pub(crate) fn wait_for_exit(&mut self) -> ExitStatus {
        let start = Instant::now();
        loop {
            if let Some(status) = self.process.try_wait().unwrap() {
                return status;
            }
            assert!(start.elapsed() < WAIT_TIMEOUT, "the server did not exit: {}", self.log());
            sleep(Duration::from_millis(20));
        }
    }

    /// Waits until the server serves clients at `address`.
    pub(crate) fn wait_until_serving(&mut self, address: &str) {
        let start = Instant::now();
        while !exchange(address, "srvr").is_some_and(|response| response.contains("Mode: ")) {
            let is_running = self.process.try_wait().unwrap().is_none();
            let in_time = start.elapsed() < WAIT_TIMEOUT;
            assert!(is_running && in_time, "{address} is not serving clients: {}", self.log());
            sleep(Duration::from_millis(50));
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Sends `words` to `address` and returns the whole response, or `None` on any error.
pub(crate) fn exchange(address: &str, words: &str) -> Option<String> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).ok()?;
    stream.write_all(words.as_bytes()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    Some(response)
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
    let start = Instant::now();
    loop {
        if let Some(found) = find() {
            return found;
        }
        assert!(start.elapsed() < WAIT_TIMEOUT, "timed out waiting for {what}");
        sleep(Duration::from_millis(50));
    }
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
