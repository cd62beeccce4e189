//! Checks in simulated time which faults replace a leader, and how long writes then stop.
//!
//! `SIM_SEEDS=n` sets the number of seeds per case. `SIM_TRACE=1` prints the traces.

use std::ops::Range;
use std::time::Duration;

use sim::profile::Profile;
use sim::{Scenario, Show};

/// The longest time without an acknowledged write that a failover may cause.
const GAP_MAX: Duration = Duration::from_secs(1);

/// The longest time that a client itself takes between two writes. It may send pings in between.
const CLIENT_PAUSE_MAX: Duration = Duration::from_millis(300);

/// A fault of this length outlasts `syncLimit`, which is 10 s, and the tick that checks it.
const LONG: Duration = Duration::from_secs(13);

/// A fault of this length lasts until the scenario finishes.
pub(crate) const PERMANENT: Duration = Duration::from_secs(3_600);

/// The six directed links of three servers. Bit *i* of a link matrix says whether link *i* works.
const LINKS: [(usize, usize); 6] = [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)];

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

pub(crate) fn seeds(default: u64) -> Range<u64> {
    0..std::env::var("SIM_SEEDS").map_or(default, |text| text.parse().unwrap())
}

pub(crate) fn scenario(voters: usize, seed: u64, adjust: impl FnOnce(&mut Profile)) -> Scenario {
    println!("seed {seed} with {voters} voters");
    let show = if std::env::var_os("SIM_TRACE").is_some() { Show::Lines } else { Show::Nothing };
    Scenario::new(voters, seed, show, adjust)
}

/// Returns a running ensemble and its leader. The seed also shifts the time of the next fault
/// against the servers' timers.
fn running(voters: usize, seed: u64, adjust: impl FnOnce(&mut Profile)) -> (Scenario, usize) {
    let mut scenario = scenario(voters, seed, adjust);
    let leader = scenario.start();
    scenario.run_for(ms(1_000 + seed * 137 % 1_000));
    (scenario, leader)
}

fn others(voters: usize, server: usize) -> impl Iterator<Item = usize> {
    (0..voters).filter(move |it| *it != server)
}

fn connection_changes(scenario: &Scenario, servers: impl Iterator<Item = usize>) -> Vec<u32> {
    servers.map(|server| scenario.connection_changes(server)).collect()
}

fn assert_short_gaps(scenario: &Scenario, servers: impl IntoIterator<Item = usize>) {
    for server in servers {
        let gap = scenario.longest_gap(server);
        println!("longest gap at server {server}: {gap:?}");
        assert!(gap <= GAP_MAX, "the client of server {server} could not write for {gap:?}");
    }
}

/// Checks that `fault` replaces the leader of three and of five voters within [`GAP_MAX`], and
/// disconnects no client of another server.
fn assert_replaces_leader(fault: impl Fn(&mut Scenario, usize)) {
    for (voters, seed) in seeds(6).flat_map(|seed| [(3, seed), (5, seed)]) {
        let (mut scenario, leader) = running(voters, seed, |_| {});
        let before = connection_changes(&scenario, others(voters, leader));
        fault(&mut scenario, leader);
        scenario.run_for(ms(3_000));
        assert_eq!(connection_changes(&scenario, others(voters, leader)), before);
        assert_short_gaps(&scenario, others(voters, leader));
        assert_ne!(scenario.leader().unwrap().0, leader);
        scenario.finish();
    }
}

/// Checks that no server of three enters an election because of `fault`.
fn assert_causes_no_election(fault: impl Fn(&mut Scenario, usize)) {
    for seed in seeds(3) {
        let (mut scenario, leader) = running(3, seed, |_| {});
        let elections = scenario.elections();
        fault(&mut scenario, leader);
        scenario.run_for(ms(2_000));
        assert_eq!(scenario.elections(), elections);
        scenario.finish();
    }
}

/// Checks that the leader of three keeps its epoch and keeps committing during `fault`, which hits
/// the follower that it is given second.
fn assert_leader_is_undisturbed(fault: impl Fn(&mut Scenario, usize, usize)) {
    for seed in seeds(4) {
        let (mut scenario, leader) = running(3, seed, |_| {});
        let faulty = others(3, leader).nth(seed as usize % 2).unwrap();
        let before = scenario.leader();
        fault(&mut scenario, leader, faulty);
        scenario.run_for(ms(3_000));
        assert_eq!(scenario.leader(), before);
        assert_short_gaps(&scenario, others(3, faulty));
        scenario.finish();
    }
}

