//! How ensembles begin: with one voter, with a spec that cannot work, over volumes that are there
//! already, and where a webhook adds to everything.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use e2e::commands::{Kubectl, run};
use e2e::scene::PATIENCE;
use e2e::scratch::Scratch;
use e2e::story::{in_namespace, pods};
use e2e::wait::wait_for;
use e2e::webhook::Webhook;
use serde_json::{Value, json};

use crate::ensemble::{NAME, is_kept, spec, tell, waits_for_a_person, write};

/// An ensemble at rest is looked at every 30 s, and nothing is asked of the API server for it.
const SILENCE: Duration = Duration::from_secs(35);
/// Time for a command that answers soon.
const SOON: Duration = Duration::from_secs(60);

/// Does what a condition says: the command that follows `purpose` in its message.
fn follow(advice: &str, purpose: &str) -> Result<()> {
    let command = advice.split(purpose).nth(1).with_context(|| format!("{purpose}: {advice}"))?;
    let command = command.split(". ").next().unwrap_or(command).trim_end_matches('.');
    run(SOON, "bash", &["-euc", command]).map(drop)
}

/// A single voter forms an ensemble like any other: its volumes are marked, it is restarted when it
/// must, and it is not founded again over what it wrote. Its log has a volume of its own.
#[test]
fn one_voter_is_an_ensemble() {
    tell("founding-one", |scene| {
        let kubectl = scene.kubectl;
        let storage = json!({ "data": { "size": "1Gi" }, "log": { "size": "1Gi" } });
        scene.apply(NAME, &spec(1, json!({ "storage": storage })))?;
        scene.wait_until_done(NAME)?;
        write(kubectl)?;
        let before = pods(kubectl)?;
        let config = json!({ "4lw.commands.whitelist": "ruok" });
        scene.apply(NAME, &spec(1, json!({ "storage": storage, "config": config })))?;
        scene.wait_until_done(NAME)?;
        ensure!(pods(kubectl)?[0].uid != before[0].uid, "it runs with its old settings");
        ensure!(is_kept(kubectl)?, "a restart lost a write");

        // A claim without marks, as one made by hand.
        scene.delete(NAME)?;
        let marks = ["zab.dev/ensemble-id-", "zab.dev/member-id-"];
        kubectl.run(&[&["annotate", "pvc", "--all"], &marks[..]].concat())?;
        scene.apply(NAME, &spec(1, json!({ "storage": storage })))?;
        let advice = waits_for_a_person(kubectl, "UnmarkedVolumes")?;
        ensure!(pods(kubectl)?.is_empty(), "it was founded over a volume with data");
        follow(&advice, "To begin empty: ")?;
        scene.wait_until_done(NAME)?;
        ensure!(!is_kept(kubectl)?, "the volume was given up");
        Ok(())
    });
}

/// A resource that was deleted and made again goes on with its volumes, also when it asks for other
/// members; and claims that somebody restored are taken up when a person says so.
#[test]
fn an_ensemble_made_again_goes_on_with_its_volumes() {
    tell("founding-volumes", |scene| {
        let kubectl = scene.kubectl;
        scene.apply(NAME, &spec(3, json!({})))?;
        scene.wait_until_done(NAME)?;
        write(kubectl)?;
        let identity = scene.identity(NAME)?;

        for voters in [1, 3] {
            scene.delete(NAME)?;
            scene.apply(NAME, &spec(voters, json!({})))?;
            scene.wait_until_done(NAME)?;
            ensure!(is_kept(kubectl)?, "the data of the volumes is gone");
            ensure!(scene.identity(NAME)? == identity, "it was founded again over its volumes");
        }

        scene.delete(NAME)?;
        restore_claims(kubectl)?;
        scene.apply(NAME, &spec(3, json!({})))?;
        let advice = waits_for_a_person(kubectl, "UnmarkedVolumes")?;
        ensure!(pods(kubectl)?.is_empty(), "it was founded over volumes with data");
        follow(&advice, "To go on with that data: ")?;
        scene.wait_until_done(NAME)?;
        ensure!(is_kept(kubectl)?, "the data of the restored volumes is gone");
        Ok(())
    });
}

