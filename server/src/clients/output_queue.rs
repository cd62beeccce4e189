//! The queue from the core to a shard on another thread, which wakes that thread only if needed.
//!
//! The shard empties the queue at the start of each event-loop iteration, and sleeps only while the
//! queue is empty at the end of one. The core checks later output under the same lock, so it sees
//! every watch that the shard has set.

use std::task::Waker;

use parking_lot::Mutex;
use replica::ShardOutput;
use replica::shard::WakeFilter;
use tree::Change;

/// The queued output at which the shard is woken in any case. That is about 700 small writes, which
/// delay the shard's next read by about 0.1 ms.
const DEFERRED_BYTES_MAX: usize = 128 << 10;

/// The output of the core that one shard has not taken yet.
#[derive(Debug)]
pub struct OutputQueue {
    filter: WakeFilter,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The batch, which is empty for a ping.
    outputs: Option<Vec<ShardOutput>>,
    sleeper: Option<Sleeper>,
}

#[derive(Debug)]
struct Sleeper {
    waker: Waker,
    /// The output that may still be queued without waking the shard.
    bytes_left: usize,
}

/// Wakes a shard when it is dropped.
pub(crate) struct Wakeup(Waker);

impl Drop for Wakeup {
    fn drop(&mut self) {
        self.0.wake_by_ref();
    }
}

impl OutputQueue {
    pub(super) fn new(filter: WakeFilter) -> Self {
        Self { filter, state: Mutex::default() }
    }

    /// Moves `outputs` to the queue. An empty batch is a ping, which always wakes the shard.
    pub(crate) fn push(&self, outputs: &mut Vec<ShardOutput>) -> Option<Wakeup> {
        let mut state = self.state.lock();
        let woken = state.sleeper.take_if(|Sleeper { bytes_left, .. }| {
            outputs.is_empty()
                || outputs.iter().any(|output| {
                    *bytes_left = bytes_left.saturating_sub(memory_bytes(output));
                    *bytes_left == 0 || self.filter.is_urgent(output)
                })
        });
        state.outputs.get_or_insert_default().append(outputs);
        woken.map(|sleeper| Wakeup(sleeper.waker))
    }

    /// Starts an iteration of the shard. Returns all that was pushed since the last one.
    pub(super) fn take(&self) -> Option<Vec<ShardOutput>> {
        std::mem::take(&mut *self.state.lock()).outputs
    }

    /// Ends an iteration of the shard. If it `waits_for_core`, any output wakes it.
    pub(super) fn sleep(&self, waker: &Waker, waits_for_core: bool) {
        let mut state = self.state.lock();
        if state.outputs.is_some() {
            drop(state);
            return waker.wake_by_ref();
        }
        let bytes_left = if waits_for_core { 0 } else { DEFERRED_BYTES_MAX };
        state.sleeper = Some(Sleeper { waker: waker.clone(), bytes_left });
    }
}

fn memory_bytes(output: &ShardOutput) -> usize {
    let changes = match output {
        ShardOutput::Applied { changes, .. } => changes.as_slice(),
        _ => &[],
    };
    let change_bytes = changes.iter().map(|change| size_of::<Change>() + change.path.len());
    size_of::<ShardOutput>() + change_bytes.sum::<usize>()
}
