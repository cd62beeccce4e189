//! Estimates the memory that the parts of a tree take, including the allocator's rounding.
//!
//! The factors are averages for mimalloc on a 64-bit system. `tests/memory.rs` compares the
//! estimate with the resident size of a process.

/// A znode's entry in the index of paths, which is about two thirds full.
pub(crate) const INDEX_ENTRY_BYTES: u64 = 12;

/// A znode's entry among its parent's children, without the text of its name.
pub(crate) const NAME_ENTRY_BYTES: u64 = 5;

/// The directory and the descendant counter of a znode that has children, without its path.
const PARENT_BYTES: u64 = 168;

/// The entry of a small directory in its table, and its descendant counter.
const SMALL_PARENT_BYTES: u64 = 40;

/// An entry in the table of long names.
const LONG_NAME_ENTRY_BYTES: u64 = 20;

/// The entries of large data in its table and its pool.
const VALUE_ENTRY_BYTES: u64 = 32;

/// An entry in a session's set of ephemeral znodes, or in the set of containers and TTL znodes.
const SET_ENTRY_BYTES: u64 = 40;

/// The set of a session that owns ephemeral znodes.
pub(crate) const OWNER_BYTES: u64 = 80;

/// An entry in the table of sessions.
pub(crate) const SESSION_BYTES: u64 = 32;

/// The entries of one ACL list in the two maps of the ACL table.
pub(crate) const ACL_LIST_BYTES: u64 = 128;

/// The two reference counts in front of a shared value.
const COUNTS_BYTES: usize = 16;

/// The bytes that mimalloc may add to a request in order to align it.
const ALIGNMENT_BYTES: usize = 8;

/// Returns the size of the largest reference-counted value that fits in a block of `block_bytes`.
pub(crate) const fn capacity_of(block_bytes: u64) -> usize {
    block_bytes as usize - COUNTS_BYTES - ALIGNMENT_BYTES
}

/// Returns the size of the smallest block with a [capacity](capacity_of) of at least `bytes`.
pub(crate) const fn block_for(bytes: usize) -> u64 {
    allocated(bytes + COUNTS_BYTES + ALIGNMENT_BYTES)
}

/// Returns the size of the block that holds `bytes`. The allocator has four block sizes per power
/// of two, and none between two multiples of 16.
pub(crate) const fn allocated(bytes: usize) -> u64 {
    let mask = ((bytes | 64).next_power_of_two() / 8 - 1) | 15;
    ((bytes + mask) & !mask) as u64
}

/// Returns the memory of a reference-counted value of `bytes`.
pub(crate) const fn shared(bytes: usize) -> u64 {
    allocated(COUNTS_BYTES + bytes)
}

/// Returns the memory of a name that is stored outside its record.
pub(crate) const fn of_long_name(bytes: usize) -> u64 {
    LONG_NAME_ENTRY_BYTES + shared(bytes)
}

/// Returns the memory of data that is stored outside its record.
pub(crate) const fn of_value(bytes: usize) -> u64 {
    VALUE_ENTRY_BYTES + block_for(bytes)
}

/// Returns the memory of a directory without its names.
pub(crate) const fn of_directory(prefix_bytes: usize) -> u64 {
    PARENT_BYTES + shared(prefix_bytes)
}

/// Returns the memory of a small directory, whose names take `bytes`.
pub(crate) const fn of_small_directory(bytes: usize) -> u64 {
    SMALL_PARENT_BYTES + shared(bytes)
}

/// Returns the memory of a path in a set of paths.
pub(crate) const fn of_set_entry(path: &str) -> u64 {
    SET_ENTRY_BYTES + shared(path.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_rounded_up_to_the_next_block_size() {
        let blocks = [0, 1, 16, 17, 100, 129, 1000, 1025].map(allocated);
        assert_eq!(blocks, [0, 16, 16, 32, 112, 160, 1024, 1280]);
    }
}
