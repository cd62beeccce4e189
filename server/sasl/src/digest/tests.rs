//! Tests of both sides of DIGEST-MD5.

use proptest::prelude::*;

use super::credentials::{Login, Passwords};
use super::exchange::{DigestClient, DigestServer};
use super::verifier::{Service, Transcript, Verifier};

fn passwords(user: &str, password: &str) -> Passwords {
    let mut passwords = Passwords::default();
    passwords.insert(user, password);
    passwords
}

fn server() -> DigestServer {
    DigestServer::new(Service::CLIENT, [1; 16])
}

fn client(user: &str, password: &str) -> DigestClient {
    DigestClient::new(Service::CLIENT, &Login::new(user, password), [2; 16])
}

fn response(user: &str, password: &str) -> String {
    String::from_utf8(client(user, password).respond(&server().challenge()).unwrap()).unwrap()
}

fn refusal(response: &str) -> String {
    server().verify(response.as_bytes(), &passwords("alice", "secret")).unwrap_err().to_string()
}

#[test]
fn proofs_match_the_example_of_rfc_2831() {
    let service = Service { realm: "elwood.innosoft.com", uri: "imap/elwood.innosoft.com" };
    let verifier = Verifier::for_service(service, "chris", "secret");
    let transcript = Transcript {
        nonce: b"OA6MG9tEQGm2hh",
        client_nonce: b"OA6MHXh6VqTrRk",
        uri: service.uri.as_bytes(),
        authorization_id: None,
    };
    assert_eq!(verifier.client_proof(&transcript), "d388dad90d4bbd760a152321f2143af7");
    assert_eq!(verifier.server_proof(&transcript), "ea40f60335c427b5527b84dbabcdfffd");
}

#[test]
fn wrong_password_and_unknown_user_are_refused() {
    assert!(refusal(&response("alice", "guess")).contains("\"alice\" is wrong"));
    assert!(refusal(&response("bob\nINFO", "secret")).contains(r#""bob\nINFO" is unknown"#));
}

#[test]
fn response_to_another_challenge_is_refused() {
    let other = DigestServer::new(Service::CLIENT, [3; 16]);
    let result =
        other.verify(response("alice", "secret").as_bytes(), &passwords("alice", "secret"));
    assert!(result.unwrap_err().to_string().contains("another challenge"));
}

#[test]
fn response_with_a_changed_directive_is_refused() {
    for (from, to, reason) in [
        ("realm=\"zk-sasl-md5", "realm=\"zk-quorum-sasl-md5", "realm="),
        ("zookeeper/", "zookeeper-quorum/", "digest-uri="),
        ("qop=auth", "qop=auth-conf", "qop="),
        ("nc=00000001", "nc=00000002", "nc="),
        ("qop=auth", "username=\"super\"", "repeats `username`"),
        ("qop=auth", "authzid=\"super\"", "is wrong"),
        ("response=", "response=,other=", "is wrong"),
        ("response=", "other=", "no `response`"),
        ("qop=auth", "qop=\"auth", "not a list"),
    ] {
        let refusal = refusal(&response("alice", "secret").replace(from, to));
        assert!(refusal.contains(reason), "{to}: {refusal}");
    }
}

#[test]
fn authorization_id_is_not_granted_cve_2026_100252() {
    let nonce = "01".repeat(16);
    let proof = Verifier::new("alice", "secret").client_proof(&Transcript {
        nonce: nonce.as_bytes(),
        client_nonce: b"c",
        uri: b"zookeeper/zk-sasl-md5",
        authorization_id: Some(b"super"),
    });
    let response = format!(
        "username=alice, Realm = \"zk-sasl-md5\",,nonce={nonce},cnonce=c,authzid=\"super\",\r\n\
         digest-uri=\"zookeeper/zk-sasl-md5\",maxbuf=65536,response={proof}"
    );
    let accepted = server().verify(response.as_bytes(), &passwords("alice", "secret")).unwrap();
    assert_eq!(accepted.user, "alice");
}

#[test]
fn client_refuses_a_server_without_the_password() {
    let mut client = client("alice", "secret");
    assert!(client.verify(b"rspauth=").is_err());
    client.respond(&server().challenge()).unwrap();
    assert!(client.verify(b"").is_err());
    assert!(client.verify(format!("rspauth={}", "0".repeat(32)).as_bytes()).is_err());
}

#[test]
fn client_refuses_the_challenge_of_another_service() {
    let challenge = DigestServer::new(Service::QUORUM, [1; 16]).challenge();
    assert!(client("alice", "secret").respond(&challenge).is_err());
}

#[test]
fn verifier_lines_skip_what_they_do_not_know() {
    let verifier = Verifier::new("alice", "secret");
    // printf alice:zk-sasl-md5:secret | md5sum
    assert_eq!(verifier.to_line(), "digest-md5 27f2c59f218fbdb6ca4931bd09c81504");
    let signed = format!("digest-md5 +{}", "0".repeat(31));
    let znode = format!("scram 00\n\ndigest-md5 00\n{signed}\n{}\r\n", verifier.to_line());
    assert_eq!(Verifier::parse_lines(znode.as_bytes()), [verifier]);
}

#[test]
fn debug_output_has_no_secret() {
    let text = format!("{:?} {:?}", passwords("alice", "hunter2"), client("alice", "hunter2"));
    assert!(text.contains("alice") && !text.contains("hunter2"), "{text}");
}

proptest! {
    #[test]
    fn any_name_and_password_authenticate(user in ".{0,20}", password in ".{0,20}") {
        let mut client = client(&user, &password);
        let response = client.respond(&server().challenge()).unwrap();
        let accepted = server().verify(&response, &passwords(&user, &password)).unwrap();
        prop_assert_eq!(accepted.user, user);
        client.verify(&accepted.token).unwrap();
    }

    #[test]
    fn arbitrary_tokens_are_refused(token in r#"([a-z]{0,2}|[=,"\\ ]|nonce|realm){0,30}"#) {
        prop_assert!(server().verify(token.as_bytes(), &passwords("a", "b")).is_err());
    }
}
