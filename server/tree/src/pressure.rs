//! Tells the holders of frozen trees how much the memory that they retain is needed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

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

/// The live tree's end of the signal.
#[derive(Default)]
pub(crate) struct PressureSender(Arc<AtomicU8>);

impl PressureSender {
    pub(crate) fn set(&self, pressure: MemoryPressure) {
        self.0.store(pressure as u8, Ordering::Relaxed);
    }

    pub(crate) fn subscribe(&self) -> PressureReceiver {
        PressureReceiver(self.0.clone())
    }

    pub(crate) fn receiver_count(&self) -> usize {
        Arc::strong_count(&self.0) - 1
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
pub(crate) struct PressureReceiver(Arc<AtomicU8>);

impl PressureReceiver {
    pub(crate) fn get(&self) -> MemoryPressure {
        let all = [MemoryPressure::Low, MemoryPressure::High, MemoryPressure::WritesWait];
        all[usize::from(self.0.load(Ordering::Relaxed))]
    }
}
