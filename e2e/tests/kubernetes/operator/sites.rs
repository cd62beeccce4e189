//! One ensemble in several sites, and outside addresses. The lab must have two Kubernetes clusters.
//!
//! Each site is a zone of the lab, with a namespace and an operator that may read only that
//! namespace. The site `east` is in the second Kubernetes cluster. The outside addresses are node
//! ports.

mod site;

mod clients;
mod load_balancer;

mod environments;

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::kubernetes::api_proxy::Fault;
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::kubernetes::lab::{archive_to_volume, lab_command, lab_fault, pods};
use e2e::local::java;
use e2e::local::process::{Process, command};
use e2e::scratch::Scratch;
use e2e::wait::wait_for;
use serde_json::json;

use self::clients::{Outsider, most_down_during};
use self::site::{
    EAST, FIRST_PORT, Site, TIE, WEST, address, apply_everywhere, copy_secrets, create_secrets,
    three_sites, with_site, with_three_sites,
};
use crate::common::{NAME, entry, spec, wait_for_reason, wait_for_status};
use crate::examples::example_spec;
use crate::plugin::Plugin;
use crate::users::{apply_secret, apply_spec, apply_user};

#[test]
#[ignore = "needs two Kubernetes clusters; run by the stage `sites`"]
fn three_sites_bootstrap_scale_upgrade_and_lose_the_leader() {
    // A packet between two zones is delayed by both, so a round trip takes 32 ms.
    for place in [EAST, WEST, TIE] {
        lab_fault(&["slow", place.zone, "8"]).unwrap();
    }
    let result = with_site(EAST, "sites", |east| {
        with_site(WEST, "sites", |west| {
            with_site(TIE, "sites", |tie| {
                let sites = [east, west, tie];
                bootstrap_in_each_order(sites)?;
                let client = Outsider::trusting(east.fixture.kubectl)?;
                scale_and_upgrade(sites, &client)?;
                for place in [EAST, WEST] {
                    client.print_latency(place, &address(place, 0, FIRST_PORT))?;
                }
                lose_the_leader(sites, &client)
            })
        })
    });
    lab_fault(&["heal"]).unwrap();
    result.unwrap();
}

