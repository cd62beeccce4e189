//! Ensembles that lose volumes: one is made up for, and from more than a person leads them out.

use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::commands::Kubectl;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde_json::{Value, json};

use crate::ensemble::{
    NAME, is_kept, spec, tell, under_load, volume, wait_for_events, waits_for_a_person, write,
};

/// Takes volumes away with their pods. Both come back, the volumes empty.
fn lose_volumes(kubectl: &Kubectl, pods: &[&str]) -> Result<()> {
    let delete = |arguments: &[&str], kind: &str| {
        let names: Vec<String> = pods.iter().map(|pod| format!("{kind}{pod}")).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        kubectl.run(&[arguments, &names[..]].concat())
    };
    delete(&["delete", "--wait=false"], "pvc/data-")?;
    delete(&["delete"], "pod/")?;
    Ok(())
}

/// Without a majority nothing is done until a person says so; then all goes on from the survivor.
#[test]
fn a_majority_that_is_lost_for_good_is_recovered_from_one_survivor() {
    tell("recovery", |scene| {
        let kubectl = scene.kubectl;
        scene.apply(NAME, &spec(3, json!({})))?;
        scene.wait_until_done(NAME)?;
        write(kubectl)?;
        let pod = |ordinal: u8| format!("{NAME}-{ordinal}");

        under_load(kubectl, "/volume-deleted", || {
            lose_volumes(kubectl, &[&pod(0)])?;
            wait_for_events(kubectl, "VolumeReplaced", 1)?;
            scene.wait_until_done(NAME)
        })?;

        // What only the two that are lost had would be gone. A leader has all.
        let leader = kubectl.get(&["zab", NAME])?["status"]["membership"]["leader"].clone();
        let (survivor, lost): (Vec<_>, Vec<_>) = (0..3).map(pod).partition(|pod| leader == **pod);
        under_load(kubectl, "/quorum-lost", || {
            lose_volumes(kubectl, &[&lost[0], &lost[1]])?;
            let advice = waits_for_a_person(kubectl, "DataLost")?;
            ensure!(advice.contains(&survivor[0]), "the survivor is not named: {advice}");
            kubectl.run(&["wait", "zab", NAME, "--for=condition=RecoveryRequired"])?;
            let recovery: Value = json!({ "recovery": { "nonce": "again" } });
            scene.apply(NAME, &spec(3, recovery))?;
            scene.wait_until_done(NAME)
        })?;
        wait_for_events(kubectl, "RecoveryStarted", 1)?;
        ensure!(is_kept(kubectl)?, "what the survivor had is gone");
        Ok(())
    });
}

#[test]
#[ignore = "`make e2e`: minutes"]
fn two_of_five_on_each_others_volumes_begin_anew_by_themselves() {
    tell("exchanged", |scene| {
        let kubectl = scene.kubectl;
        scene.apply(NAME, &spec(5, json!({})))?;
        scene.wait_until_done(NAME)?;
        let pods = [0, 1].map(|ordinal| format!("{NAME}-{ordinal}"));
        let (one, other) = (volume(kubectl, &pods[0])?, volume(kubectl, &pods[1])?);
        under_load(kubectl, "/volumes-exchanged", || {
            // Those that run keep what they have mounted.
            renameat_with(CWD, &one, CWD, &other, RenameFlags::EXCHANGE)?;
            kubectl.run(&["delete", "pod", &pods[0], &pods[1]])?;
            wait_for_events(kubectl, "VolumeReplaced", 2)?;
            scene.wait_until_done(NAME)
        })?;
        ensure!(one.join("version-2.of-server-2.1/currentEpoch").exists(), "nothing is deleted");
        scene.close(Duration::from_secs(10))
    });
}
