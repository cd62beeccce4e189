//! Tests of the Helm-installed operator on the lab: scaling, rolling restart, zone loss, a bad
//! image and a DNS outage. A Prometheus with the chart's alerts watches two of them.
//!
//! They share the operator and inject lab-wide faults, so they must run one at a time, inside
//! `e2e/lab/lab exec`.

#[path = "cluster/monitoring.rs"]
mod monitoring;

use std::time::Duration;

use anyhow::Context as _;
use client::{Acl, CreateMode, Watch};
use e2e::commands::Kubectl;
use e2e::kubernetes::evidence::force_delete;
use e2e::kubernetes::lab::{self, Pod, in_namespace, lab_fault, pods};
use e2e::kubernetes::rolling::{is_done, restart_servers, rolling_restart};
use e2e::local::clients::Clients;
use e2e::promtool;
use e2e::wait::wait_for;
use e2e::workload::Outcome;
use monitoring::Panels;
use serde_json::json;

/// How long a test waits for the operator, or for a server to return.
const TIMEOUT: Duration = Duration::from_secs(180);
/// How long a test waits for a new leader.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);
/// The `syncLimit` in ticks of 2 s. It is twice [`FAILOVER_TIMEOUT`], so a leader that is replaced
/// within that wait is replaced before `syncLimit`.
const SYNC_LIMIT_TICKS: u64 = FAILOVER_TIMEOUT.as_secs();

fn scale_lose_a_zone_and_restart(kubectl: &Kubectl) -> anyhow::Result<Outcome> {
    let (_, followers) = deploy(kubectl)?;
    let writer_zone = zone(&followers[0])?;
    lab::start_writing_on(kubectl, "/cluster-main", writer_zone)?;

    kubectl.run(&["scale", "zab/three-zones", "--replicas=5"])?;
    let (leader, followers) = wait_for_leader(kubectl, 5)?;
    anyhow::ensure!(zone(&leader)? != writer_zone, "scaling moved the leader to {}", leader.name);

    let first_epoch = cut_off_leader(&leader, &followers)?;
    lab_fault(&["heal"])?;
    // The status may not show the cut yet, so the servers themselves must show that they are back.
    wait_for_writes_after(first_epoch, &pods(kubectl)?, TIMEOUT)?;

    restart_servers(kubectl, "after-zone-loss", &mut |text| eprintln!("{text}"))?;
    lab::stop_writing(kubectl)
}

