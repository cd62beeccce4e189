//! An ordered set of pairs of integers that takes a few bytes per pair.
//!
//! It is a B-tree whose leaves are compressed blocks. An operation touches at most two blocks, so
//! there is no long pause, and memory is returned as the set shrinks.

use std::collections::BTreeMap;
use std::iter;
use std::ops::Bound::{Excluded, Unbounded};

use super::pair_block::{Insertion, Pair, PairBlock};

/// An ordered set of pairs. It is smallest if neighboring pairs are close to each other.
#[derive(Debug, Default)]
pub(super) struct PairSet {
    /// Each block has the pairs from its key up to the next key. The first key is `(0, 0)`.
    blocks: BTreeMap<Pair, Box<PairBlock>>,
}

impl PairSet {
    /// Returns the pairs that are not less than `first`, in order.
    pub(super) fn pairs_from(&self, first: Pair) -> impl Iterator<Item = Pair> {
        let block = self.blocks.range(..=first).next_back();
        // Most callers stop within the first block, so the others are looked up on demand.
        let others = iter::once_with(move || self.blocks.range((Excluded(first), Unbounded)));
        let pairs = block.map(|(_, block)| block.pairs_from(first)).into_iter().flatten();
        pairs.chain(others.flatten().flat_map(|(_, block)| block.pairs()))
    }

    pub(super) fn contains(&self, pair: Pair) -> bool {
        self.pairs_from(pair).next() == Some(pair)
    }

    /// Adds a pair. Returns false if it is present.
    pub(super) fn insert(&mut self, pair: Pair) -> bool {
        let Some((&key, block)) = self.blocks.range_mut(..=pair).next_back() else {
            self.store((0, 0), &[pair]);
            return true;
        };
        match block.insert(pair) {
            Insertion::Present => return false,
            Insertion::Inserted => return true,
            Insertion::Full => {}
        }
        let mut pairs: Vec<Pair> = block.pairs().collect();
        let at = pairs.partition_point(|it| *it < pair);
        if at == pairs.len() && self.key_after(key).is_none() {
            // Splitting the last block would leave all blocks half empty if pairs arrive in order.
            self.store(pair, &[pair]);
        } else {
            pairs.insert(at, pair);
            self.store(key, &pairs);
        }
        true
    }

    /// Removes a pair. Returns false if it is absent.
    pub(super) fn remove(&mut self, pair: Pair) -> bool {
        let Some((&key, block)) = self.blocks.range_mut(..=pair).next_back() else { return false };
        if !block.remove(pair) {
            return false;
        }
        if block.is_underfull() {
            let is_empty = block.is_empty();
            if let Some(next) = self.key_after(key) {
                self.merge(key, next);
            } else if let Some((&previous, _)) = self.blocks.range(..key).next_back() {
                self.merge(previous, key);
            } else if is_empty {
                self.blocks.clear();
            }
        }
        true
    }

    fn key_after(&self, key: Pair) -> Option<Pair> {
        self.blocks.range((Excluded(key), Unbounded)).next().map(|(key, _)| *key)
    }

    /// Merges two adjacent blocks, or divides their pairs evenly if one block is too small.
    fn merge(&mut self, left: Pair, right: Pair) {
        let pairs = self.blocks[&left].pairs().chain(self.blocks[&right].pairs());
        let pairs: Vec<Pair> = pairs.collect();
        self.blocks.remove(&right);
        self.store(left, &pairs);
    }

    /// Replaces the block at `key` with as many blocks as `pairs` need.
    fn store(&mut self, key: Pair, pairs: &[Pair]) {
        if let Some(block) = PairBlock::new(pairs) {
            self.blocks.insert(key, Box::new(block));
        } else {
            let (left, right) = pairs.split_at(pairs.len() / 2);
            self.store(key, left);
            self.store(right[0], right);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Integers that repeat, and whose varints have every length.
    fn integer() -> impl Strategy<Value = u64> {
        prop_oneof![
            4 => 0..4_u64,
            4 => 0..300_u64,
            1 => (0..64, 0..2_u64).prop_map(|(shift, less)| (1_u64 << shift) - less),
            1 => Just(u64::MAX),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn set_matches_a_b_tree(
            steps in prop::collection::vec((0..4, (integer(), integer())), 0..1500),
        ) {
            let (mut set, mut model) = (PairSet::default(), BTreeSet::new());
            for &(step, pair) in &steps {
                prop_assert_eq!(set.contains(pair), model.contains(&pair));
                if step == 0 {
                    prop_assert_eq!(set.remove(pair), model.remove(&pair));
                } else {
                    prop_assert_eq!(set.insert(pair), model.insert(pair));
                }
            }
            for (_, pair) in steps {
                prop_assert!(set.pairs_from(pair).eq(model.range(pair..).copied()));
                prop_assert_eq!(set.remove(pair), model.remove(&pair));
            }
            prop_assert!(set.blocks.is_empty());
        }
    }

    #[test]
    fn blocks_stay_filled_in_any_order_of_insertion_and_removal() {
        const COUNT: u64 = 20_000;
        for order in [|at| at, |at| COUNT - 1 - at, |at| at * 7919 % COUNT] as [fn(u64) -> u64; 3] {
            let mut set = PairSet::default();
            (0..COUNT).for_each(|at| assert!(set.insert((1, order(at)))));
            assert!(set.blocks.len() <= 20_000 / 60, "{} blocks", set.blocks.len());
            let removed = (0..COUNT).map(order).filter(|number| number % 100 != 0);
            removed.for_each(|number| assert!(set.remove((1, number))));
            assert!(set.blocks.len() <= 200 / 25, "{} blocks", set.blocks.len());
        }
    }
}
