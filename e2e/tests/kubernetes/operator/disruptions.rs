//! Scaling under disruptions: a zone outage, removal of the leader, conflicting edits and operator
//! crashes. No acknowledged write may be lost, and the ensemble must reach the last requested size.
//!
//! Some of these tests cut off a zone of the whole lab, so they must run one at a time.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use e2e::kubernetes::api_proxy::Fault;
use e2e::kubernetes::fixture::{OperatorFixture, TIMEOUT};
use e2e::kubernetes::lab::{delete_pods, lab_fault, pods};
use e2e::wait::wait_for;
use serde_json::{Value, json};

use crate::common::{NAME, in_zones, spec, under_load, with_operator};

/// How long a converged operator must go without API requests.
const QUIET_PERIOD: Duration = Duration::from_secs(10);

/// Bootstraps an ensemble and runs `test` under write load. `test` returns the expected final
/// number of voters.
fn run_disrupted(
    namespace: &str,
    initial_spec: &Value,
    test: impl FnOnce(&OperatorFixture<'_>) -> Result<usize>,
) {
    with_operator(namespace, |fixture| {
        let kubectl = fixture.kubectl;
        fixture.apply(NAME, initial_spec)?;
        fixture.wait_until_done(NAME)?;
        under_load(kubectl, &format!("/{namespace}"), || {
            let wanted = test(fixture)?;
            fixture.set_fault(Fault::None);
            fixture.wait_until_done(NAME)?;
            wait_for(TIMEOUT, &format!("exactly {wanted} server pods"), || {
                Ok((pods(kubectl)?.len() == wanted).then_some(()))
            })
        })?;
        fixture.ensure_quiescent(QUIET_PERIOD)
    });
}

fn scale(fixture: &OperatorFixture<'_>, voters: usize) -> Result<()> {
    let replicas = format!("--replicas={voters}");
    fixture.kubectl.run(&["scale", &format!("zab/{NAME}"), &replicas]).map(drop)
}

/// Waits until there are more server pods than `voters`.
fn wait_for_joiner(fixture: &OperatorFixture<'_>, voters: usize) -> Result<()> {
    wait_for(TIMEOUT, "the first joining pod", || {
        Ok((pods(fixture.kubectl)?.len() > voters).then_some(()))
    })
}

/// Returns a zone that does not host the writer pod.
fn another_zone(fixture: &OperatorFixture<'_>) -> Result<&'static str> {
    let writer = fixture.kubectl.get(&["pod", "writer"])?["spec"]["nodeName"].clone();
    Ok(if writer == "zone-a" { "b" } else { "a" })
}

/// Runs `action` while the zone `name` is cut off.
fn without_zone(name: &str, action: impl FnOnce() -> Result<()>) -> Result<()> {
    lab_fault(&["cut", &format!("zone-{name}")])?;
    let result = action();
    // Heal the fault even after a failure, so that the next test has all zones.
    lab_fault(&["heal"]).and(result)
}

/// Waits until the status reports these replica counts and `status.plan` contains `text`.
fn wait_for_plan(fixture: &OperatorFixture<'_>, voting: u8, ready: u8, text: &str) -> Result<()> {
    wait_for(TIMEOUT, text, || {
        let status = &fixture.kubectl.get(&["zab", NAME])?["status"];
        let has_counts = status["replicas"] == voting && status["readyReplicas"] == ready;
        ensure!(has_counts && status["plan"].to_string().contains(text), "{status}");
        Ok(Some(()))
    })
}

/// The highest id wins an election among equal logs, and is also the first to be removed.
#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn scale_down_removes_the_leader() {
    run_disrupted("disrupted-leader", &spec(5, json!({})), |fixture| {
        let stays = [0, 1, 2].map(|ordinal| format!("{NAME}-{ordinal}"));
        wait_for(TIMEOUT, "a server that will be removed to lead", || {
            let zab = fixture.kubectl.get(&["zab", NAME])?;
            let leader = zab["status"]["membership"]["leader"]
                .as_str()
                .context("the status names no leader")?;
            if stays.iter().any(|pod| pod == leader) {
                delete_pods(fixture.kubectl, Duration::from_secs(30), &[leader])?;
                fixture.wait_until_done(NAME)?;
                return Ok(None);
            }
            Ok(Some(()))
        })?;
        scale(fixture, 3)?;
        Ok(3)
    });
}

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn scaling_survives_reverted_and_rapid_edits() {
    run_disrupted("disrupted-edits", &spec(3, json!({})), |fixture| {
        scale(fixture, 5)?;
        wait_for_joiner(fixture, 3)?;
        scale(fixture, 3)?;
        fixture.wait_until_done(NAME)?;
        [5, 1, 3, 5, 3].into_iter().try_for_each(|voters| scale(fixture, voters))?;
        Ok(3)
    });
}

/// Every API write is a possible crash point.
#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn scaling_survives_an_operator_crash_after_each_write() {
    run_disrupted("disrupted-operator", &spec(1, json!({})), |fixture| {
        fixture.set_fault(Fault::Crash(1));
        for voters in [3, 5, 3] {
            scale(fixture, voters)?;
            fixture.wait_until_done(NAME)?;
        }
        Ok(3)
    });
}

mod whole_lab {
    use super::*;

    #[test]
    #[ignore = "cuts off a zone of the lab; run by `make test-long`"]
    fn scale_up_succeeds_while_a_zone_is_down() {
        run_disrupted("disrupted-before", &in_zones(3), |fixture| {
            let lost = another_zone(fixture)?;
            // List the lost zone last. It then gets no second voter, so both joining pods can be
            // scheduled.
            let mut five = in_zones(5);
            five["zones"].as_array_mut().unwrap().sort_by_key(|zone| zone["name"] == lost);
            without_zone(lost, || {
                fixture.apply(NAME, &five)?;
                wait_for_plan(fixture, 5, 4, &format!("{NAME}-{lost}-0"))
            })?;
            Ok(5)
        });
    }

    #[test]
    #[ignore = "cuts off a zone of the lab; run by `make test-long`"]
    fn scale_up_resumes_after_a_zone_outage() {
        run_disrupted("disrupted-during", &in_zones(3), |fixture| {
            let lost = another_zone(fixture)?;
            scale(fixture, 5)?;
            wait_for_joiner(fixture, 3)?;
            without_zone(lost, || wait_for_plan(fixture, 3, 2, &format!("{NAME}-{lost}-1")))?;
            Ok(5)
        });
    }
}
