//! The lock through which the core and the shards share the tree.

use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::{Condvar, Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::tree::DataTree;

/// The stages of a batch of writes. Each write moves it one stage on. Readers wait only from the
/// second write, because a single one takes less time than putting a thread to sleep.
const NO_BATCH: u8 = 0;
const BATCH_STARTED: u8 = 1;
const READERS_WAIT: u8 = BATCH_STARTED + 2;

/// A tree that one thread writes and several read. Cheap to clone.
///
/// Every I/O shard takes the lock once per batch of requests from a socket. Readers therefore run
/// in parallel, and a read and the registration of its watch see the same state.
///
/// A batch costs one uncontended lock acquisition. A lock-free structure would pay a similar cost,
/// in epochs or reference counts, for every znode that is read.
#[derive(Clone, Debug)]
pub struct SharedTree(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    tree: RwLock<DataTree>,
    /// Only the writing thread changes this. It decides who goes first, and protects no data.
    stage: AtomicU8,
    waiting: Mutex<()>,
    batch_ended: Condvar,
}

impl SharedTree {
    /// Wraps a tree for sharing between threads.
    #[must_use]
    pub fn new(tree: DataTree) -> Self {
        Self(Arc::new(Shared {
            tree: RwLock::new(tree),
            stage: AtomicU8::new(NO_BATCH),
            waiting: Mutex::new(()),
            batch_ended: Condvar::new(),
        }))
    }

    /// Locks the tree for reading. Do no I/O while holding the guard.
    pub fn read(&self) -> RwLockReadGuard<'_, DataTree> {
        self.0.tree.read()
    }

    /// Like [`read`](Self::read), but lets the current batch of writes end first. It waits for one
    /// batch at most. The writing thread must not call it within a batch.
    pub fn read_after_batch(&self) -> RwLockReadGuard<'_, DataTree> {
        let must_wait = || self.0.stage.load(Relaxed) == READERS_WAIT;
        if must_wait() {
            let mut waiting = self.0.waiting.lock();
            if must_wait() {
                self.0.batch_ended.wait(&mut waiting);
            }
        }
        self.read()
    }

    /// Locks the tree for one transaction, or one chunk of a large one.
    pub fn write(&self) -> RwLockWriteGuard<'_, DataTree> {
        if let stage @ BATCH_STARTED..READERS_WAIT = self.0.stage.load(Relaxed) {
            self.0.stage.store(stage + 1, Relaxed);
        }
        self.0.tree.write()
    }

    /// Starts a batch of writes, which may stay empty. Without a batch, each write would wait for
    /// dozens of reads of every busy shard.
    pub fn begin_batch(&self) {
        self.0.stage.store(BATCH_STARTED, Relaxed);
    }

    /// Ends the batch of writes, and wakes the readers that waited for it.
    pub fn end_batch(&self) {
        if self.0.stage.swap(NO_BATCH, Relaxed) == READERS_WAIT {
            // A reader that has seen the old stage holds this lock until it sleeps.
            drop(self.0.waiting.lock());
            self.0.batch_ended.notify_all();
        }
    }
}
