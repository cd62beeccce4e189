//! Tests `zab-server --dev`.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;

use client::{Acl, Client, CreateMode, Watch};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use testkit::free_port;
use testkit::process::{self, InTime as _, Process, TIMEOUT};
use testkit::raw_client::{RawClient, exchange, http_get};
use testkit::wait::{block_on, poll_for};
use tokio::signal::unix::{SignalKind, signal};

/// A `zab-server --dev` with a `TMPDIR` of its own.
struct Development {
    process: Process,
    home: TempDir,
}

impl Development {
    fn spawn(arguments: &[&str], variables: &[(&str, &str)]) -> Self {
        Self::spawn_program(env!("CARGO_BIN_EXE_zab-server"), arguments, variables)
    }

    fn spawn_program(program: &str, arguments: &[&str], variables: &[(&str, &str)]) -> Self {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join("tmp")).unwrap();
        let mut command = process::command(program);
        command.args(arguments).current_dir(home.path()).env("TMPDIR", home.path().join("tmp"));
        command.envs(variables.iter().copied());
        Self { process: Process::start(command, &home.path().join("output")).unwrap(), home }
    }

    /// Starts on free ports, and waits until the servers serve.
    fn start(arguments: &[&str]) -> Self {
        Self::spawn(&[&["--dev", "--port", "0"], arguments].concat(), &[]).ready()
    }

    fn ready(mut self) -> Self {
        let output = self.home.path().join("output");
        let is_ready = || fs::read_to_string(&output).unwrap().contains("Ctrl-C");
        self.process.wait_until("it serves", TIMEOUT, is_ready).unwrap();
        self
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        let log = self.process.log();
        let list = log.lines().next().unwrap().strip_prefix("Connect string: ").unwrap();
        list.split(',').map(|it| it.parse().unwrap()).collect()
    }

    /// Returns the process id and the HTTP address from each line about server `id`.
    fn starts(&self, id: usize) -> Vec<(Pid, SocketAddr)> {
        let parse = |line: &str| {
            let rest = line.strip_prefix(&format!("Server {id}: pid "))?.strip_suffix('/')?;
            let (process, http) = rest.split_once(", status page http://")?;
            Some((Pid::from_raw(process.parse().ok()?)?, http.parse().ok()?))
        };
        self.process.log().lines().filter_map(parse).collect()
    }

    fn temporary_files(&self) -> Vec<PathBuf> {
        fs::read_dir(self.home.path().join("tmp")).unwrap().map(|it| it.unwrap().path()).collect()
    }

    fn with_client<T>(&self, index: usize, work: impl AsyncFnOnce(Client) -> T) -> T {
        let config = client::Config::new(&self.addresses()[index].to_string());
        block_on(async { work(Client::connect(config).await.unwrap().0).await })
    }

    fn create(&self, index: usize, path: &str) {
        self.with_client(index, async |client| {
            client.create(path, b"value", &[Acl::OPEN], CreateMode::Persistent).await.unwrap();
        });
    }

    fn read(&self, index: usize, path: &str) -> String {
        self.with_client(index, async |client| {
            client.sync(path).await.unwrap();
            let data = client.get_data(path, Watch::No).await.unwrap().0;
            String::from_utf8(data.unwrap().to_vec()).unwrap()
        })
    }

    #[track_caller]
    fn assert_fails(mut self, code: i32, words: &str) -> String {
        let status = self.process.wait_for_exit(TIMEOUT).unwrap();
        let log = self.process.log();
        assert!(status.code() == Some(code) && log.contains(words), "{status}: {log}");
        assert!(!log.contains("Connect string") && self.temporary_files().is_empty(), "{log}");
        log
    }
}

fn get(http: SocketAddr, path: &str) -> String {
    http_get(http, path).unwrap()
}

#[test]
fn single_server_has_what_a_developer_expects() {
    let development = Development::start(&[]);
    let [address] = development.addresses()[..] else { panic!("expected one server") };
    assert_eq!(exchange(address, "ruok", TIMEOUT).unwrap(), "imok");
    let http = development.starts(1)[0].1;
    assert!(get(http, "/").contains("<html"));
    assert!(get(http, "/commands/ruok").contains("\"ruok\""));
    // The default limit is 60 connections from one address.
    let _sessions = Vec::from_iter((0..70).map(|_| RawClient::connect(address, 30_000).unwrap()));
    development.with_client(0, async |client| {
        let mode = CreateMode::PersistentTtl;
        client.create_with_ttl("/brief", b"", &[Acl::OPEN], mode, 1).await.unwrap();
    });
    // The default interval between two checks for expired znodes is a minute.
    poll_for(TIMEOUT / 2, "the znode to expire", || {
        let exists = async |client: Client| client.exists("/brief", Watch::No).await;
        Ok(development.with_client(0, exists)?.is_none().then_some(()))
    })
    .unwrap();
}

#[test]
fn variables_change_keys_but_not_the_addresses_or_the_directory() {
    let port = free_port(Ipv4Addr::LOCALHOST);
    let variables = [
        ("ZAB_TICK_TIME", "123"),
        ("ZAB_CLIENT_PORT_ADDRESS", "0.0.0.0"),
        ("ZAB_DATA_DIR", "other"),
        ("JAVA_OPTS", "-Dzookeeper.sessionRequireClientSASLAuth=true"),
    ];
    let development = Development::spawn(&["--dev", "--port", &port.to_string()], &variables);
    let development = development.ready();
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    assert_eq!(development.addresses(), [address]);
    let settings = exchange(address, "conf", TIMEOUT).unwrap();
    assert!(settings.contains("tickTime=123\n") && !settings.contains("other"), "{settings}");
    let log = fs::read_to_string(development.temporary_files()[0].join("server-1/server.log"));
    assert!(log.unwrap().contains(&format!("clients={address}")));
}

