//! Divides the memory that the process may use into budgets.
//!
//! The default budgets add up to at most 7/8 of the memory in an ensemble of up to five members.
//! The rest is for the program, the socket buffers, and the old values that a snapshot keeps while
//! the tree changes.

use super::error::Error;
use super::host::{Host, MemoryLimit, MemorySource};
use super::key::Key;
use super::keys;
use super::settings::Settings;

/// The memory of the process, and its two largest budgets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryBudgets {
    /// `zab.memoryBytes`: the memory that the process may use.
    pub limit: MemoryLimit,
    /// `zab.treeBytes`: the size of the tree at which the leader refuses writes that enlarge it.
    pub tree_bytes: usize,
    /// `zab.connectionBytes`: the memory for all watches and unsent output, in addition to the free
    /// part of `tree_bytes`.
    pub connection_bytes: usize,
    /// `zab.watchBytes`: more memory for watches, which is added to `connection_bytes`.
    pub watch_bytes: Option<usize>,
    /// The memory that large requests may reserve while they arrive. It counts toward the memory of
    /// the connections.
    pub upload_bytes: usize,
}

impl MemoryBudgets {
    pub(super) fn interpret(
        settings: &Settings,
        host: Host,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Error> {
        let given = |key: &Key| Ok::<_, Error>(settings.number_given(key)?.map(|it| it as usize));
        let configured = |bytes| MemoryLimit { bytes, source: MemorySource::Configured };
        let limit = given(&keys::MEMORY_BYTES)?.map_or(host.memory, configured);
        let MemoryLimit { bytes, source } = host.memory;
        if limit.bytes > bytes && source != MemorySource::Assumed {
            warnings.push(format!(
                "zab.memoryBytes is {}, but the process may use only {bytes} bytes ({source}). \
                 The server may run out of memory",
                limit.bytes
            ));
        }
        Ok(Self {
            limit,
            tree_bytes: given(&keys::TREE_BYTES)?.unwrap_or(limit.bytes / 3 * 2),
            connection_bytes: given(&keys::CONNECTION_BYTES)?.unwrap_or(limit.bytes / 16),
            watch_bytes: given(&keys::WATCH_BYTES)?,
            upload_bytes: limit.bytes / 8,
        })
    }

    /// Returns the default of `zab.outstandingBytes`. More than 32 MiB in flight only adds latency.
    pub(super) fn outstanding_default(&self) -> usize {
        (self.limit.bytes / 128).min(32 << 20)
    }

    /// Returns the default of `zab.historyBytes`. Older history is read from the log.
    pub(super) fn history_default(&self) -> usize {
        (self.limit.bytes / 64).min(64 << 20)
    }

    /// Returns the default of `zab.linkQueueBytes`. The leader's links share 1/12 of the memory.
    /// More than four learners rarely stall at once, and short queues would disconnect healthy
    /// ones, so the queues do not shrink further.
    pub(super) fn link_default(&self, members: usize) -> usize {
        (self.limit.bytes / 12 / members.saturating_sub(1).clamp(2, 4)).min(256 << 20)
    }
}
