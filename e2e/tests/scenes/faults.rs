//! The operator's program between a real API server and what goes wrong on the way there. Each test
//! tells the life of an ensemble and asks the same of it: no majority is taken, no acknowledged
//! write is lost, it is not founded twice, all is carried out in the end, and then nothing is
//! written.
//!
//! Run them with `make e2e-faults`; the shortest is one of the stories of `make test`.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use e2e::api_proxy::Fault;
use e2e::operator::Clock;
use e2e::rolling::rolling_restart;
use e2e::scene::{PATIENCE, Scene};
use e2e::story::{self, Pod, in_namespace, lab_fault, pods};
use e2e::wait::wait_for;
use serde_json::json;

use crate::ensemble::{is_kept, write};

/// The resource that all of them are about.
const NAME: &str = "three-zones";
/// Without a fault and with all done, nothing is read or written for this long.
const SILENCE: Duration = Duration::from_secs(10);

/// Makes the ensemble.
fn create(scene: &Scene<'_>) -> anyhow::Result<()> {
    story::apply_three_zones(scene.kubectl)?;
    scene.wait_until_done(NAME)
}

/// Restarts all servers under a writing client.
fn roll(scene: &Scene<'_>) -> anyhow::Result<()> {
    // The pause between two servers is no part of this story.
    story::patch(scene.kubectl, &json!({"spec": {"rollout": {"minReadySeconds": 0}}}))?;
    let report = rolling_restart(scene.kubectl, &mut |text| eprintln!("{text}"))?;
    eprintln!("{report:#?}");
    ensure!(report.outcome.lost == 0, "acknowledged writes are lost");
    ensure!(report.outcome.acknowledged > 100, "the client wrote all the time");
    Ok(())
}

/// Changes what restarts no server.
fn edit(scene: &Scene<'_>) -> anyhow::Result<()> {
    let client = json!({"annotations": {"story": "edited"}});
    story::patch(scene.kubectl, &json!({"spec": {"services": {"client": client}}}))?;
    wait_for(PATIENCE, "the Service to be edited", || {
        let service = scene.kubectl.get(&["service", "three-zones-client"])?;
        Ok((service["metadata"]["annotations"]["story"] == "edited").then_some(()))
    })
}

/// Deletes the resource and makes it again: it takes its volumes up, and is the ensemble it was.
fn recreate(scene: &Scene<'_>) -> anyhow::Result<()> {
    let before = scene.identity(NAME)?;
    scene.delete(NAME)?;
    create(scene)?;
    ensure!(scene.identity(NAME)? == before, "it was founded again over its volumes");
    Ok(())
}

/// What must hold in the end.
fn close(scene: &Scene<'_>) -> anyhow::Result<()> {
    scene.set(Fault::None);
    scene.wait_until_done(NAME)?;
    scene.close(SILENCE)
}

/// Whether the fault has struck: else all that is shown is that nothing happened.
fn ensure_struck(scene: &Scene<'_>, fault: Fault) -> anyhow::Result<()> {
    for operator in &scene.operators {
        let (lives, seen) = (operator.lives(), operator.proxy.seen());
        let has_struck = match fault {
            Fault::Crash(writes) => 2 * writes * lives > seen.written(),
            Fault::Refusals => seen.refused > 0,
            Fault::None | Fault::Late | Fault::Away | Fault::PodReplaced => true,
        };
        ensure!(has_struck, "{fault:?} did not strike: {lives} lives, {seen:?}");
    }
    Ok(())
}

/// The whole life of an ensemble under one fault.
fn life(name: &str, operators: &[&str], clock: Clock, fault: Fault) {
    in_namespace(name, |kubectl| {
        let scene = Scene::new(kubectl, operators, clock)?;
        scene.set(fault);
        create(&scene)?;
        roll(&scene)?;
        edit(&scene)?;
        recreate(&scene)?;
        ensure_struck(&scene, fault)?;
        close(&scene)
    })
    .unwrap();
}

/// Each write is a point at which the operator may die. None of them leaves anything that the next
/// life does not understand.
#[test]
fn an_operator_that_dies_after_each_write_founds_and_restarts_an_ensemble() {
    in_namespace("faults-short", |kubectl| {
        let scene = Scene::new(kubectl, &["mortal"], Clock::Right)?;
        scene.set(Fault::Crash(1));
        create(&scene)?;
        roll(&scene)?;
        ensure_struck(&scene, Fault::Crash(1))?;
        close(&scene)
    })
    .unwrap();
}

#[test]
#[ignore = "`make e2e-faults`: minutes"]
fn whole_life_with_an_operator_that_dies_after_each_write() {
    life("faults-crash", &["mortal"], Clock::Right, Fault::Crash(1));
}

#[test]
#[ignore = "`make e2e-faults`: minutes"]
fn whole_life_while_writes_are_refused_or_not_answered() {
    life("faults-refusals", &["refused"], Clock::Right, Fault::Refusals);
}

#[test]
#[ignore = "`make e2e-faults`: minutes"]
fn whole_life_while_all_that_is_read_is_old() {
    life("faults-late", &["late"], Clock::Right, Fault::Late);
}

#[test]
#[ignore = "`make e2e-faults`: minutes"]
fn whole_life_by_a_clock_that_is_minutes_fast() {
    life("faults-clock", &["fast"], Clock::Fast, Fault::Crash(1));
}

