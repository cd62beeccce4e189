//! Changes of members with something in their way: a zone that is lost, a leader that is to go,
//! another edit, an operator that dies. A client writes meanwhile and loses nothing, and in the end
//! there are as many voters as was asked for last.
//!
//! Run them with `make e2e-faults`: some of them take a zone from all who use the lab.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use e2e::api_proxy::Fault;
use e2e::scene::{PATIENCE, Scene};
use e2e::story::{lab_fault, pods};
use e2e::wait::wait_for;
use serde_json::{Value, json};

use crate::ensemble::{NAME, in_zones, spec, tell, under_load};

/// Without a fault and with all done, nothing is read or written for this long.
const SILENCE: Duration = Duration::from_secs(10);

/// Founds an ensemble and tells a story about it, which says how many voters there are in the end.
fn disturb(namespace: &str, founded: &Value, story: impl FnOnce(&Scene<'_>) -> Result<usize>) {
    tell(namespace, |scene| {
        let kubectl = scene.kubectl;
        scene.apply(NAME, founded)?;
        scene.wait_until_done(NAME)?;
        under_load(kubectl, &format!("/{namespace}"), || {
            // Whatever happens, the zones are whole for the next story.
            let told = story(scene);
            lab_fault(&["heal"])?;
            scene.set(Fault::None);
            let wanted = told?;
            scene.wait_until_done(NAME)?;
            wait_for(PATIENCE, &format!("{wanted} servers and no more"), || {
                Ok((pods(kubectl)?.len() == wanted).then_some(()))
            })
        })?;
        scene.close(SILENCE)
    });
}

fn scale(scene: &Scene<'_>, voters: usize) -> Result<()> {
    let replicas = format!("--replicas={voters}");
    scene.kubectl.run(&["scale", &format!("zab/{NAME}"), &replicas]).map(drop)
}

/// Waits until the first server is there that is not a member yet.
fn wait_for_joiner(scene: &Scene<'_>, voters: usize) -> Result<()> {
    wait_for(PATIENCE, "the first that is to join", || {
        Ok((pods(scene.kubectl)?.len() > voters).then_some(()))
    })
}

/// One of the lab's zones that does not have the writing client.
fn another_zone(scene: &Scene<'_>) -> Result<&'static str> {
    let writer = scene.kubectl.get(&["pod", "writer"])?["spec"]["nodeName"].clone();
    Ok(if writer == "zone-a" { "b" } else { "a" })
}

/// Waits until the status says this while a zone is away.
fn wait_until_said(scene: &Scene<'_>, voting: u8, ready: u8, words: &str) -> Result<()> {
    wait_for(PATIENCE, words, || {
        let status = &scene.kubectl.get(&["zab", NAME])?["status"];
        let is_so = status["replicas"] == voting && status["readyReplicas"] == ready;
        ensure!(is_so && status["plan"].to_string().contains(words), "{status}");
        Ok(Some(()))
    })
}

#[test]
#[ignore = "`make e2e-faults`: it cuts a zone off, for all who use the lab"]
fn an_ensemble_grows_that_has_lost_a_zone() {
    disturb("disturbed-before", &in_zones(3), |scene| {
        let lost = another_zone(scene)?;
        lab_fault(&["cut", &format!("zone-{lost}")])?;
        // The last zone gets no second voter, so all who come have a place.
        let mut five = in_zones(5);
        five["zones"].as_array_mut().unwrap().sort_by_key(|zone| zone["name"] == lost);
        scene.apply(NAME, &five)?;
        wait_until_said(scene, 5, 4, &format!("{NAME}-{lost}-0"))?;
        Ok(5)
    });
}

#[test]
#[ignore = "`make e2e-faults`: it cuts a zone off, for all who use the lab"]
fn a_zone_is_lost_while_an_ensemble_grows_and_comes_back() {
    disturb("disturbed-amid", &in_zones(3), |scene| {
        let lost = another_zone(scene)?;
        scale(scene, 5)?;
        wait_for_joiner(scene, 3)?;
        lab_fault(&["cut", &format!("zone-{lost}")])?;
        wait_until_said(scene, 3, 2, &format!("{NAME}-{lost}-1"))?;
        Ok(5)
    });
}

/// The largest id wins an election among equals, and is the first to go.
#[test]
#[ignore = "`make e2e-faults`: minutes"]
fn an_ensemble_shrinks_whose_leader_is_to_go() {
    disturb("disturbed-leader", &spec(5, json!({})), |scene| {
        let stays = [0, 1, 2].map(|ordinal| format!("{NAME}-{ordinal}"));
        wait_for(PATIENCE, "one of those that are to go to lead", || {
            let zab = scene.kubectl.get(&["zab", NAME])?;
            let leader = zab["status"]["membership"]["leader"].as_str().context("no leader")?;
            if stays.iter().any(|pod| pod == leader) {
                scene.kubectl.run(&["delete", "pod", leader])?;
                scene.wait_until_done(NAME)?;
                return Ok(None);
            }
            Ok(Some(()))
        })?;
        scale(scene, 3)?;
        Ok(3)
    });
}

#[test]
#[ignore = "`make e2e-faults`: minutes"]
fn edits_are_taken_back_half_way_and_follow_each_other_fast() {
    disturb("disturbed-edits", &spec(3, json!({})), |scene| {
        scale(scene, 5)?;
        wait_for_joiner(scene, 3)?;
        scale(scene, 3)?;
        scene.wait_until_done(NAME)?;
        [5, 1, 3, 5, 3].into_iter().try_for_each(|voters| scale(scene, voters))?;
        Ok(3)
    });
}

/// Each write is a point at which the operator may die.
#[test]
#[ignore = "`make e2e-faults`: minutes"]
fn an_operator_that_dies_after_each_write_grows_and_shrinks_an_ensemble() {
    disturb("disturbed-operator", &spec(1, json!({})), |scene| {
        scene.set(Fault::Crash(1));
        for voters in [3, 5, 3] {
            scale(scene, voters)?;
            scene.wait_until_done(NAME)?;
        }
        Ok(3)
    });
}
