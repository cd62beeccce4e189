//! Which certificates a peer may present.

use std::fs;
use std::sync::Arc;

use testkit::pki::{Authority, Identity};
use testkit::wait::block_on;
use tls::rustls::crypto::ring::sign::any_supported_type;
use tls::rustls::pki_types::pem::PemObject as _;
use tls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tls::{Certificate, Context, Settings};

use crate::fixture::{
    PROTOCOLS, assert_error, connect, handshake, issued, load, path, recorded, settings,
};

fn text(name: &str) -> String {
    fs::read_to_string(path(name)).unwrap()
}

/// Presents the certificates of `chain` and signs with the key in `key`, without any check on the
/// sending side. Returns the results of a client and of a server that trust `trusted`, for both
/// protocols.
fn present(chain: &str, key: &str, trusted: &str) -> Vec<Result<(), String>> {
    let chain = CertificateDer::pem_slice_iter(chain.as_bytes()).map(Result::unwrap).collect();
    let key = any_supported_type(&PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap()).unwrap();
    let presented = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
    let authority = Authority::new("Other side");
    let own = authority.issue("CN=localhost", &[]);
    let mut results = Vec::new();
    for protocol in PROTOCOLS {
        let protocols = vec![protocol.to_owned()];
        let settings = Settings { protocols, hostname_verification: false, ..Settings::default() };
        let checker = Context::from_pem(&settings, Some(own.pem().as_bytes()), trusted.as_bytes());
        let (checker, sender) = (checker.unwrap(), issued(&settings, None, &authority));
        let mut server = (*sender.server_config()).clone();
        server.cert_resolver = presented.clone();
        results.push(handshake((*checker.client_config()).clone(), server));
        let mut client = (*sender.client_config()).clone();
        client.client_auth_cert_resolver = presented.clone();
        results.push(handshake(client, (*checker.server_config()).clone()));
    }
    results
}

#[track_caller]
fn assert_accepted(store: &str, trusted: &str) {
    assert_eq!(present(store, store, trusted), vec![Ok(()); 4]);
}

#[track_caller]
fn assert_refused(store: &str, trusted: &str, reason: &str) {
    for result in present(store, store, trusted) {
        assert_error(&result, reason);
    }
}

#[test]
fn forms_that_java_accepts_are_accepted() {
    for name in ["version1", "common-name", "marked-as-ca", "any-purpose"] {
        let context = load(&format!("{name}.pem"), "ca.crt");
        assert_eq!(connect(&context, &context).server, Ok(Some(format!("CN=localhost,O={name}"))));
        assert_accepted(&text(&format!("{name}.pem")), &text("ca.crt"));
    }
}

#[test]
fn ecdsa_signature_of_any_curve_and_digest_is_verified() {
    for curve in ["256", "384", "521"] {
        let trusted = text(&format!("corporate/ca-{curve}.crt"));
        for form in ["sha256", "sha384", "sha512", "version1"] {
            let store = text(&format!("corporate/by-{curve}-{form}.pem"));
            assert_eq!(check_chain(&store, &trusted), Ok(()), "{curve} {form}");
        }
    }
    let store = text("corporate/by-256-sha512.pem");
    assert_error(&check_chain(&store, &text("corporate/forged.crt")), "does not verify");
    assert_accepted(&text("corporate/rsa-pss.pem"), &text("corporate/root.crt"));
}

fn check_chain(store: &str, trusted: &str) -> Result<(), tls::Error> {
    Context::from_pem(&Settings::default(), Some(store.as_bytes()), trusted.as_bytes())?
        .check_own_chain()
}

/// `openssl verify -policy_check` gives the same results.
#[test]
fn critical_policies_are_enforced() {
    let (store, root) = (|name| text(&format!("corporate/{name}.pem")), text("corporate/root.crt"));
    for name in ["critical-policy", "required-policy", "mapped-policy", "any-policy"] {
        assert_accepted(&store(name), &root);
    }
    for name in ["no-policy", "other-policy", "inhibited-any-policy", "unmapped-policy"] {
        assert_refused(&store(name), &root, "a CA requires a certificate policy");
    }
    assert_refused(&store("required-policy"), &text("ca.crt"), "leads to no CA");
    let reason = "\"CN=localhost,O=unknown-ca\" has the unknown critical extension \"1.2.3.4\"";
    assert_refused(&store("by-unknown"), &root, reason);
}

