//! Tests the ownership protocol between operators that watch the same resource.

use std::time::Duration;

use planner::model::ownership::{
    CHALLENGE_INTERVAL, CHALLENGE_TIMEOUT, Contention, INITIAL_DELAY, Ownership, decide_ownership,
};

/// A resource's ownership fields, and the in-memory state of two operators.
#[derive(Default)]
struct World {
    operator: Option<&'static str>,
    contender: Option<&'static str>,
    memories: [Option<Contention>; 2],
    seconds: u64,
}

const NAMES: [&str; 2] = ["a", "b"];

impl World {
    /// Runs one reconcile of an operator and applies its status write.
    fn reconcile(&mut self, index: usize) -> Ownership {
        let own = NAMES[index];
        let uptime = Duration::from_secs(self.seconds);
        let memory = &mut self.memories[index];
        let decision = decide_ownership(own, self.operator, self.contender, memory, uptime);
        match decision {
            Ownership::Take => (self.operator, self.contender) = (Some(own), None),
            Ownership::Challenge(_) => self.contender = Some(own),
            Ownership::Owned | Ownership::Wait(_) | Ownership::Contested(_) => {}
        }
        decision
    }
}

#[test]
fn unowned_resource_is_taken_immediately() {
    let mut world = World::default();
    assert_eq!(world.reconcile(0), Ownership::Take);
    assert_eq!(world.reconcile(0), Ownership::Owned);
}

#[test]
fn live_owner_keeps_the_resource_and_the_contender_detects_it() {
    let mut world = World { operator: Some("a"), ..World::default() };
    assert_eq!(world.reconcile(1), Ownership::Wait(INITIAL_DELAY));
    world.seconds += INITIAL_DELAY.as_secs();
    for _ in 0..3 {
        assert_eq!(world.reconcile(1), Ownership::Challenge(CHALLENGE_TIMEOUT));
        assert_eq!(world.reconcile(0), Ownership::Take);
        assert_eq!(world.reconcile(0), Ownership::Owned);
        assert_eq!(world.reconcile(1), Ownership::Contested(CHALLENGE_INTERVAL));
        assert_eq!(world.reconcile(1), Ownership::Wait(CHALLENGE_INTERVAL));
        world.seconds += CHALLENGE_INTERVAL.as_secs();
    }
}

#[test]
fn resource_of_a_dead_owner_is_taken_after_the_challenge_timeout() {
    let mut world = World { operator: Some("gone"), ..World::default() };
    world.reconcile(1);
    world.seconds += INITIAL_DELAY.as_secs();
    assert_eq!(world.reconcile(1), Ownership::Challenge(CHALLENGE_TIMEOUT));
    world.seconds += 20;
    assert_eq!(world.reconcile(1), Ownership::Wait(Duration::from_secs(10)));
    // A restarted contender does not know the age of its challenge, so it waits the full timeout
    // again.
    world.memories[1] = None;
    assert_eq!(world.reconcile(1), Ownership::Wait(CHALLENGE_TIMEOUT));
    world.seconds += 30;
    assert_eq!(world.reconcile(1), Ownership::Take);
    assert_eq!(world.reconcile(1), Ownership::Owned);
}

#[test]
fn former_owner_becomes_a_contender_after_a_takeover() {
    let mut world = World { operator: Some("a"), ..World::default() };
    world.reconcile(1);
    world.seconds += INITIAL_DELAY.as_secs();
    world.reconcile(1);
    world.seconds += 30;
    assert_eq!(world.reconcile(1), Ownership::Take);
    world.reconcile(0);
    world.seconds += INITIAL_DELAY.as_secs();
    assert_eq!(world.reconcile(0), Ownership::Challenge(CHALLENGE_TIMEOUT));
    assert_eq!(world.reconcile(1), Ownership::Take);
    assert_eq!(world.reconcile(0), Ownership::Contested(CHALLENGE_INTERVAL));
    assert_eq!(world.reconcile(1), Ownership::Owned);
}

/// Each operator crashes after its first write, and restarts a second later without its memory.
#[test]
fn operators_that_crash_after_every_write_still_make_progress() {
    let mut world = World { operator: Some("a"), ..World::default() };
    let mut work_done = 0;
    for _ in 0..300 {
        for index in 0..2 {
            let wrote = match world.reconcile(index) {
                Ownership::Take | Ownership::Challenge(_) | Ownership::Contested(_) => true,
                Ownership::Owned => {
                    work_done += 1;
                    true
                }
                Ownership::Wait(_) => false,
            };
            if wrote {
                world.memories[index] = None;
            }
        }
        world.seconds += 1;
    }
    assert!(work_done > 200, "only {work_done} steps succeeded in 300 seconds");
}
