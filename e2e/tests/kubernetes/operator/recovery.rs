//! Volume loss. The operator replaces a single lost volume automatically, but a lost majority needs
//! a forced recovery.

use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::commands::Kubectl;
use e2e::kubernetes::lab::delete_pods;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde_json::json;

use crate::common::{
    NAME, has_marker, spec, through_outage, under_load, volume, wait_for_events,
    wait_until_stalled, with_operator, write_marker,
};
use crate::plugin::{DECLINED, Plugin};

/// Deletes these pods and their PVCs. The pods are recreated with empty volumes.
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

/// After a majority is lost, the operator waits for `spec.recovery`. It then rebuilds the ensemble
/// from the survivor.
#[test]
fn lost_majority_is_recovered_from_one_survivor() {
    with_operator("recovery", |fixture| {
        let kubectl = fixture.kubectl;
        fixture.apply(NAME, &spec(3, json!({})))?;
        fixture.wait_until_done(NAME)?;
        write_marker(kubectl)?;
        let pod = |ordinal: u8| format!("{NAME}-{ordinal}");

        under_load(kubectl, "/volume-deleted", || {
            lose_volumes(kubectl, &[&pod(0)])?;
            wait_for_events(kubectl, "VolumeReplaced", 1)?;
            fixture.wait_until_done(NAME)
        })?;

        // Let the leader survive, because it has every acknowledged write.
        let leader = kubectl.get(&["zab", NAME])?["status"]["membership"]["leader"].clone();
        let (survivor, lost): (Vec<_>, Vec<_>) = (0..3).map(pod).partition(|pod| leader == **pod);
        through_outage(kubectl, "/quorum-lost", || {
            lose_volumes(kubectl, &[&lost[0], &lost[1]])?;
            let message = wait_until_stalled(kubectl, "DataLost")?;
            ensure!(
                message.contains(&survivor[0]),
                "the message does not name the survivor: {message}"
            );
            kubectl.run(&["wait", "zab", NAME, "--for=condition=RecoveryRequired"])?;
            let plugin = Plugin::install(kubectl)?;
            ensure!(plugin.json(0, "recover --dry-run")?["survivor"] == survivor[0]);
            plugin.expect(DECLINED, "recover")?;
            ensure!(kubectl.get(&["zab", NAME])?["spec"]["recovery"]["nonce"].is_null());
            plugin.run("recover --yes")?;
            fixture.wait_until_done(NAME)
        })?;
        wait_for_events(kubectl, "RecoveryStarted", 1)?;
        ensure!(has_marker(kubectl)?, "the survivor's data was lost");
        Ok(())
    });
}

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn servers_with_swapped_volumes_resync_automatically() {
    with_operator("exchanged", |fixture| {
        let kubectl = fixture.kubectl;
        fixture.apply(NAME, &spec(5, json!({})))?;
        fixture.wait_until_done(NAME)?;
        let pods = [0, 1].map(|ordinal| format!("{NAME}-{ordinal}"));
        let (one, other) = (volume(kubectl, &pods[0])?, volume(kubectl, &pods[1])?);
        under_load(kubectl, "/volumes-exchanged", || {
            // Running pods keep their old mounts until they are deleted.
            renameat_with(CWD, &one, CWD, &other, RenameFlags::EXCHANGE)?;
            delete_pods(kubectl, Duration::from_secs(30), &[&pods[0], &pods[1]])?;
            wait_for_events(kubectl, "VolumeReplaced", 2)?;
            fixture.wait_until_done(NAME)
        })?;
        ensure!(
            one.join("version-2.of-server-2.1/currentEpoch").exists(),
            "the other server's data was not quarantined"
        );
        fixture.ensure_quiescent(Duration::from_secs(10))
    });
}