#[test]
fn certificate_in_the_trust_store_is_accepted_without_its_issuer() {
    for name in ["self-signed.pem", "p256.pem", "version1.pem", "sha1.pem"] {
        assert_accepted(&text(name), &text(name));
    }
    assert_refused(&text("self-signed.pem"), &text("ca.crt"), "is not trusted");
    // It has the same key and the same issuer as the trusted one.
    assert_refused(&text("common-name.pem"), &text("p256.pem"), "is not trusted");
}

#[test]
fn wrong_ca_is_refused_even_if_it_has_the_right_name() {
    let trusted = Authority::new("CA").pem();
    let of = |name| Authority::new(name).issue("CN=a", &["localhost"]).pem();
    assert_refused(&of("Other"), &trusted, "its issuer \"CN=Other\" leads to no CA");
    assert_refused(&of("CA"), &trusted, "its signature does not verify");
    assert_refused(&text("version1-forged.pem"), &text("ca.crt"), "is not trusted");
}

#[test]
fn sending_the_own_ca_does_not_make_it_trusted() {
    let own = Authority::new("CA");
    let chain = own.issue("CN=a", &[]).pem() + &own.pem();
    assert_refused(&chain, &Authority::new("CA").pem(), "is not trusted");
}

#[test]
fn certificate_outside_its_validity_is_refused_even_if_it_is_in_the_trust_store() {
    let authority = Authority::new("CA");
    for (from_s, until_s, reason) in [(-20, -10, "expired at"), (1000, 2000, "not valid before")] {
        let store = authority.issue_valid("CN=a", &[], from_s, until_s).pem();
        assert_refused(&store, &authority.pem(), reason);
        assert_refused(&store, &store, reason);
    }
}

#[test]
fn certificate_without_its_private_key_is_refused() {
    let other_key = Authority::new("CA").issue("CN=a", &[]).key_pem;
    for (name, key, trusted) in [
        ("p256.pem", other_key.clone(), "ca.crt"),
        ("p256.pem", text("p384.pem"), "ca.crt"),
        ("self-signed.pem", other_key.clone(), "self-signed.pem"),
        ("marked-as-ca.pem", other_key.clone(), "ca.crt"),
        ("version1.pem", other_key, "ca.crt"),
    ] {
        for result in present(&text(name), &key, &text(trusted)) {
            assert_error(&result, "Signature");
        }
    }
}

#[test]
fn certificate_that_is_no_ca_cannot_issue_others() {
    for (name, issuer) in [
        ("by-leaf.pem", "p256.pem"),
        ("version1-by-leaf.pem", "p256.pem"),
        ("by-version1.pem", "version1.pem"),
    ] {
        let chain = text(name) + &text(issuer);
        assert_refused(&chain, &text(issuer), "is not trusted");
        assert_refused(&chain, &text("ca.crt"), "is not trusted");
    }
}

#[test]
fn intermediate_ca_must_be_sent_or_trusted() {
    let root = Authority::new("Root");
    let intermediate = root.intermediate("Intermediate");
    let store = intermediate.issue("CN=a", &[]).pem();
    assert_refused(&store, &root.pem(), "any intermediate CA");
    assert_accepted(&store, &intermediate.pem());
    assert_accepted(&(store + &intermediate.pem()), &root.pem());
}

#[test]
fn name_constraints_cannot_be_avoided_with_a_common_name() {
    let constrained = text("constrained.crt");
    for (sent, trusted) in [("", constrained.clone()), (&constrained[..], text("ca.crt"))] {
        assert_accepted(&(text("constrained-inside.pem") + sent), &trusted);
        for name in ["constrained-name.pem", "constrained-version1.pem"] {
            assert_refused(&(text(name) + sent), &trusted, "name constraints");
        }
    }
}

#[test]
fn name_constraints_cannot_be_avoided_with_the_ipv6_form_of_an_address() {
    let store = |name| text("curl/server.key") + &recorded(name);
    assert_accepted(&store("root:IP:::ffff:127.0.0.1"), &recorded("root"));
    assert_refused(&store("no-ipv4:IP:::ffff:127.0.0.1"), &recorded("no-ipv4"), "name constraints");
}

#[test]
fn weak_or_restricted_certificates_are_refused_with_their_fix() {
    for (name, reason) in [
        ("sha1.pem", "openssl x509 -req -sha256"),
        ("version1-sha1.pem", "openssl x509 -req -sha256"),
        ("no-signing.pem", "keyUsage=digitalSignature"),
        ("marked-critical.pem", "has the unknown critical extension \"1.2.3.4\""),
    ] {
        assert_refused(&text(name), &text("ca.crt"), reason);
    }
    for result in present(&text("rsa1024.pem"), &text("rsa.pem"), &text("ca.crt")) {
        assert_error(&result, "an RSA key of 1024 bits");
    }
}