#[test]
fn hung_leader_is_replaced_within_a_second() {
    assert_replaces_leader(|it, leader| it.pause(leader, PERMANENT));
}

#[test]
fn cut_off_leader_is_replaced_within_a_second() {
    assert_replaces_leader(|it, leader| it.partition(&[leader], PERMANENT));
}

/// Checks that every client keeps its connection and keeps writing during `fault`.
fn assert_unnoticed(fault: impl Fn(&mut Scenario, usize)) {
    assert_causes_no_election(|it, leader| {
        let before = connection_changes(it, 0..3);
        fault(it, leader);
        assert_eq!(connection_changes(it, 0..3), before);
        assert!((0..3).all(|server| it.longest_gap(server) < CLIENT_PAUSE_MAX));
    });
}

#[test]
fn stalled_disk_is_unnoticed_for_19_s_on_a_leader_and_8_s_on_a_follower() {
    for (offset, length) in [(0, ms(19_000)), (1, ms(8_000))] {
        assert_unnoticed(|it, leader| {
            it.stall_disk((leader + offset) % 3, length);
            it.run_for(length + ms(2_000));
        });
    }
}

#[test]
fn disk_stalls_of_up_to_three_seconds_are_unnoticed() {
    assert_unnoticed(|it, _| {
        for stall in 0..24 {
            it.stall_disk(stall as usize % 3, ms(1_000 + stall * 700 % 2_001));
            it.run_for(ms(3_300));
        }
    });
}

#[test]
fn lasting_stall_disconnects_the_clients_of_its_server_before_a_write_waits() {
    for (offset, limit) in [(0, ms(20_000)), (1, ms(9_000))] {
        let (mut scenario, leader) = running(3, 0, |_| {});
        let stalled = (leader + offset) % 3;
        scenario.stall_disk(stalled, 3 * LONG);
        assert!(scenario.run_until(limit + ms(200), |it| !it.is_client_connected(stalled)));
        assert!(scenario.longest_gap(stalled) < CLIENT_PAUSE_MAX);
        assert!(!scenario.run_until(LONG, |it| it.is_client_connected(stalled)));
        assert_ne!(scenario.leader().unwrap().0, stalled);
        assert_short_gaps(&scenario, others(3, stalled));
        scenario.finish();
    }
}

#[test]
fn stalled_leader_is_replaced_within_a_second_of_its_bound_in_bytes() {
    for bytes in [4_000, 40_000] {
        let mut scenario = scenario(3, 0, |_| {});
        scenario.set_unsynced_bytes_max(bytes);
        scenario.set_proposal_window(400);
        let leader = scenario.start();
        scenario.stall_disk(leader, LONG);
        scenario.run_for(LONG);
        assert_ne!(scenario.leader().unwrap().0, leader);
        assert_short_gaps(&scenario, others(3, leader));
        scenario.finish();
    }
}

#[test]
fn repeated_pauses_of_the_leader_cause_one_election_and_no_disconnect() {
    for (voters, seed) in seeds(3).flat_map(|seed| [(3, seed), (5, seed)]) {
        let (mut scenario, _) = running(voters, seed, |it| it.session_timeout_ms = 20_000);
        let before = connection_changes(&scenario, 0..voters);
        let leaders = [(); 4].map(|()| {
            scenario.pause(scenario.leader().unwrap().0, ms(1_500));
            scenario.run_for(ms(6_000));
            scenario.leader()
        });
        assert_eq!(leaders, [leaders[0]; 4]);
        assert_eq!(connection_changes(&scenario, 0..voters), before);
        scenario.finish();
    }
}

#[test]
fn hung_leader_is_replaced_after_sync_limit_without_a_failure_timeout() {
    let (mut scenario, leader) = running(3, 0, |it| it.failure_timeout_ms = 0);
    let elections = scenario.elections();
    scenario.pause(leader, PERMANENT);
    scenario.run_for(ms(8_000));
    assert_eq!(scenario.elections(), elections);
    scenario.run_for(ms(5_000));
    assert_ne!(scenario.leader().unwrap().0, leader);
    scenario.finish();
}

