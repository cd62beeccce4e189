//! Tests the arithmetic of majorities and zones, and the allocation of server ids.

use planner::model::ensemble::Member;
use planner::model::quorum::{ServerId, majority, spread, zone_max};
use planner::names::MEMBER_ID_ANNOTATION;
use planner::observed::ids::{IdAllocator, RESERVED_FOR_VOTERS};
use planner::observed::inventory::parse;
use planner::stored::members_json::MemberTable;
use serde_json::json;

use crate::world::World;

#[test]
fn zone_max_is_the_largest_zone_whose_loss_leaves_a_majority() {
    for voters in 1..=11 {
        assert!(voters - zone_max(voters) >= majority(voters));
        assert!(voters - (zone_max(voters) + 1) < majority(voters));
    }
}

#[test]
fn zone_max_of_an_odd_count_is_half_rounded_down() {
    for voters in (1..=11).step_by(2) {
        assert_eq!(zone_max(voters), (voters - 1) / 2);
        assert_eq!(zone_max(voters), voters.div_ceil(2) - 1);
    }
}

#[test]
fn spread_keeps_the_total_and_differs_by_at_most_one() {
    for voters in 1..=11 {
        for zones in 1..=voters {
            let spread = spread(voters, zones);
            assert_eq!(spread.iter().sum::<usize>(), voters);
            assert!(spread.iter().max().unwrap() - spread.iter().min().unwrap() <= 1);
        }
    }
}

const NO_ID: Option<ServerId> = None;

/// Returns an allocator for members up to the id `taken`, former members up to `former`, and PVCs
/// that are annotated with the ids up to `marked`.
fn ids(taken: u8, former: u8, marked: u8) -> IdAllocator {
    let member = |id: u8| Member::new(ServerId(id), format!("x-{id}"), None);
    let ensemble = json!({ "id": "e", "placement": { "topologyKey": "k" }, "members": [] });
    let mut table = MemberTable::new(&serde_json::from_value(ensemble).unwrap());
    table.members = (1..=taken).map(member).collect();
    table.former = (taken + 1..=former).map(member).collect();
    let claim = |id: u8| {
        let annotations = json!({ MEMBER_ID_ANNOTATION: id.to_string() });
        let metadata = json!({ "name": format!("data-x-{id}"), "annotations": annotations });
        parse::volume(serde_json::from_value(json!({ "metadata": metadata })).unwrap())
    };
    let mut inventory = World::new(json!({})).inventory();
    inventory.group.volumes = Ok((1..=marked).map(claim).collect());
    inventory.group.reports.clear();
    IdAllocator::new(&table, &inventory)
}

#[test]
fn pod_keeps_its_id_and_never_gets_the_id_of_another() {
    let mut ids = ids(3, 5, 5);
    assert_eq!(ids.for_voter("x-5", [ServerId(1), ServerId(5)]), Some(ServerId(5)));
    assert_eq!(ids.for_voter("x-9", [ServerId(4)]), Some(ServerId(6)));
    assert_eq!(ids.for_observer("y-0", [ServerId(0), ServerId(2)]), Some(ServerId(7)));
    assert_eq!(ids.for_observer("y-1", [ServerId(7)]), Some(ServerId(8)));
}

#[test]
fn observers_leave_reserved_ids_and_former_ids_are_reused_last() {
    let mut ids = ids(3, 4, 3);
    let observers = std::iter::from_fn(|| ids.for_observer("y-0", NO_ID)).count();
    assert_eq!(observers, 255 - 4 - RESERVED_FOR_VOTERS);
    let voters = std::iter::from_fn(|| ids.for_voter("x-9", NO_ID));
    let voters: Vec<ServerId> = voters.collect();
    assert_eq!((voters.len(), voters.last()), (RESERVED_FOR_VOTERS + 1, Some(&ServerId(4))));
}
