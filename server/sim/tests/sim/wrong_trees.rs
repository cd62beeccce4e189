//! Checks in simulated time which server takes itself out when trees differ, and how soon.

use std::time::Duration;

use sim::{Scenario, TreeDamage};
use testkit::Random;

use crate::failover::{scenario, seeds};
use crate::zones::across_zones;

/// The time from the next write until a wrong server answers no client.
const VERDICT_MAX: Duration = Duration::from_secs(1);

/// The longest time without an acknowledged write that a failover may cause.
const GAP_MAX: Duration = Duration::from_secs(1);

/// Long enough for an election, and for every client to reconnect.
const SETTLING: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Who {
    Leader,
    Follower,
    Observer,
}

/// One cell of the table. Each ensemble also has one observer.
#[derive(Clone, Copy, Debug)]
struct Case {
    voters: usize,
    wrong: Who,
    has_voter_down: bool,
    /// Whether server 0 takes no part in verdicts, like Apache ZooKeeper or an earlier release.
    is_mixed: bool,
}

fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for voters in [1, 2, 3, 5] {
        for wrong in [Who::Leader, Who::Follower, Who::Observer] {
            for has_voter_down in [false, true] {
                cases.extend([false, true].map(|is_mixed| Case {
                    voters,
                    wrong,
                    has_voter_down,
                    is_mixed,
                }));
            }
        }
    }
    cases.retain(|it| it.voters > 2 || !it.has_voter_down);
    cases.retain(|it| it.voters > 1 || it.wrong == Who::Observer);
    cases
}

fn assert_all_write(scenario: &mut Scenario, servers: &[usize]) {
    let before: Vec<_> = servers.iter().map(|server| scenario.writes(*server)).collect();
    let have_written = |scenario: &Scenario| {
        servers.iter().zip(&before).all(|(server, count)| scenario.writes(*server) > *count)
    };
    assert!(scenario.run_until(SETTLING, have_written), "not all of {servers:?} serve writes");
}

fn run_case(case: Case, seed: u64, damage: TreeDamage) {
    println!("{case:?} with a wrong {damage:?}");
    let mut scenario = scenario(case.voters, seed, |profile| profile.observers = 1);
    if case.is_mixed {
        scenario.run_earlier_release(0);
    }
    let leader = scenario.start();
    let mut followers = Vec::from_iter((0..case.voters).filter(|it| *it != leader));
    let wrong = match case.wrong {
        Who::Leader => leader,
        Who::Follower => followers.pop().unwrap(),
        Who::Observer => case.voters,
    };
    let down = followers.pop().filter(|_| case.has_voter_down);
    down.into_iter().for_each(|server| scenario.stop(server));
    let right = Vec::from_iter((0..=case.voters).filter(|it| *it != wrong && Some(*it) != down));
    let takes_part = |server: usize| !case.is_mixed || server != 0;
    let agreeing = right.iter().filter(|it| **it < case.voters && takes_part(**it)).count();
    let has_verdict = 2 * agreeing > case.voters && takes_part(leader) && takes_part(wrong);

    scenario.reset_gaps();
    scenario.damage_tree(wrong, damage);
    scenario.run_for(VERDICT_MAX);
    assert_eq!(scenario.is_judged_wrong(wrong), has_verdict);
    let answered = scenario.writes(wrong);
    assert_all_write(&mut scenario, &right);
    assert!((0..=case.voters).any(|server| scenario.has_found_mismatch(server)));
    for server in &right {
        assert!(!scenario.has_session_expired(*server));
        assert!(scenario.longest_gap(*server) < GAP_MAX, "server {server} waited");
    }
    if has_verdict {
        assert_eq!(scenario.writes(wrong), answered, "the wrong server answers");
        assert!(!scenario.is_client_connected(wrong));
        assert_ne!(scenario.leader().unwrap().0, wrong);
    } else {
        assert_eq!(scenario.leader().unwrap().0, leader);
        assert_all_write(&mut scenario, &[wrong]);
    }
    assert!(right.iter().all(|server| !scenario.is_judged_wrong(*server)));
}

