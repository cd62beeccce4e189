//! The operator with cert-manager's controllers and Flux's library. The stage `integrations` builds
//! both from `e2e/integrations`, and names their directory in `ZAB_INTEGRATIONS`.

use anyhow::{Context as _, Result, ensure};
use e2e::commands::{Kubectl, run, run_with_input};
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::kubernetes::lab::pods;
use e2e::kubernetes::rolling::is_done;
use e2e::local::process::{Process, command};
use e2e::scratch::Scratch;
use e2e::wait::wait_for;
use serde_json::{Value, json};

use crate::certificates::Scenario;
use crate::common::{NAME, entry, spec, wait_for_status, window_in, with_operator};

/// A CA in the Secret `ca` and its issuer `internal`.
const ISSUER: &str = "
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: { name: self-signed }
spec: { selfSigned: {} }
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: { name: ca }
spec:
  isCA: true
  commonName: Internal
  duration: 87600h
  secretName: ca
  privateKey: { algorithm: ECDSA, rotationPolicy: Always }
  issuerRef: { name: self-signed }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: { name: internal }
spec: { ca: { secretName: ca } }
";

fn built(name: &str) -> Result<String> {
    let directory = std::env::var("ZAB_INTEGRATIONS");
    let directory = directory.context("ZAB_INTEGRATIONS: run `e2e/check lab integrations`")?;
    Ok(format!("{directory}/{name}"))
}

/// Renders the chart `zab-ensemble` with `values`.
fn render(values: &Value) -> Result<String> {
    let chart = e2e::repository().join("charts/zab-ensemble").display().to_string();
    let (name, values) = (format!("--set=fullnameOverride={NAME}"), values.to_string());
    run_with_input(TIMEOUT, "helm", &["template", &chart, &name, "--values=-"], &values)
}

/// Applies `manifests` and waits for them as Flux does. Returns a line for each object.
fn sync(kubectl: &Kubectl, manifests: &str) -> Result<String> {
    let arguments = [&std::env::var("KUBECONFIG")?, kubectl.namespace()];
    run_with_input(TIMEOUT, &built("flux")?, &arguments, manifests)
}

/// Does what `cmctl renew` does, and waits for a new key in the Secret of the same name.
fn renew(kubectl: &Kubectl, name: &str) -> Result<()> {
    let old_key = entry(kubectl, name, "tls.key")?;
    let now = run(TIMEOUT, "date", &["--utc", "+%FT%TZ"])?;
    let issuing = json!({
        "type": "Issuing", "status": "True", "reason": "ManuallyTriggered",
        "lastTransitionTime": now.trim(),
    });
    let patch = json!([{ "op": "add", "path": "/status/conditions/-", "value": issuing }]);
    let patch = format!("--patch={patch}");
    kubectl.run(&["patch", "certificate", name, "--subresource=status", "--type=json", &patch])?;
    wait_for(TIMEOUT, &format!("a new key in the Secret {name}"), || {
        Ok((entry(kubectl, name, "tls.key")? != old_key).then_some(()))
    })
}

#[test]
#[ignore = "needs cert-manager and Flux; the stage integrations runs it"]
fn cert_manager_issues_the_certificate_and_replaces_its_ca_without_losing_writes() {
    let scratch = Scratch::new("cert-manager").unwrap();
    with_operator("cert-manager", |fixture| {
        let kubectl = fixture.kubectl;
        let crds = format!("--filename={}", built("cert-manager-crds.yaml")?);
        kubectl.run_for(TIMEOUT, &["apply", "--server-side", &crds])?;
        kubectl.run_for(TIMEOUT, &["wait", "--for=condition=Established", &crds])?;
        let mut controllers = command(built("cert-manager")?);
        controllers.args([&std::env::var("KUBECONFIG")?, kubectl.namespace()]);
        let _controllers = Process::start(controllers, &scratch.path().join("server.log"))?;

        // The issuer and the ensemble arrive together, so Flux must wait for the certificate.
        let tls = json!({ "certManager": { "issuerRef": { "name": "internal" } } });
        let values = json!({ "spec": spec(3, json!({ "tls": tls, "autoZones": false })) });
        sync(kubectl, &format!("{ISSUER}{}", render(&values)?))?;
        let scenario = Scenario::start(fixture, tls)?;
        let first = scenario.wait_for_new_certificate(&Value::Null)?;
        ensure!(first["caBundle"] == entry(kubectl, "ca", "tls.crt")?, "{first}");
        ensure!(scenario.admits(&first)?);
        let uids = scenario.pod_uids()?;

        // The new CA has the subject of the old one, so only their keys tell them apart.
        renew(kubectl, "ca")?;
        let issued = format!("{NAME}-issued");
        renew(kubectl, &issued)?;
        let rotated = scenario.wait_for_new_certificate(&first)?;
        ensure!(rotated["caBundle"] == entry(kubectl, "ca", "tls.crt")?, "{rotated}");
        ensure!(scenario.admits(&rotated)? && !scenario.admits(&first)?);

        scenario.set(json!({}))?;
        ensure!(scenario.admits(&scenario.wait_for_new_certificate(&rotated)?)?);
        let left = kubectl.run(&["get", "certificate", &issued, "--ignore-not-found"])?;
        ensure!(left.is_empty(), "the operator uses its own CA, but left {left}");
        ensure!(scenario.pod_uids()? == uids, "a new certificate restarted a server");
        scenario.finish()?;
        kubectl.run_for(TIMEOUT, &["delete", &crds]).map(drop)
    });
}

#[test]
#[ignore = "needs Flux; the stage integrations runs it"]
fn flux_waits_for_a_rollout_finds_no_drift_and_fails_when_the_ensemble_stalls() {
    with_operator("flux", |fixture| {
        let kubectl = fixture.kubectl;
        let spec = spec(3, json!({ "autoZones": false, "auth": { "required": true } }));
        let mut values = json!({ "spec": spec, "users": { "order_service": {} } });
        sync(kubectl, &render(&values)?)?;
        ensure!(is_done(&kubectl.get(&["zab", NAME])?), "Flux did not wait for the bootstrap");
        let secret = format!("{NAME}-order-service-credentials");
        ensure!(entry(kubectl, &secret, "username")? == "order_service");

        let changes = sync(kubectl, &render(&values)?)?;
        ensure!(changes.matches(" unchanged").count() == 2, "{changes}");

        let old: Vec<_> = pods(kubectl)?.into_iter().map(|pod| pod.uid).collect();
        let restarted =
            || anyhow::Ok(pods(kubectl)?.iter().filter(|pod| !old.contains(&pod.uid)).count());
        values["spec"]["rollout"]["restartNonce"] = json!("1");
        values["spec"]["rollout"]["windows"] = window_in(600)?;
        sync(kubectl, &render(&values)?)?;
        wait_for_status(kubectl, "WaitingForWindow")?;
        ensure!(restarted()? == 0, "a server restarted outside the window");

        values["spec"]["rollout"]["skipWindowNonce"] = json!("1");
        sync(kubectl, &render(&values)?)?;
        ensure!(restarted()? == 3, "Flux waited for only {} servers", restarted()?);

        // A server with this port and no certificate cannot start.
        e2e::kubernetes::evidence::expect_restarts(kubectl, "server")?;
        values["spec"]["config"] = json!({ "secureClientPort": 2281 });
        values["spec"]["rollout"]["skipWindowNonce"] = json!("2");
        let error = sync(kubectl, &render(&values)?).err().context("Flux accepted a bad spec")?;
        ensure!(error.to_string().contains("failed early due to stalled resources"), "{error}");
        Ok(())
    });
}