/// Makes all claims anew over the volumes that they had, as a person does who restores them.
fn restore_claims(kubectl: &Kubectl) -> Result<()> {
    let claims = kubectl.get(&["pvc"])?["items"].as_array().cloned().unwrap_or_default();
    let volumes: Vec<_> =
        claims.iter().filter_map(|it| it["spec"]["volumeName"].as_str()).collect();
    ensure!(volumes.len() == 3, "{claims:?}");
    let patch = |patch: Value| {
        let patch = format!("--patch={patch}");
        let arguments = [&["patch", "pv", "--type=merge", &patch], &volumes[..]].concat();
        kubectl.run(&arguments)
    };
    patch(json!({ "spec": { "persistentVolumeReclaimPolicy": "Retain" } }))?;
    kubectl.run_for(SOON, &["delete", "pvc", "--all", "--wait"])?;
    // Kept for claims of the same names: others may be waiting for a volume.
    patch(json!({ "spec": { "claimRef": { "uid": null, "resourceVersion": null } } }))?;
    let restored = claims.iter().map(|claim| {
        let of = |field: &str| claim["spec"][field].clone();
        json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "metadata": { "name": claim["metadata"]["name"] },
            "spec": {
                "accessModes": of("accessModes"), "resources": of("resources"),
                "storageClassName": of("storageClassName"), "volumeName": of("volumeName"),
            },
        })
    });
    let restored: Vec<_> = restored.collect();
    kubectl.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": restored }).to_string())?;
    // They are to end with their namespace.
    patch(json!({ "spec": { "persistentVolumeReclaimPolicy": "Delete" } })).map(drop)
}

/// Nothing of a spec that cannot work stays behind: each correction is taken up.
#[test]
fn what_cannot_work_at_founding_is_corrected_by_an_edit() {
    tell("founding-wrong", |scene| {
        let kubectl = scene.kubectl;
        let zone = |name: &str, value: &str| json!({ "name": name, "topologyValue": value });
        let mut fields = json!({
            "zones": [zone("a", "zone-a"), zone("b", "zone-b"), zone("c", "zone-sea")],
            "image": { "tag": "missing", "pullPolicy": "Never" },
        });
        scene.apply(NAME, &spec(3, fields.clone()))?;
        let no_image = "ErrImageNeverPull";
        server_states(kubectl, "no such zone", &[no_image, no_image, "no node"])?;
        fields["zones"][2] = zone("c", "zone-c");
        scene.apply(NAME, &spec(3, fields.clone()))?;
        server_states(kubectl, "no such image", &[no_image; 3])?;
        fields["image"] = json!({});
        scene.apply(NAME, &spec(3, fields))?;
        scene.wait_until_done(NAME)
    });
}

#[test]
#[ignore = "`make e2e`: minutes"]
fn last_words_of_a_server_reach_the_status() {
    tell("founding-words", |scene| {
        scene.apply(NAME, &spec(1, json!({ "config": { "secureClientPort": 2281 } })))?;
        let said = waits_for_a_person(scene.kubectl, "CannotStart")?;
        ensure!(said.contains("secureClientPort") && said.contains("TLS"), "{said}");
        scene.apply(NAME, &spec(1, json!({})))?;
        scene.wait_until_done(NAME)
    });
}

/// Waits until the servers, in the order of their names, are held up by these.
fn server_states(kubectl: &Kubectl, why: &str, expected: &[&str]) -> Result<()> {
    wait_for(PATIENCE, &format!("the servers to show that there is {why}"), || {
        let pods = kubectl.get(&["pods"])?["items"].as_array().cloned().unwrap_or_default();
        let states = pods.iter().map(|pod| match &pod["spec"]["nodeName"] {
            Value::Null => "no node",
            _ => pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"]
                .as_str()
                .unwrap_or("something else"),
        });
        let states: Vec<_> = states.collect();
        ensure!(states == expected, "{states:?}");
        Ok(Some(()))
    })
}

