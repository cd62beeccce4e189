//! Chooses the operation and key of each request.

use crate::ledger::Ledger;
use crate::requests::Request;
use crate::workload::{Operation, Workload};

/// A deterministic source of requests that follows the workload's mix.
pub(super) struct Chooser {
    weighted_operations: Vec<Operation>,
    is_by_session: bool,
    keys: u32,
    random: u64,
    stamps: u64,
}

impl Chooser {
    pub(super) fn new(workload: &Workload) -> Self {
        Self {
            weighted_operations: workload.mix.weighted_operations(),
            is_by_session: workload.mix.is_by_session,
            keys: workload.keys,
            random: 0x9e37_79b9_7f4a_7c15,
            stamps: 0,
        }
    }

    pub(super) fn choose(&mut self, session: usize, ledger: &mut Ledger) -> Request {
        let random = self.next_random();
        let below = |bits: u64, limit: u64| ((bits & 0xffff_ffff) * limit) >> 32;
        let count = self.weighted_operations.len();
        let index =
            if self.is_by_session { session % count } else { below(random, count as u64) as usize };
        match self.weighted_operations[index] {
            Operation::Create => create(ledger),
            Operation::Delete => match ledger.take_created(session) {
                Some(number) => Request { operation: Operation::Delete, target: number, stamp: 0 },
                None => create(ledger),
            },
            operation => {
                self.stamps += 1;
                Request {
                    operation,
                    target: below(random >> 32, u64::from(self.keys)) as u32,
                    stamp: self.stamps,
                }
            }
        }
    }

    /// Marsaglia's xorshift64. The fixed seed gives every run the same sequence.
    fn next_random(&mut self) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random
    }
}

fn create(ledger: &mut Ledger) -> Request {
    let number = ledger.next_number();
    Request { operation: Operation::Create, target: number, stamp: number.into() }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::workload::{Mix, Pace, PathShape};

    fn chooser(mix: &str) -> Chooser {
        Chooser::new(&Workload {
            mix: mix.parse::<Mix>().unwrap(),
            sessions: 1,
            pace: Pace::Outstanding(1),
            value_bytes: 8,
            keys: 10,
            paths: PathShape::Short,
            warm_up: Duration::ZERO,
            measured: Duration::from_secs(1),
        })
    }

    #[test]
    fn operations_follow_the_mix_and_keys_are_uniform() {
        let (mut chooser, mut ledger) = (chooser("90/10"), Ledger::new(10, 1));
        let mut reads = 0;
        let mut keys = [0; 10];
        for _ in 0..100_000 {
            let request = chooser.choose(0, &mut ledger);
            reads += u32::from(request.operation == Operation::Get);
            keys[request.target as usize] += 1;
        }
        assert!((89_000..91_000).contains(&reads), "{reads}");
        assert!(keys.iter().all(|count| (9_500..10_500).contains(count)), "{keys:?}");
    }

    #[test]
    fn session_keeps_its_operation_if_the_mix_is_by_session() {
        let mut chooser = Chooser { is_by_session: true, ..chooser("1/1") };
        for session in 0..100 {
            let operation = chooser.choose(session, &mut Ledger::new(10, 1)).operation;
            assert_eq!(operation, [Operation::Get, Operation::Set][session % 2]);
        }
    }

    #[test]
    fn each_created_znode_is_deleted_at_most_once() {
        let (mut chooser, mut ledger) = (chooser("delete"), Ledger::new(10, 1));
        let created = chooser.choose(0, &mut ledger);
        assert_eq!(created.operation, Operation::Create);
        assert_eq!(chooser.choose(0, &mut ledger).operation, Operation::Create);
        ledger.acknowledge_create(0, created.target);
        let deleted = chooser.choose(0, &mut ledger);
        assert_eq!(deleted.operation, Operation::Delete);
        assert_eq!(deleted.target, created.target);
        assert_eq!(chooser.choose(0, &mut ledger).operation, Operation::Create);
    }
}
