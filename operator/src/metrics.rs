//! The operator's Prometheus metrics.

mod archive;

pub mod conditions;

use std::time::Duration;

use planner::crd::ZabClusterStatus;
use planner::crd::status::{RolloutPhase, RolloutStatus, TlsStatus};
use planner::model::reasons::ConditionType;
use prometheus::{
    Gauge, GaugeVec, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec,
    Opts, Registry, TextEncoder,
};

use conditions::Conditions;

/// The label value of each rollout phase.
const PHASES: [(RolloutPhase, &str); 4] = [
    (RolloutPhase::Complete, "complete"),
    (RolloutPhase::Rolling, "rolling"),
    (RolloutPhase::Paused, "paused"),
    (RolloutPhase::Halted, "halted"),
];

/// All metrics of the operator.
#[derive(Clone)]
pub struct Metrics {
    registry: Registry,
    reconciles: HistogramVec,
    reconcile_errors: IntCounterVec,
    steps: IntCounterVec,
    watch_errors: IntCounter,
    lease_held: IntGauge,
    clusters: ClusterMetrics,
    conditions: Conditions,
}

/// The metrics that have one series per `ZabCluster`.
#[derive(Clone)]
struct ClusterMetrics {
    scrape_failures: IntCounterVec,
    elections: IntCounterVec,
    voters: IntGaugeVec,
    voters_up: IntGaugeVec,
    quorum_healthy: GaugeVec,
    zone_failure_tolerant: GaugeVec,
    stalled: GaugeVec,
    rollout: IntGaugeVec,
    certificate_expiry: IntGaugeVec,
}

/// The labels that identify a `ZabCluster`.
const CLUSTER_LABELS: [&str; 2] = ["namespace", "name"];

impl ClusterMetrics {
    fn new(registry: &Registry) -> Self {
        let condition_gauge = |name: &str, help: &str| {
            registered(registry, GaugeVec::new(Opts::new(name, help), &CLUSTER_LABELS))
        };
        Self {
            scrape_failures: counter(
                registry,
                "zab_operator_scrape_failures_total",
                "Number of failed scrapes of a voter's /metrics endpoint.",
                &CLUSTER_LABELS,
            ),
            elections: counter(
                registry,
                "zab_operator_rollout_elections_total",
                "Number of leader elections during rollouts.",
                &CLUSTER_LABELS,
            ),
            voters: gauge(
                registry,
                "zab_operator_cluster_voters",
                "Desired number of voters (spec.replicas).",
                &CLUSTER_LABELS,
            ),
            voters_up: gauge(
                registry,
                "zab_operator_cluster_voters_up",
                "Number of voters that serve clients and are in sync with the leader.",
                &CLUSTER_LABELS,
            ),
            quorum_healthy: condition_gauge(
                "zab_operator_cluster_quorum_healthy",
                "Whether a majority of the voters follows one leader: 1, 0, or NaN if unknown.",
            ),
            zone_failure_tolerant: condition_gauge(
                "zab_operator_cluster_zone_failure_tolerant",
                "Whether the quorum would survive the loss of any one zone: 1, 0, or NaN if \
                 unknown.",
            ),
            stalled: condition_gauge(
                "zab_operator_cluster_stalled",
                "Whether the Stalled condition is true, because a wait or an error has made no \
                 progress past its deadline: 1 or 0.",
            ),
            rollout: gauge(
                registry,
                "zab_operator_cluster_rollout",
                "Phase of the rollout: 1 for the current phase, 0 for the others.",
                &["namespace", "name", "phase"],
            ),
            certificate_expiry: gauge(
                registry,
                "zab_operator_cluster_certificate_expiry_timestamp_seconds",
                "Unix time at which the servers' certificate or its CA expires.",
                &["namespace", "name", "certificate"],
            ),
        }
    }
}

