//! Lets a second CPU fault in the memory that a growing tree is about to use.
//!
//! The kernel zeroes each page at its first use, which is a third of the time to load a snapshot.

use std::hint::black_box;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

/// The size of the block that is kept ready. It fills one of the allocator's 32 MiB chunks.
const BLOCK_BYTES: usize = 31 << 20;

const PAGE_BYTES: usize = 4096;

/// The pause between two blocks. It is far shorter than the time in which a tree fills one.
const INTERVAL: Duration = Duration::from_millis(10);

/// The least memory of a process that can spare a block.
const MEMORY_MIN: usize = 1 << 30;

/// Runs `load` in a process that may use `memory_bytes`.
pub(crate) fn during<T>(memory_bytes: usize, load: impl FnOnce() -> T) -> T {
    if memory_bytes < MEMORY_MIN || thread::available_parallelism().map_or(1, usize::from) < 2 {
        return load();
    }
    let (_running, ended) = channel::<()>();
    // Without the thread, the load is only slower.
    drop(thread::Builder::new().name("prefault".to_owned()).spawn(move || {
        while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
            // The allocator returns the first free chunk, which is also the next one of the tree.
            let mut block = Vec::<u8>::with_capacity(BLOCK_BYTES);
            for page in block.spare_capacity_mut().chunks_mut(PAGE_BYTES) {
                page[0].write(0);
            }
            black_box(block);
        }
    }));
    load()
}