#[test]
fn wrong_server_stops_serving_only_if_a_quorum_agrees_without_it() {
    for seed in seeds(1) {
        let damages = TreeDamage::ALL.into_iter().cycle().skip(seed as usize);
        cases().into_iter().zip(damages).for_each(|(case, damage)| run_case(case, seed, damage));
    }
}

/// The leader then always has a write in flight, and some follower is ahead of its last commit.
#[test]
fn wrong_server_stops_serving_under_steady_writes_across_zones() {
    for seed in seeds(1) {
        for (voters, is_leader) in [(3, false), (3, true), (5, false), (5, true)] {
            let mut scenario = scenario(voters, seed, across_zones);
            let leader = scenario.start();
            let wrong = if is_leader { leader } else { (leader + 1) % voters };
            scenario.damage_tree(wrong, TreeDamage::Value);
            assert!(scenario.run_until(VERDICT_MAX, |it| it.is_judged_wrong(wrong)));
            let right = Vec::from_iter((0..voters).filter(|it| *it != wrong));
            assert_all_write(&mut scenario, &right);
            assert!(right.iter().all(|server| !scenario.is_judged_wrong(*server)));
        }
    }
}

/// The wrong voter has the highest id of those that remain, so it may win the election.
#[test]
fn wrong_voter_keeps_the_majority_through_a_failover() {
    for seed in seeds(4) {
        let mut scenario = scenario(3, seed, |_| {});
        let leader = scenario.start();
        let others = Vec::from_iter((0..3).filter(|it| *it != leader));
        let [right, wrong] = others[..] else { unreachable!() };
        scenario.damage_tree(wrong, TreeDamage::Value);
        assert!(scenario.run_until(VERDICT_MAX, |it| it.is_judged_wrong(wrong)));
        scenario.reset_gaps();
        scenario.stop(leader);
        scenario.run_for(SETTLING);
        assert_eq!(scenario.leader().unwrap().0, right);
        assert!(scenario.longest_gap(right) < GAP_MAX, "{:?}", scenario.longest_gap(right));
        assert!(scenario.is_judged_wrong(wrong) && !scenario.has_session_expired(right));
    }
}

#[test]
fn two_wrong_voters_of_five_leave_the_leadership_to_a_right_one() {
    for seed in seeds(4) {
        let mut scenario = scenario(5, seed, |_| {});
        scenario.start();
        scenario.damage_tree(3, TreeDamage::Value);
        scenario.damage_tree(4, TreeDamage::Path);
        for _ in 0..2 {
            scenario.run_for(SETTLING);
            let (leader, epoch) = scenario.leader().unwrap();
            assert!(leader < 3 && scenario.is_judged_wrong(3) && scenario.is_judged_wrong(4));
            assert_all_write(&mut scenario, &[leader]);
            assert_eq!(scenario.leader(), Some((leader, epoch)));
            scenario.stop(leader);
        }
    }
}

#[test]
fn wrong_leader_that_serves_when_wrong_only_reports() {
    let mut scenario = scenario(3, 0, |_| {});
    scenario.serve_when_wrong();
    let leader = scenario.start();
    let connections = scenario.connection_changes(leader);
    scenario.damage_tree(leader, TreeDamage::Version);
    assert!(scenario.run_until(VERDICT_MAX, |it| it.is_judged_wrong(leader)));
    assert_all_write(&mut scenario, &[0, 1, 2]);
    assert_eq!(scenario.leader().unwrap().0, leader);
    assert_eq!(scenario.connection_changes(leader), connections);
}

/// The only voter is a quorum by itself, whether or not its tree is the damaged one.
#[test]
fn only_voter_is_never_judged_wrong() {
    let mut scenario = scenario(1, 0, |profile| profile.observers = 1);
    scenario.start();
    scenario.damage_tree(0, TreeDamage::Value);
    assert!(scenario.run_until(VERDICT_MAX, |it| it.is_judged_wrong(1)));
    assert_all_write(&mut scenario, &[0]);
    assert!(!scenario.is_judged_wrong(0));
}

