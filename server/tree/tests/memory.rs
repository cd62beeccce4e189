//! Compares the tree's estimate of its memory with the resident size of this process, which uses
//! the server's allocator. A second test in this file would disturb the measurement.

#![allow(clippy::unwrap_used)]

use jute::OpCode;
use jute::data::{Acl, Id};
use jute::txn::{CreateTxn, DeleteTxn, Txn, TxnHeader};
use tree::{ApplyMode, DataTree};

#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

/// The size of each tree. The system may map memory in huge pages of 2 MiB.
const TREE_BYTES: u64 = 32 << 20;

fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() * 1024
}

fn apply(tree: &mut DataTree, session: usize, op: OpCode, txn: &Txn<'_>) {
    let (client_id, zxid) = (i64::try_from(session).unwrap() + 1, tree.last_zxid() + 1);
    let header = TxnHeader { client_id, cxid: 0, zxid, time_ms: 0, op };
    tree.apply(&header, txn, ApplyMode::Live, &mut Vec::new());
}

fn znode<'a>(path: &'a str, data: &'a [u8]) -> CreateTxn<'a> {
    let acl = vec![Acl::OPEN];
    CreateTxn { path, data: Some(data), acl, ephemeral: false, parent_cversion: -1 }
}

fn create(tree: &mut DataTree, session: usize, txn: CreateTxn<'_>) {
    apply(tree, session, OpCode::Create, &Txn::Create(txn));
}

fn small_siblings(tree: &mut DataTree, number: usize) {
    create(tree, 0, znode(&format!("/sibling-{number:010}"), b"x"));
}

fn random_names(tree: &mut DataTree, number: usize) {
    let name = (number as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    create(tree, 0, znode(&format!("/{name:032x}"), &[1; 50]));
}

fn long_names(tree: &mut DataTree, number: usize) {
    create(tree, 0, znode(&format!("/{number:0width$}", width = 200 + number % 200), b""));
}

/// Creates a znode with 100 bytes of data and a path of 100 bytes, and its parent for every 64th.
fn typical_znodes(tree: &mut DataTree, number: usize) {
    let parent = format!("/{:074}", number / 64);
    if number.is_multiple_of(64) {
        create(tree, 0, znode(&parent, b""));
    }
    create(tree, 0, znode(&format!("{parent}/replica-{number:016}"), &[1; 100]));
}

fn values_of_many_sizes(tree: &mut DataTree, number: usize) {
    create(tree, 0, znode(&format!("/{number}"), &[1; 20_000][..number * 7919 % 20_000]));
}

fn nested_parents(tree: &mut DataTree, number: usize) {
    for suffix in ["", "/partitions", "/partitions/0", "/partitions/0/state"] {
        create(tree, 0, znode(&format!("/topic-{number}{suffix}"), &[1; 100]));
    }
}

fn small_parents_with_long_paths(tree: &mut DataTree, number: usize) {
    let table = format!("/{:070}", 0);
    if number == 0 {
        create(tree, 0, znode(&table, b""));
    }
    for suffix in ["", "/object-of-the-part", "/object-of-the-part/replica"] {
        create(tree, 0, znode(&format!("{table}/part-{number}{suffix}"), b""));
    }
}

fn sessions_with_ephemerals(tree: &mut DataTree, number: usize) {
    apply(tree, number, OpCode::CreateSession, &Txn::CreateSession { timeout_ms: 4000 });
    let path = format!("/member-{number}");
    create(tree, number, CreateTxn { ephemeral: true, ..znode(&path, b"host:port") });
}

fn distinct_acls(tree: &mut DataTree, number: usize) {
    let id = |user| Id { scheme: "digest", id: format!("user-{number}-{user}:{:28}", "").into() };
    let acl = (0..10).map(|user| Acl { perms: 31, id: id(user) }).collect();
    create(tree, 0, CreateTxn { acl, ..znode(&format!("/{number}"), b"") });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn memory_estimate_is_within_a_fifth_of_the_resident_size() {
    // All trees stay alive, so that none reuses the memory of another.
    let mut trees = Vec::new();
    for (name, grow) in [
        ("small siblings", small_siblings as fn(&mut DataTree, usize)),
        ("random names", random_names),
        ("long names", long_names),
        ("typical znodes", typical_znodes),
        ("values of many sizes", values_of_many_sizes),
        ("nested parents", nested_parents),
        ("small parents with long paths", small_parents_with_long_paths),
        ("sessions with ephemerals", sessions_with_ephemerals),
        ("distinct ACLs", distinct_acls),
    ] {
        let (mut tree, before) = (DataTree::new(1), resident_bytes());
        let mut number = 0;
        while tree.memory_bytes() < TREE_BYTES {
            grow(&mut tree, number);
            number += 1;
        }
        let resident = resident_bytes() - before;
        let (percent, each) = (tree.memory_bytes() * 100 / resident, resident / number as u64);
        println!("{name}: {each} resident bytes each, and the estimate is {percent} % of that");
        // The resident size varies with the huge pages, so the limit applies to the counted bytes.
        let counted = tree.memory_bytes() / number as u64;
        assert!(name != "typical znodes" || counted <= 190, "{name}: {counted} bytes each");
        assert!((80..=120).contains(&percent), "{name}: {percent} %");
        trees.push(tree);
    }

    let mut tree = trees.pop().unwrap();
    for number in 0..tree.node_count() - 4 {
        let path = format!("/{number}");
        apply(&mut tree, 0, OpCode::Delete, &Txn::Delete(DeleteTxn { path: &path }));
    }
    assert_eq!(tree.memory_bytes(), DataTree::new(1).memory_bytes());
}
