//! The latest changes, from which a session that moves to this server gets the events it missed.
//!
//! Every write pays for this, so a change is copied into a block that it shares with its neighbors.
//! That takes no allocation, and touches no reference count that other threads use.
//!
//! All shards of a server process the same changes in the same order, each at its own pace. They
//! share one log. The first shard to reach a change records it, and the others only count it.
//!
//! A *provisional* log stops recording when it is full, until a shard asks to keep the changes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};

use parking_lot::Mutex;

use crate::acl::AclList;
use crate::change::{Change, ChangeKind};

/// A block is full at this many changes, or with this many bytes of paths. Blocks are dropped
/// whole, so they are small compared with the usual budget of megabytes.
const BLOCK_LEN: usize = 256;
const BLOCK_PATH_BYTES: usize = 8 << 10;

/// The place of a change among all that were recorded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChangeCursor(u64);

/// The recent changes that one shard has processed. Each shard starts with a clone of one value.
#[derive(Clone, Debug, Default)]
pub struct RecentChanges {
    log: Arc<Mutex<Log>>,
    /// A copy of [`Log::recorded`], so that a shard needs no lock for a change that it only counts.
    recorded: Arc<AtomicU64>,
    /// The zxid at which this shard started to serve.
    started_at: i64,
    /// The place of this shard's next change.
    end: ChangeCursor,
}

/// The changes after some zxid, in order and within a budget.
#[derive(Debug, Default)]
struct Log {
    blocks: VecDeque<Block>,
    /// No change with a greater zxid was dropped.
    complete_after: i64,
    /// The place of the next change.
    end: ChangeCursor,
    bytes: usize,
    bytes_max: usize,
    is_provisional: bool,
    is_stopped: bool,
}

#[derive(Debug)]
struct Block {
    first: ChangeCursor,
    entries: Vec<Entry>,
    paths: String,
    /// The ACLs of the entries by their addresses, except the open one.
    acls: BTreeMap<usize, AclList>,
    bytes: usize,
    /// The time since the last entry was added.
    age_ms: u64,
}

#[derive(Debug)]
struct Entry {
    zxid: i64,
    kind: ChangeKind,
    /// The end of the path in [`Block::paths`]. A path is below 2 GiB.
    path_end: u32,
    /// The addresses of the znode's ACL and of its parent's.
    acls: [usize; 2],
}

impl RecentChanges {
    /// Forgets the changes so far, and records those after `zxid` within `bytes_max`.
    pub fn restart(&mut self, zxid: i64, bytes_max: usize, is_provisional: bool) {
        self.started_at = zxid;
        let mut log = self.log.lock();
        // Otherwise a shard that is ahead has restarted the log.
        if log.end == self.end {
            *log = Log { end: self.end, bytes_max, is_provisional, ..Log::default() };
            self.recorded.store(log.recorded(), Release);
        }
    }

    /// Records within `bytes_max` from now on. This shard has processed no change after `zxid`.
    pub fn keep(&self, zxid: i64, bytes_max: usize) {
        let mut log = self.log.lock();
        if log.is_stopped {
            *log = Log { end: self.end, complete_after: zxid, ..Log::default() };
            self.recorded.store(log.recorded(), Release);
        }
        (log.bytes_max, log.is_provisional) = (bytes_max, false);
    }

    /// Records the next change, and drops the oldest ones if they exceed the budget.
    #[inline]
    pub fn push(&mut self, change: &Change) {
        if self.recorded.load(Acquire) <= self.end.0 {
            self.record(change);
        }
        self.end.0 += 1;
    }

    fn record(&self, change: &Change) {
        let mut log = self.log.lock();
        if log.recorded() == self.end.0 {
            log.push(change);
            self.recorded.store(log.recorded(), Release);
        }
    }

    /// Records that `elapsed_ms` have passed, and drops changes that are older than `age_ms_max`.
    /// Only one of the shards may call it.
    pub fn expire(&self, elapsed_ms: u64, age_ms_max: u64) {
        self.log.lock().expire(elapsed_ms, age_ms_max);
    }

    /// Returns the place of the first change after `zxid`, unless such a change is missing.
    #[must_use]
    pub fn after(&self, zxid: i64) -> Option<ChangeCursor> {
        let log = self.log.lock();
        // After `keep`, a shard that is ahead of the caller waits for it to record the changes.
        let is_recorded = !log.is_stopped && log.end >= self.end;
        (is_recorded && zxid >= self.started_at).then_some(log.after(zxid)?.min(self.end))
    }

