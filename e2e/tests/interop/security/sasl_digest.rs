//! SASL DIGEST-MD5 with real clients, and the enforcement of authentication beside ZooKeeper's.

use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::{Server, write_file};
use e2e::scratch::Scratch;
use jute::OpCode;
use sasl::{DigestClient, Login, Service};

use crate::security::sasl_clients::{Session, buffer, java_logins, kazoo_login, serve};

const MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";

fn jaas() -> String {
    format!(r#"Server {{ {MODULE} user_alice="hunter2" user_root="r\"t" user_zoë="pässwörd"; }};"#)
}

#[test]
fn java_client_and_kazoo_log_in_with_the_right_password_only() {
    let scratch = Scratch::new("sasl-clients").unwrap();
    let server = serve(Zab, scratch.path(), &jaas(), "-Dzookeeper.superUser=root");
    let logins = format!(
        r#"Alice {{ {MODULE} username="alice" password="hunter2"; }};
        Root {{ {MODULE} username="root" password="r\"t"; }};
        Latin {{ {MODULE} username="zoë" password="pässwörd"; }};
        Wrong {{ {MODULE} username="alice" password="hunter3"; }};"#
    );
    let sections = ["Alice", "Root", "Latin", "Wrong"].map(|section| (section, &server));
    let flags = ["-Dzookeeper.fips-mode=false", "-Dfile.encoding=UTF-8", "-Dstdout.encoding=UTF-8"];
    assert_eq!(
        java_logins(scratch.path(), &logins, &flags, &sections),
        ["sasl:alice", "sasl:root super:", "sasl:zoë", "AuthFailed"]
    );

    let kazoo = |options| kazoo_login(&[], &server, &format!("mechanism=DIGEST-MD5 {options}"));
    assert_eq!(kazoo("username=alice password=hunter2"), "sasl:alice");
    assert_eq!(kazoo("username=alice password=hunter3"), "AuthFailed");
    server.wait_for_line(&["the DIGEST-MD5 password of the user \"alice\" is wrong"]).unwrap();
    assert!(!server.log().contains("hunter"));
}

#[test]
fn changed_jaas_file_applies_without_a_restart() {
    let scratch = Scratch::new("sasl-reload").unwrap();
    let mut server = serve(Zab, scratch.path(), &jaas(), "");
    let mut earlier = Session::open(&server);
    assert_eq!(log_in(&mut earlier, "hunter2"), 0);
    write_file(scratch.path(), "jaas.conf", jaas().replace("hunter2", "new")).unwrap();
    let log = scratch.path().join("server.log");
    let loads = || std::fs::read_to_string(&log).unwrap().matches("loaded the SASL").count();
    server.wait_until("the file is loaded again", || loads() == 2).unwrap();
    assert_eq!(log_in(&mut Session::open(&server), "new"), 0);
    assert_eq!(log_in(&mut Session::open(&server), "hunter2"), -115);
    assert_eq!(read(&mut earlier), Some(0));
}

#[test]
fn required_sasl_gives_the_results_of_zookeeper() {
    let lines = "-Dzookeeper.sessionRequireClientSASLAuth=true\n\
                 -Dzookeeper.allowSaslFailedClients=true";
    assert_results(
        lines,
        [[Some(-124), None], [Some(-124), None], [Some(0), Some(0)], [Some(-124), None]],
        Some(-124),
    );
}

#[test]
fn enforced_scheme_gives_the_results_of_zookeeper() {
    assert_results(
        "enforce.auth.enabled=true\nenforce.auth.schemes=digest",
        [[Some(-124), None], [Some(-124), None], [Some(0), Some(-124)], [Some(-115), None]],
        Some(0),
    );
}

#[test]
#[ignore = "starts one more JVM; run by `make test-long`"]
fn allowed_failure_gives_the_results_of_zookeeper() {
    assert_results("-Dzookeeper.allowSaslFailedClients=true", [[Some(0); 2]; 4], Some(0));
}

/// Checks both servers. `expected` has the error codes of a first step and of a read after it, or
/// `None` for a closed connection. The first steps are a read, a ping, a login, and a login with a
/// wrong password. `after_addauth` is the code of a read after `addauth digest`.
fn assert_results(lines: &str, expected: [[Option<i32>; 2]; 4], after_addauth: Option<i32>) {
    for kind in [Java, Zab] {
        let scratch = Scratch::new("sasl-enforced").unwrap();
        let server = serve(kind, scratch.path(), &jaas(), lines);
        let first_steps: [fn(&mut Session) -> Option<i32>; 4] = [
            read,
            |session| Some(session.call(OpCode::Ping, b"")?.0),
            |session| Some(log_in(session, "hunter2")),
            |session| Some(log_in(session, "hunter3")),
        ];
        let results = first_steps.map(|step| {
            let mut session = Session::open(&server);
            [step(&mut session), read(&mut session)]
        });
        assert_eq!(results, expected, "{}", kind.name());
        assert_eq!(read_after_addauth(&server), after_addauth, "{}", kind.name());
    }
}

fn read(session: &mut Session) -> Option<i32> {
    Some(session.call(OpCode::Exists, &[buffer(b"/"), vec![0]].concat())?.0)
}

fn read_after_addauth(server: &Server) -> Option<i32> {
    let mut session = Session::open(server);
    let request = [vec![0; 4], buffer(b"digest"), buffer(b"alice:hunter2")].concat();
    assert_eq!(session.call(OpCode::Auth, &request), Some((0, Vec::new())));
    read(&mut session)
}

/// Logs in as `alice`, and returns the error code of the last step.
fn log_in(session: &mut Session, password: &str) -> i32 {
    let mut client = DigestClient::new(Service::CLIENT, &Login::new("alice", password), [7; 16]);
    let (_, challenge) = session.send_token(b"");
    let (code, token) = session.send_token(&client.respond(&challenge[4..]).unwrap());
    if password == "hunter3" || code != 0 {
        assert_eq!(token, (-1_i32).to_be_bytes(), "a failure has a null token");
    } else {
        client.verify(&token[4..]).unwrap();
    }
    code
}
