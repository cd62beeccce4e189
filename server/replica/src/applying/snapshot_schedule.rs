//! Decides when the next snapshot is due.
//!
//! A snapshot costs the size of the tree, and saves the replay of the log. By default, a large tree
//! therefore gets one only when that replay would take about as long as loading the snapshot. The
//! cost for each write then does not depend on the size of the tree.

use tree::DataTree;
use zab::{Configurations, Millis, Zxid};

use crate::config::Config;

/// The bytes of a snapshot that load in the time that replaying one small transaction takes.
const BYTES_PER_TRANSACTION: u64 = 512;

/// What has been applied since the last snapshot.
#[derive(Debug)]
pub(crate) struct SnapshotSchedule {
    transactions: u32,
    bytes: u64,
    /// The value of `transactions` before which only `Config::snapshot_bytes` makes a snapshot due.
    transactions_min: u32,
    /// What a large tree waits for in addition.
    proportion: Option<Proportion>,
    last_started: Millis,
    is_requested: bool,
}

/// The amounts of log that are worth a snapshot of a large tree. Either one is enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Proportion {
    transactions: u32,
    bytes: u64,
}

impl Proportion {
    /// Returns the amounts after a snapshot of `snapshot_bytes` at the transaction `counter` of its
    /// epoch, for the voter with the index `turn` among `turns`.
    ///
    /// The period is a power of two, so the voters agree on it although they measure their trees at
    /// different times. Each takes its snapshot at another point of the period.
    fn new(snapshot_bytes: u64, counter: u32, turn: u64, turns: u64) -> Self {
        let period = 1_u64 << (snapshot_bytes / BYTES_PER_TRANSACTION).clamp(1, 1 << 30).ilog2();
        let earliest = u64::from(counter) + period / 2;
        let until_turn = (period * turn / turns).wrapping_sub(earliest) % period;
        let bytes = snapshot_bytes / 2 + snapshot_bytes / 4 * turn / turns;
        Self { transactions: (period / 2 + until_turn) as u32, bytes }
    }
}

impl SnapshotSchedule {
    /// Creates the schedule at startup. The replayed log counts toward the next snapshot.
    pub(crate) fn new(
        config: &Config,
        now: Millis,
        tree: &DataTree,
        transactions: u64,
        bytes: u64,
    ) -> Self {
        let transactions = u32::try_from(transactions).unwrap_or(u32::MAX);
        let counter = Zxid(tree.last_zxid()).counter().saturating_sub(transactions);
        Self {
            transactions,
            bytes,
            transactions_min: snapshot_interval(config.snapshot_txns, config.zab.id.0),
            proportion: proportion(config, &config.zab.configurations, tree, counter),
            last_started: now,
            is_requested: false,
        }
    }

    pub(crate) fn count_transaction(&mut self) {
        self.transactions = self.transactions.saturating_add(1);
    }

    pub(crate) fn count_bytes(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
    }

    /// Whether the tree has changed since the last snapshot, and is small enough for an extra one.
    pub(crate) fn allows_extra(&self) -> bool {
        self.transactions > 0 && self.proportion.is_none()
    }

    pub(crate) fn is_proportional(&self) -> bool {
        self.proportion.is_some()
    }

    /// Makes a snapshot due at once.
    pub(crate) fn request(&mut self) {
        self.is_requested = true;
    }

    pub(crate) fn is_due(&self, config: &Config, now: Millis) -> bool {
        let is_reached =
            |it: Proportion| self.transactions >= it.transactions || self.bytes >= it.bytes;
        let has_enough_log = self.transactions >= self.transactions_min
            && self.proportion.is_none_or(is_reached)
            && now.since(self.last_started) >= config.snapshot_gap_ms_min;
        has_enough_log || self.bytes >= config.snapshot_bytes || self.is_requested
    }

    /// Records that the disk has a snapshot of `tree`.
    pub(crate) fn reset(&mut self, config: &Config, members: &Configurations, tree: &DataTree) {
        (self.transactions, self.bytes) = (0, 0);
        self.proportion = proportion(config, members, tree, Zxid(tree.last_zxid()).counter());
    }

    /// Records that a snapshot of `tree` was started.
    pub(crate) fn restart(
        &mut self,
        config: &Config,
        members: &Configurations,
        now: Millis,
        tree: &DataTree,
    ) {
        self.reset(config, members, tree);
        (self.last_started, self.is_requested) = (now, false);
        // Mix in the zxid, so that the servers' snapshot schedules do not align over time.
        let salt = config.zab.id.0 ^ tree.last_zxid().unsigned_abs();
        self.transactions_min = snapshot_interval(config.snapshot_txns, salt);
    }
}

/// Returns `None` for a tree whose snapshots are cheap enough at the configured count.
fn proportion(
    config: &Config,
    members: &Configurations,
    tree: &DataTree,
    counter: u32,
) -> Option<Proportion> {
    let bytes = tree.snapshot_bytes();
    let is_large = bytes / BYTES_PER_TRANSACTION > config.snapshot_txns.into();
    (config.features.proportional_snapshots && is_large).then(|| {
        let voters = members.voters();
        let turns = voters.len().max(1) as u64;
        Proportion::new(bytes, counter, voters.range(..config.zab.id).count() as u64 % turns, turns)
    })
}

/// Returns the number of transactions until the next snapshot. `salt` selects a value between half
/// of `snapshot_txns` and all of it.
fn snapshot_interval(snapshot_txns: u32, salt: u64) -> u32 {
    let half = (snapshot_txns / 2).max(1);
    // Fibonacci hashing spreads consecutive server ids far apart.
    let spread = (salt.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as u32;
    half + spread % half
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the counters of a voter's next snapshots, after one at `counter`.
    fn snapshots(bytes: u64, counter: u32, turn: u64) -> Vec<u32> {
        let next = |at: &u32| Some(at + Proportion::new(bytes, *at, turn, 3).transactions);
        std::iter::successors(Some(counter), next).skip(1).take(4).collect()
    }

    #[test]
    fn snapshot_bytes_for_each_write_do_not_grow_with_the_tree() {
        for bytes in [60_000_000, 200_000_000, 2_000_000_000, 50_000_000_000] {
            let at = snapshots(bytes, 12_345, 1);
            assert!((512..1024).contains(&(bytes / u64::from(at[3] - at[2]))), "{bytes}: {at:?}");
        }
    }

    #[test]
    fn voters_take_turns_whenever_they_took_their_last_snapshots() {
        let period = 1 << 21;
        for (turn, last) in [(0, 7), (1, 7), (2, 7), (1, 5_000_000)] {
            let at = snapshots(2_000_000_000 + turn * 1000, last, turn);
            assert!(at.iter().all(|it| it % period == period * turn as u32 / 3), "{at:?}");
            assert!((period / 2..period * 3 / 2).contains(&(at[0] - last)), "{at:?}");
        }
    }
}
