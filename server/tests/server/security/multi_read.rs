//! Tests the limits of a `multiRead`.

use jute::data::Acl;
use jute::multi::{MultiOp, MultiRequest};
use jute::request::ReadRequest;
use jute::{ErrorCode, OpCode};

use super::session::{Outcome, Session};
use crate::server::Server;

/// Reads the data of each path, or the children if it ends in a slash.
fn multi_read(session: &mut Session, paths: &[&str]) -> Outcome {
    let ops = paths.iter().map(|path| match path.strip_suffix('/') {
        Some(path) => MultiOp::GetChildren(ReadRequest { path: path.into(), watch: false }),
        None => MultiOp::GetData(ReadRequest { path: (*path).into(), watch: false }),
    });
    session.call(OpCode::MultiRead, &MultiRequest { ops: ops.collect() }).map(drop)
}

/// Returns a session on a tree in which `/a` has 10 bytes of data, and a list of 10 bytes.
fn session(server: &Server) -> Session {
    let mut session = Session::anonymous(server);
    for path in ["/a", "/a/b", "/a/c"] {
        session.create(path, &[Acl::OPEN]).unwrap();
    }
    session.set_data("/a", "0123456789").unwrap();
    session.set_data("/a/b", "0").unwrap();
    session
}

#[test]
fn multi_read_above_a_limit_is_refused_cve_2026_100302() {
    let server = Server::start("multiRead.maxOps=3000\nzookeeper.multiRead.maxResponseBytes=20");
    let mut session = session(&server);
    let refused = Err(ErrorCode::BadArguments);
    for (paths, expected) in [
        // This many operations take several chunks.
        (&vec!["/missing"; 3000][..], Ok(())),
        (&vec!["/missing"; 3001], refused),
        (&["/a", "/a/", "/a/c", "/missing"], Ok(())),
        (&["/a", "/a/", "/a/b"], refused),
        (&["/a/", "/a/", "/a/"], refused),
        (&["/a", "/a"], Ok(())),
    ] {
        assert_eq!(multi_read(&mut session, paths), expected, "{} paths", paths.len());
    }
}

#[test]
fn multi_read_of_clickhouse_has_the_limits_too() {
    let limits = "multiRead.maxOps=3\nmultiRead.maxResponseBytes=200";
    let server = Server::start(&format!("{limits}\nzab.keeperExtensions=true"));
    let mut session = session(&server);
    session.get_data(tree::keeper::FEATURE_FLAGS).unwrap();
    assert_eq!(multi_read(&mut session, &["/a", "/a"]), Ok(()));
    for paths in [&["/a"; 3][..], &["/missing"; 4]] {
        assert_eq!(multi_read(&mut session, paths), Err(ErrorCode::BadArguments), "{paths:?}");
    }
}

#[test]
fn multi_read_has_no_limit_by_default_or_with_a_negative_value() {
    for lines in ["", "multiRead.maxOps=-1\nmultiRead.maxResponseBytes=-1"] {
        let server = Server::start(lines);
        assert_eq!(multi_read(&mut session(&server), &["/a"; 1001]), Ok(()));
    }
}
