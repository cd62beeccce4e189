//! A client with a CA file agrees with curl. `testdata/curl/record` recorded curl's verdicts.

use std::fs;
use std::sync::Arc;

use tls::ring_provider;
use tls::rustls::ServerConfig;
use tls::rustls::crypto::ring::sign::any_supported_type;
use tls::rustls::pki_types::pem::PemObject as _;
use tls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tls::rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::fixture::{assert_error, handshake_with, path, recorded};

/// Connects for a `case` of the form "host trusted presented...", with the CA `public` built in.
fn connect(case: &str, public: Option<&str>) -> Result<(), String> {
    let der = |name: &str| CertificateDer::from_pem_slice(recorded(name).as_bytes()).unwrap();
    let mut words = case.split(' ');
    let (host, trusted) = (words.next().unwrap(), words.next().unwrap());
    let bundle = String::from_iter(trusted.split(',').map(recorded));
    let client = tls::client_trusting(bundle.as_bytes(), public.map(der).as_slice()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(&fs::read(path("curl/server.key")).unwrap()).unwrap();
    let presented = CertifiedKey::new(words.map(der).collect(), any_supported_type(&key).unwrap());
    let server = ServerConfig::builder_with_provider(ring_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(presented)));
    handshake_with(host, client, server)
}

#[test]
fn verdicts_are_those_of_curl_except_for_any_extended_key_usage() {
    let verdicts = fs::read_to_string(path("curl/verdicts.txt")).unwrap();
    let differs = |line: &&str| {
        let (verdict, case) = line.split_once(' ').unwrap();
        connect(case, None).is_ok() != (verdict == "accept")
    };
    assert_eq!(
        Vec::from_iter(verdicts.lines().skip(1).filter(differs)),
        ["refuse localhost root any-purpose", "refuse localhost any-purpose any-purpose"]
    );
}

#[test]
fn refusal_names_the_issuer_that_is_unusable() {
    assert_error(&connect("localhost no-ca by-no-ca", None), "\"O=no-ca\" may not sign others");
    assert_error(&connect("localhost expired by-expired", None), "\"O=expired\" expired at");
}

#[test]
fn public_ca_is_trusted_beside_the_bundle_but_not_for_a_common_name() {
    assert_eq!(connect("localhost self by-root", Some("root")), Ok(()));
    assert_eq!(connect("localhost self self", Some("root")), Ok(()));
    assert_error(&connect("a.b.test self root:CN:*.b.test", Some("root")), "not valid for");
}
