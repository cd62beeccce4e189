//! Tests what a server owes to systemd and to its administrator: exit codes, priorities in the
//! journal, SIGHUP, and clear messages about permissions and `/etc/hosts`.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use rustix::process::{Signal, geteuid};
use tempfile::TempDir;
use testkit::process::{self, InTime as _, Process, TIMEOUT};
use testkit::raw_client::RawClient;

use crate::server::{SERVER, configure};

const UNIT: &str = include_str!("../../packaging/zab-server.service");
const NO_HTTP: &str = "metricsProvider.httpPort=0\nadmin.enableServer=false\n";

/// The user and group of the server if the tests run as root, which has every permission.
const UNPRIVILEGED: u32 = 65_534;

/// The directory of a standalone server.
struct Service {
    home: TempDir,
    address: SocketAddr,
}

impl Service {
    fn new(lines: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        let address = configure(home.path(), &format!("{NO_HTTP}{lines}")).client_address();
        Self { home, address }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().canonicalize().unwrap().join(name)
    }

    /// Runs `command` with the variables that systemd sets, and with `log` in the journal's place.
    fn spawn(&self, mut command: Command, log: &str) -> Process {
        let journal = fs::File::create(self.path(log)).unwrap().metadata().unwrap();
        command.arg("zoo.cfg").current_dir(self.home.path());
        command.env("JOURNAL_STREAM", format!("{}:{}", journal.dev(), journal.ino()));
        command.env("NOTIFY_SOCKET", self.path("notify"));
        Process::start(command, &self.path(log)).unwrap()
    }

    fn serve(&self, command: Command) -> Process {
        let mut server = self.spawn(command, "journal");
        server.wait_until_serving(self.address).unwrap();
        server
    }

    /// Returns a command that runs the server as a user other than root.
    fn unprivileged(&self) -> Command {
        if !geteuid().is_root() {
            return process::command(SERVER);
        }
        // That user may be unable to reach the build directory. A copy by this process could still
        // be open in a child that another test has forked, and would then be refused as busy.
        let copy = self.path("zab-server");
        if !copy.exists() && fs::hard_link(SERVER, &copy).is_err() {
            assert!(Command::new("cp").arg(SERVER).arg(&copy).status().unwrap().success());
        }
        chown(self.home.path(), Some(UNPRIVILEGED), Some(UNPRIVILEGED)).unwrap();
        let mut command = process::command(copy);
        command.uid(UNPRIVILEGED).gid(UNPRIVILEGED);
        command
    }

    /// Takes the write permission on `name` from the server, as a start as root does.
    fn deny(&self, name: &str) {
        let path = self.path(name);
        if geteuid().is_root() {
            chown(path, Some(0), Some(0)).unwrap();
        } else {
            let mode = path.metadata().unwrap().mode() & !0o222;
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        }
    }
}

/// Waits for the exit. Returns whether the unit restarts the server, and the errors in the journal.
fn outcome(mut server: Process) -> (bool, String) {
    let code = server.wait_for_exit(TIMEOUT).unwrap().code().unwrap().to_string();
    let prevented = UNIT.lines().find_map(|line| line.strip_prefix("RestartPreventExitStatus="));
    let restarts = code != "0" && !prevented.unwrap().split(' ').any(|it| it == code);
    (restarts, server.log().lines().filter(|line| line.starts_with("<3>")).collect())
}

#[test]
fn damaged_data_fails_the_unit_with_an_error_in_the_journal() {
    let service = Service::new("");
    service.serve(process::command(SERVER)).terminate().unwrap();
    fs::write(service.path("data/version-2/snapshot.0"), "damage").unwrap();
    let (restarts, errors) = outcome(service.spawn(process::command(SERVER), "journal"));
    assert!(!restarts && errors.contains("zab verify"), "{errors}");
}

#[test]
fn locked_directory_restarts_the_unit_and_keeps_its_code_elsewhere() {
    let service = Service::new("");
    let _first = service.serve(process::command(SERVER));
    let (restarts, errors) = outcome(service.spawn(process::command(SERVER), "second"));
    assert!(restarts && errors.contains("locked by another process"), "{errors}");

    let mut script = Command::new(SERVER);
    script.arg("zoo.cfg").current_dir(service.home.path()).env_clear();
    // A script that systemd runs passes the variable on, although it redirects the stream.
    let output = script.env("JOURNAL_STREAM", "1:2").output_in_time().unwrap();
    assert_eq!(output.status.code(), Some(3));
    assert!(output.stderr[0].is_ascii_digit(), "{output:?}");
}

