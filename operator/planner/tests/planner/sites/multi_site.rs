//! Tests several operators against one ensemble, and the outside addresses of an ensemble without
//! sites.

use std::collections::BTreeMap;

use planner::model::quorum::ServerId;
use planner::observed::inventory::Kind;
use planner::stored::sites_json::SharedState;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::federation::{Federation, SITES, SiteBackup, layout};
use crate::world::key;

/// The layouts that the sites switch between. Each survives the loss of any site.
const LAYOUTS: [[u8; 4]; 5] =
    [[2, 1, 1, 1], [1, 2, 1, 1], [2, 2, 1, 0], [1, 1, 0, 1], [0, 1, 1, 1]];

#[derive(Clone, Debug)]
enum Action {
    Run(i64),
    Advance(i64),
    /// The operator of a site crashes after this number of steps.
    Reconcile(usize, usize),
    Race(usize, i64),
    RestartOperator(usize),
    /// The operator of a site loses or regains its connection to the other sites.
    CutOff(usize, bool),
    Crash(usize, usize, i64),
    Depose,
    /// The sites in a bit mask get these fields.
    Edit(u8, Value),
    RolloutRestart(usize),
    DeleteObject(usize, &'static str),
    WipeStatus(usize),
    /// The namespace of a site is deleted, and its manifests are applied again.
    Wipe(usize),
    BackUp(usize),
    /// The namespace of a site is replaced by its last backup.
    Restore(usize),
    /// The operator of a site gets the spec and the status of its last backup.
    OldOperator(usize),
}

fn action() -> impl Strategy<Value = Action> {
    let site = || 0..SITES.len();
    let sites = || prop_oneof![Just(15), 1..15_u8];
    let layout = (0..LAYOUTS.len(), prop::sample::select(vec!["a", "b"]))
        .prop_map(|(nth, primary)| layout(&LAYOUTS[nth], primary));
    let image = prop::sample::select(vec!["v1", "v2", "bad", "nosync"])
        .prop_map(|tag| json!({ "image": { "tag": tag } }));
    let fenced = prop::sample::select(vec!["", "", "x-a-0", "x-b-0"])
        .prop_map(|pod| json!({ "maintenance": { "fenced": pod } }));
    let map = prop::sample::select(vec!["x-members", "x-bootstrap"]);
    let steps = prop_oneof![Just(usize::MAX), 0..4_usize];
    let fields = prop_oneof![3 => layout, 3 => image, 1 => fenced];
    prop_oneof![
        10 => (5..40_i64).prop_map(Action::Run),
        4 => (1..10_i64).prop_map(Action::Advance),
        8 => (site(), steps).prop_map(|(a, b)| Action::Reconcile(a, b)),
        8 => (site(), 0..4_i64).prop_map(|(first, gap)| Action::Race(first, gap)),
        1 => site().prop_map(Action::RestartOperator),
        1 => (site(), any::<bool>()).prop_map(|(site, is_cut)| Action::CutOff(site, is_cut)),
        2 => (site(), 0..2_usize, 5..90_i64).prop_map(|(a, b, c)| Action::Crash(a, b, c)),
        1 => Just(Action::Depose),
        6 => (sites(), fields).prop_map(|(a, b)| Action::Edit(a, b)),
        2 => site().prop_map(Action::RolloutRestart),
        1 => (site(), map).prop_map(|(site, name)| Action::DeleteObject(site, name)),
        1 => site().prop_map(Action::WipeStatus),
        2 => site().prop_map(Action::Wipe),
        4 => site().prop_map(Action::BackUp),
        3 => site().prop_map(Action::Restore),
        2 => site().prop_map(Action::OldOperator),
    ]
}

fn apply(all: &mut Federation, backups: &mut BTreeMap<usize, SiteBackup>, action: &Action) {
    match *action {
        Action::Run(seconds) => all.run_for(seconds),
        Action::Advance(seconds) => all.advance(seconds),
        Action::Reconcile(site, limit) => all.reconcile(site, limit),
        Action::Race(first, gap) => all.race(first, gap),
        Action::RestartOperator(site) => all.restart_operator(site),
        Action::CutOff(site, is_cut_off) => all.worlds[site].is_cut_off = is_cut_off,
        Action::Crash(site, nth, seconds) => all.in_site(site, |world| {
            let pod = world.pods.keys().nth(nth).cloned();
            pod.into_iter().for_each(|pod| world.crash_for(&pod, seconds));
        }),
        Action::Depose => all.servers.depose(),
        Action::Edit(mask, ref fields) => {
            (0..SITES.len())
                .filter(|site| mask >> site & 1 == 1)
                .for_each(|it| all.edit(it, fields));
        }
        Action::RolloutRestart(site) => {
            let world = &mut all.worlds[site];
            world.sets().iter().for_each(|set| world.rollout_restart(set));
        }
        // During a bootstrap, the ConfigMaps are the only record of its progress.
        Action::DeleteObject(site, name) if all.worlds[site].status().bootstrapped => {
            all.worlds[site].objects.remove(&key(Kind::ConfigMap, name));
        }
        Action::WipeStatus(site) => all.worlds[site].wipe_status(""),
        Action::Wipe(site) if all.tolerates_loss_of(site) => all.wipe(site),
        Action::BackUp(site)
            if all.worlds[site].has_only_originals() && all.primary().is_some() =>
        {
            backups.insert(site, all.back_up(site));
        }
        Action::Restore(site) if all.tolerates_loss_of(site) => {
            backups.get(&site).into_iter().for_each(|backup| all.restore(site, backup));
        }
        Action::OldOperator(site) if let Some(SiteBackup(old, ..)) = backups.get(&site) => {
            all.edit(site, &json!(old.cluster.spec));
            all.worlds[site].cluster.status.clone_from(&old.cluster.status);
            all.restart_operator(site);
        }
        _ => {}
    }
}

fn converges_after(mut all: Federation, actions: &[Action]) {
    let mut backups = BTreeMap::new();
    actions.iter().for_each(|action| apply(&mut all, &mut backups, action));
    all.worlds.iter_mut().for_each(|world| world.is_cut_off = false);
    all.edit_all(&layout(&LAYOUTS[0], "a"));
    all.edit_all(&json!({ "image": { "tag": "final" }, "maintenance": {} }));
    // A primary site that restarts its bootstrap asks an administrator about its empty volumes.
    for _ in 0..10 {
        all.run_for(20);
        for site in 0..SITES.len() {
            if all.worlds[site].stall().is_some_and(|it| it.reason == "UnmarkedVolumes") {
                assert_eq!(all.servers.acknowledged, 0);
                all.wipe(site);
            }
            // A backup can be older than a voter of its site. The status then asks for this step.
            let ready = all.worlds[site].condition("Ready");
            if backups.contains_key(&site) && ready.is_some_and(|it| it.reason == "ForeignVoters") {
                apply(&mut all, &mut backups, &Action::DeleteObject(site, "x-members"));
            }
        }
    }
    all.converge();
    assert_eq!(voters(&all), [11, 12, 21, 31, 41]);
    assert_eq!(all.primary().unwrap(), "a");
    let mut pods = all.worlds.iter().flat_map(|world| world.pods.values());
    assert!(pods.all(|pod| pod.image.ends_with(":final")));
}

mod properties {
    use super::*;

