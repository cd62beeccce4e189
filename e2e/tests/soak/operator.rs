//! The soak test of the operator. One process manages ever new ensembles. Each round creates one,
//! edits it under a writing client, and deletes it.

use std::time::Instant;

use anyhow::{Result, ensure};
use e2e::kubernetes::fixture::{OperatorFixture, TIMEOUT};
use e2e::kubernetes::lab::{self, in_namespace};
use e2e::kubernetes::operator::Clock;
use serde_json::{Value, json};
use testkit::Random;

use crate::trend::{self, ROUNDS_MIN, Resource, Trends};

/// The kinds of the objects that the operator creates.
const KINDS: &str = "statefulsets,pods,services,configmaps,secrets,pvc,pdb,jobs,networkpolicies";

#[test]
fn operator_does_not_leak() {
    let (duration, mut random) = trend::settings().unwrap();
    let growing = in_namespace("soak", |kubectl| {
        let fixture = OperatorFixture::new(kubectl, &["operator"], Clock::Accurate)?;
        let (start, mut trends, mut rounds) = (Instant::now(), Trends::default(), 0);
        let mut reconciles = (0.0, 0.0);
        while rounds < ROUNDS_MIN || start.elapsed() < duration {
            rounds += 1;
            print!("{:5} s  round {rounds}: ", start.elapsed().as_secs());
            run_round(&fixture, &format!("soak-{rounds}"), &mut random)?;
            measure(&fixture, &mut reconciles, &mut trends)?;
        }
        let violations = fixture.operators[0].proxy.stats().quorum_violations;
        ensure!(violations.is_empty(), "{violations:?}");
        trends.report()
    });
    assert_eq!(growing.unwrap(), []);
}

fn run_round(fixture: &OperatorFixture<'_>, name: &str, random: &mut Random) -> Result<()> {
    let kubectl = fixture.kubectl;
    let zones =
        ["a", "b", "c"].map(|it| json!({ "name": it, "topologyValue": format!("zone-{it}") }));
    // The writer uses plaintext.
    let tls = json!({ "client": { "mode": "Permissive" } });
    fixture.apply(
        name,
        &json!({ "replicas": 3, "zones": zones, "tls": tls, "rollout": { "minReadySeconds": 0 } }),
    )?;
    fixture.wait_until_done(name)?;
    let add = |kind: &str, spec: Value| {
        let object = json!({
            "apiVersion": "zab.dev/v1", "kind": kind, "metadata": { "name": name }, "spec": spec,
        });
        kubectl.apply(&object.to_string())?;
        kubectl.run_for(
            TIMEOUT,
            &["wait", &format!("{kind}/{name}"), "--for=condition=Ready", "--timeout=9m"],
        )
    };
    lab::start_writing_to(kubectl, name, "/written")?;
    add("ZabUser", json!({ "cluster": name, "certificate": {} }))?;
    if random.one_in(3) {
        add("ZabObserverPool", json!({ "cluster": name, "replicas": 1 }))?;
    }
    let edits: [&[Value]; 3] = [
        &[json!({ "replicas": 5 }), json!({ "replicas": 3 })],
        &[json!({ "rollout": { "restartNonce": "1" } })],
        &[
            json!({ "tls": { "renewalNonce": "1" } }),
            json!({ "config": { "maxClientCnxns": "99" } }),
        ],
    ];
    let edits = random.pick(&edits);
    for edit in edits {
        let patch = format!("--patch={}", json!({ "spec": edit }));
        kubectl.run(&["patch", "zab", name, "--type=merge", &patch])?;
        fixture.wait_until_done(name)?;
    }
    let outcome = lab::stop_writing(kubectl)?;
    println!("{}: {} writes, {} lost", json!(edits), outcome.acknowledged, outcome.lost);
    ensure!(
        outcome.acknowledged > 0 && outcome.lost == 0 && outcome.sessions_lost == 0,
        "{outcome:?}"
    );
    kubectl.run_for(
        TIMEOUT,
        &["delete", "zabuser,zabobserverpool", "--all", "--cascade=foreground"],
    )?;
    fixture.delete(name)?;
    kubectl.run_for(TIMEOUT, &["delete", "pvc", "--all", "--cascade=foreground"]).map(drop)
}

/// `reconciles` has the total seconds and the number of all reconciles up to the previous round.
fn measure(
    fixture: &OperatorFixture<'_>,
    reconciles: &mut (f64, f64),
    trends: &mut Trends,
) -> Result<()> {
    let operator = &fixture.operators[0];
    ensure!(operator.starts() == 1, "the operator has exited");
    trends.add_process("operator", operator.process_id(), 0)?;
    let (_, metrics) = e2e::http::get(operator.metrics, "/metrics")?;
    let series = metrics.lines().filter(|line| !line.starts_with('#'));
    trends.add(Resource::MetricSeries, "operator", series.clone().count() as f64);
    let total = |suffix: &str| -> f64 {
        let name = format!("zab_operator_reconcile_duration_seconds_{suffix}");
        let lines = series.clone().filter(|line| line.starts_with(&name));
        lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    };
    let (seconds, count) = std::mem::replace(reconciles, (total("sum"), total("count")));
    ensure!(reconciles.1 > count, "the operator reports no reconciles: {metrics}");
    trends.add(
        Resource::Latency,
        "reconcile",
        1000.0 * (reconciles.0 - seconds) / (reconciles.1 - count),
    );
    let objects = fixture.kubectl.run(&["get", KINDS, "--output=name"])?;
    trends.add(Resource::Objects, "left over", objects.lines().count() as f64);
    Ok(())
}
