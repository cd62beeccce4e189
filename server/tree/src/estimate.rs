//! Estimates a znode's memory from what a client can read.

use jute::data::Stat;

use crate::collections::name_block::{NAME_BYTES_MAX, NAMES_MAX, common_prefix};
use crate::znodes::directory::{SMALL_CHILDREN_MAX, small_name};
use crate::znodes::node_store;
use crate::{memory, path};

/// Returns what the znode at the absolute `path` adds to [`DataTree::memory_bytes`], without its
/// ACL. `previous` is the name of the sibling before it, in the order of the bytes.
///
/// [`DataTree::memory_bytes`]: crate::DataTree::memory_bytes
#[must_use]
pub fn znode_memory_bytes(path: &str, previous: &str, stat: &Stat) -> u64 {
    let name = path.rsplit('/').next().unwrap_or(path).as_bytes();
    let listed = name.len().min(NAME_BYTES_MAX);
    let in_list = listed - common_prefix(name, previous.as_bytes()) + listed / (NAMES_MAX / 2);
    let mut bytes =
        node_store::new_znode_bytes(name.len(), stat.data_length.unsigned_abs() as usize);
    bytes += match stat.num_children.unsigned_abs() as usize {
        0 => 0,
        ..=SMALL_CHILDREN_MAX if small_name(path).is_some() => {
            memory::of_small_directory(name.len())
        }
        _ => memory::of_directory(path::name_offset(path)),
    };
    if stat.ephemeral_owner != 0 {
        bytes += memory::of_set_entry(path);
    }
    bytes + in_list as u64
}
