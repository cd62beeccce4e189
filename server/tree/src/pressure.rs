//! Tracks the frozen trees, and tells their holders how much the memory that they retain is needed.

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// How much the memory that frozen trees retain is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryPressure {
    /// A frozen tree may be kept.
    Low,
    /// A frozen tree should not be kept for a slow reader.
    High,
    /// Writes wait until frozen trees release memory.
    WritesWait,
}

/// The sizes of a tree's index and directories when it was frozen.
struct Freeze {
    /// The running total of their copies.
    copied_bytes: u64,
    /// Their memory, which is the most that the frozen tree can retain of them.
    lookup_bytes: u64,
}

/// The live tree's end of the signal.
#[derive(Default)]
pub(crate) struct PressureSender {
    level: Arc<AtomicU8>,
    /// The freezes, oldest first.
    freezes: Mutex<Vec<Weak<Freeze>>>,
}

impl PressureSender {
    pub(crate) fn get(&self) -> MemoryPressure {
        load(&self.level)
    }

    pub(crate) fn set(&self, pressure: MemoryPressure) {
        self.level.store(pressure as u8, Ordering::Relaxed);
    }

    pub(crate) fn subscribe(&self, copied_bytes: u64, lookup_bytes: u64) -> PressureReceiver {
        let freeze = Arc::new(Freeze { copied_bytes, lookup_bytes });
        let mut freezes = self.freezes.lock();
        freezes.retain(|freeze| freeze.strong_count() > 0);
        freezes.push(Arc::downgrade(&freeze));
        PressureReceiver { level: self.level.clone(), _freeze: freeze }
    }

    pub(crate) fn receiver_count(&self) -> usize {
        Arc::strong_count(&self.level) - 1
    }

    /// Returns an upper bound on the old indexes and directories that the frozen trees retain.
    /// `copied_bytes` is the current total of the copies.
    pub(crate) fn retained_copies(&self, copied_bytes: u64) -> u64 {
        if self.receiver_count() == 0 {
            return 0;
        }
        let freezes = self.freezes.lock();
        let mut live = freezes.iter().filter_map(Weak::upgrade).peekable();
        let since_oldest = live.peek().map_or(0, |oldest| copied_bytes - oldest.copied_bytes);
        since_oldest.min(live.map(|freeze| freeze.lookup_bytes).sum())
    }
}

impl Drop for PressureSender {
    /// A frozen tree that outlives its tree retains all of it.
    fn drop(&mut self) {
        self.set(MemoryPressure::High);
    }
}

/// A frozen tree's end of the signal.
#[derive(Clone)]
pub(crate) struct PressureReceiver {
    level: Arc<AtomicU8>,
    _freeze: Arc<Freeze>,
}

impl PressureReceiver {
    pub(crate) fn get(&self) -> MemoryPressure {
        load(&self.level)
    }
}

fn load(level: &AtomicU8) -> MemoryPressure {
    let all = [MemoryPressure::Low, MemoryPressure::High, MemoryPressure::WritesWait];
    all[usize::from(level.load(Ordering::Relaxed))]
}
