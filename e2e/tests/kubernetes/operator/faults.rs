//! The operator under faults between it and a real API server. Each test takes an ensemble through
//! its lifecycle and checks that:
//!
//! - the operator never removes a server that the quorum needs;
//! - no acknowledged write is lost;
//! - the ensemble is not bootstrapped twice; and
//! - the operator converges and then stops sending requests.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use e2e::kubernetes::api_proxy::Fault;
use e2e::kubernetes::fixture::{OperatorFixture, TIMEOUT};
use e2e::kubernetes::lab::{self, Pod, in_namespace, lab_fault, pods};
use e2e::kubernetes::operator::Clock;
use e2e::kubernetes::rolling::rolling_restart;
use e2e::wait::wait_for;
use serde_json::json;

use crate::common::{has_marker, write_marker};

/// The name of the `ZabCluster` in these tests.
const NAME: &str = "three-zones";
/// How long a converged operator must go without API requests.
const QUIET_PERIOD: Duration = Duration::from_secs(10);

/// Applies the example without the delay between two restarts, which would only slow a test down.
fn apply(fixture: &OperatorFixture<'_>) -> anyhow::Result<()> {
    lab::apply_three_zones(fixture.kubectl, &json!({"rollout": {"minReadySeconds": 0}}))
}

/// Creates the ensemble and waits until it is ready.
fn create(fixture: &OperatorFixture<'_>) -> anyhow::Result<()> {
    apply(fixture)?;
    fixture.wait_until_done(NAME)
}

/// Restarts all servers under write load.
fn roll(fixture: &OperatorFixture<'_>) -> anyhow::Result<()> {
    let report = rolling_restart(fixture.kubectl, &mut |text| eprintln!("{text}"))?;
    eprintln!("{report:#?}");
    ensure!(report.outcome.lost + report.proxied.lost == 0, "acknowledged writes were lost");
    ensure!(report.outcome.acknowledged > 100, "too few writes were acknowledged");
    Ok(())
}

/// Makes a spec change that restarts no server.
fn edit(fixture: &OperatorFixture<'_>) -> anyhow::Result<()> {
    let client = json!({"annotations": {"test": "edited"}});
    lab::patch(fixture.kubectl, &json!({"spec": {"services": {"client": client}}}))?;
    wait_for(TIMEOUT, "the Service to be updated", || {
        let service = fixture.kubectl.get(&["service", "three-zones-client"])?;
        Ok((service["metadata"]["annotations"]["test"] == "edited").then_some(()))
    })
}

/// Deletes and recreates the `ZabCluster`, and checks that it keeps its volumes and ensemble id.
fn recreate(fixture: &OperatorFixture<'_>) -> anyhow::Result<()> {
    let before = fixture.ensemble_id(NAME)?;
    fixture.delete(NAME)?;
    create(fixture)?;
    ensure!(
        fixture.ensemble_id(NAME)? == before,
        "the ensemble was bootstrapped again over its existing volumes"
    );
    Ok(())
}

/// Clears the fault, and checks that the operator converges without having broken the quorum.
fn finish(fixture: &OperatorFixture<'_>) -> anyhow::Result<()> {
    fixture.set_fault(Fault::None);
    fixture.wait_until_done(NAME)?;
    fixture.ensure_quiescent(QUIET_PERIOD)
}

/// Checks that the fault was triggered. Otherwise the test would pass vacuously.
fn ensure_fault_was_triggered(fixture: &OperatorFixture<'_>, fault: Fault) -> anyhow::Result<()> {
    for operator in &fixture.operators {
        let (starts, stats) = (operator.starts(), operator.proxy.stats());
        let was_triggered = match fault {
            Fault::Crash(writes) => 2 * writes * starts > stats.write_count(),
            Fault::RejectWrites => stats.rejected > 0,
            Fault::None | Fault::DelayReads | Fault::Outage | Fault::PodReplaced => true,
        };
        ensure!(was_triggered, "{fault:?} was not triggered: {starts} starts, {stats:?}");
    }
    Ok(())
}