#[test]
fn killed_leader_returns_with_its_ports_and_data() {
    let development = Development::start(&["--servers", "3"]);
    let leads = |id: &usize| get(development.starts(*id)[0].1, "/readyz").contains("leader");
    let leader = (1..=3).find(leads).unwrap();
    development.create(leader - 1, "/before");
    let (killed, http) = development.starts(leader)[0];
    kill_process(killed, Signal::KILL).unwrap();
    let second = || Ok(development.starts(leader).get(1).copied());
    let restarted = poll_for(TIMEOUT, "the restart", second).unwrap();
    assert!(restarted.0 != killed && restarted.1 == http);
    development.create(leader % 3, "/after");
    for path in ["/before", "/after"] {
        assert_eq!(development.read(leader - 1, path), "value");
    }
}

#[test]
fn hangup_is_ignored_under_nohup() {
    let arguments = [env!("CARGO_BIN_EXE_zab-server"), "--dev", "--port", "0"];
    let development = Development::spawn_program("nohup", &arguments, &[]).ready();
    development.process.signal(Signal::HUP).unwrap();
    // Only a supervisor that has survived restarts its server.
    kill_process(development.starts(1)[0].0, Signal::KILL).unwrap();
    poll_for(TIMEOUT, "a restart", || Ok(development.starts(1).get(1).copied())).unwrap();
}

#[test]
fn no_server_and_no_file_is_left_after_a_signal() {
    // The tests may run under nohup. A child does not inherit that from a process with a handler.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let _handler = runtime.block_on(async { signal(SignalKind::hangup()).unwrap() });
    for signal in [Signal::INT, Signal::TERM, Signal::HUP, Signal::KILL] {
        let mut development = Development::start(&["--servers", "2"]);
        assert_eq!(development.temporary_files().len(), 1);
        development.process.signal(signal).unwrap();
        let status = development.process.wait_for_exit(TIMEOUT).unwrap();
        let is_gone = || {
            development.temporary_files().is_empty()
                && development.addresses().iter().all(|it| TcpStream::connect(it).is_err())
        };
        if signal == Signal::KILL {
            poll_for(TIMEOUT, "the servers to exit", || Ok(is_gone().then_some(()))).unwrap();
        } else {
            assert!(status.success() && is_gone(), "{signal:?}: {}", development.process.log());
        }
    }
}

#[test]
fn kept_directory_serves_its_data_on_other_ports() {
    for count in ["1", "3"] {
        let home = tempfile::tempdir().unwrap();
        let kept = home.path().join("dätä \\ 1");
        let kept = kept.to_str().unwrap();
        let refused = |more: &[&str], words| {
            let arguments = [&["--dev", "--port", "0", "--dir", kept], more].concat();
            Development::spawn(&arguments, &[]).assert_fails(1, words);
        };
        let mut first = Development::start(&["--dir", kept, "--servers", count]);
        first.create(0, "/kept");
        refused(&[], "another `zab-server --dev` uses");
        assert!(first.process.terminate().unwrap().success());
        refused(&["--servers", "5"], &format!("was created with --servers {count}"));

        let second = Development::start(&["--dir", kept]);
        assert_eq!(second.addresses().len().to_string(), count);
        assert_eq!(second.read(0, "/kept"), "value");
        // Curator moves to the addresses in this znode.
        let members = second.read(0, "/zookeeper/config");
        let is_listed = |it: &SocketAddr| members.contains(&format!(";{it}"));
        assert!(count == "1" || second.addresses().iter().all(is_listed), "{members}");
    }
}

#[test]
fn failed_start_says_why() {
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = taken.local_addr().unwrap();
    let log = Development::spawn(&["--dev", "--port", &address.port().to_string()], &[])
        .assert_fails(1, &format!("failed to listen on {address} (pass another --port"));
    let advice = log.split_once("--port, or ").unwrap().1.split(' ').take(2);
    Development::spawn(&Vec::from_iter(["--dev"].into_iter().chain(advice)), &[]).ready();

    let (arguments, variables) = (["--dev", "--port", "0"], [("TMPDIR", "missing")]);
    let log = Development::spawn(&arguments, &variables).assert_fails(1, "set TMPDIR");
    let option = log.split_once("or pass ").unwrap().1.split(':').next().unwrap();
    Development::spawn(&[&arguments[..], &[option, "kept"]].concat(), &variables).ready();
    Development::spawn(&["--dev", "--port", "0", "--servers", "3"], &[("ZAB_TICK_TIME", "soon")])
        .assert_fails(1, "environment variable ZAB_TICK_TIME");
}

#[test]
fn cleaner_keeps_a_directory_that_dev_did_not_create() {
    let own = tempfile::tempdir().unwrap();
    let mut cleaner = std::process::Command::new(env!("CARGO_BIN_EXE_zab-server"));
    assert!(!cleaner.arg("--dev-clean").arg(own.path()).output_in_time().unwrap().status.success());
    assert!(own.path().is_dir());
}

#[test]
fn wrong_arguments_point_to_the_right_ones() {
    for (arguments, words) in [
        ("", "pass --dev"),
        ("--port 1", "--dev"),
        ("zoo.cfg --port 1", "cannot be used with"),
        ("--dev zoo.cfg", "cannot be used with"),
        ("--dev --check", "cannot be used with"),
        ("--dev --servers 0", "1..=9"),
    ] {
        Development::spawn(&Vec::from_iter(arguments.split_whitespace()), &[])
            .assert_fails(2, words);
    }
}
