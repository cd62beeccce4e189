//! Tests sites among real networks and tools: restored sites, operators that return, load
//! balancers and wrong CAs.

use planner::crd::spec::SiteState;
use serde_json::json;

use crate::federation::{Federation, layout};
use crate::sites::multi_site::{assert_says, lose, running, voters};

fn resume(all: &mut Federation, site: usize) {
    all.idle.retain(|it| *it != site);
    all.worlds[site].pods.values_mut().for_each(|pod| pod.crashed_until = 0);
}

#[test]
fn restored_site_waits_for_the_site_that_has_the_latest_writes() {
    let mut all = running(&[1, 1, 1]);
    let backup = all.back_up(0);
    lose(&mut all, 1);
    all.run_for(50);
    lose(&mut all, 2);
    all.restore(0, &backup);
    resume(&mut all, 1);
    all.run_for(600);
    assert_eq!(all.servers.leader, None);
    assert_says(&all, 0, "It joins when another site reaches it at x-a-0.example.com");
    assert_says(&all, 1, "its volume is a restored copy");
    resume(&mut all, 2);
    all.converge();
}

#[test]
fn ensemble_starts_if_all_its_sites_are_restored() {
    let mut all = running(&[2, 2, 1]);
    let (backups, writes) = ([0, 1, 2].map(|site| all.back_up(site)), all.servers.acknowledged);
    all.run_for(20);
    (0..3).for_each(|site| all.restore(site, &backups[site]));
    all.servers.acknowledged = writes;
    all.converge();
}

#[test]
fn former_primary_site_is_told_that_it_was_removed_and_stays_replaced() {
    let mut all = running(&[1, 2, 1, 1]);
    assert_eq!(all.primary().unwrap(), "a");
    lose(&mut all, 0);
    let mut replaced = layout(&[0, 2, 1, 2], "b");
    replaced["sites"][0]["state"] = json!("Lost");
    (1..4).for_each(|site| all.edit(site, &replaced));
    all.converge();
    assert_eq!(all.worlds[1].status().sites[0].state, Some(SiteState::Lost));
    resume(&mut all, 0);
    all.run_for(120);
    assert_eq!(all.primary().unwrap(), "b");
    assert_eq!(all.worlds[0].condition("Ready").unwrap().reason, "SiteRemoved");
    all.edit_all(&layout(&[1, 2, 1, 1], "b"));
    all.converge();
}

#[test]
fn rollout_waits_until_other_sites_reach_the_restarted_server() {
    let mut all = running(&[2, 2, 1]);
    all.worlds[0].routing_delay = 180;
    all.edit_all(&json!({ "image": { "tag": "v2" } }));
    let updated = |all: &Federation| {
        all.worlds[0].pods.values().filter(|pod| pod.image.ends_with(":v2")).count()
    };
    all.run_until(|all| updated(all) == 1);
    all.run_for(170);
    assert_eq!(updated(&all), 1);
    assert_says(&all, 0, "another site does not reach it at x-a-");
    all.converge();
    assert_eq!(updated(&all), 2);
}

#[test]
fn rollout_restarts_no_server_that_other_sites_do_not_reach() {
    let mut all = running(&[2, 2, 1]);
    all.worlds[0].has_closed_peer_ports = true;
    all.edit(0, &json!({ "image": { "tag": "v2" } }));
    all.run_for(120);
    assert!(!all.worlds[0].pods.values().any(|pod| pod.image.ends_with(":v2")));
    assert_says(&all, 0, "another site does not reach it");
}

#[test]
fn server_with_closed_peer_ports_does_not_vote() {
    let mut all = Federation::new(3, &layout(&[1, 1, 1], "a"));
    all.worlds[1].has_closed_peer_ports = true;
    all.run_for(120);
    assert_says(&all, 1, "another site does not reach it at x-b-0.example.com:2888 (refused)");
    assert_eq!(voters(&all), [11, 31]);
}

#[test]
fn site_that_does_not_reach_its_own_addresses_joins() {
    let mut all = Federation::new(3, &layout(&[1, 1, 1], "a"));
    all.worlds.iter_mut().for_each(|world| world.lacks_hairpin = true);
    all.converge();
    assert_eq!(voters(&all), [11, 21, 31]);
}

#[test]
fn site_that_starts_with_a_wrong_ca_joins_when_that_is_corrected() {
    let mut all = Federation::new(3, &layout(&[1, 1, 1], "a"));
    all.worlds[1].put_certificate("tls", "wrong", 90);
    all.run_for(120);
    assert_says(&all, 0, "unknown CA");
    all.worlds[1].put_certificate("tls", "ca", 90);
    all.converge();
    assert_eq!(all.worlds[1].status().ca_bundle(), Some("ca\n"));
}

#[test]
fn reverted_ca_is_distrusted_without_the_overlap_for_applications() {
    let mut all = running(&[1, 1, 1]);
    all.worlds[1].put_certificate("tls", "wrong", 90);
    all.run_for(60);
    assert_eq!(all.worlds[1].status().ca_bundle(), Some("ca\nwrong\n"));
    all.worlds[1].put_certificate("tls", "ca", 90);
    all.run_for(60);
    assert_eq!(all.worlds[1].status().ca_bundle(), Some("ca\n"));
}
