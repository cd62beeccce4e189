//! Every node is drained, deleted and replaced by an empty one, as in the upgrade of a node pool.
//! No client loses a session or a write, and the ensemble needs no manual repair.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode, Watch};
use e2e::commands::Kubectl;
use e2e::kubernetes::lab::{self, lab_fault};
use e2e::local::clients::Clients;
use e2e::wait::wait_for;
use serde_json::json;

use crate::ensemble::{SERVICE, TIMEOUT, connect_string, with_ensemble};
use crate::libraries::Library;
use crate::sessions::{Activity, Group, Sessions, now_ms};
use crate::table::Table;

const TIMEOUTS_S: [u64; 3] = [6, 10, 30];
/// `spec.replaceLostVolumesAfterSeconds`.
const DELAY: Duration = Duration::from_secs(10);

#[test]
fn ensemble_survives_the_replacement_of_all_nodes() {
    // The lab's nodes keep their names, and a volume whose node name still exists is not lost.
    // After one replacement, volumes name their node by a label that the next one changes.
    for node in ["zone-a", "zone-b", "zone-c"] {
        lab_fault(&["replace-node", node]).unwrap();
    }
    with_ensemble("node-replacement", |kubectl, [first, second, third]| {
        let spec = json!({ "replaceLostVolumesAfterSeconds": DELAY.as_secs() });
        lab::patch(kubectl, &json!({ "spec": spec }))?;
        let secret = connect_string(kubectl, "three-zones-connection")?;
        let mut groups = Group::all("secret", &secret, &TIMEOUTS_S);
        groups.extend(Group::all("service", &format!("{SERVICE}:2181"), &TIMEOUTS_S));
        let (before, mut table) = (volumes(kubectl)?, Table::default());
        let clients = Clients::new()?;
        // The clients' pods cannot move, so others take over before their node is replaced.
        for (name, zone, nodes) in [("one", first, &[second, third][..]), ("two", second, &[first])]
        {
            let sessions = Sessions {
                kubectl,
                name,
                zone,
                libraries: &[
                    Library::Java,
                    Library::Curator,
                    Library::Kazoo,
                    Library::Go,
                    Library::C,
                ],
                groups: &groups,
                count: 3,
                activity: Activity::Writing,
                sidecar: None,
            };
            sessions.open()?;
            let start_ms = now_ms();
            for node in nodes {
                let (writer, _events) = clients.connect(&server_on(kubectl, zone)?)?;
                let path = format!("/before-{node}");
                clients.wait(writer.create(&path, b"", &[Acl::OPEN], CreateMode::Persistent))?;
                // The disruption budget delays this until the previous voter is back.
                let drain = ["drain", node, "--ignore-daemonsets", "--delete-emptydir-data"];
                kubectl.run_for(TIMEOUT, &drain)?;
                lab_fault(&["replace-node", node])?;
            }
            let wait = ["wait", "zab/three-zones", "--for=condition=Ready", "--timeout=230s"];
            kubectl.run_for(TIMEOUT, &wait)?;
            table.add(&nodes.join(", "), &sessions.outcomes(start_ms)?, |_| false);
            sessions.close()?;
        }
        let after = volumes(kubectl)?;
        ensure!(after.len() == 3 && after.iter().all(|it| !before.contains(it)), "{after:?}");
        for (zone, written) in [(first, second), (second, third), (third, first)] {
            let (reader, _events) = clients.connect(&server_on(kubectl, zone)?)?;
            clients.wait(reader.get_data(&format!("/before-{written}"), Watch::No))?;
        }
        table.finish()
    });
}

/// A blue-green upgrade cordons all nodes, and deletes none before all are drained. Each voter must
/// therefore leave its node while that still exists. The lab has no spare machines, so the machine
/// then comes back as a green node.
#[test]
fn voters_leave_a_cordoned_pool_before_its_nodes_are_deleted() {
    with_ensemble("blue-green", |kubectl, [first, second, third]| {
        let spec = json!({
            "replaceLostVolumesAfterSeconds": DELAY.as_secs(), "replaceDrainedVolumes": true,
        });
        lab::patch(kubectl, &json!({ "spec": spec }))?;
        let (clients, mut written) = (Clients::new()?, Vec::new());
        kubectl.run(&["cordon", first, second, third])?;
        // The operator's node is last, so that the operator finds a green one.
        for (node, other) in [(second, first), (third, first), (first, second)] {
            // The disruption budget delays this until the previous voter is back.
            let drain = ["drain", node, "--ignore-daemonsets", "--delete-emptydir-data"];
            kubectl.run_for(TIMEOUT, &drain)?;
            let (writer, _events) = clients.connect(&server_on(kubectl, other)?)?;
            wait_for(TIMEOUT, "the voter to give up its volume", || {
                let path = format!("/{node}-{}", now_ms());
                clients.wait(writer.create(&path, b"", &[Acl::OPEN], CreateMode::Persistent))?;
                written.push(path);
                Ok((volumes(kubectl)?.len() == 2).then_some(()))
            })?;
            lab_fault(&["replace-node", node])?;
        }
        let wait = ["wait", "zab/three-zones", "--for=condition=Ready", "--timeout=230s"];
        kubectl.run_for(TIMEOUT, &wait)?;
        for node in [first, second, third] {
            let (reader, _events) = clients.connect(&server_on(kubectl, node)?)?;
            for path in &written {
                let read = clients.wait(reader.get_data(path, Watch::No));
                read.with_context(|| format!("the voter on {node} lacks {path}"))?;
            }
        }
        eprintln!("all three voters have all {} writes", written.len());
        Ok(())
    });
}

fn server_on(kubectl: &Kubectl, node: &str) -> Result<String> {
    let pod = lab::pods(kubectl)?.into_iter().find(|pod| pod.node.as_deref() == Some(node));
    let address =
        pod.and_then(|pod| pod.address).with_context(|| format!("{node} has no voter"))?;
    Ok(format!("{address}:2181"))
}

fn volumes(kubectl: &Kubectl) -> Result<Vec<String>> {
    let names = kubectl.run(&["get", "pvc", "--output=jsonpath={.items[*].spec.volumeName}"])?;
    Ok(names.split_whitespace().map(str::to_owned).collect())
}
