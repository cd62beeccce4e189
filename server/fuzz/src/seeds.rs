//! The valid data from which the targets build their seeds.

use bytes::{Bytes, BytesMut};
use testkit::Random;
use testkit::txns;
use tree::DataTree;
use tree::snapshot::{Progress, TreeWriter};
use zab::Zxid;

/// Returns the bytes of each `<label> <hexadecimal>` line in a recording of Apache ZooKeeper.
pub(crate) fn recorded(recording: &str, label: &str) -> Vec<Vec<u8>> {
    let lines = recording.lines().filter_map(|line| line.strip_prefix(label)?.strip_prefix(' '));
    lines.map(|digits| hex::decode(digits).expect("recordings are hexadecimal")).collect()
}

/// Returns `body` behind its length.
pub(crate) fn framed(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_be_bytes(), body].concat()
}

/// Returns the log payloads of `count` random transactions, and the tree that they produce.
pub(crate) fn history(seed: u64, count: i64) -> (Vec<Bytes>, DataTree) {
    let (mut random, mut tree) = (Random::new(seed), txns::empty_tree());
    let payloads = (1..=count).map(|zxid| txns::random_txn(&mut random, &mut tree, Zxid(zxid)));
    (payloads.collect(), tree)
}

/// Returns the tree in the format of snapshots.
pub(crate) fn serialize(tree: &DataTree) -> Vec<u8> {
    let (mut writer, mut out) = (TreeWriter::new(tree.freeze()), BytesMut::new());
    while writer.next_chunk(1 << 16, &mut out) != Progress::Done {}
    out.to_vec()
}