impl Metrics {
    /// Creates and registers all metrics.
    pub fn new() -> Self {
        let registry = Registry::new();
        let build = Opts::new("zab_operator_build_info", "Version and commit of the operator.")
            .const_label("version", crate::build_info::VERSION)
            .const_label("revision", crate::build_info::REVISION);
        registered(&registry, Gauge::with_opts(build)).set(1.0);
        Self {
            reconciles: registered(
                &registry,
                HistogramVec::new(
                    HistogramOpts::new(
                        "zab_operator_reconcile_duration_seconds",
                        "Duration of one reconcile of a ZabCluster, by result.",
                    ),
                    &["result"],
                ),
            ),
            reconcile_errors: counter(
                &registry,
                "zab_operator_reconcile_errors_total",
                "Number of failed reconciles, by the stage that failed.",
                &["stage"],
            ),
            steps: counter(
                &registry,
                "zab_operator_steps_total",
                "Number of executed steps (writes to the API server and requests to a leader), by \
                 kind and result.",
                &["step", "result"],
            ),
            watch_errors: registered(
                &registry,
                IntCounter::new(
                    "zab_operator_watch_errors_total",
                    "Number of failed Kubernetes watches.",
                ),
            ),
            lease_held: registered(
                &registry,
                IntGauge::new(
                    "zab_operator_lease_held",
                    "Whether this process holds the leader election Lease: 1 or 0.",
                ),
            ),
            clusters: ClusterMetrics::new(&registry),
            conditions: Conditions::default(),
            registry,
        }
    }

    /// Returns the metrics that mirror the custom resources.
    pub fn conditions(&self) -> &Conditions {
        &self.conditions
    }

    /// Renders all metrics in the Prometheus text format.
    ///
    /// # Errors
    /// Fails if a metric cannot be encoded.
    pub fn render(&self) -> Result<String, prometheus::Error> {
        let mut text = TextEncoder::new().encode_to_string(&self.registry.gather())?;
        self.conditions.render(&mut text);
        Ok(text)
    }

    /// Records the duration and result of a reconcile.
    pub fn reconciled(&self, took: Duration, failed_stage: Option<&str>) {
        let result = if failed_stage.is_some() { "error" } else { "ok" };
        self.reconciles.with_label_values(&[result]).observe(took.as_secs_f64());
        if let Some(stage) = failed_stage {
            self.reconcile_errors.with_label_values(&[stage]).inc();
        }
    }

    /// Counts an executed step.
    pub fn step(&self, kind: &str, result: &str) {
        self.steps.with_label_values(&[kind, result]).inc();
    }

    /// Counts a failed scrape of a server.
    pub fn scrape_failed(&self, namespace: &str, name: &str) {
        self.clusters.scrape_failures.with_label_values(&[namespace, name]).inc();
    }

    /// Counts a failed watch.
    pub fn watch_failed(&self) {
        self.watch_errors.inc();
    }

    /// Marks a resource as stalled until the next call of [`Self::update`].
    pub fn stalled(&self, namespace: &str, name: &str) {
        self.clusters.stalled.with_label_values(&[namespace, name]).set(1.0);
    }

    /// Records whether this process holds the lease.
    pub fn lease_held(&self, held: bool) {
        self.lease_held.set(i64::from(held));
    }

    /// Updates the metrics of a resource from its status.
    pub fn update(
        &self,
        (namespace, name): (&str, &str),
        voters: i32,
        before: &ZabClusterStatus,
        after: &ZabClusterStatus,
    ) {
        let labels = &[namespace, name];
        self.clusters.voters.with_label_values(labels).set(i64::from(voters));
        self.clusters.voters_up.with_label_values(labels).set(i64::from(after.ready_replicas));
        let known = |type_: ConditionType| {
            let status =
                after.conditions.iter().find(|condition| condition.type_ == type_.as_str());
            match status.map(|condition| condition.status.as_str()) {
                Some("True") => 1.0,
                Some("False") => 0.0,
                _ => f64::NAN,
            }
        };
        self.clusters
            .quorum_healthy
            .with_label_values(labels)
            .set(known(ConditionType::QuorumHealthy));
        self.clusters
            .zone_failure_tolerant
            .with_label_values(labels)
            .set(known(ConditionType::ZoneFailureTolerant));
        self.clusters.stalled.with_label_values(labels).set(known(ConditionType::Stalled));
        self.set_expiry(namespace, name, after.tls.as_ref());
        if let Some(rollout) = &after.rollout {
            for (phase, label) in PHASES {
                let series = self.clusters.rollout.with_label_values(&[namespace, name, label]);
                series.set(i64::from(phase == rollout.phase));
            }
            let is_same = |old: &&RolloutStatus| old.started_epoch == rollout.started_epoch;
            let counted = before.rollout.as_ref().filter(is_same);
            let more = rollout.elections - counted.map_or(0, |old| old.elections);
            let elections = self.clusters.elections.with_label_values(labels);
            elections.inc_by(u64::try_from(more).unwrap_or(0));
        }
    }