#[test]
fn pauses_of_300_ms_cause_no_election() {
    assert_causes_no_election(|it, leader| {
        let follower = (leader + 1) % 3;
        for paused in [&[0][..], &[1], &[2], &[leader, follower], &[0, 1, 2]] {
            paused.iter().for_each(|server| it.pause(*server, ms(300)));
            it.run_for(ms(730));
        }
    });
}

/// A client with a 6 s session waits 4 s for a response.
#[test]
fn pause_of_the_leader_within_the_failure_timeout_closes_no_connection() {
    for (seed, failure_timeout_ms) in seeds(3).flat_map(|it| [(it, 0), (it, 5_000)]) {
        let (mut scenario, leader) = running(3, seed, |it| {
            it.failure_timeout_ms = failure_timeout_ms;
            it.session_timeout_ms = 6_000;
        });
        let before = connection_changes(&scenario, 0..3);
        scenario.pause(leader, ms(3_500));
        scenario.run_for(ms(6_000));
        assert_eq!(connection_changes(&scenario, 0..3), before);
        scenario.finish();
    }
}

#[test]
fn pause_of_all_servers_causes_no_election() {
    assert_causes_no_election(|it, _| (0..3).for_each(|server| it.pause(server, ms(1_500))));
}

#[test]
fn cpu_throttling_causes_no_election() {
    assert_causes_no_election(|it, leader| {
        // Each throttled server runs for 10 ms of every 100 ms, at another time than the others.
        for throttled in [&[leader][..], &[0, 1, 2]] {
            for _ in 0..30 {
                for server in 0..3 {
                    if throttled.contains(&server) {
                        it.pause(server, ms(90));
                    }
                    it.run_for(ms(30));
                }
                it.run_for(ms(10));
            }
        }
    });
}

#[test]
fn slow_disks_on_all_servers_cause_no_election() {
    assert_causes_no_election(|it, _| {
        it.set_sync_time(ms(600), ms(900));
        it.run_for(LONG);
    });
}

#[test]
fn stall_of_all_disks_causes_no_election() {
    assert_causes_no_election(|it, _| {
        (0..3).for_each(|server| it.stall_disk(server, ms(3_000)));
        it.run_for(ms(3_000));
    });
}

#[test]
fn distant_servers_elect_only_once() {
    for seed in seeds(3) {
        let (mut scenario, _) = running(3, seed, |it| it.delay_us = (50_000, 250_000));
        let elections = scenario.elections();
        scenario.run_for(LONG);
        assert_eq!(scenario.elections(), elections);
    }
}

#[test]
fn follower_with_a_flapping_link_does_not_disturb_the_leader() {
    assert_leader_is_undisturbed(|it, leader, faulty| {
        for down_ms in [200, 450, 700, 1_100, 2_500, 600, 600, 600] {
            it.cut(leader, faulty, ms(down_ms));
            it.cut(faulty, leader, ms(down_ms));
            it.run_for(ms(down_ms + 150));
        }
    });
}

#[test]
fn follower_that_is_cut_off_and_returns_does_not_disturb_the_leader() {
    assert_leader_is_undisturbed(|it, _, faulty| {
        for down in [ms(700), ms(2_500), LONG] {
            it.partition(&[faulty], down);
            it.run_for(down + ms(300));
        }
    });
}

#[test]
fn follower_that_hangs_does_not_disturb_the_leader() {
    assert_leader_is_undisturbed(|it, _, faulty| it.pause(faulty, ms(2_000)));
}

#[test]
fn follower_with_a_stalled_disk_does_not_disturb_the_leader() {
    assert_leader_is_undisturbed(|it, _, faulty| it.stall_disk(faulty, ms(2_000)));
}

/// A client that is served while its session has expired would use a lock that it has lost.
#[test]
fn minority_disconnects_its_clients_before_their_sessions_expire() {
    for (voters, seed) in seeds(3).flat_map(|seed| [(3, seed), (5, seed)]) {
        let (mut scenario, leader) = running(voters, seed, |_| {});
        let minority: Vec<_> = (0..voters / 2).map(|it| (leader + it) % voters).collect();
        scenario.partition(&minority, PERMANENT);
        let has_expired = |it: &Scenario| minority.iter().any(|s| it.has_session_expired(*s));
        assert!(scenario.run_until(2 * LONG, has_expired), "no session expired");
        for server in minority {
            assert!(!scenario.is_client_connected(server), "server {server} serves its client");
        }
        scenario.finish();
    }
}

