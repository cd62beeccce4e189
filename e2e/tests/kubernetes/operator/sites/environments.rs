//! Sites among other people's tools: the manual's commands, load balancers, restored volumes and
//! copies of a site.

use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::commands::run;
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::kubernetes::lab::pods;
use e2e::wait::wait_for;
use serde_json::{Value, json};

use super::clients::Outsider;
use super::load_balancer::LoadBalancer;
use super::site::{
    DRILL, EAST, FIRST_PORT, Site, TIE, WEST, address, apply_everywhere, copy_secrets,
    create_secrets, port, three_sites, with_site, with_three_sites,
};
use crate::common::{NAME, restore_claims, volume, wait_for_status};
use crate::examples::example_spec;
use crate::plugin::Plugin;

/// Longer than an election and a synchronization take on a busy machine.
const LONGER_THAN_A_JOIN: Duration = Duration::from_secs(15);

/// Waits until the status of `site` contains `text`.
fn wait_until_it_says(site: &Site<'_>, text: &str) -> Result<()> {
    wait_for(TIMEOUT, &format!("the status to say {text:?}"), || {
        let plan = site.fixture.kubectl.get(&["zab", NAME])?["status"]["plan"].to_string();
        ensure!(plan.contains(text), "{plan}");
        Ok(Some(()))
    })
}

fn stop(site: &Site<'_>, spec: &Value) -> Result<()> {
    let mut stopped = spec.clone();
    stopped["maintenance"] = json!({ "stopped": true });
    site.apply(NAME, &stopped)?;
    wait_for_status(site.fixture.kubectl, "Stopped")
}

fn ensure_no_server_joins(site: &Site<'_>) -> Result<()> {
    sleep(LONGER_THAN_A_JOIN);
    ensure!(pods(site.fixture.kubectl)?.iter().all(|pod| !pod.is_ready), "a server serves");
    Ok(())
}

#[test]
#[ignore = "needs two Kubernetes clusters; run by the stage `sites`"]
fn commands_of_the_manual_create_an_ensemble() {
    with_three_sites("manual", |sites| {
        let plugin = Plugin::install(sites[0].fixture.kubectl)?;
        let mut spec = example_spec(sites[0].fixture.kubectl, "sites.yaml")?;
        let mut files = Vec::new();
        for (index, place) in [EAST, WEST, TIE].into_iter().enumerate() {
            spec["sites"][index]["services"] = place.services(FIRST_PORT + 1200);
            // The last block of the manual reads from the context `old`.
            for name in [place.name].into_iter().chain((place == EAST).then_some("old")) {
                files.push(plugin.directory().join(name).display().to_string());
                fs::write(plugin.directory().join(name), sites[index].kubeconfig(name)?)?;
            }
        }
        let manifest = json!({
            "apiVersion": "zab.dev/v1", "kind": "ZabCluster", "metadata": { "name": NAME },
            "spec": spec,
        });
        fs::write(plugin.directory().join("sites.yaml"), manifest.to_string())?;
        let manual = fs::read_to_string(e2e::repository().join("docs/kubernetes/sites.md"))?;
        let blocks = manual.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
        let output = Command::new("bash")
            .args(["-eux", "-o", "pipefail", "-c", &String::from_iter(blocks)])
            .env("KUBECONFIG", files.join(":"))
            .env("PATH", format!("{}:{}", plugin.directory().display(), std::env::var("PATH")?))
            .current_dir(plugin.directory())
            .output()?;
        let printed = String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.success() && printed.contains("east (this one)"), "{output:?}");
        Ok(())
    });
}

