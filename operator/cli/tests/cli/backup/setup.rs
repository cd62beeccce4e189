//! A server with a superuser, a store, and archivers in child processes.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::anyhow;
use serde_json::Value;
use tempfile::TempDir;
use testkit::process::Process;
use testkit::raw_client::http;
use testkit::wait::poll_for;

use crate::command::{Outcome, run, zab};
use crate::server::Server;

pub(super) const PASSWORD: &str = "heron-password";

/// Long enough for an overloaded machine.
const DEADLINE: Duration = Duration::from_secs(180);

/// Starts a standalone server, which has no ensemble id.
pub(super) fn standalone(settings: &str) -> Server {
    let digest = tree::acl::digest_id(&format!("super:{PASSWORD}"));
    let server =
        Server::start(&format!("DigestAuthenticationProvider.superDigest={digest}\n{settings}"));
    server.write("password", PASSWORD);
    server
}

/// Starts the only voter of an ensemble, which generates its ensemble id within a tick.
pub(super) fn voter(settings: &str) -> Server {
    let [quorum, election] = [(); 2].map(|()| testkit::free_port(Ipv4Addr::LOCALHOST));
    standalone(&format!(
        "standaloneEnabled=false\ninitLimit=100\nsyncLimit=100\ntickTime=500\n\
         minSessionTimeout=30000\nserver.1=127.0.0.1:{quorum}:{election}\n{settings}"
    ))
}

#[track_caller]
pub(super) fn wait_for<T>(what: &str, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let check = || attempt().map(Some).map_err(|state| anyhow!(state));
    poll_for(DEADLINE, what, check).expect("the state is reached in time")
}

/// A store, and the environment that reaches it.
pub(super) struct Store {
    pub(super) url: String,
    pub(super) environment: Vec<(&'static str, String)>,
    directory: TempDir,
}

impl Store {
    /// Returns a store in a new directory.
    pub(super) fn new() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let url = directory.path().join("store").display().to_string();
        Self { url, environment: Vec::new(), directory }
    }

    /// Returns a path next to the store.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = zab(arguments);
        command.env("ZABCLI_STORE", &self.url).envs(self.environment.iter().cloned());
        command
    }

    /// Runs a command that needs no server.
    pub(super) fn run(&self, arguments: &[&str]) -> Outcome {
        run(&mut self.command(arguments), b"")
    }

    fn writer(&self, server: &Server, name: &str, arguments: &[&str]) -> Command {
        let mut command = self.command(&["backup", name, "--user", "super", "--digest"]);
        command.env("ZABCLI_SERVER", &server.address).env("ZABCLI_CONNECT_TIMEOUT", "2m");
        command.arg("--password-file").arg(server.directory().join("password")).args(arguments);
        command
    }

    pub(super) fn create(&self, server: &Server, arguments: &[&str]) -> Outcome {
        run(&mut self.writer(server, "create", arguments), b"")
    }

    /// Takes a backup, and returns its description.
    #[track_caller]
    pub(super) fn backup(&self, server: &Server) -> Value {
        serde_json::from_str(&self.create(server, &["--json"]).success()).expect("it prints JSON")
    }

    /// Starts `zab backup run`.
    pub(super) fn archiver(&self, server: &Server, arguments: &[&str]) -> Archiver {
        let address = format!("127.0.0.1:{}", testkit::free_port(Ipv4Addr::LOCALHOST));
        let mut command = self.writer(server, "run", arguments);
        let log = self.path(&format!("archiver-{address}.log"));
        command.args(["--listen", &address]);
        Archiver { process: Process::start(command, &log).expect("the binary starts"), address }
    }

    /// Returns the archives.
    #[track_caller]
    pub(super) fn list(&self) -> Vec<Value> {
        let outcome = self.run(&["backup", "list", "--json"]);
        assert_eq!(outcome.code, Some(0), "{}", outcome.stderr);
        outcome.json()
    }

    /// Restores a data directory, and returns the paths that clients created.
    #[track_caller]
    pub(super) fn restored(&self, arguments: &[&str]) -> Vec<String> {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let mut restore = self.command(&["restore", "--data-dir"]);
        run(restore.arg(directory.path()).args(arguments), b"").success();
        let files = std::fs::read_dir(directory.path().join("version-2")).expect("it was written");
        let snapshot = files.flatten().find(|it| it.path().to_string_lossy().contains("snapshot."));
        let snapshot = snapshot.expect("there is a snapshot").path();
        let dump = run(zab(&["snapshot", "dump", "--json"]).arg(snapshot), b"");
        let paths = dump.json().into_iter().filter_map(|it| Some(it["path"].as_str()?.to_owned()));
        let mut paths =
            Vec::from_iter(paths.filter(|it| it.len() > 1 && !it.starts_with("/zookeeper")));
        paths.sort();
        paths
    }
}

/// `zab backup run`, which is killed on drop.
pub(super) struct Archiver {
    process: Process,
    address: String,
}

impl Archiver {
    /// Returns the body of an endpoint.
    pub(super) fn get(&self, path: &str) -> Result<String, String> {
        let address = self.address.parse().expect("the address is valid");
        let response = http(address, &format!("GET {path}"), "", &[]);
        let (_, body) = response.map_err(|error| format!("{error:#}\n{}", self.log()))?;
        Ok(String::from_utf8(body).expect("the body is text"))
    }

    pub(super) fn log(&self) -> String {
        self.process.log()
    }

    /// Returns the resident memory that does not belong to a file.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    pub(super) fn memory_kib(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id()));
        let status = status.expect("the archiver runs");
        let field = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
        field.and_then(|it| it.split_whitespace().next()?.parse().ok()).expect("it is a number")
    }

    /// Returns the first status that satisfies `condition`.
    #[track_caller]
    pub(super) fn wait_for(&self, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
        wait_for(what, || {
            let status: Value = serde_json::from_str(&self.get("/status")?).expect("it is JSON");
            if condition(&status) { Ok(status) } else { Err(format!("{status}\n{}", self.log())) }
        })
    }

    #[track_caller]
    pub(super) fn wait_for_reason(&self, reason: &str) -> Value {
        self.wait_for(reason, |status| status["reason"] == reason)
    }

    /// Waits until the present is restorable.
    #[track_caller]
    pub(super) fn catch_up(&self) -> Value {
        let now = ::backup::time::format(::backup::time::now_ms());
        self.wait_for("the present to be restorable", |status| {
            status["ready"] == true && status["archivedUntil"].as_str() > Some(&now)
        })
    }

    /// Sends SIGTERM, and checks that the archiver ends successfully.
    #[track_caller]
    pub(super) fn terminate(mut self) {
        assert!(self.process.terminate().expect("it ends").success(), "{}", self.log());
    }
}

/// Returns the length of the array `name` of `value`.
#[track_caller]
pub(super) fn count(value: &Value, name: &str) -> usize {
    value[name].as_array().expect("the field is an array").len()
}

/// Returns the string `name` of `value`.
#[track_caller]
pub(super) fn text<'a>(value: &'a Value, name: &str) -> &'a str {
    value[name].as_str().expect("the field is a string")
}
