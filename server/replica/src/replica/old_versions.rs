//! Bounds the memory of the old versions of znodes that frozen trees retain.
//!
//! At half of the limit, the frozen trees are asked to stop waiting for slow readers. They then
//! depend only on the local disk. At the limit, the next chunk of writes waits for them, which has
//! the effects of a slow disk.

use tree::MemoryPressure;

use super::{Replica, Role};
use crate::io::{Now, Output, Report};

/// The old versions may take this fraction of the memory even beside a tree that fills it.
const OLD_VERSIONS_SHARE_MIN: u64 = 16;

/// The proposal windows that a learner still receives while its writes wait. One that the quorum
/// needs is at most one window behind, so it keeps receiving the leader's heartbeats.
const RECEIVED_WINDOWS_MAX: u64 = 2;

impl Replica {
    /// Frees some of the old versions that earlier frozen trees have left, without any write.
    pub(super) fn free_old_versions(&mut self) {
        let tree = self.tree.read();
        if tree.retained_bytes() > 0 && tree.frozen_count() == 0 && tree.is_consistent() {
            drop(tree);
            self.tree.write().reclaim();
        }
    }

    /// Sets the memory pressure of the frozen trees, and decides whether writes wait for them.
    pub(super) fn check_old_versions(&mut self, now: Now, outputs: &mut Vec<Output>) {
        self.pacer.start_memory_check();
        // Reads wait for a transaction that is partly applied, so it must finish.
        let memory = self.config.features.tree_memory_max.filter(|_| !self.is_mid_transaction());
        let Some(memory) = memory.map(|bytes| bytes as u64) else { return };
        let tree = self.tree.read();
        let free = memory.saturating_sub(tree.memory_bytes());
        let bytes_max = free.max(memory / OLD_VERSIONS_SHARE_MIN);
        let (mut bytes, is_frozen) = (tree.retained_bytes(), tree.frozen_count() > 0);
        drop(tree);
        if bytes > bytes_max / 2 {
            let mut tree = self.tree.write();
            tree.reclaim();
            bytes = tree.retained_bytes();
        }
        let pressure = match is_frozen {
            true if bytes > bytes_max => MemoryPressure::WritesWait,
            true if bytes > bytes_max / 2 => MemoryPressure::High,
            _ => MemoryPressure::Low,
        };
        self.tree.read().set_memory_pressure(pressure);
        match pressure {
            MemoryPressure::Low => self.pacer.end_memory_shortage(),
            MemoryPressure::High => {}
            MemoryPressure::WritesWait => {
                if self.pacer.on_memory_short(now.monotonic, bytes - bytes_max, memory) {
                    self.counters.waits_for_memory += 1;
                    outputs.push(Output::Report(Report::WritesWaitForMemory { bytes }));
                }
            }
        }
    }

    /// Whether more packets from the leader fit in memory. A server that is still synchronizing
    /// applies each one at once.
    pub(super) fn has_memory_for_packets(&self) -> bool {
        let received_max = RECEIVED_WINDOWS_MAX * self.config.proposed_bytes_max as u64;
        self.pacer.memory_check_at().is_none()
            || !matches!(self.role, Role::Looking) && self.zab.unwritten_bytes() <= received_max
    }
}
