//! Tests that metadata and watch events reveal no more than the ACLs allow.

use jute::data::{Acl, permission};
use jute::event::AddWatchMode;
use jute::request::{AddWatchRequest, PathRequest, ReadRequest, SetWatches};
use jute::{ErrorCode, OpCode};
use tree::acl::digest_id;

use super::session::{Session, all_for};
use crate::server::Server;

#[test]
fn digest_hash_is_shown_only_with_admin_permission_cve_2019_0201() {
    let server = Server::start("");
    let mut owner = Session::with_digest(&server, "alice:one");
    let mut other = Session::with_digest(&server, "alice:two");
    let readable = Acl { perms: permission::READ, ..Acl::OPEN };
    owner.create("/private", &[all_for("auth", "")]).unwrap();
    owner.create("/readable", &[all_for("auth", ""), readable]).unwrap();

    assert_eq!(owner.get_acl("/private").unwrap(), [format!("digest:{}", digest_id("alice:one"))]);
    assert_eq!(other.get_acl("/readable").unwrap(), ["digest:alice:x", "world:anyone"]);
    assert_eq!(other.get_acl("/private"), Err(ErrorCode::NoAuth));
    for op in [OpCode::Exists, OpCode::GetData, OpCode::GetChildren, OpCode::GetChildren2] {
        let request = ReadRequest { path: "/private".into(), watch: false };
        assert_eq!(other.call(op, &request), Err(ErrorCode::NoAuth), "{op:?}");
    }
    let count = other.call(OpCode::GetAllChildrenNumber, &PathRequest { path: "/private".into() });
    assert_eq!(count, Err(ErrorCode::NoAuth));
}

#[test]
fn persistent_watch_reveals_no_unreadable_path_cve_2024_23944() {
    let server = Server::start("");
    let mut owner = Session::with_digest(&server, "alice:one");
    let mut other = Session::anonymous(&server);
    let private = [all_for("auth", "")];
    owner.create("/a", &private).unwrap();
    for (path, mode) in [("/", AddWatchMode::PersistentRecursive), ("/a", AddWatchMode::Persistent)]
    {
        let request = AddWatchRequest { path: path.into(), mode: mode.code() };
        owner.call(OpCode::AddWatch, &request).unwrap();
        other.call(OpCode::AddWatch, &request).unwrap();
    }
    owner.create("/a/hidden", &private).unwrap();
    owner.set_data("/a/hidden", "1").unwrap();
    owner.delete("/a/hidden").unwrap();
    assert_eq!(owner.take_events(), ["/a/hidden", "/a", "/a/hidden", "/a/hidden", "/a"]);
    assert_eq!(other.take_events(), [""; 0]);

    // Each event is checked against the ACL at the time of its change.
    owner.create("/a/open", &[Acl::OPEN]).unwrap();
    owner.set_acl("/a/open", &private).unwrap();
    owner.delete("/a/open").unwrap();
    assert_eq!(other.take_events(), ["/a/open"]);
}

#[test]
fn restored_watch_reveals_no_unreadable_path_cve_2026_59739() {
    let server = Server::start("");
    let mut owner = Session::with_digest(&server, "alice:one");
    let mut other = Session::anonymous(&server);
    owner.create("/hidden", &[all_for("auth", "")]).unwrap();
    owner.create("/open", &[Acl::OPEN]).unwrap();
    let paths = || Some(vec!["/hidden".into(), "/open".into()]);
    let request = SetWatches { relative_zxid: 0, data: paths(), exist: paths(), child: paths() };
    for session in [&mut owner, &mut other] {
        session.call(OpCode::SetWatches, &request).unwrap();
    }
    assert_eq!(owner.take_events(), ["/hidden", "/open"].repeat(3));
    assert_eq!(other.take_events(), ["/open"; 3]);
}

#[test]
fn client_cannot_send_delete_container_cve_2026_79993() {
    for server in &Server::start_leader_and_follower("") {
        let path = format!("/{}", server.client_port);
        let mut owner = Session::with_digest(server, "alice:one");
        owner.create(&path, &[all_for("auth", "")]).unwrap();
        let request = PathRequest { path: (&path).into() };
        assert!(Session::anonymous(server).call(OpCode::DeleteContainer, &request).is_err());
        owner.sync().unwrap();
        assert_eq!(owner.get_data(&path), Ok(()));
    }
}