#[test]
#[ignore = "`make e2e-faults`: minutes"]
fn whole_life_between_two_operators_that_both_die_all_the_time() {
    // With one write in each life, each would only ever ask or answer who is in charge.
    life("faults-two", &["one", "other"], Clock::Right, Fault::Crash(3));
}

/// Does `act`, in the middle of which the API server is away for a minute: from the next write on
/// whose name has `write` in it, or from the start.
fn interrupted(
    scene: &Scene<'_>,
    write: Option<&str>,
    act: fn(&Scene<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let written = |write: &str| -> usize {
        let writes = scene.operators[0].proxy.seen().writes;
        writes.iter().filter(|(name, _)| name.contains(write)).map(|(_, count)| count).sum()
    };
    let before = write.map(written);
    std::thread::scope(|scope| {
        let done = scope.spawn(|| act(scene));
        let begun = wait_for(PATIENCE, "the operator to be at work", || {
            Ok((write.is_none() || write.map(written) > before).then_some(()))
        });
        scene.set(Fault::Away);
        sleep(Duration::from_secs(60));
        scene.set(Fault::None);
        begun.and(done.join().expect("the story does not panic"))
    })
}

#[test]
#[ignore = "`make e2e-faults`: minutes"]
fn whole_life_with_an_api_server_that_is_away_for_a_minute_of_each_part() {
    in_namespace("faults-away", |kubectl| {
        let scene = Scene::new(kubectl, &["alone"], Clock::Right)?;
        interrupted(&scene, Some("statefulsets"), create)?;
        interrupted(&scene, Some("pods/eviction"), roll)?;
        interrupted(&scene, None, edit)?;
        interrupted(&scene, None, recreate)?;
        close(&scene)
    })
    .unwrap();
}

/// Two of three are an ensemble, which is edited, deleted and made again like any other.
#[test]
#[ignore = "`make e2e-faults`: minutes, and a machine that others use"]
fn a_node_is_dead_from_the_founding_on() {
    let outcome = in_namespace("faults-dead", |kubectl| {
        let scene = Scene::new(kubectl, &["alone"], Clock::Right)?;
        let zone = kubectl.get(&["nodes", "--selector=topology.kubernetes.io/zone=zone-c"])?;
        let node = zone["items"][0]["metadata"]["name"].as_str().context("a zone has a node")?;
        lab_fault(&["power-off", node])?;
        let create_two = || {
            story::apply_three_zones(kubectl)?;
            wait_for(PATIENCE, "two servers to serve", || {
                let status = &kubectl.get(&["zab", NAME])?["status"];
                Ok((status["readyReplicas"] == 2 && status["bootstrapped"] == true).then_some(()))
            })?;
            scene.identity(NAME)
        };
        let identity = create_two()?;
        write(kubectl)?;
        edit(&scene)?;
        // Not in the foreground, which would wait for a pod on the dead node.
        kubectl.run(&["delete", "zab", NAME])?;
        wait_for(PATIENCE, "the servers to end", || {
            Ok(pods(kubectl)?.iter().all(|pod| pod.address.is_none()).then_some(()))
        })?;
        ensure!(create_two()? == identity, "it was founded again over its volumes");
        ensure!(is_kept(kubectl)?, "what was written is lost");
        lab_fault(&["power-on", node])?;
        close(&scene)
    });
    lab_fault(&["heal"]).unwrap();
    outcome.unwrap();
}

/// A node that is lost for good takes its volume with it. Nobody else is restarted meanwhile,
/// though that is asked for. Once a person gives the node up, the server learns everything anew.
#[test]
#[ignore = "`make e2e-faults`: minutes, and a machine that others use"]
fn a_node_is_dead_for_good_in_a_rolling_restart() {
    let outcome = in_namespace("faults-node", |kubectl| {
        let scene = Scene::new(kubectl, &["alone"], Clock::Right)?;
        create(&scene)?;
        story::start_writing(kubectl, "/faults-node")?;
        let writer = kubectl.get(&["pod", "writer"])?["spec"]["nodeName"].clone();
        let before = pods(kubectl)?;
        let is_elsewhere = |pod: &&Pod| pod.node.is_some() && json!(pod.node) != writer;
        let dead = before.iter().find(is_elsewhere).context("no server is on another node")?;
        let node = dead.node.as_deref().unwrap_or_default();
        lab_fault(&["power-off", node])?;
        story::patch(kubectl, &json!({"spec": {"rollout": {"restartNonce": "dead"}}}))?;
        sleep(Duration::from_secs(70));
        for pod in pods(kubectl)?.iter().filter(|pod| pod.name != dead.name) {
            let is_as_before = before.iter().any(|it| it.uid == pod.uid);
            ensure!(is_as_before && pod.is_ready, "{} went while {} was down", pod.name, dead.name);
        }
        kubectl.run(&["delete", "node", node])?;
        kubectl.run(&["delete", "pvc", &format!("data-{}", dead.name), "--wait=false"])?;
        kubectl.run(&["delete", "pod", &dead.name, "--force", "--grace-period=0"])?;
        // Another machine takes its place in the zone.
        lab_fault(&["power-on", node])?;
        scene.wait_until_done(NAME)?;
        let outcome = story::stop_writing(kubectl)?;
        close(&scene)?;
        Ok(outcome)
    });
    // Whatever happened, the machine is there for the next story.
    lab_fault(&["heal"]).unwrap();
    let outcome = outcome.unwrap();
    eprintln!("{outcome:#?}");
    assert_eq!(outcome.lost, 0);
    assert!(outcome.acknowledged > 100, "two servers of three went on");
}
