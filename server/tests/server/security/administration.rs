//! Tests the command line, the four-letter words, the AdminServer and the logs.

use std::io::{Read as _, Write as _};

use jute::data::Acl;
use jute::request::ReadRequest;
use jute::{ErrorCode, OpCode};
use testkit::raw_client::http_text;
use testkit::wait::InTime as _;

use super::session::{Session, all_for};
use crate::server::{SUPERUSER, Server, command, dial, exchange};

const SNAPSHOT: &str = "GET /commands/snapshot";
const RESTORE: &str = "POST /commands/restore";
const ENABLED: &str = "admin.snapshot.enabled=true\nadmin.restore.enabled=true";

#[test]
fn oversized_command_gets_an_ordinary_error_cve_2016_5017() {
    let (directory, long) = (tempfile::tempdir().unwrap(), "A".repeat(100_000));
    for argument in [format!("cmd:{long}"), format!("--{long}")] {
        let output = command(directory.path()).arg(argument).output_in_time().unwrap();
        // A signal has no exit code, and a panic has the code 101.
        assert!(output.status.code().is_some_and(|code| code != 0 && code != 101));
        assert!(!output.stderr.is_empty());
    }
    let server = Server::start("");
    assert_eq!(exchange(server.client_port, long.as_bytes()), "");
    let mut session = Session::anonymous(&server);
    assert_eq!(session.get_data(&format!("/{long}")), Err(ErrorCode::NoNode));
    assert_eq!(session.add_auth(&long, &long), Err(ErrorCode::AuthFailed));
    assert_eq!(Session::anonymous(&server).get_data("/"), Ok(()));
}

#[test]
fn watch_reports_are_off_by_default_and_do_not_block_clients_cve_2017_5637() {
    let server = Server::start("");
    for word in ["wchp", "wchc"] {
        assert!(server.word(word).contains("not in the whitelist"), "{word}");
        assert_eq!(server.http(&format!("GET /commands/{word}"), &[]).0, 401, "{word}");
    }

    // Each report has 16 MB, which is more than the socket buffers hold.
    let server = Server::start("4lw.commands.whitelist=srvr,wchp,wchc");
    let mut session = Session::anonymous(&server);
    for number in 0..1000 {
        let path = format!("/{number:016000}");
        let request = ReadRequest { path: path.as_str().into(), watch: true };
        assert_eq!(session.call(OpCode::Exists, &request), Err(ErrorCode::NoNode));
    }
    let unread = ["wchp", "wchc"].map(|word| {
        let mut stream = dial(server.client_port).unwrap();
        stream.write_all(word.as_bytes()).unwrap();
        stream.read_exact(&mut [0]).unwrap();
        stream
    });
    session.create("/written", &[Acl::OPEN]).unwrap();
    Session::anonymous(&server).get_data("/written").unwrap();
    for mut stream in unread {
        assert!(stream.read_to_end(&mut Vec::new()).unwrap() > 16_000_000);
    }
}

#[test]
fn forwarding_headers_do_not_change_the_client_address_cve_2024_51504() {
    let server = Server::start(ENABLED);
    let mut superuser = Session::superuser(&server);
    superuser.set_acl("/", &[all_for("ip", "192.0.2.1")]).unwrap();
    for header in ["X-Forwarded-For: 192.0.2.1", "Forwarded: for=192.0.2.1", "X-Real-IP: 192.0.2.1"]
    {
        for request in [SNAPSHOT, RESTORE, "GET /commands/dump"] {
            let (status, _) = server.http(request, &["Authorization: ip 192.0.2.1", header]);
            assert_eq!(status, 403, "{request} with {header}");
        }
    }
    superuser.set_acl("/", &[all_for("ip", "127.0.0.1")]).unwrap();
    assert_eq!(server.http(SNAPSHOT, &["Authorization: ip", "X-Forwarded-For: 192.0.2.1"]).0, 200);
}

#[test]
fn snapshot_and_restore_need_all_permissions_cve_2025_58457() {
    // An authorized restore fails with 500, because its upload is empty.
    let (allowed, refused) = ([200, 500], [403, 403]);
    let statuses = |server: &Server, credentials| {
        let header = format!("Authorization: digest {credentials}");
        [SNAPSHOT, RESTORE].map(|request| server.http(request, &[&header]).0)
    };
    for (lines, with_all_permissions) in [("", refused), (ENABLED, allowed)] {
        let server = Server::start(lines);
        assert_eq!([SNAPSHOT, RESTORE].map(|request| server.http(request, &[]).0), [401, 401]);
        assert_eq!(statuses(&server, "alice:one"), refused, "the open ACL grants nothing");
        assert_eq!(statuses(&server, SUPERUSER), allowed);
        let (mut superuser, alice) =
            (Session::superuser(&server), tree::acl::digest_id("alice:one"));
        let all = all_for("digest", &alice);
        for missing in [1, 2, 4, 8, 16] {
            superuser.set_acl("/", &[Acl { perms: all.perms & !missing, ..all.clone() }]).unwrap();
            assert_eq!(statuses(&server, "alice:one"), refused, "without permission {missing}");
        }
        superuser.set_acl("/", &[all]).unwrap();
        assert_eq!(statuses(&server, "alice:one"), with_all_permissions);
    }
}

#[test]
fn only_the_superuser_sheds_connections() {
    let server = Server::start("");
    let mut sessions = [(); 4].map(|()| Session::anonymous(&server));
    let shed = |login: &str, body: &str| {
        http_text(server.http_address(), "POST /commands/shed_connections", login, body).unwrap()
    };
    let (login, half) = (format!("Authorization: digest {SUPERUSER}\r\n"), r#"{"percentage":50}"#);
    assert_eq!(&shed("", half)[9..12], "401");
    assert_eq!(&shed(&login, r#"{"percentage":101}"#)[9..12], "400");
    assert_eq!(&shed(&login, half)[9..12], "200");
    assert_eq!(sessions.iter_mut().filter_map(|it| it.get_data("/").ok()).count(), 2);
}

#[test]
fn client_cannot_forge_an_audit_field_cve_2026_84439() {
    let server = Server::start("audit.enable=true");
    let mut session = Session::with_digest(&server, "alice\tresult=forged\nuser=forged:one");
    session.create("/a", &[Acl::OPEN]).unwrap();
    session.set_acl("/a", &[all_for("digest", "bob\toperation=forged:hash")]).unwrap();
    server.process.wait_for_line(&["operation=setAcl", "result=success"]).unwrap();
    let log = server.log();
    assert!(log.contains("\\tresult=forged") && log.contains("\\toperation=forged"), "{log}");
    let is_forged = |field: &str| {
        ["result=forged", "user=forged", "operation=forged"].iter().any(|it| field.starts_with(it))
    };
    assert!(!log.split(['\t', '\n']).any(is_forged), "{log}");
}

#[test]
fn ensemble_name_of_a_client_is_not_logged_cve_2026_84501() {
    let server = Server::start(
        "authProvider.1=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider\n\
         ensembleAuthName=ours",
    );
    let refused = Session::anonymous(&server).add_auth("ensemble", "other\nforged");
    assert_eq!(refused, Err(ErrorCode::ConnectionLoss));
    server.process.wait_for_line(&["not in ensembleAuthName"]).unwrap();
    assert!(!server.log().contains("forged"), "{}", server.log());
}
