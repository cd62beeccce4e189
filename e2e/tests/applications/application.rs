//! Runs a program of `e2e/clients/applications`, and counts what it notices. `Application.java`
//! describes the lines that it prints.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use e2e::local::java;
use e2e::local::process::{self, Process};
use e2e::repository;
use e2e::scratch::{Scratch, free_port, last_lines};

use crate::servers::{Route, Servers};

/// The limit of each wait. Solr needs minutes to start on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(300);

/// An application has recovered after so many writes, which take at least 2.5 s.
const RECOVERY_WRITES: usize = 5;

/// These save CPU time in a short run.
const JVM_OPTIONS: [&str; 3] = ["-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

/// A compiled Java program.
pub(crate) struct Program {
    class: &'static str,
    class_path: String,
    _classes: Scratch,
}

impl Program {
    pub(crate) fn application(class: &'static str) -> Self {
        let name = class.to_lowercase();
        Self::compile(&name, &format!("applications/{name}"), class)
    }

    /// Compiles `class` in a `directory` of `e2e/clients`, with the jars of any `pom.xml` there.
    pub(crate) fn compile(cache_name: &str, directory: &str, class: &'static str) -> Self {
        let directory = repository().join("e2e/clients").join(directory);
        let classes = Scratch::new("classes").unwrap();
        fs::write(classes.path().join("logback.xml"), java::LOGBACK).unwrap();
        let mut class_path = format!("{}:{}", classes.path().display(), directory.display());
        if let Ok(pom) = fs::read_to_string(directory.join("pom.xml")) {
            let jars = java::jars_of(cache_name, &pom).unwrap();
            class_path = format!("{class_path}:{}/*", jars.display());
        }
        let mut javac = process::command("javac");
        javac.args(JVM_OPTIONS.map(|option| format!("-J{option}")));
        javac.args(["-proc:none", "-cp", &class_path, "-d"]).arg(classes.path());
        javac.arg("-sourcepath").arg(repository().join("e2e/clients/applications"));
        assert!(javac.arg(directory.join(format!("{class}.java"))).status().unwrap().success());
        Self { class, class_path, _classes: classes }
    }

    /// Starts the program in the directory of `servers`, and waits until it is ready.
    pub(crate) fn start(&self, servers: &Servers, options: &[&str], arguments: &[&str]) -> Process {
        let directory = servers.directory();
        let mut command = process::command("java");
        command.current_dir(directory).arg(format!("-Djava.io.tmpdir={}", directory.display()));
        command.args(JVM_OPTIONS).args(options).args(["-cp", &self.class_path, self.class]);
        command.args(["stop", &servers.connect_string()]).args(arguments);
        let mut process = Process::start(command, &directory.join("application.log")).unwrap();
        let is_ready = || log(servers).lines().any(|line| line == "ready");
        process.wait_until("it is ready", TIMEOUT, is_ready).unwrap();
        process
    }

    pub(crate) fn start_with_ports(&self, servers: &Servers, options: &[&str]) -> Process {
        let ports = [(); 6].map(|()| free_port().to_string());
        self.start(servers, options, &ports.each_ref().map(String::as_str))
    }
}

pub(crate) fn wait_for_writes(process: &mut Process, servers: &Servers) {
    let writes = || log(servers).matches("@written ").count();
    let enough = writes() + RECOVERY_WRITES;
    process.wait_until("it writes again", TIMEOUT, || writes() >= enough).unwrap();
}

/// Returns how many of ten crashes `program` does not notice behind the proxy.
pub(crate) fn count_unnoticed_crashes(program: &Program) -> usize {
    let mut servers = Servers::start(Route::Proxy);
    let mut process = program.start_with_ports(&servers, &[]);
    let sessions = servers.sessions().len();
    let unnoticed = servers.count_unnoticed_crashes(Servers::kill_busiest, |servers| {
        servers.wait_for_sessions(sessions);
        wait_for_writes(&mut process, servers);
    });
    let log = stop(process, &servers);
    let [restarts, failed] = ["@restarted", "@failed "].map(|it| log.matches(it).count());
    let name = program.class;
    println!(
        "{name}: {unnoticed} of 10 crashes unnoticed, {restarts} restarts, {failed} failed writes"
    );
    unnoticed
}

/// Lets a program make its final checks, and returns its log.
pub(crate) fn stop(mut process: Process, servers: &Servers) -> String {
    fs::write(servers.directory().join("stop"), "").unwrap();
    let status = process.wait_for_exit(TIMEOUT).unwrap();
    assert!(status.success(), "{}", last_lines(&process.log(), 40));
    process.log()
}

fn log(servers: &Servers) -> String {
    fs::read_to_string(servers.directory().join("application.log")).unwrap()
}

/// What an application noticed of one event.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Seen {
    /// The new connections of Apache's Java client.
    pub(crate) reconnects: usize,
    pub(crate) lost_sessions: usize,
    /// A write in flight may fail at any disconnect.
    failed_writes: usize,
    /// The restarts of Flink's job or of Kafka's controller.
    pub(crate) restarts: usize,
}

/// Returns what `program` notices of a rolling restart, and then of a killed leader. Asserts that
/// it loses no write. Behind the proxy, it must notice nothing of the rolling restart, and the
/// crash only if the proxy has disconnected it.
pub(crate) fn observe(program: &Program, route: Route, options: &[&str]) -> [Seen; 2] {
    let mut servers = Servers::start(route);
    let mut process = program.start_with_ports(&servers, options);
    let session_count = servers.sessions().len();
    assert!(session_count > 0);

    let mut recover = |servers: &Servers, sessions: &mut BTreeSet<String>| {
        servers.wait_for_sessions(session_count);
        wait_for_writes(&mut process, servers);
        sessions.extend(servers.sessions());
    };
    let [restart, kill] = [false, true].map(|is_killed| {
        let (from, mut sessions) = (log(&servers).len(), servers.sessions());
        if is_killed {
            servers.kill_leader();
            recover(&servers, &mut sessions);
        } else {
            servers.restart_each(|servers| recover(servers, &mut sessions));
        }
        let log = log(&servers).split_off(from);
        let seen = Seen {
            reconnects: log.matches("Session establishment complete").count(),
            lost_sessions: sessions.difference(&servers.sessions()).count(),
            failed_writes: log.matches("@failed ").count(),
            restarts: log.matches("@restarted").count(),
        };
        let times = log.lines().filter_map(|it| it.split_once("@written ")?.1.parse::<u64>().ok());
        let (name, slowest_ms) = (program.class, times.max().unwrap());
        println!(
            "{name}, {route:?}, leader killed: {is_killed}: {seen:?}, longest wait {slowest_ms} ms"
        );
        if let Some(failure) = log.lines().find(|line| line.contains("@failed ")) {
            println!("{failure}");
        }
        seen
    });
    let is_hidden = servers.disconnects() == Some(0);
    // The caller's assertions run after the directory of the servers is gone.
    let name = format!("{}-{route:?}{}.log", program.class, options.concat());
    let logs = repository().join("target/check/applications");
    fs::create_dir_all(&logs).unwrap();
    fs::write(logs.join(name), stop(process, &servers)).unwrap();
    assert_eq!(restart == Seen::default(), route == Route::Proxy);
    assert!(!is_hidden || kill == Seen::default(), "{kill:?}");
    [restart, kill]
}
