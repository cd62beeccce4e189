//! Tests of the writes with which clients could stop or bypass Apache ZooKeeper.

use jute::ErrorCode;
use tree::{DataTree, Prep, PrepOptions, TreeReader, TxnResult};

use crate::sequence::run;
use crate::support::{Server, dump, replay, snapshot};

/// Checks that the log and a snapshot of `server` both reproduce its tree.
fn assert_restarts(server: &mut Server) {
    let mut reader = TreeReader::new(5);
    reader.feed(&snapshot(&server.tree)).unwrap();
    // A load counts the usage of each quota again, so the text of a stats znode may change.
    let loaded = reader.finish(server.tree.last_zxid()).unwrap();
    assert_eq!(loaded.digest(), server.tree.digest());
    assert_eq!(loaded.node_count(), server.tree.node_count());
    let mut replayed = DataTree::new(5);
    replay(&mut replayed, &server.history);
    assert!(dump(&replayed) == dump(&server.tree));
}

/// The stack has less than 100 bytes for each level, so any recursion would overflow it.
#[test]
fn deep_tree_needs_no_deep_stack_cve_2026_115448() {
    const LEVELS: usize = 2000;
    let test = || {
        let mut server = Server::default();
        run(&mut server, &["session"]);
        for level in 1..=LEVELS {
            run(&mut server, &[&format!("create {}", "/a".repeat(level))]);
        }
        // A new quota counts the whole subtree.
        for name in ["", "/zookeeper_limits", "/zookeeper_stats"] {
            run(&mut server, &[&format!("create /zookeeper/quota/a{name} count=1,bytes=1")]);
        }
        assert_eq!(server.tree.get_all_children_number("/a", &[]), Ok(LEVELS as i32 - 1));
        assert_restarts(&mut server);
    };
    std::thread::Builder::new().stack_size(128 << 10).spawn(test).unwrap().join().unwrap();
}

#[test]
fn malformed_quota_stops_no_write_and_no_restart_cve_2026_100300() {
    let overflow = "count=99999999999999999999,bytes=-9223372036854775808";
    // A quota directory for the root, for a missing znode, for the quotas, and for a real znode.
    for directory in ["", "/missing", "/zookeeper", "/a"] {
        for data in ["", " x", " count", " count=x,bytes=y", " =,=;=", &format!(" {overflow}")] {
            let mut server = Server::default();
            server.prep =
                Prep::with_options(PrepOptions { enforce_quota: true, ..PrepOptions::default() });
            let directory = format!("/zookeeper/quota{directory}");
            run(&mut server, &["session", "create /a", &format!("create {directory}")]);
            for name in ["zookeeper_stats", "zookeeper_limits"] {
                run(&mut server, &[&format!("create {directory}/{name}{data}")]);
                run(&mut server, &[&format!("set {directory}/{name}{data}")]);
            }
            let results = run(&mut server, &["create /a/b 1", "set /a/b 12", "delete /a/b"]);
            let is_error = |result: &TxnResult| matches!(result, TxnResult::Error { .. });
            assert!(!results.iter().any(is_error), "{directory}{data}: {results:?}");
            assert_restarts(&mut server);
            run(&mut server, &[&format!("delete {directory}/zookeeper_stats"), "create /a/c"]);
            assert_restarts(&mut server);
        }
    }
}

#[test]
fn write_is_checked_against_an_uncommitted_acl_cve_2026_100235() {
    let mut server = Server::default();
    run(&mut server, &["session", "create /a", "create /a/child"]);
    let commands = [
        "setacl /a acl=world:anyone:r",
        "set /a x",
        "create /a/b",
        "delete /a/child",
        "setacl /a acl=world:anyone:rcwda",
    ];
    let refused = TxnResult::Error { code: ErrorCode::NoAuth.code() };
    assert_eq!(run(&mut server, &commands)[1..], [(); 4].map(|()| refused.clone()));
}