/// Creates, restarts, edits and recreates an ensemble under one fault.
fn run_lifecycle(name: &str, operators: &[&str], clock: Clock, fault: Fault) {
    in_namespace(name, |kubectl| {
        let fixture = OperatorFixture::new(kubectl, operators, clock)?;
        fixture.set_fault(fault);
        create(&fixture)?;
        roll(&fixture)?;
        edit(&fixture)?;
        recreate(&fixture)?;
        ensure_fault_was_triggered(&fixture, fault)?;
        finish(&fixture)
    })
    .unwrap();
}

/// Every API write is a possible crash point. The restarted operator must be able to continue from
/// each of them.
#[test]
fn bootstrap_and_restart_survive_an_operator_crash_after_each_write() {
    in_namespace("faults-short", |kubectl| {
        let fixture = OperatorFixture::new(kubectl, &["crashing"], Clock::Accurate)?;
        fixture.set_fault(Fault::Crash(1));
        create(&fixture)?;
        roll(&fixture)?;
        ensure_fault_was_triggered(&fixture, Fault::Crash(1))?;
        finish(&fixture)
    })
    .unwrap();
}

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn lifecycle_survives_an_operator_crash_after_each_write() {
    run_lifecycle("faults-crash", &["crashing"], Clock::Accurate, Fault::Crash(1));
}

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn lifecycle_survives_rejected_and_unanswered_writes() {
    run_lifecycle("faults-refusals", &["refused"], Clock::Accurate, Fault::RejectWrites);
}

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn lifecycle_survives_stale_reads() {
    run_lifecycle("faults-late", &["late"], Clock::Accurate, Fault::DelayReads);
}

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn lifecycle_survives_clock_skew() {
    run_lifecycle("faults-clock", &["fast"], Clock::Fast, Fault::Crash(1));
}

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn lifecycle_survives_two_crashing_operators() {
    // With one write per start, each operator would only ever claim ownership or respond to the
    // other's claim.
    run_lifecycle("faults-two", &["one", "other"], Clock::Accurate, Fault::Crash(3));
}

