//! Which clients a TLS port admits, and which identities they get.

use std::fs;
use std::io::Write as _;
use std::time::{Duration, Instant};

use client::{Acl, CreateMode, Error, ErrorCode, Id, Options, Tls, Watch, permission};
use testkit::pki::Authority;

use super::harness::{WAIT_TIMEOUT, block_on, exchange, http_address, http_get, http_port};
use super::tls_fixture::{
    Fixture, assert_refused, both_ports, connect, connect_tls, identities, plain, secure,
    secure_port,
};

/// What a client sees when the server refuses its certificate. The server's log has the reason.
const REFUSED: &str = "received fatal alert";

const DAY_S: i64 = 86_400;

#[test]
fn secure_port_needs_a_valid_client_certificate_by_default() {
    let fixture = Fixture::new();
    let server = fixture.serve(&both_ports());
    block_on(async {
        assert_refused(fixture.anonymous(), "CertificateRequired").await;
        let foreign = Authority::new("Other CA").issue("CN=app", &[]);
        assert_refused(fixture.presenting(&foreign), REFUSED).await;
        let forged = Authority::new("Test CA").issue("CN=app", &[]);
        assert_refused(fixture.presenting(&forged), REFUSED).await;
        let expired = fixture.authority.issue_valid("CN=app", &[], -2 * DAY_S, -DAY_S);
        assert_refused(fixture.presenting(&expired), REFUSED).await;
        let client = connect_tls(&secure(), fixture.certified("CN=app,O=Acme")).await;
        assert_eq!(identities(&client).await, ["x509:CN=app,O=Acme"]);
    });
    for reason in ["Other CA", "expired"] {
        server.wait_for_line(&["the TLS handshake failed", reason]);
    }
}

#[test]
fn server_with_an_expired_certificate_serves_plaintext_until_it_is_renewed() {
    let fixture = Fixture::new();
    let expired = fixture.authority.issue_valid("CN=server", &["127.0.0.1"], -2 * DAY_S, -DAY_S);
    expired.write_key_store(fixture.path("key.pem"));
    let mut server = fixture.serve(&both_ports());
    server.wait_until_serving(&plain());
    server.wait_for_line(&["the TLS certificate has expired"]);
    block_on(assert_refused(fixture.certified("CN=app"), "expired"));
    fixture.write_stores();
    server.wait_for_line(&["reloaded the TLS certificates"]);
    block_on(async { drop(connect_tls(&secure(), fixture.certified("CN=app")).await) });
}

#[test]
fn metrics_name_no_znode_if_every_client_needs_a_certificate() {
    for (ports, is_named) in [(secure_port(), false), (both_ports(), true)] {
        let fixture = Fixture::new();
        let _server = fixture.serve(&format!("{ports}metricsProvider.httpPort={}\n", http_port(1)));
        block_on(async {
            let client = connect_tls(&secure(), fixture.certified("CN=app")).await;
            client.create("/orders", b"", &[Acl::OPEN], CreateMode::Persistent).await.unwrap();
        });
        assert_eq!(http_get(&http_address(1), "/metrics").unwrap().contains("orders"), is_named);
    }
}

#[test]
fn client_refuses_a_server_with_another_ca_or_name() {
    let fixture = Fixture::new();
    let _server = fixture.serve(&(both_ports() + "ssl.clientAuth=none\n"));
    block_on(async {
        let other = Tls::trusting(Authority::new("Other CA").pem().as_bytes()).unwrap();
        assert_refused(other, "UnknownIssuer").await;
        let named = |name| fixture.anonymous().with_server_name(name).unwrap();
        assert_refused(named("other.test"), "not valid for name \"other.test\"").await;
        connect_tls(&secure(), named("zk.test")).await;
    });
}

#[test]
fn client_auth_want_admits_no_certificate_but_refuses_a_wrong_one() {
    let fixture = Fixture::new();
    let _server = fixture.serve(&(both_ports() + "ssl.clientAuth=want\n"));
    block_on(async {
        assert!(identities(&connect_tls(&secure(), fixture.anonymous()).await).await.is_empty());
        let certified = connect_tls(&secure(), fixture.certified("CN=app")).await;
        assert_eq!(identities(&certified).await, ["x509:CN=app"]);
        let foreign = Authority::new("Other CA").issue("CN=app", &[]);
        assert_refused(fixture.presenting(&foreign), REFUSED).await;
    });
}

#[test]
fn client_auth_none_gives_no_identity() {
    let fixture = Fixture::new();
    let _server = fixture.serve(&(both_ports() + "ssl.clientAuth=none\n"));
    block_on(async {
        for tls in [fixture.anonymous(), fixture.certified("CN=app")] {
            assert!(identities(&connect_tls(&secure(), tls).await).await.is_empty());
        }
    });
}

