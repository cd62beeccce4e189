//! Tests the conditions under which the AdminServer runs `snapshot` and `restore`.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;

use client::{Acl, Id, permission};

use super::harness::{
    Server, WAIT_TIMEOUT, block_on, client_address, client_of, http_address, http_get, http_port,
    peer_address, standalone,
};

const SUPERUSER: &str = "digest super:secret";
const SNAPSHOT: &str = "GET /commands/snapshot";
const RESTORE: &str = "POST /commands/restore";

/// Starts server `id`. Its AdminServer shares the HTTP port.
fn start(home: &Path, id: u64, lines: &str) -> Server {
    let (client, http) = (standalone(id), http_port(id));
    let lines = format!(
        "{client}metricsProvider.httpPort={http}\nadmin.serverPort={http}\n\
         admin.enableServer=true\nadmin.serverAddress=127.0.0.1\n\
         DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n{lines}"
    );
    let mut server = Server::start(home, &id.to_string(), Some(id), &lines);
    server.wait_until_serving(&client_address(id));
    server
}

/// Returns the status and the body of the response of server `id`.
fn send(id: u64, request: &str, credentials: &str, body: &[u8]) -> (u16, Vec<u8>) {
    let mut stream = TcpStream::connect(http_address(id)).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let head = format!(
        "{request} HTTP/1.0\r\nAuthorization: {credentials}\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), body].concat()).unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    let end = response.windows(4).position(|it| it == b"\r\n\r\n").unwrap();
    (str::from_utf8(&response[9..12]).unwrap().parse().unwrap(), response[end + 4..].to_vec())
}

#[test]
fn root_acl_gives_access_to_a_command_only_if_its_key_is_set() {
    let home = tempfile::tempdir().unwrap();
    // An authorized restore fails with 500, because its upload is empty.
    for (id, lines, expected) in [
        (1, "", [403, 403]),
        (2, "skipACL=yes", [403, 403]),
        (3, "admin.snapshot.enabled=true", [200, 403]),
        (4, "admin.restore.enabled=true", [403, 500]),
    ] {
        let _server = start(home.path(), id, &format!("{lines}\nadmin.rateLimiterIntervalInMS=0"));
        block_on(async {
            let own = Id { scheme: "ip", id: "127.0.0.1".into() };
            let acl = [Acl::OPEN, Acl { perms: permission::ALL, id: own }];
            client_of(id).await.set_acl("/", &acl, -1).await.unwrap();
        });
        let replies = |credentials| [SNAPSHOT, RESTORE].map(|it| send(id, it, credentials, &[]));
        assert_eq!(replies(SUPERUSER).map(|it| it.0), [200, 500], "{lines}");
        let keys = ["admin.snapshot.enabled=true", "admin.restore.enabled=true"];
        for (((status, body), expected), key) in replies("ip").iter().zip(expected).zip(keys) {
            assert_eq!(*status, expected, "{lines}");
            assert_eq!(String::from_utf8_lossy(body).contains(key), expected == 403, "{lines}");
        }
    }
}

#[test]
fn status_page_leaves_the_routes_of_a_shared_port_to_the_admin_server() {
    let home = tempfile::tempdir().unwrap();
    let (page, list) = ("status-page.js", "/server_stats");
    for (id, base, at_root) in [(1, "/commands", page), (2, "", list)] {
        let _server = start(home.path(), id, &format!("admin.commandURL={base}/"));
        let get = |path: &str| http_get(&http_address(id), path).unwrap();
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
    let home = tempfile::tempdir().unwrap();
    let member = |id| format!("initLimit=5\nsyncLimit=2\nserver.{id}={}\n", peer_address(id));
    let _voter = start(home.path(), 1, &(member(1) + "standaloneEnabled=false"));
    let mut standalone = start(home.path(), 2, &member(2));
    block_on(async {
        for id in [1, 2] {
            client_of(id).await.set_data("/", b"", 0).await.unwrap();
        }
    });
    let [of_ensemble, own] = [1, 2].map(|id| send(id, SNAPSHOT, SUPERUSER, &[]).1);
    let (status, body) = send(2, RESTORE, SUPERUSER, &of_ensemble);
    let text = String::from_utf8_lossy(&body);
    assert!(status == 500 && text.contains("without server.N"), "{text}");
    assert_eq!(send(2, RESTORE, SUPERUSER, &own).0, 200, "a failure does not use the rate limit");
    standalone.wait_until_serving(&client_address(2));
    assert!(!standalone.log().contains("no transaction log"), "{}", standalone.log());
}