/// A rolling restart loses no acknowledged write. The leader restarts last and transfers
/// leadership, so there is at most one election. No alert fires.
#[test]
fn rolling_restart_under_load_loses_no_write_and_needs_one_election() {
    lab::install_operator().unwrap();
    let report = in_namespace("cluster-rolling", |kubectl| {
        let prometheus = monitoring::start_prometheus(&[])?;
        deploy(kubectl)?;
        monitoring::wait_for_health(&prometheus, kubectl)?;
        let mut restarts = 0;
        let report = rolling_restart(kubectl, &mut |text| {
            eprintln!("{text}");
            restarts += usize::from(text.starts_with("Restarting "));
        })?;
        anyhow::ensure!(restarts == 3, "the demo showed {restarts} restarts");
        monitoring::wait_for_health(&prometheus, kubectl)?;
        // The counters of the followers cover the restart of the leader, which comes last.
        for pod in pods(kubectl)? {
            let metrics =
                lab::http_get(&pod.address.context("a pod has no IP address")?, "/metrics")?;
            let timeouts = lab::series(&metrics, r#"zab_failovers_total{cause="leader_silent"}"#);
            anyhow::ensure!(timeouts == Some(0.0), "{} waited for a silent leader", pod.name);
        }
        monitoring::check_that_no_alert_fired(&prometheus, kubectl)?;
        Ok(report)
    })
    .unwrap();
    eprintln!("{report:#?}");
    assert_eq!(report.outcome.lost, 0);
    assert!(report.outcome.acknowledged > 100, "too few writes were acknowledged");
    assert_eq!(report.outcome.sessions_lost, 0);
    let waited_ms = report.outcome.longest_session_gap_ms;
    assert!(waited_ms <= 2000, "a session waited {waited_ms} ms for its next write");
    assert!(report.outcome.elections <= 1, "{} elections", report.outcome.elections);
    let proxied = report.proxied;
    assert!(proxied.acknowledged > 100, "too few writes went through the proxy");
    assert_eq!([proxied.lost, proxied.disconnects, proxied.unknown, proxied.refused], [0; 4]);
}

/// The operator's `/metrics` passes `promtool check metrics` and contains the operator's own
/// series.
#[test]
fn promtool_accepts_the_metrics_of_the_operator() {
    lab::install_operator().unwrap();
    let metrics = wait_for(Duration::from_secs(30), "the operator's /metrics", || {
        lab::operator_metrics().map(Some)
    })
    .unwrap();
    promtool::check(&metrics).unwrap();
    let own = metrics.lines().filter(|line| line.starts_with("zab_operator_")).count();
    assert!(own > 0, "{metrics}");
}

/// The loss of the leader's zone leaves a quorum, which has a new leader before `syncLimit`. All
/// voters are in sync again after the zone returns. The dashboards have data, and the alerts follow
/// the zone.
#[test]
fn ensemble_survives_the_loss_of_a_zone() {
    lab::install_operator().unwrap();
    let outcome = in_namespace("cluster-zone", |kubectl| {
        let prometheus = monitoring::start_prometheus(&monitoring::ZONE_ALERTS_WITHOUT_DELAY)?;
        deploy(kubectl)?;
        kubectl.apply(monitoring::POOL_AND_USER)?;
        lab::archive_to_volume(kubectl, "three-zones")?;
        // A rollout would move the leader, and delay the alert about the zone.
        let (leader, followers) = wait_for_leader(kubectl, 3)?;
        lab::start_writing_on(kubectl, "/cluster-zone", zone(&followers[0])?)?;
        monitoring::wait_for_dashboards(&prometheus, kubectl, Panels::Metrics)?;
        monitoring::wait_for_health(&prometheus, kubectl)?;
        cut_off_leader(&leader, &followers)?;
        monitoring::wait_for_zone_alerts(&prometheus, kubectl)?;
        monitoring::wait_for_dashboards(&prometheus, kubectl, Panels::Alerts)?;
        lab_fault(&["heal"])?;
        wait_for(TIMEOUT, "all three voters to be in sync again", || {
            let zab = kubectl.get(&["zab", "three-zones"])?;
            Ok((zab["status"]["readyReplicas"] == 3).then_some(()))
        })?;
        monitoring::wait_for_health(&prometheus, kubectl)?;
        monitoring::delete_pool_and_user(&prometheus, kubectl)?;
        lab::stop_writing(kubectl)
    });
    // Heal the fault even after a failure, so that the next test has all zones.
    lab_fault(&["heal"]).unwrap();
    let outcome = outcome.unwrap();
    eprintln!("{outcome:#?}");
    assert_eq!(outcome.lost, 0);
    assert_eq!(outcome.sessions_lost, 0);
    assert!(outcome.acknowledged > 100, "too few writes were acknowledged");
}

/// Creates the three-zone example with the timers of these tests. Returns the leader and the
/// followers.
fn deploy(kubectl: &Kubectl) -> anyhow::Result<(Pod, Vec<Pod>)> {
    // With the default failure timeout, a busy machine could cause an election.
    let config = json!({"syncLimit": SYNC_LIMIT_TICKS.to_string(), "zab.failureTimeoutMs": "3000"});
    lab::apply_three_zones(kubectl, &json!({"config": config, "rollout": {"minReadySeconds": 0}}))?;
    wait_for_leader(kubectl, 3)
}

/// Waits until the rollout is complete and `voters` are in sync. Returns the leader and the
/// followers.
fn wait_for_leader(kubectl: &Kubectl, voters: usize) -> anyhow::Result<(Pod, Vec<Pod>)> {
    let name = wait_for(TIMEOUT, &format!("{voters} voters to be in sync"), || {
        let zab = kubectl.get(&["zab", "three-zones"])?;
        let status = &zab["status"];
        let are_in_sync = status["replicas"] == voters && status["readyReplicas"] == voters;
        anyhow::ensure!(is_done(&zab) && are_in_sync, "{status}");
        Ok(status["membership"]["leader"].as_str().map(str::to_owned))
    })?;
    let mut pods = pods(kubectl)?;
    anyhow::ensure!(pods.len() == voters, "expected {voters} servers: {pods:?}");
    let leader = pods.iter().position(|pod| pod.name == name).context("the leader has no pod")?;
    Ok((pods.remove(leader), pods))
}

fn zone(pod: &Pod) -> anyhow::Result<&str> {
    pod.node.as_deref().context("a server has no node")
}

/// Cuts off the leader's zone, and checks that the followers in the other zones write under a new
/// leader before `syncLimit`. Returns the epoch of the old leader.
fn cut_off_leader(leader: &Pod, followers: &[Pod]) -> anyhow::Result<i64> {
    let first_epoch = epoch_of_a_write(leader)?;
    lab_fault(&["cut", zone(leader)?])?;
    let others: Vec<_> = followers.iter().filter(|pod| pod.node != leader.node).cloned().collect();
    wait_for_writes_after(first_epoch, &others, FAILOVER_TIMEOUT)?;
    Ok(first_epoch)
}

/// Waits until a write through each of `servers` commits in a later epoch than `epoch`.
fn wait_for_writes_after(epoch: i64, servers: &[Pod], timeout: Duration) -> anyhow::Result<()> {
    wait_for(timeout, "writes under a new leader", || {
        for server in servers {
            let current = epoch_of_a_write(server).with_context(|| server.name.clone())?;
            anyhow::ensure!(current > epoch, "{} wrote in epoch {current}", server.name);
        }
        Ok(Some(()))
    })
}

/// A revision that cannot start reaches only one server. If another pod is deleted meanwhile, it
/// returns on the old revision. The operator reports the rollout as halted, and resumes it when the
/// spec is fixed.
#[test]
fn bad_image_halts_the_rollout_at_one_server() {
    lab::install_operator().unwrap();
    let outcome = in_namespace("cluster-image", bad_image).unwrap();
    eprintln!("{outcome:#?}");
    assert_eq!(outcome.lost, 0);
    assert!(outcome.acknowledged > 100, "too few writes were acknowledged");
}

fn bad_image(kubectl: &Kubectl) -> anyhow::Result<Outcome> {
    let is_bad = |pod: &Pod| pod.image.ends_with(":missing");
    deploy(kubectl)?;
    lab::start_writing(kubectl, "/cluster-image")?;
    let image = json!({"tag": "missing", "pullPolicy": "Never"});
    let rollout = json!({"memberTimeoutSeconds": 30});
    lab::patch(kubectl, &json!({"spec": {"image": image, "rollout": rollout}}))?;
    wait_for(TIMEOUT, "a server with the bad image", || {
        Ok(pods(kubectl)?.iter().any(is_bad).then_some(()))
    })?;

    let lost = pods(kubectl)?
        .into_iter()
        .find(|pod| !is_bad(pod))
        .context("no server has the old image")?;
    lab::delete_pods(kubectl, Duration::from_secs(100), &[&lost.name])?;
    wait_for(
        TIMEOUT,
        "the deleted pod to return with the old image, and the rollout to halt",
        || {
            let pods = pods(kubectl)?;
            anyhow::ensure!(
                pods.iter().filter(|pod| is_bad(pod)).count() <= 1,
                "several pods have the bad image: {pods:?}"
            );
            let is_back = pods.iter().any(|pod| {
                pod.name == lost.name && pod.uid != lost.uid && pod.is_ready && !is_bad(pod)
            });
            let phase = &kubectl.get(&["zab", "three-zones"])?["status"]["rollout"]["phase"];
            Ok((is_back && phase == "Halted").then_some(()))
        },
    )?;
    eprintln!("{}", kubectl.run(&["describe", "zab"])?);

    let image = json!({"tag": "dev", "pullPolicy": "IfNotPresent"});
    lab::patch(kubectl, &json!({"spec": {"image": image}}))?;
    wait_for_leader(kubectl, 3)?;
    lab::stop_writing(kubectl)
}

/// Running servers elect a new leader from the addresses that they resolved before DNS failed.
#[test]
fn ensemble_fails_over_while_cluster_dns_is_down() {
    lab::install_operator().unwrap();
    in_namespace("cluster-dns", fail_over_without_dns).unwrap();
}

fn fail_over_without_dns(kubectl: &Kubectl) -> anyhow::Result<()> {
    let (leader, followers) = deploy(kubectl)?;
    let first_epoch = epoch_of_a_write(&followers[0])?;

    let outage = DnsOutage::begin()?;
    force_delete(kubectl, &leader.name)?;
    wait_for_writes_after(first_epoch, &followers, FAILOVER_TIMEOUT)?;
    drop(outage);

    wait_for(TIMEOUT, "the old leader to serve again", || {
        let pod = pods(kubectl)?.into_iter().find(|pod| pod.name == leader.name);
        epoch_of_a_write(&pod.context("the pod is missing")?).map(Some)
    })?;
    Ok(())
}

/// Creates a znode through one server, without DNS or a Service. Returns the epoch of the leader
/// that committed it.
fn epoch_of_a_write(server: &Pod) -> anyhow::Result<i64> {
    let address = server.address.as_ref().context("the pod has no IP address")?;
    let clients = Clients::new()?;
    let (client, _events) = clients.connect(&format!("{address}:2181"))?;
    let mode = CreateMode::PersistentSequential;
    let path = clients.wait(client.create("/epoch-", b"", &[Acl::OPEN], mode))?;
    let stat =
        clients.wait(client.exists(&path, Watch::No))?.context("the new znode is missing")?;
    clients.wait(client.close())?;
    Ok(stat.czxid >> 32)
}

/// Stops CoreDNS on every node. Dropping it restores DNS, also after an error or a panic.
struct DnsOutage(Kubectl);

impl DnsOutage {
    fn begin() -> anyhow::Result<Self> {
        let outage = Self(Kubectl::new("kube-system"));
        outage.select_nodes(&json!({"dns-outage": "no-node-has-this-label"}))?;
        wait_for(Duration::from_secs(90), "all CoreDNS pods to be gone", || {
            let pods = outage.0.get(&["pods", "--selector=k8s-app=kube-dns"])?;
            Ok(pods["items"].as_array().is_some_and(Vec::is_empty).then_some(()))
        })?;
        Ok(outage)
    }

    fn select_nodes(&self, selector: &serde_json::Value) -> anyhow::Result<()> {
        let patch = json!({"spec": {"template": {"spec": {"nodeSelector": selector}}}}).to_string();
        self.0.run(&["patch", "daemonset/coredns", "--type=merge", "--patch", &patch]).map(drop)
    }
}

impl Drop for DnsOutage {
    fn drop(&mut self) {
        let ready = ["rollout", "status", "daemonset/coredns", "--timeout=120s"];
        let restored = self
            .select_nodes(&serde_json::Value::Null)
            .and_then(|()| self.0.run_for(Duration::from_secs(130), &ready));
        if let Err(error) = restored {
            eprintln!("DNS is still down; remove the nodeSelector of daemonset/coredns: {error:#}");
            assert!(std::thread::panicking(), "cluster DNS was not restored");
        }
    }
}

mod main_job {
    use super::*;

    /// The main job of the operator and the servers in one pass, under one writer.
    #[test]
    fn ensemble_is_scaled_loses_a_zone_and_restarts_without_losing_a_write() {
        lab::install_operator().unwrap();
        let outcome = in_namespace("cluster-main", scale_lose_a_zone_and_restart);
        // Heal the fault even after a failure, so that the next test has all zones.
        lab_fault(&["heal"]).unwrap();
        let outcome = outcome.unwrap();
        eprintln!("{outcome:#?}");
        assert_eq!(outcome.lost, 0);
        assert_eq!(outcome.sessions_lost, 0);
        assert!(outcome.acknowledged > 100, "too few writes were acknowledged");
    }
}