/// Returns a running ensemble whose empty servers get snapshots, which carry the damage.
fn with_snapshots(voters: usize, seed: u64) -> (Scenario, usize) {
    let mut scenario = scenario(voters, seed, |profile| profile.history_bytes_max = 512);
    let leader = scenario.start();
    scenario.run_for(VERDICT_MAX);
    (scenario, leader)
}

#[test]
fn verdict_survives_a_restart_and_the_lost_voter_copies_the_right_tree() {
    for seed in seeds(2) {
        let (mut scenario, _) = with_snapshots(3, seed);
        // Of two servers with the same log, the higher id wins an election.
        let [lost, right, wrong] = [0, 1, 2];
        scenario.damage_tree(wrong, TreeDamage::Value);
        assert!(scenario.run_until(SETTLING, |it| it.is_judged_wrong(wrong)));
        scenario.run_for(SETTLING);
        scenario.stop(lost);
        scenario.run_for(VERDICT_MAX);
        scenario.restart(wrong);
        scenario.restart(right);
        assert!(scenario.is_judged_wrong(wrong));
        scenario.run_for(SETTLING);
        assert_eq!(scenario.leader().unwrap().0, right);
        for emptied in [lost, wrong] {
            scenario.restart_empty(emptied);
            assert_all_write(&mut scenario, &[emptied]);
        }
        assert!((0..3).all(|it| scenario.has_right_tree(it) && !scenario.is_judged_wrong(it)));
    }
}

#[test]
fn copy_of_a_wrong_leader_does_not_outvote_the_right_server() {
    for seed in seeds(2) {
        let (mut scenario, wrong) = with_snapshots(3, seed);
        let [copy, right] = [(wrong + 1) % 3, (wrong + 2) % 3];
        scenario.stop(copy);
        scenario.damage_tree(wrong, TreeDamage::Value);
        scenario.restart_empty(copy);
        for restarted in [copy, right] {
            assert!(!scenario.run_until(SETTLING, |it| it.is_judged_wrong(right)));
            assert!(scenario.has_joined(copy) && !scenario.has_right_tree(copy));
            scenario.restart(restarted);
        }
        assert!(!scenario.run_until(SETTLING, |it| it.is_judged_wrong(right)));
    }
}

#[test]
fn copy_is_a_witness_once_all_voters_have_agreed() {
    let (mut scenario, leader) = with_snapshots(3, 0);
    let [copy, wrong] = [(leader + 1) % 3, (leader + 2) % 3];
    scenario.restart_empty(copy);
    scenario.run_for(SETTLING);
    scenario.damage_tree(wrong, TreeDamage::Value);
    assert!(scenario.run_until(VERDICT_MAX, |it| it.is_judged_wrong(wrong)));
}

/// Only a verdict makes a server or the operator advise that a server's data be replaced.
#[test]
fn right_server_is_never_judged_wrong_in_any_order_of_restarts_and_empty_disks() {
    for seed in seeds(6) {
        let voters = if seed % 3 == 2 { 5 } else { 3 };
        let (mut scenario, _) = with_snapshots(voters, seed);
        let mut random = Random::new(seed);
        let servers = Vec::from_iter(0..voters);
        if random.one_in(2) {
            scenario.stop(random.pick(&servers));
        }
        let running = Vec::from_iter((0..voters).filter(|it| scenario.has_joined(*it)));
        scenario.damage_tree(random.pick(&running), random.pick(&TreeDamage::ALL));
        for _ in 0..12 {
            let server = random.pick(&servers);
            let others_have_joined = (0..voters).all(|it| it == server || scenario.has_joined(it));
            match random.below(5) {
                0 => scenario.stop(server),
                1 | 2 if others_have_joined => scenario.restart_empty(server),
                _ => scenario.restart(server),
            }
            let time = Duration::from_millis(random.pick(&[20, 300, 2_000]));
            let is_misjudged = |scenario: &Scenario| {
                (0..voters).any(|it| scenario.has_right_tree(it) && scenario.is_judged_wrong(it))
            };
            assert!(!scenario.run_until(time, is_misjudged));
        }
    }
}
