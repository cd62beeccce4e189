//! A person works on an ensemble by hand: fences a server, pauses the operator, stops all.

use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use e2e::story::pods;
use serde_json::{Value, json};

use crate::ensemble::{NAME, spec, tell, under_load, volume, wait_for_status};

/// Longer than the operator takes to do what it may, and a server to write what it is sent.
const WHILE: Duration = Duration::from_secs(7);

fn last_written(volume: &Path) -> Result<SystemTime> {
    let files = fs::read_dir(volume.join("version-2"))?;
    let times = files.filter_map(|file| file.ok()?.metadata().ok()?.modified().ok());
    times.max().context("it has no files")
}

#[test]
fn a_leader_is_fenced_the_operator_paused_and_all_stopped_and_nothing_is_lost() {
    tell("maintenance", |scene| {
        let kubectl = scene.kubectl;
        let ask = |voters: u8, maintenance: Value, status: &str| {
            scene.apply(NAME, &spec(voters, json!({ "maintenance": maintenance })))?;
            wait_for_status(kubectl, status)
        };
        ask(3, json!({}), "Ready")?;
        let zab = kubectl.get(&["zab", NAME])?;
        let leader = zab["status"]["membership"]["leader"].as_str().context("nobody leads")?;
        let volume = volume(kubectl, leader)?;
        under_load(kubectl, "/fenced", || {
            ask(3, json!({ "fenced": leader }), "Fenced")?;
            let fenced_at = last_written(&volume)?;
            ask(5, json!({ "paused": true }), "Paused")?;
            sleep(WHILE);
            ensure!(pods(kubectl)?.len() == 3, "a paused operator has made servers");
            ensure!(last_written(&volume)? == fenced_at, "a fenced server writes");
            ask(3, json!({}), "Ready")?;
            ensure!(last_written(&volume)? > fenced_at, "it has not caught up");
            Ok(())
        })?;
        under_load(kubectl, "/stopped", || {
            ask(3, json!({ "stopped": true }), "Stopped")?;
            ensure!(pods(kubectl)?.is_empty());
            scene.close(WHILE)?;
            ask(3, json!({}), "Ready")
        })
    });
}