    proptest! {
        // The stages `histories` and `histories_long` of `e2e/check` run more cases.
        #![proptest_config(ProptestConfig { cases: 4, ..ProptestConfig::default() })]

        /// After every action, checks that at most one voter is down on purpose, that no restart
        /// takes the majority, and that no acknowledged write is lost.
        #[test]
        fn operators_of_all_sites_keep_the_majority(
            actions in prop::collection::vec(action(), 1..60),
        ) {
            converges_after(running(&LAYOUTS[0]), &actions);
        }

        /// Checks that at most one site bootstraps, and never over acknowledged writes, even if the
        /// sites disagree on which of them is the primary site.
        #[test]
        fn sites_with_any_specs_create_one_ensemble(
            primaries in prop::array::uniform4(prop::sample::select(vec!["a", "a", "b"])),
            actions in prop::collection::vec(action(), 1..40),
        ) {
            let mut all = Federation::new(4, &layout(&LAYOUTS[0], "a"));
            (0..4).for_each(|site| all.edit(site, &json!({ "primarySite": primaries[site] })));
            converges_after(all, &actions);
        }
    }
}

pub(crate) fn running(voters: &[u8]) -> Federation {
    let mut all = Federation::new(voters.len(), &layout(voters, "a"));
    all.converge();
    all
}

pub(crate) fn voters(all: &Federation) -> Vec<u8> {
    all.servers.voting.1.iter().map(|id| id.0).collect()
}

/// Asserts that a line in the plan of `site` contains `text`.
#[track_caller]
pub(crate) fn assert_says(all: &Federation, site: usize, text: &str) {
    let plan = all.worlds[site].status().plan;
    assert!(plan.iter().any(|line| line.contains(text)), "{plan:#?}");
}

/// Stops the servers and the operator of `site`.
pub(crate) fn lose(all: &mut Federation, site: usize) {
    all.idle.push(site);
    all.in_site(site, |world| {
        world.pods.clone().keys().for_each(|pod| world.crash_for(pod, 100_000));
    });
}

#[test]
fn primary_site_bootstraps_only_after_all_other_sites_report_empty_servers() {
    let mut all = Federation::new(3, &layout(&[2, 2, 1], "a"));
    all.idle.push(2);
    all.run_for(120);
    assert!(all.worlds[0].pods.is_empty());
    assert_says(&all, 0, "Waiting for server 31 of site c at x-c-0.example.com:2181");
    assert_says(&all, 1, "Waiting for site a to bootstrap the ensemble.");
    assert_eq!(all.worlds[1].condition("Ready").unwrap().reason, "WaitingForSite");
    all.idle.clear();
    all.converge();
    assert_eq!(voters(&all), [11, 12, 21, 22, 31]);
    let status = all.worlds[1].status();
    assert_eq!((status.replicas, status.ready_replicas, status.outside_addresses.len()), (5, 5, 4));
    assert_eq!(status.other_manager().unwrap(), "is managed by site a");
    assert_eq!(all.worlds[0].status().other_manager(), None);
    assert_eq!(
        all.servers.lines[&ServerId(31)],
        "server.31=x-c-0.example.com:2888:3888:participant"
    );
    let condition = all.worlds[2].condition("ZoneFailureTolerant").unwrap();
    assert_eq!(condition.message, "The quorum survives the loss of any one of the 3 sites.");
}

#[test]
fn primary_site_that_lost_everything_waits_for_the_others_and_joins() {
    let mut all = running(&[2, 2, 1]);
    all.wipe(0);
    all.worlds[0].is_cut_off = true;
    all.run_for(120);
    assert!(all.worlds[0].pods.is_empty());
    all.worlds[0].is_cut_off = false;
    all.converge();
    assert_eq!(voters(&all), [11, 12, 21, 22, 31]);
}

#[test]
fn waiting_site_keeps_its_pods_after_it_has_shrunk() {
    let mut all = Federation::new(3, &layout(&[2, 2, 1], "a"));
    all.idle.push(0);
    all.run_for(30);
    all.edit_all(&layout(&[1, 1, 1], "a"));
    all.run_for(60);
    let uid = all.worlds[1].pods["x-b-0"].uid.clone();
    all.idle.clear();
    all.converge();
    assert_eq!(Vec::from_iter(all.worlds[1].pods.values().map(|pod| &pod.uid)), [&uid]);
}

#[test]
fn second_cluster_with_the_same_site_name_starts_no_server() {
    let mut all = Federation::new(4, &layout(&[2, 2, 1], "a"));
    all.idle.push(3);
    all.converge();
    (all.worlds[3].site, all.idle) = ("a".to_owned(), Vec::new());
    all.run_for(60);
    assert_says(&all, 3, "Server 11 of site a already runs elsewhere");
    assert!(all.worlds[3].pods.is_empty());
}

#[test]
fn rollout_in_all_sites_restarts_the_leader_last() {
    let mut all = running(&[2, 2, 1]);
    let epoch = all.servers.epoch;
    all.edit_all(&json!({ "image": { "tag": "v2" } }));
    all.converge();
    assert!(all.servers.epoch - epoch <= 2, "one election, and one transfer from the tie-breaker");
    assert_ne!(all.servers.leader.unwrap(), "x-c-0");
    assert!(!all.servers.shared.unwrap().1.contains("lock"));
}

#[test]
fn bad_image_in_all_sites_reaches_one_server() {
    let mut all = running(&[2, 2, 1]);
    all.edit_all(&json!({ "image": { "tag": "bad" } }));
    all.run_for(1200);
    let pods = all.worlds.iter().flat_map(|world| world.pods.values());
    assert_eq!(pods.filter(|pod| pod.is_bad()).count(), 1);
}

#[test]
fn lock_outlives_its_operator_and_is_taken_over_when_its_server_is_up() {
    let mut all = running(&[2, 2, 1]);
    all.edit(1, &json!({ "image": { "tag": "v2" } }));
    all.run_until(|all| all.worlds[1].pods.values().any(|pod| pod.image.ends_with(":v2")));
    all.idle.push(1);
    all.edit(2, &json!({ "image": { "tag": "v2" } }));
    all.run_for(200);
    assert_says(&all, 2, "site b holds the restart lock");
    all.run_for(200);
    assert!(all.worlds[2].pods["x-c-0"].image.ends_with(":v2"));
}

#[test]
fn budget_closes_while_a_voter_of_another_site_is_down() {
    let mut all = running(&[2, 2, 1]);
    let budgets = |all: &Federation| json!([all.budget(0), all.budget(1), all.budget(2)]);
    assert_eq!(budgets(&all), json!([1, 1, 0]));
    all.in_site(1, |world| world.crash_for("x-b-0", 60));
    all.run_for(10);
    assert_eq!(budgets(&all), json!([2, 1, 1]));
    all.converge();
    assert_eq!(budgets(&all), json!([1, 1, 0]));
}

#[test]
fn differing_specs_change_no_voter_and_are_named() {
    let mut all = running(&[1, 1, 1]);
    all.edit(0, &layout(&[2, 2, 1], "a"));
    all.run_for(1000);
    assert_eq!(voters(&all), [11, 21, 31]);
    assert_says(&all, 0, "until the operator of site b has the same spec.sites");
    assert_eq!(all.worlds[1].status().sites[0].differences, ["spec.sites"]);
    assert!(
        all.worlds[1].stall().unwrap().message.starts_with("Site a has other values in spec.sites")
    );
}

#[test]
fn lost_site_is_replaced_and_cannot_add_itself_again() {
    let mut all = Federation::new(4, &layout(&[2, 2, 1], "a"));
    all.idle.push(3);
    all.converge();
    lose(&mut all, 0);
    all.idle = vec![0];
    let mut replaced = layout(&[0, 2, 1, 2], "b");
    replaced["sites"][0]["state"] = json!("Lost");
    (1..4).for_each(|site| all.edit(site, &replaced));
    all.converge();
    assert_eq!(voters(&all), [21, 22, 31, 41, 42]);
    all.idle.clear();
    all.worlds[0].pods.values_mut().for_each(|pod| pod.crashed_until = 0);
    all.run_for(120);
    assert_eq!(voters(&all), [21, 22, 31, 41, 42]);
}

#[test]
fn site_that_still_serves_is_not_removed_as_lost() {
    let mut all = running(&[2, 2, 1]);
    let mut spec = layout(&[0, 2, 1], "b");
    (spec["sites"][0]["state"], spec["zoneFailurePolicy"]) = (json!("Lost"), json!("BestEffort"));
    (1..3).for_each(|site| all.edit(site, &spec));
    all.run_for(60);
    assert_says(&all, 1, "is in sync although its site is Lost");
}

#[test]
fn only_the_site_of_the_named_survivor_recovers() {
    let mut all = running(&[2, 2, 1]);
    lose(&mut all, 0);
    all.in_site(1, |world| world.crash_for("x-b-1", 100_000));
    all.edit_all(&json!({ "recovery": { "nonce": "1", "force": true } }));
    all.run_for(60);
    assert_eq!(all.servers.leader, None);
    all.edit_all(&json!({ "recovery": { "nonce": "1", "force": true, "survivor": "x-b-0" } }));
    all.servers.accepted_loss.acknowledged = all.servers.acknowledged;
    all.run_for(120);
    assert!(all.servers.leader.is_some() && !voters(&all).contains(&11), "{:?}", voters(&all));
}

#[test]
fn ensemble_with_zones_becomes_a_site_and_moves_to_another_cluster() {
    let zones = json!([{ "name": "z1" }, { "name": "z2" }, { "name": "z3" }]);
    let mut all = Federation::new(2, &json!({ "zones": zones }));
    all.idle.push(1);
    all.converge();
    let moved = |voters: &[u8]| {
        let mut spec = layout(voters, "a");
        (spec["zones"], spec["zoneFailurePolicy"]) = (json!([]), json!("BestEffort"));
        spec
    };
    all.edit_all(&moved(&[0, 3]));
    all.idle.clear();
    all.run_until(|all| {
        assert!(all.servers.voters() >= 3);
        voters(all) == [21, 22, 23]
    });
    all.converge();
    assert!(all.worlds[0].pods.is_empty());
    all.idle.push(0);
    all.edit(1, &json!({ "sites": null, "primarySite": null }));
    all.converge();
    assert_eq!(Vec::from_iter(all.worlds[1].pods.keys()), ["x-0", "x-1", "x-2"]);
    assert!(all.worlds[1].status().sites.is_empty());
}

#[test]
fn site_keeps_its_servers_if_the_spec_drops_tls_or_moves_them() {
    let mut moved = layout(&[1, 1, 1], "a");
    moved["sites"][0]["firstServerId"] = json!(51);
    for (fields, message) in [
        (json!({ "tls": null }), "traffic between sites needs spec.tls"),
        (json!({ "tls": null, "sites": null }), "servers of a site still run"),
        (json!({ "sites": null }), "other sites still have voters"),
        (moved, "server 11 (x-a-0) would get another id"),
    ] {
        let mut all = running(&[1, 1, 1]);
        let uid = all.worlds[0].pods["x-a-0"].uid.clone();
        all.edit(0, &fields);
        all.run_for(60);
        assert_says(&all, 0, message);
        assert_eq!(
            all.worlds[0].status().other_manager().is_some(),
            fields.get("sites") == Some(&Value::Null)
        );
        assert_eq!(Vec::from_iter(all.worlds[0].pods.values().map(|pod| &pod.uid)), [&uid]);
    }
}

#[test]
fn new_ca_is_used_only_after_all_sites_trust_it() {
    let mut all = running(&[1, 1, 1]);
    all.edit_all(&json!({ "tls": { "secretName": "tls", "caOverlapSeconds": 0 } }));
    let trusted = |all: &Federation| {
        Vec::from_iter(
            all.worlds.iter().map(|it| it.status().ca_bundle().unwrap().replace('\n', " ")),
        )
    };
    for site in [0, 1] {
        all.worlds[site].put_certificate("tls", "new", 90);
    }
    all.run_for(120);
    assert_says(&all, 0, "to trust the new CA: x-c-0");
    all.worlds[2].put_certificate("tls", "new", 90);
    all.run_for(5);
    all.idle.push(2);
    all.run_for(200);
    assert_says(&all, 0, "Waiting for site c to use the new CA.");
    assert_eq!(trusted(&all)[..2], ["ca new ", "ca new "]);
    all.idle.clear();
    all.converge();
    assert_eq!(trusted(&all), ["new "; 3]);
}

#[test]
fn outside_addresses_are_advertised_once_they_work_and_without_a_restart() {
    let mut one = Federation::new(1, &json!({}));
    one.converge();
    let uids =
        |one: &Federation| Vec::from_iter(one.worlds[0].pods.values().map(|it| it.uid.clone()));
    let line = |one: &Federation, id| one.servers.lines[&ServerId(id)].clone();
    let before = uids(&one);
    let services =
        json!({ "hostPattern": "zk.example.com", "type": "NodePort", "firstNodePort": 30000 });
    one.worlds[0].is_cut_off = true;
    one.edit(0, &json!({ "services": { "perServer": services } }));
    one.run_for(60);
    assert_says(&one, 0, "has not reached server 2 at zk.example.com:30003");
    assert!(line(&one, 2).ends_with(":participant;2181"));
    one.worlds[0].is_cut_off = false;
    one.converge();
    assert_eq!(
        line(&one, 2),
        "server.2=x-1.x-peers.ns.svc:2888:3888:participant;zk.example.com:30003"
    );
    assert_eq!(uids(&one), before);
    one.edit(0, &json!({ "replicas": 5 }));
    one.run_until(|one| one.servers.voters() > 3);
    assert!(line(&one, 5).ends_with(";zk.example.com:30012"));
    one.edit(0, &json!({ "replicas": 3, "services": {} }));
    one.run_until(|one| !one.worlds[0].objects.contains_key(&key(Kind::Service, "x-1")));
    assert!(line(&one, 2).ends_with(":participant;2181"));
    one.converge();
    assert_eq!(one.worlds[0].objects.keys().filter(|key| key.kind == Kind::Service).count(), 2);
}

/// Operators of different releases read these texts, so no name in them may change.
#[test]
fn stored_formats_of_a_site_keep_their_names() {
    let shared = json!({
        "lock": { "site": "a", "podUID": "u" },
        "primary": "a",
        "sites": { "a": { "spec": { "spec.sites": "0" }, "rolling": true, "authorities": ["1"] } },
    });
    assert_eq!(json!(serde_json::from_value::<SharedState>(shared.clone()).unwrap()), shared);
    let all = running(&[1, 1, 1]);
    let map = &all.worlds[2].objects[&key(Kind::ConfigMap, "x-members")];
    let table: Value = serde_json::from_str(map["data"]["members.json"].as_str().unwrap()).unwrap();
    let address = json!({ "host": "x-c-0.example.com", "usage": "TieBreaker" });
    assert_eq!(table["members"][0]["address"], address);
    let remote = [(11, "a"), (21, "b")].map(|(id, site)| {
        let host = format!("x-{site}-0.example.com");
        format!("server.{id}={host}:2888:3888:participant;{host}:2181")
    });
    assert_eq!(table["site"], json!({ "name": "c", "namespace": "ns", "remote": remote }));
    assert_eq!(table["serverServices"], true);
}

#[test]
fn site_is_restored_over_its_empty_replacement() {
    use Action::{BackUp, Edit, Restore, Run, Wipe};
    let actions = [BackUp(1), Edit(15, layout(&LAYOUTS[0], "a")), Wipe(1), Run(20), Restore(1)];
    converges_after(running(&LAYOUTS[0]), &actions);
}

#[test]
fn site_that_is_created_again_with_fewer_voters_finds_its_other_voter() {
    use Action::{CutOff, Edit, Race, Run, Wipe};
    let fewer = Edit(15, layout(&LAYOUTS[1], "b"));
    converges_after(running(&LAYOUTS[0]), &[Wipe(0), CutOff(0, true), fewer, Race(0, 0), Run(10)]);
}

#[test]
fn site_that_is_restored_without_its_newest_voter_names_the_repair() {
    let mut all = running(&LAYOUTS[0]);
    let backup = all.back_up(1);
    all.edit_all(&layout(&LAYOUTS[1], "a"));
    all.converge();
    all.restore(1, &backup);
    all.run_for(60);
    assert_says(&all, 1, "delete ConfigMap x-members");
    converges_after(all, &[Action::DeleteObject(1, "x-members")]);
}
