//! Checks in simulated time when servers in new pods elect a leader without an operator.

use std::time::Duration;

use sim::Scenario;

use crate::failover::{PERMANENT, scenario, seeds};

const SECOND: Duration = Duration::from_secs(1);

/// Runs `test` on serving ensembles, with their number of voters.
fn for_each_ensemble(test: impl Fn(&mut Scenario, usize)) {
    for seed in seeds(6) {
        let voters = if seed % 2 == 0 { 3 } else { 5 };
        let mut scenario = scenario(voters, seed, |_| {});
        scenario.use_pods();
        scenario.start();
        scenario.run_for(SECOND);
        test(&mut scenario, voters);
        scenario.finish();
    }
}

#[test]
fn killed_pods_elect_a_leader_if_all_voters_are_present() {
    for_each_ensemble(|scenario, voters| {
        for count in [voters / 2 + 1, voters] {
            let (_, before) = scenario.leader().unwrap();
            for server in 0..count {
                // The pauses give the servers different histories.
                scenario.run_for(SECOND / 10);
                scenario.kill_pod(server);
            }
            assert!(
                scenario.run_until(2 * SECOND, |it| it.leader().is_some_and(|it| it.1 > before))
            );
            scenario.run_for(2 * SECOND);
        }
    });
}

#[test]
fn evicted_pod_votes_while_a_minority_is_down() {
    for_each_ensemble(|scenario, voters| {
        (1..=voters / 2).for_each(|server| scenario.pause(server, PERMANENT));
        scenario.run_for(2 * SECOND);
        scenario.evict_pod(0);
        assert!(scenario.run_until(5 * SECOND, |it| it.elections().len() < voters));
        scenario.run_for(SECOND);
        let before = scenario.writes(0);
        assert!(scenario.run_until(5 * SECOND, |it| it.writes(0) > before));
    });
}

/// Without the comparison of histories, the copy and the lagging voters would elect one of them.
#[test]
fn copy_supports_no_lagging_voter_after_it_has_heard_all_voters() {
    for_each_ensemble(|scenario, voters| {
        let copy = voters / 2;
        scenario.snapshot_disks();
        for lagging in 0..copy {
            for other in copy..voters {
                let time = if other == copy { 17 * SECOND } else { PERMANENT };
                scenario.drop_packets(lagging, other, time);
                scenario.drop_packets(other, lagging, time);
            }
        }
        scenario.run_for(3 * SECOND);
        assert!(scenario.restore_disk(copy));
        // The leader steps down after `syncLimit`, and the tick that checks it.
        scenario.run_for(13 * SECOND);
        assert_eq!(scenario.leader(), None);
        (copy + 1..voters).for_each(|server| scenario.pause(server, PERMANENT));
        scenario.run_for(30 * SECOND);
        assert_eq!(scenario.leader(), None);
    });
}