#[test]
fn client_hostname_verification_requires_the_address_in_the_certificate() {
    let fixture = Fixture::new();
    let server = fixture.serve(&(both_ports() + "ssl.clientHostnameVerification=true\n"));
    let mut unnamed = fixture.stream(&secure());
    unnamed.write_all(b"ruok").unwrap();
    assert!(std::io::read_to_string(unnamed).is_err());
    server.wait_for_line(&["ssl.clientHostnameVerification", "127.0.0.1"]);
    let named = fixture.authority.issue("CN=app", &["127.0.0.1"]);
    block_on(async { drop(connect_tls(&secure(), fixture.presenting(&named)).await) });
}

#[test]
fn x509_acl_admits_only_its_subject_and_the_superuser() {
    let fixture = Fixture::new();
    let lines = "X509AuthenticationProvider.superUser=CN=admin\nzab.ioShards=2\n";
    let _server = fixture.serve(&(both_ports() + lines));
    block_on(async {
        let owner = connect_tls(&secure(), fixture.certified("CN=app")).await;
        let acl = [Acl { perms: permission::ALL, id: Id { scheme: "x509", id: "CN=app".into() } }];
        owner.create("/own", b"", &acl, CreateMode::Persistent).await.unwrap();
        let denied = Err(Error::Zookeeper(ErrorCode::NoAuth));
        for (subject, expected) in [
            ("CN=app", Ok(())),
            ("CN=admin", Ok(())),
            ("CN=app,O=Other", denied.clone()),
            ("CN=admin,O=Other", denied.clone()),
        ] {
            let client = connect_tls(&secure(), fixture.certified(subject)).await;
            assert_eq!(client.get_data("/own", Watch::No).await.map(drop), expected, "{subject}");
            assert_eq!(client.set_data("/own", b"", -1).await.map(drop), expected, "{subject}");
        }
        // The identity belongs to the connection, so resuming the session does not bring it along.
        let config = client::Config { session: owner.session(), ..client::Config::new(&plain()) };
        drop(owner);
        let (plaintext, _) = client::Client::connect(config).await.unwrap();
        assert_eq!(plaintext.get_data("/own", Watch::No).await.map(drop), denied);
    });
}

#[test]
fn reload_replaces_the_ca_and_keeps_open_connections() {
    let mut fixture = Fixture::new();
    let _server = fixture.serve(&both_ports());
    block_on(async {
        let old_identity = fixture.authority.issue("CN=app", &[]);
        let old = connect_tls(&secure(), fixture.presenting(&old_identity)).await;
        fixture.authority = Authority::new("Next CA");
        fixture.write_stores();
        let (start, options) = (Instant::now(), Options::new().tls(fixture.certified("CN=app")));
        while connect(&secure(), options.clone()).await.is_err() {
            assert!(start.elapsed() < WAIT_TIMEOUT, "the server did not load the new stores");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert_refused(fixture.presenting(&old_identity), REFUSED).await;
        // This client trusts only the old CA, so it could not have reconnected.
        old.set_data("/", b"after", -1).await.unwrap();
    });
}

#[test]
fn wrong_transport_is_refused_with_advice() {
    let fixture = Fixture::new();
    let server = fixture.serve(&both_ports());
    assert_eq!(exchange(&secure(), "ruok").unwrap_or_default(), "");
    server.wait_for_line(&["plaintext to secureClientPort"]);
    assert!(fixture.stream(&plain()).write_all(b"ruok").is_err());
    server.wait_for_line(&["TLS on a plaintext port"]);
    assert_eq!(server.log().matches("client connection").count(), 2, "{}", server.log());
}

#[test]
fn client_authenticates_with_sasl_over_tls() {
    let fixture = Fixture::new();
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    let jaas = fixture.path("jaas.conf");
    fs::write(&jaas, format!("Server {{ {module} required user_bob=\"secret\"; }};")).unwrap();
    let login = format!("java.security.auth.login.config={}\n", jaas.display());
    let _server = fixture.serve(&(both_ports() + &login));
    block_on(async {
        let options = Options::new().tls(fixture.certified("CN=app"));
        let bob = options.clone().sasl_digest("bob", "secret");
        assert!(!format!("{bob:?}").contains("secret"));
        let mut found = identities(&connect(&secure(), bob).await.unwrap()).await;
        found.sort();
        assert_eq!(found, ["sasl:bob", "x509:CN=app"]);
        let wrong = connect(&secure(), options.sasl_digest("bob", "guess")).await;
        assert_eq!(wrong.unwrap_err(), Error::Zookeeper(ErrorCode::AuthFailed));
    });
}
