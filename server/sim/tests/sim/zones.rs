//! Checks in simulated time how many round trips between zones a write takes.

use std::time::Duration;

use sim::profile::Profile;

use crate::failover::{scenario, seeds};

const ROUND_TRIP_MS: u64 = 30;

/// Puts the servers into three zones, and lets each client write without a pause.
pub(crate) fn across_zones(profile: &mut Profile) {
    profile.zone_delay_us = ROUND_TRIP_MS * 1_000 / 2;
    profile.delay_us = (50, 200);
    profile.sync_us = (100, 400);
    profile.think_us = (0, 100);
}

/// Returns the leader, and the round trips of a write through each server. Servers 0 and 3 share
/// a zone, and so do 1 and 4.
fn round_trips(voters: usize, earlier: &[usize], absent: &[usize], seed: u64) -> (usize, Vec<u64>) {
    const MEASURED_MS: u64 = 3_000;
    let mut scenario = scenario(voters, seed, across_zones);
    earlier.iter().for_each(|server| scenario.run_earlier_release(*server));
    scenario.start();
    // Leadership moves to a server that is not listed.
    absent.iter().for_each(|server| scenario.stop(*server));
    scenario.run_for(Duration::from_secs(1));
    absent.iter().for_each(|server| scenario.bring_up(*server));
    scenario.run_for(Duration::from_secs(3));
    let before = Vec::from_iter((0..voters).map(|server| scenario.writes(server)));
    scenario.run_for(Duration::from_millis(MEASURED_MS));
    let of_server = |server: usize| {
        let write_ms = MEASURED_MS / (scenario.writes(server) - before[server]);
        (write_ms + ROUND_TRIP_MS / 2) / ROUND_TRIP_MS
    };
    let result = (scenario.leader().unwrap().0, (0..voters).map(of_server).collect());
    scenario.finish();
    result
}

#[test]
fn write_through_any_of_three_voters_takes_one_round_trip() {
    for seed in seeds(1) {
        assert_eq!(round_trips(3, &[], &[], seed).1, [1, 1, 1]);
    }
}

#[test]
fn write_takes_one_round_trip_while_the_leader_of_five_is_in_a_zone_of_two() {
    for seed in seeds(1) {
        let (leader, round_trips) = round_trips(5, &[], &[2], seed);
        assert_ne!(leader, 2);
        assert_eq!(round_trips, [1; 5]);
    }
}

#[test]
fn link_to_an_earlier_release_takes_two_round_trips() {
    for seed in seeds(1) {
        let (leader, round_trips) = round_trips(3, &[0], &[0], seed);
        assert_ne!(leader, 0);
        assert_eq!(round_trips, [2, 1, 1]);
    }
}

#[test]
fn voter_that_returns_under_steady_writes_causes_no_election() {
    for voters in [3, 5] {
        for seed in seeds(2) {
            let mut scenario = scenario(voters, seed, across_zones);
            let leader = scenario.start();
            let epoch = scenario.leader();
            for follower in (0..voters).filter(|server| *server != leader) {
                scenario.restart(follower);
                assert!(scenario.run_until(Duration::from_secs(2), |it| it.has_joined(follower)));
                scenario.run_for(Duration::from_millis(200));
            }
            assert_eq!(scenario.leader(), epoch);
            scenario.finish();
        }
    }
}
