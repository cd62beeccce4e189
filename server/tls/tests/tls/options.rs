//! Client authentication, protocols, cipher suites, and ports that serve plaintext too.

use testkit::pki::Authority;
use testkit::wait::block_on;
use tls::Transport::{Plain, Tls};
use tls::rustls::pki_types::CertificateDer;
use tls::rustls::pki_types::pem::PemObject as _;
use tls::{ClientAuth, Context, Settings};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::fixture::{
    PROTOCOLS, assert_error, connect, connection_with, handshake, issued, settings,
};

fn with(protocols: &str, suites: &str) -> Result<Context, tls::Error> {
    let list = |text: &str| text.split_whitespace().map(str::to_owned).collect();
    let (protocols, cipher_suites) = (list(protocols), list(suites));
    Context::load(&Settings { protocols, cipher_suites, ..settings("p256.pem", "ca.crt") })
}

#[test]
fn client_auth_decides_about_missing_and_untrusted_certificates() {
    let (authority, other) = (Authority::new("CA"), Authority::new("Other"));
    let own = authority.issue("CN=localhost", &[]);
    let clients = [Some(authority.issue("CN=a", &[])), None, Some(other.issue("CN=a", &[]))];
    let (known, refused) = (Some(Some("CN=a")), None);
    for (client_auth, expected) in [
        (ClientAuth::Need, [known, refused, refused]),
        (ClientAuth::Want, [known, Some(None), refused]),
        (ClientAuth::None, [Some(None); 3]),
    ] {
        for protocol in PROTOCOLS {
            let protocols = vec![protocol.to_owned()];
            let settings = Settings { client_auth, protocols, ..Settings::default() };
            let server = issued(&settings, Some(&own), &authority);
            for (client, expected) in clients.iter().zip(expected) {
                let seen = connect(&issued(&settings, client.as_ref(), &authority), &server).server;
                assert_eq!(seen.as_ref().ok().map(Option::as_deref), expected, "{client_auth}");
            }
        }
    }
}

#[test]
fn cheapest_key_exchange_is_offered_first() {
    use tls::rustls::NamedGroup::{X25519, secp256r1, secp384r1};
    let config = with("", "").unwrap().client_config();
    let groups = Vec::from_iter(config.crypto_provider().kx_groups.iter().map(|it| it.name()));
    assert_eq!(groups, [X25519, secp256r1, secp384r1]);
}

#[test]
fn server_takes_the_key_exchange_that_the_client_prefers() {
    use tls::rustls::crypto::CryptoProvider;
    use tls::rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
    use tls::rustls::{ClientConfig, HandshakeKind, RootCertStore};
    let authority = Authority::new("CA");
    let own = authority.issue("CN=localhost", &["localhost"]);
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(authority.pem().as_bytes()).unwrap()).unwrap();
    for protocol in PROTOCOLS {
        let (client_auth, protocols) = (ClientAuth::None, vec![protocol.to_owned()]);
        let settings = Settings { client_auth, protocols, ..Settings::default() };
        let server = issued(&settings, Some(&own), &authority).server_config();
        for kx_groups in [
            vec![X25519, SECP256R1, SECP384R1],
            vec![SECP256R1, SECP384R1],
            vec![SECP384R1, X25519],
            vec![SECP384R1],
        ] {
            let preferred = kx_groups[0].name();
            let provider = CryptoProvider { kx_groups, ..tls::ring_provider() };
            let client = ClientConfig::builder_with_provider(provider.into())
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_root_certificates(roots.clone())
                .with_no_client_auth();
            let connection = connection_with("localhost", client, (*server).clone()).unwrap();
            let chosen = connection.negotiated_key_exchange_group().unwrap().name();
            assert_eq!(chosen, preferred, "{protocol}");
            assert_eq!(connection.handshake_kind(), Some(HandshakeKind::Full), "{protocol}");
        }
    }
}

#[test]
fn sides_must_share_a_protocol_and_a_cipher_suite() {
    let shares = |one: (&str, &str), other: (&str, &str)| {
        let (client, server) = (with(one.0, one.1).unwrap(), with(other.0, other.1).unwrap());
        connect(&client, &server).server.is_ok()
    };
    let old = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    assert!(shares(("TLSv1.2 TLSv1.1", ""), ("", old)));
    assert!(shares(("", ""), ("", "TLS_RSA_WITH_AES_128_CBC_SHA TLS_AES_256_GCM_SHA384")));
    assert!(!shares(("TLSv1.2", ""), ("TLSv1.3", "")));
    assert!(!shares(("TLSv1.3", ""), ("", old)));
    assert!(!shares(("", "TLS_AES_128_GCM_SHA256"), ("", "TLS_AES_256_GCM_SHA384")));
}

#[test]
fn lists_that_allow_no_handshake_are_refused() {
    assert_error(&with("TLSv1.1", ""), "ssl.enabledProtocols has no supported protocol");
    assert_error(&with("", "TLS_RSA_WITH_AES_128_CBC_SHA"), "one of TLS_AES_256_GCM_SHA384");
    assert_error(&with("TLSv1.2", "TLS_AES_256_GCM_SHA384"), "no supported cipher suite");
    assert_error(&with("", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"), "fits none of");
}

#[test]
fn session_is_not_resumed_although_the_client_would() {
    for protocol in PROTOCOLS {
        let context = with(protocol, "").unwrap();
        let mut client = (*context.client_config()).clone();
        client.resumption = tls::rustls::client::Resumption::default();
        for _ in 0..2 {
            handshake(client.clone(), (*context.server_config()).clone()).unwrap();
        }
    }
}

#[test]
fn first_bytes_decide_the_transport() {
    for (bytes, expected) in [
        (&b"\x16\x03\x01\x02\x00"[..], Some(Tls)),
        (b"\x16\x03\x01\x02", None),
        (b"", None),
        (b"\x16\x00", Some(Plain)),
        (b"ruok", Some(Plain)),
        (b"\0", Some(Plain)),
    ] {
        assert_eq!(tls::detect(bytes), expected, "{bytes:?}");
    }
}

#[test]
fn peeking_waits_for_a_split_header_and_consumes_nothing() {
    block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for (rest, expected) in [(&b"\x01\x02\x00"[..], Tls), (b"", Plain)] {
            let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let (mut socket, _) = listener.accept().await.unwrap();
            client.write_all(b"\x16\x03").await.unwrap();
            socket.readable().await.unwrap();
            let finish = async move { client.write_all(rest).await.unwrap() };
            let (transport, ()) = tokio::join!(biased; tls::peek_transport(&socket), finish);
            assert_eq!(transport.unwrap(), expected);
            assert_eq!(socket.read_u16().await.unwrap(), 0x1603);
        }
    });
}

#[test]
fn plaintext_on_a_tls_port_is_named_as_such() {
    let accepted = block_on(async {
        let (mut near, far) = tokio::io::duplex(1024);
        near.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        with("", "").unwrap().accept(far).await
    });
    assert_error(&accepted, "the peer does not speak TLS");
}