/// The invariant `ExpiredWhileConnected` fails such a run if a lock has two holders.
#[test]
fn follower_without_its_leader_disconnects_its_client_before_the_session_expires() {
    for (seed, failure_timeout_ms) in seeds(4).flat_map(|it| [(it, 0), (it, 500), (it, 4_000)]) {
        let (mut scenario, leader) =
            running(3, seed, |it| it.failure_timeout_ms = failure_timeout_ms);
        let follower = (leader + 1) % 3;
        scenario.drop_packets(follower, leader, PERMANENT);
        if seed % 2 == 0 {
            scenario.drop_packets(leader, follower, PERMANENT);
        }
        // Within its failure timeout, the follower cannot tell the cut from a pause of the leader.
        // Both servers then wait longer, by half of the session timeout.
        let delay = ms(if failure_timeout_ms == 500 { 0 } else { 2_000 });
        assert!(scenario.run_until(ms(2_600) + delay, |it| !it.is_client_connected(follower)));
        assert!(!scenario.run_until(ms(1_000), |it| it.has_session_expired(follower)));
        assert!(scenario.run_until(ms(4_500) + delay, |it| it.has_session_expired(follower)));
        scenario.finish();
    }
}

#[test]
fn server_that_is_cut_off_disconnects_its_clients_before_sync_limit() {
    for seed in seeds(6) {
        let (mut scenario, leader) = running(3, seed, |it| it.session_timeout_ms = 20_000);
        let server = (leader + seed as usize) % 3;
        scenario.partition(&[server], PERMANENT);
        assert!(scenario.run_until(ms(4_000), |it| !it.is_client_connected(server)));
        assert!(!scenario.run_until(LONG, |it| it.is_client_connected(server)));
        scenario.finish();
    }
}

fn broken_links(matrix: u64) -> Vec<(usize, usize)> {
    (0..).zip(LINKS).filter(|(bit, _)| matrix >> bit & 1 == 0).map(|(_, link)| link).collect()
}

/// Returns the servers that are connected to `server` in both directions.
fn neighbors(broken: &[(usize, usize)], server: usize) -> Vec<usize> {
    let works = |it: &usize| !broken.contains(&(server, *it)) && !broken.contains(&(*it, server));
    others(3, server).filter(works).collect()
}

/// Breaks the links of a running ensemble. In every second seed, connections also fail.
#[test]
fn connected_majority_commits_in_all_64_link_matrices() {
    for (matrix, seed) in seeds(2).flat_map(|seed| (0..64).map(move |matrix| (matrix, seed))) {
        let broken = broken_links(matrix);
        let (mut scenario, old) = running(3, seed, |_| {});
        println!("server {old} leads, and these links break: {broken:?}");
        let before = scenario.leader();
        let break_link = if seed % 2 == 0 { Scenario::drop_packets } else { Scenario::cut };
        broken.iter().for_each(|(from, to)| break_link(&mut scenario, *from, *to, PERMANENT));
        scenario.run_for(GAP_MAX);
        let (early, writes) = (scenario.leader(), [0, 1, 2].map(|it| scenario.writes(it)));
        scenario.run_for(LONG);
        if (0..3).all(|server| neighbors(&broken, server).is_empty()) {
            assert_eq!([0, 1, 2].map(|it| scenario.writes(it)), writes, "a minority commits");
        } else {
            let (leader, _) = scenario.leader().expect("no server leads");
            assert_short_gaps(&scenario, neighbors(&broken, leader).into_iter().chain([leader]));
            let expected = if neighbors(&broken, old).is_empty() { early } else { before };
            assert_eq!(scenario.leader(), expected, "a leader with a majority was replaced");
        }
        scenario.finish();
    }
}

#[test]
fn connected_majority_starts_in_all_64_link_matrices() {
    for (matrix, seed) in seeds(1).flat_map(|seed| (0..64).map(move |matrix| (matrix, seed))) {
        let broken = broken_links(matrix);
        let mut scenario = scenario(3, seed, |_| {});
        println!("these links are broken: {broken:?}");
        broken.iter().for_each(|(from, to)| scenario.drop_packets(*from, *to, PERMANENT));
        let has_majority = (0..3).any(|server| !neighbors(&broken, server).is_empty());
        let commits = |it: &Scenario| (0..3).filter(|server| it.writes(*server) > 0).count() >= 2;
        assert_eq!(scenario.run_until(LONG, commits), has_majority);
        scenario.finish();
    }
}