#[test]
#[ignore = "needs two Kubernetes clusters; run by the stage `sites`"]
fn site_behind_a_load_balancer_votes_and_restarts_only_when_others_reach_it() {
    const PORT: u16 = FIRST_PORT + 1400;
    with_three_sites("balancer", |sites @ [_, west, _]| {
        let clients = [0, 1].map(|ordinal| port(WEST, ordinal, PORT));
        let balancer = LoadBalancer::start(WEST.host.parse()?, clients[0]..clients[1] + 3)?;
        let state = || balancer.state.lock().unwrap();
        let behind_it = |voters| {
            let mut spec = three_sites(voters, PORT);
            spec["sites"][1]["services"]["hostPattern"] = json!(balancer.host);
            spec
        };
        state().closed = vec![clients[0] + 1];
        state().dropped = vec!["10.77.0.11:", "10.78.1."];
        create_secrets(&sites, NAME)?;
        sites.iter().try_for_each(|site| site.apply(NAME, &behind_it(1)))?;
        let quorum_port = format!("does not reach it at {}:{}", balancer.host, clients[0] + 1);
        wait_until_it_says(west, &quorum_port)?;
        sleep(LONGER_THAN_A_JOIN);
        let members = Outsider::trusting(west.fixture.kubectl)?.members(&address(EAST, 0, PORT))?;
        ensure!(!members.contains("server.21="), "{members}");
        state().closed.clear();
        apply_everywhere(&sites, &behind_it(1))?;

        // The two servers of the site share a node, and must reach each other.
        state().dropped.clear();
        let mut spec = behind_it(2);
        apply_everywhere(&sites, &spec)?;
        state().routing_delay = 2 * LONGER_THAN_A_JOIN;
        spec["rollout"]["restartNonce"] = json!("1");
        let is_done = AtomicBool::new(false);
        scope(|threads| {
            let observer = threads.spawn(|| {
                let mut most = 0;
                while !is_done.load(Ordering::Relaxed) {
                    most = most.max(clients.iter().filter(|it| !state().routes(**it)).count());
                    sleep(Duration::from_millis(100));
                }
                most
            });
            let restarted = apply_everywhere(&[west], &spec);
            is_done.store(true, Ordering::Relaxed);
            let most = observer.join().unwrap();
            restarted?;
            ensure!(most == 1, "{most} servers were unreachable at once");
            Ok(())
        })
    });
}

#[test]
#[ignore = "needs two Kubernetes clusters; run by the stage `sites`"]
fn restored_volume_loses_no_write_and_a_copy_of_a_site_stays_out() {
    const PORT: u16 = FIRST_PORT + 1600;
    with_three_sites("old", |sites @ [east, west, tie]| {
        let spec = three_sites(1, PORT);
        create_secrets(&sites, NAME)?;
        apply_everywhere(&sites, &spec)?;
        let data = volume(east.fixture.kubectl, "example-east-0")?.join("version-2");
        let backup = data.with_file_name("backup");
        let [from, to] = [&data, &backup].map(|it| it.display().to_string());
        stop(east, &spec)?;
        run(TIMEOUT, "cp", &["--archive", &from, &to])?;
        // In an old snapshot of the whole disk, this file would show neither a copy nor a recent
        // clean stop.
        fs::remove_file(backup.join("zab-checked"))?;
        apply_everywhere(&sites, &spec)?;

        stop(west, &spec)?;
        let (client, at_east) = (Outsider::trusting(east.fixture.kubectl)?, address(EAST, 0, PORT));
        client.writing(&at_east, "/late", || Ok(()))?;
        let written = client.count(&at_east, "/late/0")?;
        stop(tie, &spec)?;
        stop(east, &spec)?;
        fs::remove_dir_all(&data)?;
        fs::rename(&backup, &data)?;
        restore_claims(east.fixture.kubectl)?;
        [east, west].iter().try_for_each(|site| site.apply(NAME, &spec))?;
        wait_until_it_says(west, "its volume is a restored copy")?;
        ensure_no_server_joins(west)?;
        apply_everywhere(&sites, &spec)?;
        ensure!(written > 0 && client.count(&at_east, "/late/0")? == written, "writes were lost");

        stop(east, &spec)?;
        with_site(DRILL, "old", |copy| {
            copy_secrets(east, copy)?;
            for name in ["example-bootstrap", "example-members"] {
                let mut map = east.fixture.kubectl.get(&["configmap", name])?;
                map["metadata"] = json!({ "name": name, "labels": map["metadata"]["labels"] });
                copy.fixture.kubectl.apply(&map.to_string())?;
            }
            copy.apply(NAME, &spec)?;
            wait_until_it_says(copy, "delete this copy")?;
            ensure_no_server_joins(copy)?;
            apply_everywhere(&sites, &spec)?;
            ensure_no_server_joins(copy)
        })
    });
}
