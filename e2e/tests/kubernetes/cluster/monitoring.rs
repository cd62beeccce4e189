//! Checks of the chart's alerts and dashboards against the ensemble `three-zones`.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::commands::Kubectl;
use e2e::prometheus::Prometheus;
use e2e::wait::wait_for;

/// The deadline of each check. It covers an operator that restarts after its zone was cut off.
const TIMEOUT: Duration = Duration::from_secs(240);

/// Chart values with which a test need not wait five minutes. `promtool` tests the real delays.
pub(crate) const ZONE_ALERTS_WITHOUT_DELAY: [&str; 2] = [
    "metrics.prometheusRule.overrides.ZabNoFaultTolerance.for=0s",
    "metrics.prometheusRule.overrides.ZabZoneUnsafe.for=0s",
];

/// The resources without which the fleet's tables of pools and users are empty.
pub(crate) const POOL_AND_USER: &str = "
apiVersion: zab.dev/v1
kind: ZabObserverPool
metadata: {name: reads}
spec: {cluster: three-zones, replicas: 0}
---
apiVersion: zab.dev/v1
kind: ZabUser
metadata: {name: orders}
spec: {cluster: three-zones}
";

/// A part of the dashboards. The tables of alerts have no data while all is well.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Panels {
    Metrics,
    Alerts,
}

/// Starts Prometheus without the alerts that measure the host's disk, which may be slow or full.
pub(crate) fn start_prometheus(values: &[&str]) -> Result<Prometheus> {
    let disabled =
        "metrics.prometheusRule.disabled={ZabDiskAlmostFull,ZabDiskFilling,ZabSlowFsync}";
    Prometheus::start(&[&[disabled], values].concat())
}

fn matchers(kubectl: &Kubectl) -> String {
    format!(r#"namespace="{}",ensemble="three-zones""#, kubectl.namespace())
}

/// Waits until the values of `label` in the result of `query` are exactly `expected`.
fn wait_for_values(
    prometheus: &Prometheus,
    query: &str,
    label: &str,
    expected: &[&str],
) -> Result<()> {
    let expected: BTreeSet<String> = expected.iter().map(|&value| value.to_owned()).collect();
    wait_for(TIMEOUT, &format!("{label} of {query} to be {expected:?}"), || {
        let found = prometheus.label_values(query, label)?;
        ensure!(found == expected, "found {found:?}");
        Ok(Some(()))
    })
}

/// Waits until Prometheus sees the servers of all zones and the operator's view of them, and no
/// alert about the ensemble fires.
pub(crate) fn wait_for_health(prometheus: &Prometheus, kubectl: &Kubectl) -> Result<()> {
    let own = matchers(kubectl);
    wait_for_values(prometheus, &format!("zab_serving{{{own}}} == 1"), "zone", &["a", "b", "c"])?;
    // Queries that were written for earlier releases use this label.
    let healthy = format!("zab_operator_cluster_quorum_healthy{{{own}}} == 1");
    wait_for_values(prometheus, &healthy, "exported_namespace", &[kubectl.namespace()])?;
    let firing = format!(r#"ALERTS{{{own},alertstate="firing"}}"#);
    wait_for_values(prometheus, &firing, "alertname", &[])?;
    wait_for(TIMEOUT, "all rules to be evaluated", || prometheus.check_rules().map(Some))
}

/// Checks that no alert about the ensemble or the operator has fired since Prometheus started.
pub(crate) fn check_that_no_alert_fired(prometheus: &Prometheus, kubectl: &Kubectl) -> Result<()> {
    let namespaces = format!("{}|zab-system", kubectl.namespace());
    let alerts = format!(r#"ALERTS{{namespace=~"{namespaces}",alertstate="firing"}}"#);
    let fired = prometheus.query(&format!("max_over_time({alerts}[1d])"))?;
    ensure!(fired.is_empty(), "these alerts fired: {fired:#?}");
    Ok(())
}

/// Waits until the two alerts about a lost zone fire.
pub(crate) fn wait_for_zone_alerts(prometheus: &Prometheus, kubectl: &Kubectl) -> Result<()> {
    let names = ["ZabNoFaultTolerance", "ZabZoneUnsafe"];
    let (own, pattern) = (matchers(kubectl), names.join("|"));
    let firing = format!(r#"ALERTS{{{own},alertstate="firing",alertname=~"{pattern}"}}"#);
    wait_for_values(prometheus, &firing, "alertname", &names)
}

/// Waits until every query of `panels` has returned data.
pub(crate) fn wait_for_dashboards(
    prometheus: &Prometheus,
    kubectl: &Kubectl,
    panels: Panels,
) -> Result<()> {
    let mut queries = prometheus.dashboard_queries(kubectl.namespace(), "three-zones")?;
    queries.retain(|query| query.contains("ALERTS") == (panels == Panels::Alerts));
    ensure!(!queries.is_empty(), "the dashboards have no such panels");
    wait_for(TIMEOUT, "every dashboard query to return data", || {
        while let Some(query) = queries.last() {
            ensure!(!prometheus.query(query)?.is_empty(), "no data: {query}");
            queries.pop();
        }
        Ok(Some(()))
    })
}

/// Deletes [`POOL_AND_USER`], and waits until only the conditions of the ensemble have series.
pub(crate) fn delete_pool_and_user(prometheus: &Prometheus, kubectl: &Kubectl) -> Result<()> {
    let conditions = format!(r#"{{__name__=~"zab_operator_.+_condition",{}}}"#, matchers(kubectl));
    wait_for_values(prometheus, &conditions, "name", &["three-zones", "reads", "orders"])?;
    kubectl.run(&["delete", "zabobserverpool/reads", "zabuser/orders"])?;
    wait_for_values(prometheus, &conditions, "name", &["three-zones"])
}