/// A storage class that does not exist gives claims that wait for ever. The status names it, and
/// with the right one they are made anew.
#[test]
fn wrong_storage_class_is_corrected_by_an_edit() {
    tell("founding-class", |scene| {
        let kubectl = scene.kubectl;
        let data = json!({ "size": "1Gi", "storageClassName": "missing" });
        scene.apply(NAME, &spec(3, json!({ "storage": { "data": data } })))?;
        let said = waits_for_a_person(kubectl, "CannotStart")?;
        ensure!(said.contains("missing"), "the class is not named: {said}");
        scene.apply(NAME, &spec(3, json!({ "storage": { "data": { "size": "1Gi" } } })))?;
        scene.wait_until_done(NAME)?;
        let claims = kubectl.get(&["pvc"])?["items"].as_array().cloned().unwrap_or_default();
        ensure!(claims.len() == 3 && claims.iter().all(|it| it["status"]["phase"] == "Bound"));
        Ok(())
    });
}

/// What a webhook adds to pods and StatefulSets is no difference that must be mended: the ensemble
/// forms, restarts, and is left alone. At rest nothing is asked of the API server at all.
#[test]
fn what_a_webhook_adds_is_left_and_at_rest_nothing_is_asked() {
    tell("founding-webhook", |scene| {
        let kubectl = scene.kubectl;
        let _webhook = Webhook::start(kubectl)?;
        scene.apply(NAME, &spec(3, json!({})))?;
        scene.wait_until_done(NAME)?;
        let before = has_additions(kubectl)?;
        scene.apply(NAME, &spec(3, json!({ "pods": { "annotations": { "story": "on" } } })))?;
        scene.wait_until_done(NAME)?;
        let after = has_additions(kubectl)?;
        ensure!(before.iter().all(|(pod, uid)| after[pod] != *uid), "{before:?} {after:?}");
        scene.close(SILENCE)
    });
}

/// Makes sure that each server's pod has what the webhook adds, and returns their identities.
fn has_additions(kubectl: &Kubectl) -> Result<BTreeMap<String, String>> {
    let list = kubectl.get(&["pods"])?["items"].as_array().cloned().unwrap_or_default();
    ensure!(list.len() == 3, "{} pods", list.len());
    let pods = list.iter().map(|pod| {
        let containers = pod["spec"]["containers"].as_array().into_iter().flatten();
        let names: Vec<_> = containers.filter_map(|it| it["name"].as_str()).collect();
        ensure!(names == ["added-to-pod", "server", "added-to-statefulset"], "{names:?}");
        let text = |field: &str| pod["metadata"][field].as_str().unwrap_or_default().to_owned();
        Ok((text("name"), text("uid")))
    });
    pods.collect()
}

/// What the planner's `Object::if_absent` relies on, and its model takes for granted.
#[test]
fn an_apply_that_names_the_first_version_makes_an_object_and_changes_none() {
    in_namespace("founding-absent", |kubectl| {
        let folder = Scratch::new("founding-absent")?;
        let file = folder.path().join("service.json");
        let apply = |port: u16| {
            let service = json!({
                "apiVersion": "v1", "kind": "Service",
                "metadata": { "name": NAME, "resourceVersion": "1" },
                "spec": { "ports": [{ "port": port }] },
            });
            std::fs::write(&file, service.to_string())?;
            kubectl.run(&["apply", "--server-side", "--filename", &file.to_string_lossy()])
        };
        apply(1)?;
        let refusal = apply(2).err().context("what was there is changed")?;
        ensure!(format!("{refusal:#}").contains("has been modified"), "{refusal:#}");
        Ok(())
    })
    .unwrap();
}
