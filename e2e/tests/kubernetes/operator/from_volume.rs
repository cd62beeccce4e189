//! `spec.bootstrap.fromVolume`, with a source that only its own user can read.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use client::{Acl, CreateMode, Watch};
use e2e::abuse::abusive_client::open_create;
use e2e::commands::{Kubectl, run};
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::kubernetes::lab::{REGISTRY, pods};
use e2e::local::clients::Clients;
use jute::multi::MultiOp;
use serde_json::json;

use crate::application::Endpoint;
use crate::common::{NAME, in_zones, volume, wait_for_reason, with_operator};
use crate::drains::allow_reading_nodes;

const ZNODES: usize = 100_000;
/// The number of znodes in one transaction.
const BATCH: usize = 1000;

/// Starts a standalone server in the layout of Bitnami's chart, in the last zone.
fn start_source(kubectl: &Kubectl) -> Result<()> {
    let labels = json!({ "app": "zookeeper" });
    let pod = json!({
        "nodeSelector": { "topology.kubernetes.io/zone": "zone-c" },
        "enableServiceLinks": false,
        "securityContext": {
            "runAsUser": 1001, "runAsGroup": 1001, "fsGroup": 1001, "runAsNonRoot": true,
            "seccompProfile": { "type": "RuntimeDefault" },
        },
        "volumes": [{ "name": "conf", "configMap": { "name": "zookeeper" } }],
        "containers": [{
            "name": "zookeeper",
            "image": format!("{REGISTRY}/zab-server:dev"),
            "args": ["/conf/zoo.cfg"],
            "securityContext": {
                "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] },
            },
            "volumeMounts": [
                { "name": "data", "mountPath": "/bitnami/zookeeper" },
                { "name": "conf", "mountPath": "/conf" },
            ],
        }],
    });
    let size = json!({ "requests": { "storage": "1Gi" } });
    let claim = json!({ "accessModes": ["ReadWriteOnce"], "resources": size });
    let metadata = json!({ "name": "zookeeper" });
    let items = json!([
        {
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata,
            "data": { "zoo.cfg": "dataDir=/bitnami/zookeeper/data\nclientPort=2181\n" },
        },
        {
            "apiVersion": "v1", "kind": "Service", "metadata": metadata,
            "spec": { "selector": labels, "ports": [{ "port": 2181 }] },
        },
        {
            "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata,
            "spec": {
                "serviceName": "zookeeper",
                "selector": { "matchLabels": labels },
                "template": { "metadata": { "labels": labels }, "spec": pod },
                "volumeClaimTemplates": [{ "metadata": { "name": "data" }, "spec": claim }],
            },
        },
    ]);
    kubectl.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string())?;
    kubectl.run_for(TIMEOUT, &["rollout", "status", "statefulset/zookeeper"]).map(drop)
}

fn fill(source: &Endpoint) -> Result<()> {
    let clients = Clients::new()?;
    let client = source.connect(&clients, None)?;
    for batch in 0..ZNODES / BATCH {
        let children = (1..BATCH).map(|child| format!("/{batch}/{child}"));
        let paths = Vec::from_iter([format!("/{batch}")].into_iter().chain(children));
        let creates = paths.iter().map(|path| open_create(path, &[7; 100], CreateMode::Persistent));
        clients.wait(client.multi(creates.map(MultiOp::Create).collect()))?;
    }
    clients.wait(client.close())
}

/// Returns the owner, the mode, the size and the change time of everything in `directory`.
fn listing(directory: &Path) -> Result<String> {
    run(TIMEOUT, "find", &[&directory.to_string_lossy(), "-printf", "%P %U %G %m %s %C@\n"])
}

#[test]
fn standalone_server_moves_in_and_keeps_its_files() {
    with_operator("from-volume", |fixture| {
        let kubectl = fixture.kubectl;
        allow_reading_nodes(fixture, true)?;
        let level = "pod-security.kubernetes.io/enforce=restricted";
        kubectl.run(&["label", "namespace", kubectl.namespace(), level])?;
        start_source(kubectl)?;
        fill(&Endpoint::of_service(kubectl, "zookeeper")?)?;
        let files = volume(kubectl, "zookeeper-0")?.join("data");
        run(TIMEOUT, "chmod", &["-R", "go=", &files.to_string_lossy()])?;

        let mut spec = in_zones(3);
        let source = json!({ "statefulSet": "zookeeper", "claimName": "data-zookeeper-0" });
        spec["bootstrap"] = json!({ "fromVolume": source });
        fixture.apply(NAME, &spec)?;
        wait_for_reason(kubectl, "zab/example", "Ready", &["WaitingForSource"])?;
        ensure!(kubectl.get(&["zab", NAME])?["status"]["restore"]["phase"] == "Running");
        kubectl.run(&["scale", "statefulset/zookeeper", "--replicas=0"])?;
        kubectl.run_for(TIMEOUT, &["wait", "--for=delete", "pod/zookeeper-0", "--timeout=5m"])?;
        let (stopped, before) = (Instant::now(), listing(&files)?);

        let service = ["wait", "--for=create", "service/example-client", "--timeout=9m"];
        kubectl.run_for(TIMEOUT, &service)?;
        let clients = Clients::new()?;
        let client = Endpoint::of_service(kubectl, "example-client")?.connect(&clients, None)?;
        ensure!(clients.wait(client.exists("/99/999", Watch::No))?.is_some(), "the tree is empty");
        clients.wait(client.create("/first", b"", &[Acl::OPEN], CreateMode::Persistent))?;
        println!("from the source's end to the first write: {:.1?}", stopped.elapsed());

        fixture.wait_until_done(NAME)?;
        let restore = kubectl.get(&["zab", NAME])?["status"]["restore"].take();
        // The root, /zookeeper and its two children are the other znodes.
        ensure!(restore["znodes"] == ZNODES + 4 && restore["zxid"].is_string(), "{restore}");
        let zones = BTreeSet::from_iter(pods(kubectl)?.into_iter().map(|pod| pod.node));
        ensure!(zones.len() == 3, "the voters are in {zones:?}");
        ensure!(listing(&files)? == before, "the source's files have changed");
        allow_reading_nodes(fixture, false)
    });
}