    /// Whether `cursor` has passed all changes that this shard has processed.
    #[must_use]
    pub fn is_at_end(&self, cursor: ChangeCursor) -> bool {
        cursor == self.end
    }

    /// Returns the change at `cursor`, which must not be at the end, and advances it. Returns
    /// `None` if that change was dropped.
    pub fn read(&self, cursor: &mut ChangeCursor) -> Option<Change> {
        self.log.lock().read(cursor)
    }
}

impl Log {
    /// Returns the place of the next change to record, which no shard reaches in a stopped log.
    fn recorded(&self) -> u64 {
        if self.is_stopped { u64::MAX } else { self.end.0 }
    }

    fn push(&mut self, change: &Change) {
        let block = match self.blocks.back_mut() {
            Some(block) if block.has_space_for(change) => block,
            _ => self.blocks.push_back_mut(Block::new(self.end)),
        };
        self.bytes += block.push(change);
        self.end.0 += 1;
        if self.bytes > self.bytes_max && self.is_provisional {
            *self = Self { is_stopped: true, ..Self::default() };
        }
        while self.bytes > self.bytes_max {
            self.drop_oldest_block();
        }
    }

    fn expire(&mut self, elapsed_ms: u64, age_ms_max: u64) {
        while self.blocks.front().is_some_and(|block| block.age_ms > age_ms_max) {
            self.drop_oldest_block();
        }
        self.blocks.iter_mut().for_each(|block| block.age_ms += elapsed_ms);
    }

    fn drop_oldest_block(&mut self) {
        if let Some(block) = self.blocks.pop_front() {
            self.bytes -= block.bytes;
            self.complete_after = self.complete_after.max(block.last_zxid());
        }
    }

    fn after(&self, zxid: i64) -> Option<ChangeCursor> {
        let block = self.blocks.get(self.blocks.partition_point(|it| it.last_zxid() <= zxid));
        let cursor = block.map_or(self.end, |block| {
            ChangeCursor(block.first.0 + block.entries.partition_point(|it| it.zxid <= zxid) as u64)
        });
        (zxid >= self.complete_after).then_some(cursor)
    }

    fn read(&self, cursor: &mut ChangeCursor) -> Option<Change> {
        let started = self.blocks.partition_point(|block| block.first <= *cursor);
        let block = &self.blocks[started.checked_sub(1)?];
        let change = block.get((cursor.0 - block.first.0) as usize)?;
        cursor.0 += 1;
        Some(change)
    }
}

impl Block {
    fn new(first: ChangeCursor) -> Self {
        let (entries, paths) =
            (Vec::with_capacity(BLOCK_LEN), String::with_capacity(BLOCK_PATH_BYTES));
        Self { first, entries, paths, acls: BTreeMap::new(), bytes: 0, age_ms: 0 }
    }

    fn has_space_for(&self, change: &Change) -> bool {
        self.entries.len() < BLOCK_LEN && self.paths.len() + change.path.len() <= BLOCK_PATH_BYTES
    }

    fn last_zxid(&self) -> i64 {
        self.entries.last().map_or(0, |entry| entry.zxid)
    }

    /// Appends a change, and returns the memory that this adds.
    fn push(&mut self, change: &Change) -> usize {
        let before = self.bytes;
        self.paths.push_str(&change.path);
        if self.entries.is_empty() {
            self.bytes += BLOCK_LEN * size_of::<Entry>() + self.paths.len().max(BLOCK_PATH_BYTES);
        }
        if !change.acl.is_open() || !change.parent_acl.is_open() {
            self.keep(&change.acl);
            self.keep(&change.parent_acl);
        }
        let acls = [change.acl.address(), change.parent_acl.address()];
        let path_end = self.paths.len() as u32;
        self.entries.push(Entry { zxid: change.zxid, kind: change.kind, path_end, acls });
        self.age_ms = 0;
        self.bytes - before
    }

    /// Keeps an ACL, which the tree may drop.
    fn keep(&mut self, acl: &AclList) {
        if !acl.is_open() {
            self.acls.entry(acl.address()).or_insert_with(|| {
                self.bytes += acl.memory_bytes() as usize;
                acl.clone()
            });
        }
    }

    fn get(&self, index: usize) -> Option<Change> {
        let &Entry { zxid, kind, path_end, acls } = self.entries.get(index)?;
        let path_start = self.entries[..index].last().map_or(0, |previous| previous.path_end);
        let path = self.paths[path_start as usize..path_end as usize].into();
        let [acl, parent_acl] = acls.map(|it| self.acls.get(&it).cloned().unwrap_or(AclList::OPEN));
        Some(Change { zxid, kind, path, acl, parent_acl })
    }
}