    /// Sets the expiry times of the certificates in `tls`, and removes those that it lacks.
    fn set_expiry(&self, namespace: &str, name: &str, tls: Option<&TlsStatus>) {
        let times = [
            ("server", tls.and_then(|tls| tls.certificate_not_after.as_ref())),
            ("ca", tls.and_then(|tls| tls.ca_not_after.as_ref())),
        ];
        for (certificate, time) in times {
            let (series, labels) =
                (&self.clusters.certificate_expiry, [namespace, name, certificate]);
            match time {
                Some(time) => series.with_label_values(&labels).set(time.0.as_second()),
                None => drop(series.remove_label_values(&labels)),
            }
        }
    }

    /// Removes the series of a resource that is deleted, or that another operator manages.
    pub fn forget(&self, namespace: &str, name: &str) {
        let labels = &[namespace, name];
        // Removing a series that never existed fails, which is harmless.
        let _ = self.clusters.voters.remove_label_values(labels);
        let _ = self.clusters.voters_up.remove_label_values(labels);
        let _ = self.clusters.quorum_healthy.remove_label_values(labels);
        let _ = self.clusters.zone_failure_tolerant.remove_label_values(labels);
        let _ = self.clusters.stalled.remove_label_values(labels);
        let _ = self.clusters.elections.remove_label_values(labels);
        let _ = self.clusters.scrape_failures.remove_label_values(labels);
        self.set_expiry(namespace, name, None);
        for (_, phase) in PHASES {
            let _ = self.clusters.rollout.remove_label_values(&[namespace, name, phase]);
        }
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

fn counter(registry: &Registry, name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
    registered(registry, IntCounterVec::new(Opts::new(name, help), labels))
}

fn gauge(registry: &Registry, name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
    registered(registry, IntGaugeVec::new(Opts::new(name, help), labels))
}

fn registered<C: prometheus::core::Collector + Clone + 'static>(
    registry: &Registry,
    series: prometheus::Result<C>,
) -> C {
    let series = series.expect("metric names and labels are valid");
    registry.register(Box::new(series.clone())).expect("each metric is registered once");
    series
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;

    #[test]
    fn series_are_documented_and_removed_with_their_resource() {
        let metrics = Metrics::new();
        let status = ZabClusterStatus {
            rollout: Some(RolloutStatus::default()),
            tls: Some(TlsStatus {
                ca_not_after: Some(Time(Timestamp::from_second(7).unwrap())),
                ..TlsStatus::default()
            }),
            ..ZabClusterStatus::default()
        };
        metrics.update(("ns", "x"), 3, &ZabClusterStatus::default(), &status);
        metrics.scrape_failed("ns", "x");
        let text = metrics.render().unwrap();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let name = line.split(['{', ' ']).next().unwrap();
            assert!(text.contains(&format!("# HELP {name} ")), "{line}");
            assert!(text.contains(&format!("# TYPE {name} ")), "{line}");
        }
        assert!(text.contains(r#"seconds{certificate="ca",name="x",namespace="ns"} 7"#), "{text}");
        metrics.forget("ns", "x");
        assert!(!metrics.render().unwrap().contains("name=\"x\""));
    }
}
