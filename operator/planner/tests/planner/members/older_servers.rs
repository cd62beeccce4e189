//! Tests what waits for a server that is too old, and that a failed request shows no age.

use planner::model::address::MemberList;
use planner::observed::server_report::{ServerReport, StatusRequest};
use planner::plan::Plan;
use serde_json::json;

use crate::manifests::connection::run;
use crate::world::World;
use crate::world::tls::turned_off;

const OLDER: &str = "0.9.0";
const SUPPORTED: &str = "0.10.0";

fn running(version: &str) -> World {
    let mut world = World::new(json!({ "replicas": 3, "version": version, "tls": turned_off() }));
    run(&mut world, 40, |_| {});
    assert_eq!(world.condition("Ready").unwrap().status, "True");
    world
}

fn set_version(world: &mut World, version: &str) {
    world.edit(|spec| spec.version = Some(version.to_owned()));
    run(world, 80, |_| {});
}

fn scale(world: &mut World, voters: i32) {
    world.edit(|spec| spec.replicas = voters);
    run(world, 80, |_| {});
    assert_eq!(world.status().ready_replicas, voters);
}

fn is_older(world: &World) -> bool {
    world.condition("UpdateAvailable").unwrap().reason == "OlderServer"
}

fn advertised_services(world: &World) -> usize {
    MemberList::parse(world.servers.lines.values().map(String::as_str)).services.len()
}

fn expose(world: &mut World) {
    let per_server = json!({ "hostPattern": "{pod}.example.org" });
    world.edit(|spec| spec.services.per_server = serde_json::from_value(per_server).unwrap());
}

fn outside_addresses(world: &World) -> usize {
    let inventory = world.inventory();
    let members = &inventory.members().unwrap().table.members;
    members.iter().filter(|member| member.address.is_some()).count()
}

/// Reconciles while every request for `/status` fails.
fn reconcile_without_status(world: &mut World) -> Plan {
    let mut inventory = world.inventory();
    for report in inventory.group.reports.values_mut().flatten() {
        *report = ServerReport {
            status: StatusRequest::Unanswered,
            logged: report.committed,
            incarnation: None,
            volume: None,
            members: None,
            ..report.clone()
        };
    }
    let (plan, _) = world.reconcile_with(&inventory, &world.memory.clone(), usize::MAX);
    world.advance(5);
    plan
}

#[test]
fn older_servers_scale_but_advertise_no_service_until_they_are_upgraded() {
    let mut world = running(OLDER);
    scale(&mut world, 5);
    assert!(is_older(&world));
    assert_eq!(advertised_services(&world), 0);
    set_version(&mut world, SUPPORTED);
    assert!(!is_older(&world));
    assert_eq!(advertised_services(&world), 3);
}

#[test]
fn older_servers_get_no_first_outside_address_until_they_are_upgraded() {
    let mut world = running(OLDER);
    expose(&mut world);
    run(&mut world, 10, |_| {});
    assert_eq!(outside_addresses(&world), 0);
    assert!(world.status().waits.iter().any(|wait| wait.reason == "OlderServer"));
    set_version(&mut world, SUPPORTED);
    assert_eq!(outside_addresses(&world), 3);
}

#[test]
fn unanswered_status_makes_no_server_older() {
    let mut world = running(SUPPORTED);
    expose(&mut world);
    for _ in 0..10 {
        reconcile_without_status(&mut world);
        assert!(!is_older(&world));
    }
    assert_eq!(outside_addresses(&world), 3);
}

#[test]
fn unanswered_status_keeps_the_services_that_the_leader_may_still_advertise() {
    let mut world = running(SUPPORTED);
    let services = |world: &World| world.objects.keys().filter(|key| key.name == "x-0").count();
    expose(&mut world);
    run(&mut world, 10, |_| {});
    assert_eq!(services(&world), 1);
    world.edit(|spec| spec.services.per_server = None);
    for _ in 0..10 {
        reconcile_without_status(&mut world);
    }
    assert_eq!(services(&world), 1);
    run(&mut world, 10, |_| {});
    assert_eq!(services(&world), 0);
}

#[test]
fn recovery_waits_until_the_survivor_reports_the_end_of_its_log() {
    let mut world = running(SUPPORTED);
    world.lose_volume("x-1");
    world.lose_volume("x-2");
    run(&mut world, 30, |_| {});
    world.edit(|spec| spec.recovery.nonce = "1".to_owned());
    for _ in 0..10 {
        let waits = reconcile_without_status(&mut world).report.waits;
        assert!(waits.iter().any(|it| it.message.contains("does not answer /status")), "{waits:?}");
    }
    assert_eq!(world.servers.leader, None);
    run(&mut world, 60, |_| {});
    assert_eq!(world.condition("Ready").unwrap().status, "True");
}
