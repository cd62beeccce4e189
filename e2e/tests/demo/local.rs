//! The demo with three local servers.

use std::fs;
use std::path::Path;

use e2e::scratch::Scratch;

use crate::common::{assert_fails, bash, check_report, row, without_capabilities};

/// Returns the command that runs the demo with the binaries of the tests, and its data in `data`.
fn demo(data: &Path) -> String {
    let server = e2e::local::server::binary().unwrap();
    format!(
        "TMPDIR='{}' {} '{}' restart-local --server '{}'",
        data.display(),
        without_capabilities(),
        server.with_file_name("zab-workload").display(),
        server.display()
    )
}

/// Returns the pids in the report's tables: three before the restart, and three after it.
fn pids(printed: &str) -> Vec<&str> {
    let rows = printed.lines().filter(|line| line.starts_with(['1', '2', '3']));
    rows.filter_map(|line| line.split_whitespace().nth(2)).collect()
}

#[test]
fn restarts_and_a_killed_leader_lose_no_write_and_leave_nothing() {
    let data = Scratch::new("demo").unwrap();
    let printed = bash(&demo(data.path())).unwrap();
    check_report(&printed);
    // One leader was stopped, and the next one was killed.
    let (restart, kill) = printed.split_once("Result of the killed leader").unwrap();
    assert!(row(kill, "Leader elections") >= 1);
    assert_eq!(row(kill, "Expired sessions"), 0);
    for name in ["  Failed requests", "  Disconnects"] {
        let cells = restart.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        assert_eq!(cells.split_whitespace().nth(1), Some("0"), "{name} through the proxy");
    }
    let pids = pids(&printed);
    let (before, after) = pids.split_at(3);
    assert!(after.len() == 3 && after.iter().all(|pid| !before.contains(pid)), "{pids:?}");
    for pid in after {
        assert!(bash(&format!("kill -0 {pid}")).is_err(), "server {pid} still runs");
    }
    assert_eq!(fs::read_dir(data.path()).unwrap().count(), 0);
}

#[test]
fn sigterm_stops_the_servers_and_removes_their_data() {
    let (data, logs) = (Scratch::new("demo-stopped").unwrap(), Scratch::new("demo-log").unwrap());
    let log = logs.path().join("log");
    let script = format!(
        "{} > '{log}' &\n\
         until grep -q 'Starting two clients' '{log}'; do kill -0 $! || exit 0; sleep 0.1; done\n\
         kill $!; wait $!",
        demo(data.path()),
        log = log.display()
    );
    assert_fails(&script, "`zab-server --dev` stopped");
    assert_eq!(fs::read_dir(data.path()).unwrap().count(), 0);
}

#[test]
#[ignore = "compiles the server from nothing; make test-long runs it"]
fn make_demo_needs_no_privileges_and_compiles_no_kubernetes_crate() {
    let target = Scratch::new("demo-target").unwrap();
    let printed = bash(&format!(
        "CONTEXT=production CARGO_TARGET_DIR='{}' {} make demo 2>&1",
        target.path().display(),
        without_capabilities()
    ))
    .unwrap();
    check_report(&printed);
    for expected in [
        "ignores CONTEXT in the environment",
        "cannot run the demo's Kubernetes cluster: the lab needs",
        "Compiling zab-server",
        "left out the Kubernetes operator",
    ] {
        assert!(printed.contains(expected), "{expected}");
    }
    for name in ["kube", "k8s-openapi", "zab-planner", "object_store", "zab-e2e"] {
        assert!(!printed.contains(&format!("Compiling {name}")), "{name}");
    }
}
