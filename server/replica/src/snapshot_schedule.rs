//! Decides when the next snapshot is due.

use zab::{Millis, Zxid};

use crate::config::Config;

/// What has been applied since the last snapshot.
#[derive(Debug)]
pub(crate) struct SnapshotSchedule {
    transactions: u32,
    bytes: u64,
    /// The value of `transactions` at which the next snapshot is due.
    transactions_due: u32,
    last_started: Millis,
    is_requested: bool,
}

impl SnapshotSchedule {
    /// Creates the schedule at startup. The replayed log counts toward the next snapshot.
    pub(crate) fn new(config: &Config, now: Millis, transactions: u64, bytes: u64) -> Self {
        Self {
            transactions: u32::try_from(transactions).unwrap_or(u32::MAX),
            bytes,
            transactions_due: snapshot_interval(config.snapshot_txns, config.zab.id.0),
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

    /// Whether the tree has changed since the last snapshot.
    pub(crate) fn has_new_transactions(&self) -> bool {
        self.transactions > 0
    }

    /// Makes a snapshot due at once.
    pub(crate) fn request(&mut self) {
        self.is_requested = true;
    }

    pub(crate) fn is_due(&self, config: &Config, now: Millis) -> bool {
        let has_enough_transactions = self.transactions >= self.transactions_due
            && now.since(self.last_started) >= config.snapshot_gap_ms_min;
        has_enough_transactions || self.bytes >= config.snapshot_bytes || self.is_requested
    }

    /// Records that the disk has a snapshot of the current tree.
    pub(crate) fn reset_counts(&mut self) {
        (self.transactions, self.bytes) = (0, 0);
    }

    /// Records that a snapshot of `zxid` was started.
    pub(crate) fn restart(&mut self, config: &Config, now: Millis, zxid: Zxid) {
        self.reset_counts();
        (self.last_started, self.is_requested) = (now, false);
        // Mix in the zxid, so that the servers' snapshot schedules do not align over time.
        let salt = config.zab.id.0 ^ zxid.0.unsigned_abs();
        self.transactions_due = snapshot_interval(config.snapshot_txns, salt);
    }
}

/// Returns the number of transactions until the next snapshot. `salt` selects a value between half
/// of `snapshot_txns` and all of it.
fn snapshot_interval(snapshot_txns: u32, salt: u64) -> u32 {
    let half = (snapshot_txns / 2).max(1);
    // Fibonacci hashing spreads consecutive server ids far apart.
    let spread = (salt.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as u32;
    half + spread % half
}