/// Creates three ensembles. The primary site gets its manifest first, last, and second.
fn bootstrap_in_each_order(sites: [&Site<'_>; 3]) -> Result<()> {
    let names = [NAME, "second", "third"];
    names.iter().try_for_each(|name| create_secrets(&sites, name))?;
    for round in 0..3 {
        for (number, name) in (0..).zip(names) {
            let site = sites[(round + usize::from(number)) % 3];
            site.apply(name, &three_sites(1, FIRST_PORT + 200 * number))?;
            if round < 2 {
                let object = format!("zab/{name}");
                wait_for_reason(site.fixture.kubectl, &object, "Ready", &["WaitingForSite"])?;
            }
        }
    }
    for name in names {
        sites.iter().try_for_each(|site| site.fixture.wait_until_done(name))?;
        let id = sites[0].ensemble_id(name)?;
        for site in sites {
            ensure!(site.ensemble_id(name)? == id, "{name} is two ensembles");
        }
    }
    sites.iter().try_for_each(|site| names[1..].iter().try_for_each(|it| site.fixture.delete(it)))
}

fn scale_and_upgrade(sites: [&Site<'_>; 3], client: &Outsider) -> Result<()> {
    let servers = [(EAST, 0), (EAST, 1), (WEST, 0), (WEST, 1), (TIE, 0)]
        .map(|(place, ordinal)| address(place, ordinal, FIRST_PORT));
    let outside =
        || entry(sites[1].fixture.kubectl, "example-connection", "outside-connect-string");
    let mut spec = three_sites(2, FIRST_PORT);
    client.writing(&outside()?, "/scaling", || apply_everywhere(&sites, &spec))?;
    ensure!(outside()? == servers[..4].join(","), "{}", outside()?);
    let members = client.members(&servers[0])?;
    ensure!(members.matches("=10.77.0.").count() == 5 && !members.contains("svc"), "{members}");

    for place in [EAST, WEST, TIE] {
        let tag = "ctr --namespace k8s.io images tag --force lab.local/zab-server:dev \
                   lab.local/zab-server:next";
        lab_command(&[vec!["node", place.zone, "--"], tag.split(' ').collect()].concat())?;
    }
    spec["version"] = json!("next");
    client.writing(&outside()?, "/upgrade", || {
        let down = most_down_during(&servers, || apply_everywhere(&sites, &spec))?;
        ensure!(down == 1, "{down} servers were down at once");
        Ok(())
    })?;
    for site in sites {
        ensure!(pods(site.fixture.kubectl)?.iter().all(|pod| pod.image.ends_with(":next")));
    }
    Ok(())
}

fn lose_the_leader([east, west, tie]: [&Site<'_>; 3], client: &Outsider) -> Result<()> {
    let kubectl = west.fixture.kubectl;
    west.wait_for_leader_in(EAST)?;
    client.writing(&address(WEST, 0, FIRST_PORT), "/loss", || {
        east.fixture.set_fault(Fault::Outage);
        // The link goes first, so that no other site sees a connection close.
        lab_fault(&["cut", EAST.zone])?;
        lab_fault(&["power-off", EAST.zone])?;
        west.wait_for_leader_in(WEST)?;
        wait_for(TIMEOUT, "the disruption budgets to close", || {
            let allowed = "--output=jsonpath={.status.disruptionsAllowed}";
            let allowed =
                |site: &Site<'_>| site.fixture.kubectl.run(&["get", "pdb", NAME, allowed]);
            Ok((allowed(west)? == "0" && allowed(tie)? == "0").then_some(()))
        })?;
        let status = Plugin::install(kubectl)?.command("status example")?.output()?.stdout;
        let status = String::from_utf8(status)?;
        eprintln!("{status}");
        ensure!(status.contains("example-east-0, example-east-1"), "{status}");
        Ok(())
    })?;
    client.writing(&address(WEST, 0, FIRST_PORT), "/return", || {
        lab_fault(&["heal", EAST.zone])?;
        lab_fault(&["slow", EAST.zone, "8"])?;
        east.fixture.set_fault(Fault::None);
        west.wait_for_leader_in(EAST)?;
        [east, west, tie].iter().try_for_each(|site| site.fixture.wait_until_done(NAME))
    })
}

#[test]
#[ignore = "needs two Kubernetes clusters; run by the stage `sites`"]
fn ensemble_moves_to_another_kubernetes_cluster() {
    const PORT: u16 = FIRST_PORT + 600;
    let moved = with_site(WEST, "move", |old| {
        with_site(EAST, "move", |new| {
            let mut fields = json!({
                "tls": {}, "auth": { "required": false }, "zoneFailurePolicy": "BestEffort",
                "services": { "perServer": WEST.services(PORT) },
            });
            apply_everywhere(&[old], &spec(3, fields.clone()))?;
            let id = old.ensemble_id(NAME)?;
            copy_secrets(old, new)?;
            fields["sites"] = json!([WEST.listed(3, PORT), EAST.listed(2, PORT)]);
            fields["primarySite"] = json!("west");
            let first = entry(old.fixture.kubectl, "example-connection", "outside-connect-string")?;
            let later = [WEST, EAST].map(|place| [0, 1, 2].map(|it| address(place, it, PORT)));
            let servers = format!("{first},{}", later.concat().join(","));
            let client = Outsider::trusting(old.fixture.kubectl)?;
            client.writing(&servers, "/move", || {
                apply_everywhere(&[new, old], &spec(5, fields.clone()))?;
                fields["sites"][0]["state"] = json!("Draining");
                fields["sites"][1]["voters"] = json!(3);
                fields["primarySite"] = json!("east");
                apply_everywhere(&[old, new], &spec(3, fields.clone()))?;
                ensure!(pods(old.fixture.kubectl)?.is_empty(), "the old servers still run");
                old.fixture.delete(NAME)?;
                fields["sites"] = json!([fields["sites"][1]]);
                apply_everywhere(&[new], &spec(3, fields.clone()))
            })?;
            ensure!(new.ensemble_id(NAME)? == id, "the new cluster has another ensemble");
            wait_for_status(new.fixture.kubectl, "Ready")
        })
    });
    moved.unwrap();
}

#[test]
#[ignore = "needs two Kubernetes clusters; run by the stage `sites`"]
fn users_outlast_a_change_of_the_primary_site() {
    with_three_sites("users", change_the_primary_site);
}

fn change_the_primary_site(sites: [&Site<'_>; 3]) -> Result<()> {
    let [east, west] = [0, 1].map(|index| sites[index].fixture.kubectl);
    let mut spec = example_spec(east, "sites.yaml")?;
    for (index, place) in [EAST, WEST, TIE].into_iter().enumerate() {
        spec["sites"][index]["services"] = place.services(FIRST_PORT + 1000);
    }
    // The primary site must manage users and backups while another site has the leader.
    spec["preferredLeaderZones"] = json!(["west"]);
    create_secrets(&sites, NAME)?;
    apply_everywhere(&sites, &spec)?;
    sites[0].wait_for_leader_in(WEST)?;
    let given = json!({ "passwordSecret": { "name": "given" } });
    for kubectl in [east, west] {
        apply_secret(kubectl, "given", json!({ "password": "chosen-by-a-user" }))?;
        apply_spec(kubectl, "given", given.clone())?;
    }
    let generated = apply_user(east, "generated", json!({}))?;
    wait_for_reason(east, "zabuser/given", "Ready", &["Provisioned"])?;
    wait_for_reason(west, "zabuser/given", "Ready", &["OtherSite"])?;
    archive_to_volume(east, NAME)?;

    spec["primarySite"] = json!("west");
    apply_everywhere(&sites, &spec)?;
    wait_for_reason(west, "zabuser/given", "Ready", &["Provisioned"])?;
    wait_for_reason(east, "zabuser/given", "Ready", &["OtherSite"])?;
    wait_for_reason(east, "zab/example", "BackupReady", &["OtherSite"])?;
    apply_spec(west, "generated", json!({}))?;
    let message = wait_for_reason(west, "zabuser/generated", "Ready", &["OtherSite"])?;
    ensure!(message.contains("passwordSecret"), "{message}");
    let plugin = Plugin::install(west)?;
    let logs_in = |user: &str, password: &str| -> Result<bool> {
        fs::write(plugin.directory().join("password"), password)?;
        let line = format!("--user {user} --password-file password ls /apps/{user}");
        Ok(plugin.command(&line)?.output()?.status.success())
    };
    ensure!(logs_in("given", "chosen-by-a-user")? && logs_in("generated", &generated)?);
    west.run(&["delete", "zabuser", "given"])?;
    wait_for(TIMEOUT, "the user to be revoked", || {
        Ok((!logs_in("given", "chosen-by-a-user")?).then_some(()))
    })
}

fn curator_class_path() -> Result<String> {
    let jars = java::jars_of("curator-5.9.0", include_str!("../../../clients/curator/pom.xml"))?;
    Ok(format!("{}/*", jars.display()))
}

/// The stage runs this before it enters the lab's network.
#[test]
#[ignore = "run by the stage `sites`"]
fn curator_jars_are_downloaded() {
    assert!(curator_class_path().unwrap().contains("curator"));
}

/// The names of pods do not resolve where this test runs.
#[test]
#[ignore = "run by the stage `sites`"]
fn curator_keeps_its_session_from_outside_through_a_restart_and_scaling() {
    const PORT: u16 = FIRST_PORT + 800;
    let kept = with_site(WEST, "outside", |site| {
        let client = json!({ "trafficDistribution": "PreferClose" });
        let services = json!({ "perServer": WEST.services(PORT), "client": client });
        let mut spec = spec(3, json!({ "services": services }));
        apply_everywhere(&[site], &spec)?;
        let kubectl = site.fixture.kubectl;
        let service = kubectl.get(&["service", "example-client"])?;
        ensure!(service["spec"]["trafficDistribution"] == "PreferClose", "{service}");
        let outside = || entry(kubectl, "example-connection", "outside-connect-string");
        let scratch = Scratch::new("outside-curator")?;
        let (mut java, stop) = (command("java"), scratch.path().join("stop"));
        java.args(["-cp", &curator_class_path()?]);
        java.arg(e2e::repository().join("e2e/clients/curator/Outside.java"))
            .arg(&stop)
            .arg(outside()?);
        let mut curator = Process::start(java, &scratch.path().join("log"))?;
        curator.wait_for_line(&["ready"])?;
        for (field, value) in [("config", json!({ "snapCount": "90000" })), ("replicas", json!(5))]
        {
            spec[field] = value;
            apply_everywhere(&[site], &spec)?;
        }
        sleep(Duration::from_secs(2));
        fs::write(&stop, "")?;
        curator.wait_for_exit(TIMEOUT)?;
        let (log, expected) = (curator.log(), outside()?);
        let servers = log.lines().find_map(|line| line.strip_prefix("passed "));
        ensure!(
            servers == Some(&expected) && expected.split(',').count() == 5,
            "{expected}: {log}"
        );
        Ok(())
    });
    kept.unwrap();
}
