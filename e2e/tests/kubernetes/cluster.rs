//! Tests of the Helm-installed operator on the lab: rolling restart, zone loss, a bad image and a
//! DNS outage. A Prometheus with the chart's alerts watches the first two.
//!
//! They share the operator and inject lab-wide faults, so they must run one at a time, inside
//! `e2e/lab/lab exec`.

#[path = "cluster/monitoring.rs"]
mod monitoring;

use std::time::Duration;

use anyhow::Context as _;
use client::{Acl, CreateMode, Watch};
use e2e::commands::Kubectl;
use e2e::kubernetes::lab::{self, Pod, in_namespace, lab_fault, pods};
use e2e::kubernetes::rolling::{is_done, rolling_restart};
use e2e::local::clients::Clients;
use e2e::local::writers::Writers;
use e2e::promtool;
use e2e::wait::wait_for;
use e2e::workload::Outcome;
use monitoring::Panels;
use serde_json::json;

/// A rolling restart loses no acknowledged write. The leader restarts last and transfers
/// leadership, so there is at most one election. No alert fires.
#[test]
fn rolling_restart_under_load_loses_no_write_and_needs_one_election() {
    lab::install_operator().unwrap();
    let report = in_namespace("cluster-rolling", |kubectl| {
        let prometheus = monitoring::start_prometheus(&[])?;
        lab::deploy_three_zones(kubectl)?;
        monitoring::wait_for_health(&prometheus, kubectl)?;
        let report = rolling_restart(kubectl, &mut |text| eprintln!("{text}"))?;
        monitoring::wait_for_health(&prometheus, kubectl)?;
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
    assert!(report.elections <= 1, "{} elections", report.elections);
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

/// The loss of the leader's zone leaves a quorum. The ensemble keeps accepting writes, and all
/// voters are in sync again after the zone returns. The dashboards have data, and the alerts follow
/// the zone.
#[test]
fn ensemble_survives_the_loss_of_a_zone() {
    lab::install_operator().unwrap();
    let outcome = in_namespace("cluster-zone", |kubectl| {
        let prometheus = monitoring::start_prometheus(&monitoring::ZONE_ALERTS_WITHOUT_DELAY)?;
        lab::deploy_three_zones(kubectl)?;
        kubectl.apply(monitoring::POOL_AND_USER)?;
        lab::archive_to_volume(kubectl, "three-zones")?;
        // A rollout would move the leader, and delay the alert about the zone.
        let (leader, followers) = wait_for_leader(kubectl)?;
        let zone = |pod: &Pod| pod.node.clone().context("a server has no node");
        lab::start_writing_on(kubectl, "/cluster-zone", &zone(&followers[0])?)?;
        monitoring::wait_for_dashboards(&prometheus, kubectl, Panels::Metrics)?;
        monitoring::wait_for_health(&prometheus, kubectl)?;
        cut_off_leader(&zone(&leader)?, &followers)?;
        monitoring::wait_for_zone_alerts(&prometheus, kubectl)?;
        monitoring::wait_for_dashboards(&prometheus, kubectl, Panels::Alerts)?;
        lab_fault(&["heal"])?;
        wait_for(Duration::from_secs(120), "all three voters to be in sync again", || {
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
    assert!(outcome.acknowledged > 100, "too few writes were acknowledged");
}

/// Waits until the initial rollout is complete. Returns the leader and the two followers.
fn wait_for_leader(kubectl: &Kubectl) -> anyhow::Result<(Pod, Vec<Pod>)> {
    let name = wait_for(Duration::from_secs(180), "the initial rollout to complete", || {
        let zab = kubectl.get(&["zab", "three-zones"])?;
        let leader = zab["status"]["membership"]["leader"].as_str().map(str::to_owned);
        Ok(leader.filter(|_| is_done(&zab)))
    })?;
    let mut pods = pods(kubectl)?;
    let leader = pods.iter().position(|pod| pod.name == name).context("the leader has no pod")?;
    let leader = pods.remove(leader);
    anyhow::ensure!(pods.len() == 2, "followers of {name}: {pods:?}");
    Ok((leader, pods))
}

/// Returns the client addresses of `pods`. Clients that use them depend on no DNS and no Service.
fn client_addresses(pods: &[Pod]) -> anyhow::Result<Vec<String>> {
    let address = |pod: &Pod| Some(format!("{}:2181", pod.address.as_ref()?));
    pods.iter().map(|pod| address(pod).context("a pod has no IP address")).collect()
}

/// Cuts off the leader's `zone` while clients of the `followers` write. Prints how long they wait.
fn cut_off_leader(zone: &str, followers: &[Pod]) -> anyhow::Result<()> {
    let (clients, addresses) = (Clients::new()?, client_addresses(followers)?);
    let writers = Writers::start(addresses.join(","))?;
    std::thread::sleep(Duration::from_secs(3));
    let first_epoch = epoch_of_a_write(&clients, &addresses[0])?;
    lab_fault(&["cut", zone])?;
    std::thread::sleep(Duration::from_secs(5));
    wait_for(Duration::from_secs(60), "a write under a new leader", || {
        Ok((epoch_of_a_write(&clients, &addresses[0])? > first_epoch).then_some(()))
    })?;
    // A wait is recorded only when the next write ends it.
    std::thread::sleep(Duration::from_secs(3));
    let outcome = writers.finish()?;
    eprintln!(
        "with the leader's zone cut off, a client in another zone waited at most {} ms for its \
         next write; the goal is 2000 ms: {outcome:?}",
        outcome.longest_session_gap_ms
    );
    anyhow::ensure!(outcome.lost == 0, "acknowledged writes were lost");
    Ok(())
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
    const TIMEOUT: Duration = Duration::from_secs(180);
    let is_bad = |pod: &Pod| pod.image.ends_with(":missing");
    lab::deploy_three_zones(kubectl)?;
    let complete = || Ok(is_done(&kubectl.get(&["zab", "three-zones"])?).then_some(()));
    wait_for(TIMEOUT, "the initial rollout to complete", complete)?;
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
    kubectl.run_for(Duration::from_secs(100), &["delete", "pod", &lost.name])?;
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
    wait_for(TIMEOUT, "the rollout of the fixed spec to complete", complete)?;
    lab::stop_writing(kubectl)
}

/// Running servers elect a new leader from the addresses that they resolved before DNS failed.
#[test]
fn ensemble_fails_over_while_cluster_dns_is_down() {
    lab::install_operator().unwrap();
    in_namespace("cluster-dns", fail_over_without_dns).unwrap();
}

fn fail_over_without_dns(kubectl: &Kubectl) -> anyhow::Result<()> {
    lab::deploy_three_zones(kubectl)?;
    let (leader, followers) = wait_for_leader(kubectl)?;
    let (leader, followers) = (leader.name, client_addresses(&followers)?);
    let clients = Clients::new()?;
    let first_epoch = epoch_of_a_write(&clients, &followers[0])?;

    let outage = DnsOutage::begin()?;
    kubectl.run(&["delete", "pod", &leader, "--grace-period=0", "--force"])?;
    for address in &followers {
        wait_for(
            Duration::from_secs(60),
            &format!("{address} to write under a new leader"),
            || Ok((epoch_of_a_write(&clients, address)? > first_epoch).then_some(())),
        )?;
    }
    drop(outage);

    wait_for(Duration::from_secs(180), "the old leader to serve again", || {
        let pod = pods(kubectl)?.into_iter().find(|pod| pod.name == leader);
        let address = pod.and_then(|pod| pod.address).context("the pod has no IP address")?;
        epoch_of_a_write(&clients, &format!("{address}:2181")).map(Some)
    })?;
    Ok(())
}

/// Creates a znode through one server. Returns the epoch of the leader that committed it.
fn epoch_of_a_write(clients: &Clients, address: &str) -> anyhow::Result<i64> {
    let (client, _events) = clients.connect(address)?;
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
