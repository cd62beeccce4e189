//! The ensemble and the operator that the clients' tests run against.

use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::commands::Kubectl;
use e2e::kubernetes::lab::{self, in_namespace, lab_fault};
use e2e::kubernetes::rolling::is_done;
use e2e::wait::wait_for;
use serde_json::json;

pub(crate) const ZONES: [&str; 3] = ["zone-a", "zone-b", "zone-c"];
pub(crate) const SERVICE: &str = "three-zones-client";
pub(crate) const TIMEOUT: Duration = Duration::from_secs(240);

/// Runs `test` with the three-zone example, and with the zones. The operator runs in the first.
pub(crate) fn with_ensemble(namespace: &str, test: impl FnOnce(&Kubectl, [&str; 3]) -> Result<()>) {
    with_operator(namespace, |kubectl, zones| {
        lab::deploy_three_zones(kubectl)?;
        test(kubectl, zones)
    });
}

/// Like [`with_ensemble`], for a test that creates the ensemble itself.
pub(crate) fn with_operator(namespace: &str, test: impl FnOnce(&Kubectl, [&str; 3]) -> Result<()>) {
    lab::uninstall_operator().unwrap();
    lab::install_operator().unwrap();
    let of_operator = operator_zone().unwrap();
    let mut zones = ZONES;
    zones.sort_by_key(|zone| *zone != of_operator);
    let result = in_namespace(namespace, |kubectl| test(kubectl, zones));
    // Heal the fault even after a failure, so that the next test has all zones.
    lab_fault(&["heal"]).unwrap();
    result.unwrap();
}

/// Makes the voter in `zone` the leader, and waits until all voters are in sync with it.
pub(crate) fn move_leader(kubectl: &Kubectl, zone: &str) -> Result<()> {
    let name = zone.trim_start_matches("zone-");
    wait_for(TIMEOUT, &format!("a leader in {zone}"), || {
        let zab = kubectl.get(&["zab", "three-zones"])?;
        let (status, to) = (&zab["status"], format!("three-zones-{name}-0"));
        ensure!(is_done(&zab) && status["readyReplicas"] == 3, "{status}");
        if status["membership"]["leader"] == to {
            return Ok(Some(()));
        }
        let transfer = json!({ "to": to, "epoch": status["membership"]["epoch"] });
        lab::patch(kubectl, &json!({ "spec": { "leaderTransfer": transfer } })).map(|()| None)
    })
}

/// Returns the zone in which the operator runs.
pub(crate) fn operator_zone() -> Result<&'static str> {
    let nodes = ["get", "pods", "--output=jsonpath={.items[*].spec.nodeName}"];
    wait_for(TIMEOUT, "a single operator", || {
        let nodes = Kubectl::new("zab-system").run(&nodes)?;
        Ok(ZONES.into_iter().find(|zone| *zone == nodes))
    })
}

/// Returns the connect string in a connection Secret.
pub(crate) fn connect_string(kubectl: &Kubectl, secret: &str) -> Result<String> {
    let template = r#"--output=go-template={{index .data "connect-string" | base64decode}}"#;
    kubectl.run(&["get", "secret", secret, template])
}