#[test]
fn extended_key_usage_decides_the_side() {
    let (server, client) = (load("server-only.pem", "ca.crt"), load("client-only.pem", "ca.crt"));
    assert!(connect(&client, &server).server.is_ok());
    assert_error(&connect(&server, &server).server, "does not allow clientAuth");
    assert_error(&connect(&client, &client).client, "does not allow serverAuth");
    assert_error(&server.check_own_chain(), "does not allow clientAuth");
    let presents = |name| Context::load_as_client(&settings(name, "ca.crt")).unwrap().certificate();
    assert!(presents("server-only.pem").is_none() && presents("p256.pem").is_some());
}

#[test]
fn refusal_reaches_the_client_and_keeps_its_subject_on_one_short_line() {
    let (trusted, other) = (Authority::new("CA"), Authority::new("Other"));
    let context = |own: &Identity| issued(&Settings::default(), Some(own), &trusted);
    let client = context(&other.issue(&format!("CN=a\nERROR {}", "é".repeat(5000)), &[]));
    let outcome = connect(&client, &context(&trusted.issue("CN=localhost", &[])));
    assert_error(&outcome.client, "the peer refused this side's certificate");
    let logged = outcome.server.unwrap_err();
    assert!(logged.contains("CN=a\\nERROR") && logged.len() < 1000, "{logged}");
}

#[test]
fn digest_is_that_of_the_encoded_certificate() {
    let certificate = &Certificate::all_from_pem(text("ca.crt").as_bytes()).unwrap()[0];
    assert_eq!(certificate.sha256(), text("ca.sha256").trim());
}

#[test]
fn certificate_of_a_stored_user_opens_only_the_client_port_and_only_while_it_is_listed() {
    let (authority, issuer) = (Authority::new("Ensemble"), Authority::new(tls::USER_ISSUER));
    let own = authority.issue("CN=localhost", &["localhost"]);
    let server = issued(&Settings::default(), Some(&own), &authority);
    let listed = issuer.issue("CN=alice", &["localhost"]);
    let client = |own| issued(&Settings::default(), Some(own), &authority);
    let open =
        |own| handshake((*client(own).client_config()).clone(), (*server.server_config()).clone());
    assert_error(&open(&listed), "is not listed by the stored user \"alice\"");

    let sha256 = Certificate::from_der(&listed.certificate_der).unwrap().sha256();
    server.accept_users(move |user| user.username == "alice" && user.sha256 == sha256);
    assert_eq!((open(&listed), open(&own)), (Ok(()), Ok(())));
    let other = issuer.issue("CN=alice", &[]);
    assert_error(&open(&other), "is not listed");

    // The peer ports and the HTTP ports use these.
    assert!(connect(&client(&listed), &server).server.is_err());
    assert!(server.verify_client(&[listed.certificate_der.clone().into()]).is_err());
    let ((near, far), peer) = (tokio::io::duplex(1 << 16), client(&listed));
    let both = async { tokio::join!(peer.connect(near, "localhost"), server.accept_server(far)) };
    assert!(block_on(both).1.is_err());
}

#[test]
fn listed_certificate_of_a_stored_user_needs_its_key_and_valid_dates() {
    let (authority, issuer) = (Authority::new("Ensemble"), Authority::new(tls::USER_ISSUER));
    let own = authority.issue("CN=localhost", &["localhost"]);
    let server = issued(&Settings::default(), Some(&own), &authority);
    server.accept_users(|_| true);
    let open = |certificate: &Identity, key: &Identity| {
        let key = PrivateKeyDer::from_pem_slice(key.key_pem.as_bytes()).unwrap();
        let chain = vec![certificate.certificate_der.clone().into()];
        let presented = CertifiedKey::new(chain, any_supported_type(&key).unwrap());
        let mut client = (*server.client_config()).clone();
        client.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(presented));
        handshake(client, (*server.server_config()).clone())
    };
    let (valid, expired) = (issuer.issue("CN=a", &[]), issuer.issue_valid("CN=a", &[], -20, -10));
    assert_eq!(open(&valid, &valid), Ok(()));
    assert!(open(&valid, &expired).is_err());
    assert_error(&open(&expired, &expired), "expired");
}
