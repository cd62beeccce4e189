//! Ensembles that grow, shrink and move between zones while a client writes.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use e2e::commands::Kubectl;
use e2e::scene::PATIENCE;
use e2e::story::pods;
use e2e::wait::wait_for;
use serde_json::{Value, json};

use crate::ensemble::{NAME, in_zones, tell, under_load};

fn uids(kubectl: &Kubectl) -> Result<BTreeMap<String, String>> {
    Ok(pods(kubectl)?.into_iter().map(|pod| (pod.name, pod.uid)).collect())
}

/// Carries out the changes one after the other, each to as many voters, while a client writes.
/// Nothing that was acknowledged is lost, and whoever is a member before and after goes on as it
/// was.
fn change(namespace: &str, founded: &Value, changes: &[(usize, Vec<String>)]) {
    tell(namespace, |scene| {
        let kubectl = scene.kubectl;
        scene.apply(NAME, founded)?;
        scene.wait_until_done(NAME)?;
        for (step, (voters, command)) in changes.iter().enumerate() {
            let before = uids(kubectl)?;
            under_load(
                kubectl,
                &format!("/{namespace}-{step}-from-{}-to-{voters}", before.len()),
                || {
                    kubectl.run(&command.iter().map(String::as_str).collect::<Vec<_>>())?;
                    let wait =
                        ["wait", "zab", NAME, "--for=condition=MembershipInSync", "--timeout=9m"];
                    kubectl.run_for(PATIENCE, &wait)?;
                    let zab = kubectl.get(&["zab", NAME])?;
                    ensure!(zab["status"]["replicas"] == *voters, "{zab}");
                    scene.wait_until_done(NAME)?;
                    // The pods of those that left take a moment to end.
                    wait_for(PATIENCE, "as many pods as voters", || {
                        Ok((uids(kubectl)?.len() == *voters).then_some(()))
                    })
                },
            )?;
            let after = uids(kubectl)?;
            let is_same =
                |(pod, uid): (&String, &String)| after.get(pod).is_none_or(|it| it == uid);
            ensure!(before.iter().all(is_same), "restarted: {before:?} {after:?}");
        }
        Ok(())
    });
}

fn scale(voters: usize) -> (usize, Vec<String>) {
    let command = ["scale", &format!("zab/{NAME}"), &format!("--replicas={voters}")];
    (voters, command.map(str::to_owned).to_vec())
}

#[test]
fn an_ensemble_grows_from_one_to_five_and_back_and_restarts_nobody() {
    change("scaling", &json!({ "replicas": 1 }), &[3, 5, 3, 1].map(scale));
}

#[test]
#[ignore = "`make e2e`: minutes"]
fn an_ensemble_in_three_zones_grows_to_seven_and_back() {
    change("seven", &in_zones(3), &[5, 7, 5, 3].map(scale));
}

/// Zones are given to an ensemble that had none, one is added, another drained and taken out.
#[test]
fn an_ensemble_moves_between_zones_and_restarts_nobody_who_stays() {
    let zone = |name: &str, state: &str| json!({ "name": name, "topologyValue": format!("zone-{name}"), "state": state });
    let active = |name: &str| zone(name, "Active");
    let patch = |zones: Vec<Value>| {
        let patch = json!({ "spec": { "zones": zones, "zoneFailurePolicy": "BestEffort" } });
        let command = ["patch", "zab", NAME, "--type=merge", &format!("--patch={patch}")];
        (3, command.map(str::to_owned).to_vec())
    };
    let steps = [
        patch(["a", "b"].map(active).to_vec()),
        patch(["a", "b", "c"].map(active).to_vec()),
        patch(vec![zone("a", "Draining"), active("b"), active("c")]),
        patch(["b", "c"].map(active).to_vec()),
    ];
    change("moving", &json!({ "replicas": 3 }), &steps);
}
