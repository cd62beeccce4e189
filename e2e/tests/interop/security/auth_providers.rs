//! The settings of the digest and ensemble providers. Apache ZooKeeper confirms each result.

use bytes::BytesMut;
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::Server;
use jute::data::{Acl, Id, permission};
use jute::{Encode as _, OpCode};
use testkit::raw_client::{Encoded, RawClient};

const AUTH_FAILED: i32 = -115;
const INVALID_ACL: i32 = -114;

fn on_both(flags: &str, check: impl Fn(&dyn Fn() -> RawClient)) {
    for kind in [Java, Zab] {
        let lines = format!("SERVER_JVMFLAGS={flags}\n");
        let server = Server::temporary("auth-providers", kind, &lines).unwrap();
        println!("{kind:?} with {flags}");
        check(&|| RawClient::connect(server.client_address(), 30_000).unwrap());
    }
}

/// Returns the error code, or `None` if the connection is closed without a response.
fn add_auth(client: &mut RawClient, scheme: &str, credentials: &str) -> Option<i32> {
    let mut body = BytesMut::new();
    0_i32.encode(&mut body);
    [scheme, credentials].iter().for_each(|text| text.encode(&mut body));
    client.call(OpCode::Auth, &Encoded(body)).ok().map(|response| response.err)
}

/// Gives the root an ACL with only the digest `id`, and returns the error code.
fn restrict_root(client: &mut RawClient, id: &str) -> i32 {
    let mut body = BytesMut::new();
    "/".encode(&mut body);
    1_i32.encode(&mut body);
    Acl { perms: permission::ALL, id: Id { scheme: "digest", id: id.into() } }.encode(&mut body);
    (-1_i32).encode(&mut body);
    client.call(OpCode::SetAcl, &Encoded(body)).unwrap().err
}

#[test]
fn digest_algorithm_decides_which_hash_a_password_has() {
    for (algorithm, id) in [
        ("SHA-256", "bob:huAluaVu3uER4LIpielGv9Qqk5x3YVDr6I2R/mXf2wE="),
        ("SHA3-256", "bob:ukO6WgYOvbjGYGRnCevsZ2T9tQ3ynirMDLl7Q45X6Rc="),
    ] {
        let flags = format!("-Dzookeeper.DigestAuthenticationProvider.digestAlg={algorithm}");
        on_both(&flags, |connect| {
            assert_eq!(restrict_root(&mut connect(), id), 0);
            for (credentials, is_admitted) in [("bob:wrong", false), ("bob:secret", true)] {
                let mut client = connect();
                assert_eq!(add_auth(&mut client, "digest", credentials), Some(0));
                assert_eq!(restrict_root(&mut client, id) == 0, is_admitted);
            }
        });
    }
}

#[test]
fn disabled_digest_scheme_is_refused_in_logins_and_acls() {
    on_both("-Dzookeeper.DigestAuthenticationProvider.enabled=false", |connect| {
        assert_eq!(restrict_root(&mut connect(), "bob:x"), INVALID_ACL);
        assert_eq!(add_auth(&mut connect(), "digest", "bob:secret"), Some(AUTH_FAILED));
    });
}

#[test]
fn client_that_expects_another_ensemble_is_disconnected() {
    let flags = "-Dzookeeper.ensembleAuthName=one,two -Dzookeeper.authProvider.1=\
                 org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider";
    on_both(flags, |connect| {
        let results = ["two", "", "three"].map(|name| add_auth(&mut connect(), "ensemble", name));
        assert_eq!(results, [Some(0), Some(0), None]);
    });
}