#[test]
fn failed_write_restarts_the_unit() {
    let service = Service::new("");
    // The limit on a file's size fails a write as a full disk does, and needs no mount.
    let mut limited = process::command("sh");
    limited.args(["-c", "trap '' XFSZ; ulimit -f 200; exec \"$0\" \"$1\"", SERVER]);
    let server = service.serve(limited);
    assert!(RawClient::connect(service.address, 30_000).is_err(), "a new session is a write");
    let (restarts, errors) = outcome(server);
    assert!(restarts && errors.contains("failed to write to the data"), "{errors}");
}

#[test]
fn server_without_a_terminal_serves_after_sighup() {
    let service = Service::new("");
    let mut server = service.serve(process::command(SERVER));
    server.signal(Signal::HUP).unwrap();
    server.wait_for_line(&["<6>", "ignoring SIGHUP"]).unwrap();
    RawClient::connect(service.address, 30_000).unwrap();
    assert!(server.terminate().unwrap().success());
}

#[test]
fn missing_permission_fails_the_start_with_a_remedy_that_works() {
    let service = Service::new("dataLogDir=log\n");
    let write = || {
        let mut server = service.serve(service.unprivileged());
        RawClient::connect(service.address, 30_000).unwrap();
        let prepared = service.path("log/version-2/prepared-log");
        server.wait_until("it has preallocated a file", TIMEOUT, || prepared.exists()).unwrap();
        server.kill().unwrap();
    };
    write();
    for name in [
        "log/version-2/log.1",
        "log/version-2/prepared-log",
        "log/version-2/zab-log",
        "log/version-2/zab.lock",
        "log/version-2",
        "data/version-2",
    ] {
        service.deny(name);
        let (restarts, errors) = outcome(service.spawn(service.unprivileged(), "journal"));
        assert!(!restarts && errors.contains(&format!("{name}: Permission denied")), "{errors}");
        let remedy = errors.split('`').nth(1).unwrap();
        assert!(remedy.ends_with(service.path(&name[..name.find('/').unwrap()]).to_str().unwrap()));
        assert!(Command::new("sh").args(["-c", remedy]).status().unwrap().success());
    }
    write();
}

#[test]
fn directory_that_cannot_be_created_fails_the_unit() {
    let service = Service::new("dataDir=lib/zab\n");
    fs::create_dir(service.path("lib")).unwrap();
    service.deny("lib");
    let (restarts, errors) = outcome(service.spawn(service.unprivileged(), "journal"));
    let remedy = format!("mkdir -p {} && chown", service.path("lib/zab").display());
    assert!(!restarts && errors.contains(&remedy), "{errors}");
    let mut check = service.unprivileged();
    check.arg("--check");
    let (restarts, errors) = outcome(service.spawn(check, "check"));
    assert!(!restarts && errors.contains(&remedy), "{errors}");
    if !geteuid().is_root() {
        // The command is meant for root, which needs no permission.
        fs::set_permissions(service.path("lib"), fs::Permissions::from_mode(0o755)).unwrap();
    }
    let remedy = errors.split('`').nth(1).unwrap();
    assert!(Command::new("sh").args(["-c", remedy]).status().unwrap().success());
    service.serve(service.unprivileged());
}

#[test]
fn check_warns_of_peer_ports_on_loopback_only_if_a_member_is_elsewhere() {
    // 203.0.113.0/24 is reserved for documentation, and `--check` connects to no member.
    for (own, other, more, warns) in [
        ("localhost", "203.0.113.2", "", true),
        ("127.0.1.1", "203.0.113.2", "", true),
        ("localhost", "203.0.113.2", "quorumListenOnAllIPs=true", false),
        ("0.0.0.0", "203.0.113.2", "", false),
        ("203.0.113.1", "203.0.113.2", "", false),
        ("localhost", "127.0.0.2", "", false),
    ] {
        let service = Service::new(&format!(
            "initLimit=5\nsyncLimit=2\nserver.1={own}:2888:3888\nserver.2={other}:2889:3889\n{more}"
        ));
        let mut command = process::command(SERVER);
        command.arg("--check").env("ZAB_MYID", "1");
        let mut check = service.spawn(command, "journal");
        assert!(check.wait_for_exit(TIMEOUT).unwrap().success(), "{}", check.log());
        let is_warning = |it: &str| it.starts_with("<4>") && it.contains("only on loopback");
        assert_eq!(check.log().lines().any(is_warning), warns, "{own}: {}", check.log());
    }
}
