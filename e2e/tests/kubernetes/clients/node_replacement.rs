//! Every node is drained, deleted and replaced by an empty one, as in the upgrade of a node pool.
//! No client loses a session or a write, and the ensemble needs no manual repair.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode, Watch};
use e2e::commands::Kubectl;
use e2e::kubernetes::lab::{self, lab_fault};
use e2e::local::clients::Clients;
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
