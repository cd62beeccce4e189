//! Tests the conditions under which the AdminServer runs `snapshot` and `restore`.

use jute::data::Acl;
use testkit::raw_client::{http, http_get};

use super::harness::peer_address;
use crate::security::session::{Session, all_for};
use crate::server::{SUPERUSER, Server};

const SNAPSHOT: &str = "GET /commands/snapshot";
const RESTORE: &str = "POST /commands/restore";

fn start(id: &str, lines: &str) -> Server {
    let mut server = Server::spawn(tempfile::tempdir().unwrap(), lines, &[("ZAB_MYID", id)]);
    server.process.wait_until_serving(server.address()).unwrap();
    server
}

/// Returns the status and the body of the response.
fn send(server: &Server, request: &str, credentials: &str, body: &[u8]) -> (u16, Vec<u8>) {
    let header = format!("Authorization: {credentials}\r\n");
    let (head, body) = http(server.http_address(), request, &header, body).unwrap();
    (head[9..12].parse().unwrap(), body)
}

#[test]
fn root_acl_gives_access_to_a_command_only_if_its_key_is_set() {
    // An authorized restore fails with 500, because its upload is empty.
    for (lines, expected) in [
        ("", [403, 403]),
        ("skipACL=yes", [403, 403]),
        ("admin.snapshot.enabled=true", [200, 403]),
        ("admin.restore.enabled=true", [403, 500]),
    ] {
        let server = start("1", lines);
        Session::anonymous(&server).set_acl("/", &[Acl::OPEN, all_for("ip", "127.0.0.1")]).unwrap();
        let replies = |login: &str| [SNAPSHOT, RESTORE].map(|it| send(&server, it, login, &[]));
        assert_eq!(replies(&format!("digest {SUPERUSER}")).map(|it| it.0), [200, 500], "{lines}");
        let keys = ["admin.snapshot.enabled=true", "admin.restore.enabled=true"];
        for (((status, body), expected), key) in replies("ip").iter().zip(expected).zip(keys) {
            assert_eq!(*status, expected, "{lines}");
            assert_eq!(String::from_utf8_lossy(body).contains(key), expected == 403, "{lines}");
        }
    }
}

#[test]
fn status_page_leaves_the_routes_of_a_shared_port_to_the_admin_server() {
    let (page, list) = ("status-page.js", "/server_stats");
    for (base, at_root) in [("/commands", page), ("", list)] {
        let server = start("1", &format!("admin.commandURL={base}/"));
        let get = |path: &str| http_get(server.http_address(), path).unwrap();
        assert!(get("/").contains(at_root), "{}", get("/"));
        assert!(get(&format!("{base}/")).contains(list));
        assert!(get(&format!("{base}/ruok")).contains(r#""command" : "ruok""#));
        let response = get("/status-page");
        assert!(response.contains(page), "{response}");
        assert!(response.contains("content-security-policy: default-src 'none';"), "{response}");
    }
}

/// Container images give a standalone server one `server.N` line.
#[test]
fn restore_refuses_a_snapshot_on_which_the_server_would_not_start() {
    let member = |id| format!("initLimit=5\nsyncLimit=2\nserver.{id}={}\n", peer_address(id));
    let voter = start("1", &(member(1) + "standaloneEnabled=false"));
    let mut standalone = start("2", &(member(2) + "admin.rateLimiterIntervalInMS=300000"));
    let login = &format!("digest {SUPERUSER}");
    let [of_ensemble, own] = [&voter, &standalone].map(|server| {
        Session::anonymous(server).set_data("/", "").unwrap();
        send(server, SNAPSHOT, login, &[]).1
    });
    let (status, body) = send(&standalone, RESTORE, login, &of_ensemble);
    let text = String::from_utf8_lossy(&body);
    assert!(status == 500 && text.contains("without server.N"), "{text}");
    assert_eq!(send(&standalone, RESTORE, login, &own).0, 200, "a failure uses no rate limit");
    standalone.wait_until_serving();
    assert!(!standalone.log().contains("no transaction log"), "{}", standalone.log());
}
