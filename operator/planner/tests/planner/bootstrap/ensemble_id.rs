//! Tests when empty servers are told their ensemble id. The scripts cover standbys, and `releases`
//! covers adoption and restores.

use planner::names::DYNAMIC_CFG_KEY;
use planner::observed::inventory::Kind;
use planner::plan::plan;
use planner::stored::members_json::Restored;
use serde_json::json;

use crate::properties::Scenario;
use crate::world::{World, key};

fn is_told(world: &World) -> bool {
    let map = &world.objects[&key(Kind::ConfigMap, "x-members")];
    map["data"][DYNAMIC_CFG_KEY].as_str().unwrap().contains(" ensemble=e1 ")
}

#[test]
fn id_is_told_only_after_a_quorum_has_reported_it() {
    let mut scenario = Scenario::new(3);
    let lose_map =
        |world: &mut World| drop(world.objects.remove(&key(Kind::ConfigMap, "x-members")));
    let starts: [fn(&mut World); 3] = [|_| {}, World::recreate, lose_map];
    for start in starts {
        start(&mut scenario.world);
        scenario.world.reconcile(usize::MAX);
        assert!(!is_told(&scenario.world));
        scenario.run_for(60);
        assert!(is_told(&scenario.world));
    }
}

#[test]
fn id_stays_through_a_lost_majority_and_its_recovery() {
    let mut scenario = Scenario::new(3);
    scenario.run_for(60);
    let mut world = scenario.world;
    ["x-a-0", "x-b-0"].into_iter().for_each(|pod| world.lose_volume(pod));
    world.advance(20);
    world.edit(|spec| spec.recovery = serde_json::from_value(json!({ "nonce": "1" })).unwrap());
    for _ in 0..30 {
        world.advance(5);
        world.reconcile(usize::MAX);
        assert!(is_told(&world));
    }
    assert!(world.events.iter().any(|event| event.contains("RecoveryStarted")));
    assert_eq!(world.servers.synced(world.now).len(), 3);
}

#[test]
fn empty_voter_restarts_if_it_was_told_the_id_from_before_a_restore() {
    let mut scenario = Scenario::new(3);
    scenario.run_for(60);
    scenario.world.lose_volume("x-a-0");
    scenario.world.servers.isolated.insert("x-a-0".to_owned(), "e1");
    scenario.run_for(120);
    let world = &scenario.world;
    let restored =
        Restored { namespace: "ns".to_owned(), from: None, to: "e1".to_owned(), epoch: 1 };
    for (is_restoring, is_outdated) in [(true, true), (true, false), (false, true)] {
        let mut inventory = world.inventory();
        let table = &mut inventory.table.as_mut().unwrap().as_mut().unwrap().table;
        table.restored = is_restoring.then(|| restored.clone());
        table.configuration.as_mut().unwrap().version += i64::from(is_outdated) << 32;
        let steps = plan(&world.desired(), &inventory, &world.memory, world.clock()).steps;
        let restarted = steps.iter().find_map(|step| Some(step.restart()?.pod.as_str()));
        assert_eq!(restarted, (is_restoring && is_outdated).then_some("x-a-0"));
    }
}
