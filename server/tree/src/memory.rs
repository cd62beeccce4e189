//! Estimates the memory that the parts of a tree take, including the allocator's rounding.
//!
//! The factors are averages for mimalloc on a 64-bit system. `tests/memory.rs` compares the
//! estimate with the resident size of a process.

/// A znode without its path and data: the struct, its entry in the node map, and its entry among
/// its parent's children. The map and the sets are about half full.
const ZNODE_BYTES: u64 = 232;

/// The index and the descendant counter of a znode that has children.
pub(crate) const PARENT_BYTES: u64 = 96;

/// An entry in a session's set of ephemeral znodes, or in the set of containers and TTL znodes.
pub(crate) const SET_ENTRY_BYTES: u64 = 40;

/// The set of a session that owns ephemeral znodes.
pub(crate) const OWNER_BYTES: u64 = 80;

/// An entry in the table of sessions.
pub(crate) const SESSION_BYTES: u64 = 32;

/// The entries of one ACL list in the two maps of the ACL table.
pub(crate) const ACL_LIST_BYTES: u64 = 128;

/// The two reference counts in front of a shared value.
const COUNTS_BYTES: usize = 16;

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

/// Returns the memory of a znode's data.
pub(crate) fn of_data(data: Option<&[u8]>) -> u64 {
    data.map_or(0, |data| shared(data.len()))
}

/// Returns the memory of a persistent znode that has no children and the open ACL.
pub(crate) fn of_znode(path: &str, data: Option<&[u8]>) -> u64 {
    ZNODE_BYTES + shared(path.len()) + of_data(data)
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
