//! The harness fails a test for a crash, even if the ensemble recovers from it.

use std::fs;

use anyhow::Result;
use e2e::commands::{Kubectl, run};
use e2e::kubernetes::evidence;
use e2e::kubernetes::fixture::{OperatorFixture, TIMEOUT};
use e2e::kubernetes::lab::{delete_pods, in_namespace, kill_container, pods};
use e2e::kubernetes::operator::Clock;
use e2e::wait::wait_for;
use serde_json::json;

use crate::common::{NAME, spec};

/// Crashes the operator, a server and another container, and puts a panic into the log of a pod
/// that is then deleted.
fn crash(kubectl: &Kubectl) -> Result<()> {
    let fixture = OperatorFixture::new(kubectl, &["operator"], Clock::Accurate)?;
    fixture.apply(NAME, &spec(1, json!({})))?;
    fixture.wait_until_done(NAME)?;
    let operator = &fixture.operators[0];
    run(TIMEOUT, "sh", &["-c", &format!("kill -KILL {}", operator.process_id())])?;
    let server = pods(kubectl)?.remove(0).name;
    kill_container(&kubectl.get(&["pod", &server])?)?;
    let pod = ["run", "failing", "--image=lab.local/probe:1", "--restart=Never", "--command"];
    kubectl.run(&[&pod[..], &["--", "echo", "thread 'main' panicked at a.rs"]].concat())?;
    kubectl.run(&["run", "exiting", "--image=lab.local/probe:1", "--command", "--", "echo"])?;
    let restarts = |pod: &str| {
        let container = &kubectl.get(&["pod", pod])?["status"]["containerStatuses"][0];
        anyhow::Ok(container["restartCount"].as_u64().unwrap_or(0))
    };
    wait_for(TIMEOUT, "the crashes", || {
        let have_restarted = restarts(&server)? == 1 && restarts("exiting")? > 0;
        let has_ended = kubectl.get(&["pod", "failing"])?["status"]["phase"] == "Succeeded";
        Ok((have_restarted && has_ended && operator.starts() == 2).then_some(()))
    })?;
    delete_pods(kubectl, TIMEOUT, &["failing"])
}

#[test]
fn crash_fails_a_test_that_passes_and_leaves_its_evidence() {
    let kubectl = Kubectl::new("crashes");
    let error = in_namespace("crashes", crash).unwrap_err().to_string();
    let directory = evidence::directory(&kubectl);
    let path = directory.to_str().unwrap();
    let restarts = ["operator.log: the operator exited", "/server restarted", "/exiting restarted"];
    for part in restarts.into_iter().chain(["panicked at a.rs", path]) {
        assert!(error.contains(part), "{part:?} is missing in: {error}");
    }
    for (file, part) in [("resources.yaml", "kind: ZabCluster"), ("events.txt", "pod/failing")] {
        assert!(fs::read_to_string(directory.join(file)).unwrap().contains(part), "{file}");
    }
    kubectl.run(&["delete", "namespace", "crashes", "--wait=false"]).unwrap();
    fs::remove_dir_all(directory).unwrap();
}
