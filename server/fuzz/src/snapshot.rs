//! Serialized trees, as snapshot files and SNAP packets contain them.

use tree::DataTree;
use tree::snapshot::{FeedStatus, TreeReader};

use crate::seeds::{history, serialize};

/// Checks that a tree that was accepted can be written, and is the same when it is read again.
pub(crate) fn run(input: &[u8]) {
    let Some(tree) = read(input) else { return };
    let again = read(&serialize(&tree)).expect("a written tree is readable");
    assert_eq!((again.digest(), again.node_count()), (tree.digest(), tree.node_count()));
}

/// Reads the stream in two chunks, so that an entry is split between them.
fn read(stream: &[u8]) -> Option<DataTree> {
    let mut reader = TreeReader::new(0);
    for chunk in <[_; 2]>::from(stream.split_at(stream.len() / 2)) {
        if let FeedStatus::Done { .. } = reader.feed(chunk).ok()? {
            return reader.finish(1).ok();
        }
    }
    None
}

/// Returns small random trees.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    (0..12).map(|seed| serialize(&history(seed, seed.cast_signed()).1)).collect()
}
