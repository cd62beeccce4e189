//! Only the superuser gets a backup, on every kind of client port.

use std::io::Write as _;
use std::net::Ipv4Addr;

use backup::source::{Error, Settings, SourceServers};
use client::Tls;
use testkit::free_port;
use testkit::pki::Authority;

use super::backup_source::{download, settings};
use super::session::{Session, all_for};
use crate::server::{SUPERUSER, Server, command, dial, exchange};

const ROUTES: [&str; 4] = [
    "/backup/v1/info",
    "/backup/v1/snapshot",
    "/backup/v1/transactions?after=0x0&fingerprint=t00000000",
    "/operator/v1/report",
];

async fn denial(settings: Settings) -> String {
    match SourceServers::new(settings).snapshot().await {
        Err(Error::Denied(message)) => message,
        other => panic!("expected a denial, found {other:?}"),
    }
}

#[tokio::test]
async fn backup_routes_refuse_all_but_the_superuser() {
    let server = Server::start("admin.snapshot.enabled=true\nskipACL=yes");
    Session::anonymous(&server)
        .set_acl("/", &[all_for("digest", &tree::acl::digest_id("root:pass"))])
        .unwrap();
    for route in ROUTES {
        // The second header has the credentials of `root`.
        for header in ["", "Authorization: Basic cm9vdDpwYXNz\r\n", "Authorization: ip\r\n"] {
            let request = format!("GET {route} HTTP/1.1\r\n{header}\r\n");
            let response = exchange(server.client_port, request.as_bytes());
            assert!(response.starts_with("HTTP/1.1 401 "), "{response}");
            assert!(!response.contains("zab-role"), "{response}");
        }
    }
    let other = exchange(server.client_port, b"GET /metrics HTTP/1.1\r\n\r\n");
    assert!(other.starts_with("HTTP/1.1 404 ") && other.contains("metricsProvider.httpPort"));
    let message = denial(settings(&[server.client_port], "super:osprey-password")).await;
    assert!(message.contains("does not match DigestAuthenticationProvider.superDigest"));
    assert!(server.log().contains("backup request refused"));
    assert!(!(server.log() + &message).contains("osprey"));
}

#[tokio::test]
async fn server_without_a_superuser_names_the_setting() {
    let server = Server::start_with(command(".".as_ref()), "");
    let message = denial(settings(&[server.client_port], SUPERUSER)).await;
    assert!(message.contains("this server has none; set DigestAuthentication"), "{message}");
}

#[tokio::test]
async fn superuser_gets_a_backup_over_tls_by_password_or_certificate() {
    let (directory, authority) = (tempfile::tempdir().unwrap(), Authority::new("Test CA"));
    authority.write_trust_store(directory.path().join("trust.pem"));
    authority.issue("CN=server", &["127.0.0.1"]).write_key_store(directory.path().join("key.pem"));
    let secure_port = free_port(Ipv4Addr::LOCALHOST);
    let lines = format!(
        "secureClientPort={secure_port}\nsecureClientPortAddress=127.0.0.1\n\
         client.portUnification=true\nssl.keyStore.location=key.pem\n\
         ssl.trustStore.location=trust.pem\nssl.clientAuth=want\n\
         X509AuthenticationProvider.superUser=CN=backup\n\
         enforce.auth.enabled=true\nenforce.auth.schemes=x509"
    );
    let mut server = Server::spawn(directory, &lines, &[]);
    server.wait_until_serving();
    let anonymous = Tls::trusting(authority.pem().as_bytes()).unwrap();
    for port in [secure_port, server.client_port] {
        let by_password = Settings { tls: Some(anonymous.clone()), ..settings(&[port], SUPERUSER) };
        let by_certificate = |subject| {
            let identity = authority.issue(subject, &[]);
            let (chain, key) = (identity.certificate_pem.as_bytes(), identity.key_pem.as_bytes());
            let tls = Some(anonymous.clone().with_certificate(chain, key).unwrap());
            Settings { tls, login: None, ..by_password.clone() }
        };
        assert!(denial(by_certificate("CN=app")).await.contains("the certificate is not that of"));
        for source in [by_certificate("CN=backup"), by_password.clone()].map(SourceServers::new) {
            let (_, position) = download(&source).await;
            source.transactions(&position).await.unwrap().next().await.unwrap();
        }
    }
    let plain = SourceServers::new(settings(&[secure_port], SUPERUSER)).info().await.unwrap_err();
    assert!(matches!(&plain, Error::Unavailable(it) if it.contains("may require TLS")), "{plain}");
}

#[tokio::test]
async fn unfinished_requests_give_way_to_new_connections() {
    let server = Server::start("maxCnxns=8");
    let mut unfinished = Vec::new();
    for _ in 0..20 {
        unfinished.push(dial(server.client_port).unwrap());
        unfinished.last_mut().unwrap().write_all(b"GET /backup/v1/info HTTP/1.1\r\n").unwrap();
        assert!(server.word("srvr").contains("Mode: "));
    }
    download(&SourceServers::new(settings(&[server.client_port], SUPERUSER))).await;
}
