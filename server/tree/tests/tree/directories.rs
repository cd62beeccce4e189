//! Tests the two forms of a directory, and the memory that frozen trees retain of the directories.

use std::collections::BTreeSet;

use jute::OpCode;
use jute::data::Acl;
use jute::txn::{CreateTxn, DeleteTxn, Txn, TxnHeader};
use proptest::prelude::*;
use tree::{ApplyMode, DataTree, TreeReader, TreeWriter};

use crate::support::{dump, snapshot};

fn apply(tree: &mut DataTree, op: OpCode, txn: &Txn<'_>) {
    let header = TxnHeader { client_id: 1, cxid: 0, zxid: tree.last_zxid() + 1, time_ms: 0, op };
    tree.apply(&header, txn, ApplyMode::Live, &mut Vec::new());
}

fn create(tree: &mut DataTree, path: &str) {
    let acl = vec![Acl::OPEN];
    let txn = CreateTxn { path, data: None, acl, ephemeral: false, parent_cversion: -1 };
    apply(tree, OpCode::Create, &Txn::Create(txn));
}

fn delete(tree: &mut DataTree, path: &str) {
    apply(tree, OpCode::Delete, &Txn::Delete(DeleteTxn { path }));
}

/// Returns a path of up to 11 levels. Only its last two names vary, so that its parents get and
/// lose several children. One name is too long for a small directory.
fn path() -> impl Strategy<Value = String> {
    let name = (0..7_usize).prop_map(|it| "n".repeat(if it == 6 { 300 } else { 1 + it }));
    let levels = prop_oneof![Just(1), Just(3), Just(7), Just(9)];
    (levels, prop::collection::vec(name, 1..3)).prop_map(|(levels, names)| {
        format!("{}/{}", "/a-name-of-twenty-bytes".repeat(levels), names.join("/"))
    })
}

proptest! {
    #[test]
    fn directories_match_a_model_in_both_forms(paths in prop::collection::vec(path(), 1..150)) {
        let (mut tree, mut model) = (DataTree::new(1), BTreeSet::new());
        let mut frozen = Vec::new();
        for (step, path) in paths.iter().enumerate() {
            if model.contains(path) {
                let below = format!("{path}/");
                let subtree =
                    model.extract_if(.., |it: &String| it == path || it.starts_with(&below));
                Vec::from_iter(subtree).iter().rev().for_each(|path| delete(&mut tree, path));
            } else {
                let lineage = Vec::from_iter(tree::path::ancestors(path));
                for path in lineage.into_iter().rev().skip(1).chain([path.as_str()]) {
                    if model.insert(path.to_owned()) {
                        create(&mut tree, path);
                    }
                }
            }
            if step % 40 == 20 {
                frozen.push((tree.freeze(), snapshot(&tree)));
            }
        }
        for path in &paths {
            let expected = model.iter().filter(|it| tree::path::parent(it) == Some(path));
            let found = tree.get(path).map(|node| {
                assert_eq!(node.path(), *path);
                Vec::from_iter(node.children().map(|name| format!("{path}/{name}")))
            });
            assert_eq!(found, model.contains(path).then(|| expected.cloned().collect()));
        }
        // The dump has the estimate of the memory, which depends on the form of each directory.
        let mut reader = TreeReader::new(2);
        reader.feed(&snapshot(&tree)).unwrap();
        assert_eq!(dump(&reader.finish(tree.last_zxid()).unwrap()), dump(&tree));
        for (tree, expected) in frozen {
            let mut bytes = bytes::BytesMut::new();
            TreeWriter::new(tree).next_chunk(usize::MAX, &mut bytes);
            assert_eq!(bytes, expected);
        }
    }
}

#[test]
fn parent_with_a_long_path_and_one_child_does_not_store_its_path() {
    let mut tree = DataTree::new(1);
    let top = format!("/{}", "x".repeat(200));
    create(&mut tree, &top);
    create(&mut tree, &format!("{top}/parent"));
    let before = tree.memory_bytes();
    create(&mut tree, &format!("{top}/parent/child"));
    assert!(tree.memory_bytes() - before < 200, "{}", tree.memory_bytes() - before);
}

#[test]
fn copied_names_count_as_retained_while_a_frozen_tree_has_them() {
    const COUNT: u128 = 20_000;
    let name = |number: u128| {
        format!("/{:032x}", (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
    };
    let mut tree = DataTree::new(1);
    (0..COUNT).for_each(|number| create(&mut tree, &name(number)));
    let frozen = tree.freeze();
    create(&mut tree, &name(COUNT));
    assert!(tree.retained_bytes() < 100_000, "{}", tree.retained_bytes());
    // These reach nearly all blocks of names and all parts of the index, but change no old znode.
    (COUNT + 1..COUNT + 4_000).for_each(|number| create(&mut tree, &name(number)));
    let each = u128::from(tree.retained_bytes()) / COUNT;
    assert!((38..=55).contains(&each), "{each} bytes for each znode");
    drop(frozen);
    assert!(tree.retained_bytes() < 100_000, "{}", tree.retained_bytes());
}