/// Runs `action` with a one-minute API server outage. The outage starts after the next write whose
/// label contains `write`, or immediately if `write` is `None`.
fn with_api_outage(
    fixture: &OperatorFixture<'_>,
    write: Option<&str>,
    action: fn(&OperatorFixture<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let written = |write: &str| -> usize {
        let writes = fixture.operators[0].proxy.stats().writes;
        writes.iter().filter(|(name, _)| name.contains(write)).map(|(_, count)| count).sum()
    };
    let before = write.map(written);
    std::thread::scope(|scope| {
        let done = scope.spawn(|| action(fixture));
        let begun = wait_for(TIMEOUT, "the write that starts the outage", || {
            Ok((write.is_none() || write.map(written) > before).then_some(()))
        });
        fixture.set_fault(Fault::Outage);
        sleep(Duration::from_secs(60));
        fixture.set_fault(Fault::None);
        begun.and(done.join().expect("the action does not panic"))
    })
}

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn lifecycle_survives_an_api_server_outage_in_each_phase() {
    in_namespace("faults-away", |kubectl| {
        let fixture = OperatorFixture::new(kubectl, &["alone"], Clock::Accurate)?;
        with_api_outage(&fixture, Some("statefulsets"), create)?;
        with_api_outage(&fixture, Some("pods/eviction"), roll)?;
        with_api_outage(&fixture, None, edit)?;
        with_api_outage(&fixture, None, recreate)?;
        finish(&fixture)
    })
    .unwrap();
}

mod whole_lab {
    use super::*;

    /// With two of three servers, the ensemble can still be bootstrapped, edited, deleted and
    /// recreated.
    #[test]
    #[ignore = "powers off a node of the lab; run by `make test-long`"]
    fn lifecycle_survives_a_node_that_is_down_from_the_start() {
        let outcome = in_namespace("faults-dead", |kubectl| {
            let fixture = OperatorFixture::new(kubectl, &["alone"], Clock::Accurate)?;
            let zone = kubectl.get(&["nodes", "--selector=topology.kubernetes.io/zone=zone-c"])?;
            let node =
                zone["items"][0]["metadata"]["name"].as_str().context("zone-c has no node")?;
            lab_fault(&["power-off", node])?;
            let create_two = || {
                apply(&fixture)?;
                wait_for(TIMEOUT, "two servers to be ready", || {
                    let status = &kubectl.get(&["zab", NAME])?["status"];
                    Ok((status["readyReplicas"] == 2 && status["bootstrapped"] == true)
                        .then_some(()))
                })?;
                fixture.ensemble_id(NAME)
            };
            let identity = create_two()?;
            write_marker(kubectl)?;
            edit(&fixture)?;
            // Foreground deletion would wait forever for the pod on the dead node.
            kubectl.run(&["delete", "zab", NAME])?;
            wait_for(TIMEOUT, "the server pods to terminate", || {
                Ok(pods(kubectl)?.iter().all(|pod| pod.address.is_none()).then_some(()))
            })?;
            ensure!(
                create_two()? == identity,
                "the ensemble was bootstrapped again over its existing volumes"
            );
            ensure!(has_marker(kubectl)?, "the marker znode was lost");
            lab_fault(&["power-on", node])?;
            finish(&fixture)
        });
        lab_fault(&["heal"]).unwrap();
        outcome.unwrap();
    }

    /// A node is permanently lost together with its volume. The requested rolling restart must not
    /// restart another server meanwhile. After an administrator deletes the node, the server
    /// resyncs onto a new volume.
    #[test]
    #[ignore = "powers off a node of the lab; run by `make test-long`"]
    fn rolling_restart_survives_the_permanent_loss_of_a_node() {
        let outcome = in_namespace("faults-node", |kubectl| {
            let fixture = OperatorFixture::new(kubectl, &["alone"], Clock::Accurate)?;
            create(&fixture)?;
            lab::start_writing(kubectl, "/faults-node")?;
            let writer = kubectl.get(&["pod", "writer"])?["spec"]["nodeName"].clone();
            let before = pods(kubectl)?;
            let is_elsewhere = |pod: &&Pod| pod.node.is_some() && json!(pod.node) != writer;
            let dead =
                before.iter().find(is_elsewhere).context("all servers are on the writer's node")?;
            let node = dead.node.as_deref().unwrap_or_default();
            lab_fault(&["power-off", node])?;
            lab::patch(kubectl, &json!({"spec": {"rollout": {"restartNonce": "dead"}}}))?;
            sleep(Duration::from_secs(70));
            for pod in pods(kubectl)?.iter().filter(|pod| pod.name != dead.name) {
                let is_as_before = before.iter().any(|it| it.uid == pod.uid);
                ensure!(
                    is_as_before && pod.is_ready,
                    "{} was restarted while {} was down",
                    pod.name,
                    dead.name
                );
            }
            kubectl.run(&["delete", "node", node])?;
            kubectl.run(&["delete", "pvc", &format!("data-{}", dead.name), "--wait=false"])?;
            kubectl.run(&["delete", "pod", &dead.name, "--force", "--grace-period=0"])?;
            // A replacement node joins the zone.
            lab_fault(&["power-on", node])?;
            fixture.wait_until_done(NAME)?;
            let outcome = lab::stop_writing(kubectl)?;
            finish(&fixture)?;
            Ok(outcome)
        });
        // Heal the fault even after a failure, so that the next test has all nodes.
        lab_fault(&["heal"]).unwrap();
        let outcome = outcome.unwrap();
        eprintln!("{outcome:#?}");
        assert_eq!(outcome.lost, 0);
        assert!(outcome.acknowledged > 100, "too few writes were acknowledged");
    }
}
