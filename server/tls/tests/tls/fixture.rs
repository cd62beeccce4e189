//! Loads the test stores and connects two contexts.

use std::path::{Path, PathBuf};

use testkit::pki::{Authority, Identity};
use testkit::wait::block_on;
use tls::rustls::{ClientConfig, Connection, ServerConfig};
use tls::{Context, Password, Settings, Store};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

pub(crate) const PROTOCOLS: [&str; 2] = ["TLSv1.3", "TLSv1.2"];

pub(crate) fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").join(name)
}

/// Returns a certificate that `testdata/curl/record` made, as PEM.
pub(crate) fn recorded(name: &str) -> String {
    let all = std::fs::read_to_string(path("curl/certificates.pem")).unwrap();
    all.split("# ").find_map(|it| it.strip_prefix(name)?.strip_prefix('\n')).unwrap().to_owned()
}

pub(crate) fn store(name: &str) -> Store {
    Store { password: Some(Password::text("changeit")), ..Store::new(path(name)) }
}

pub(crate) fn settings(keys: &str, trust: &str) -> Settings {
    Settings {
        key_store: Some(store(keys)),
        trust_store: Some(store(trust)),
        ..Settings::default()
    }
}

pub(crate) fn load(keys: &str, trust: &str) -> Context {
    Context::load(&settings(keys, trust)).unwrap()
}

pub(crate) fn issued(settings: &Settings, own: Option<&Identity>, trusted: &Authority) -> Context {
    let own = own.map(Identity::pem);
    Context::from_pem(settings, own.as_deref().map(str::as_bytes), trusted.pem().as_bytes())
        .unwrap()
}

/// What each side saw: the other's subject if it presented one, or the error.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) client: Result<Option<String>, String>,
    pub(crate) server: Result<Option<String>, String>,
}

/// Connects to `hosts`, and sends one byte in each direction.
pub(crate) fn connect_to(client: &Context, server: &Context, hosts: &[&str]) -> Outcome {
    async fn exchange<S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin>(
        stream: std::io::Result<tls::Stream<S>>,
    ) -> std::io::Result<Option<String>> {
        let mut stream = stream?;
        // A refused side may find the pipe closed. Its read then reports the reason.
        let _ = stream.write_all(b"x").await;
        assert_eq!(stream.read_u8().await?, b'x');
        Ok(stream.peer_certificate().map(|it| it.subject().to_owned()))
    }
    let (near, far) = tokio::io::duplex(1 << 16);
    let (client, server) = block_on(async {
        tokio::join!(async { exchange(client.connect_to_any(near, hosts).await).await }, async {
            exchange(server.accept(far).await).await
        })
    });
    Outcome {
        client: client.map_err(|it| it.to_string()),
        server: server.map_err(|it| it.to_string()),
    }
}

pub(crate) fn connect(client: &Context, server: &Context) -> Outcome {
    connect_to(client, server, &["localhost"])
}

/// Makes a handshake between configurations that [`Context`] would refuse to build. Returns the
/// error of the side that failed first.
pub(crate) fn handshake(client: ClientConfig, server: ServerConfig) -> Result<(), String> {
    handshake_with("localhost", client, server)
}

pub(crate) fn handshake_with(
    host: &str,
    client: ClientConfig,
    server: ServerConfig,
) -> Result<(), String> {
    connection_with(host, client, server).map(drop)
}

/// Makes a handshake, and returns one side of the connection.
pub(crate) fn connection_with(
    host: &str,
    client: ClientConfig,
    server: ServerConfig,
) -> Result<Connection, String> {
    use tls::rustls::{ClientConnection, ServerConnection};
    let name = tls::server_name(host).unwrap();
    let mut from = Connection::from(ClientConnection::new(client.into(), name).unwrap());
    let mut to = Connection::from(ServerConnection::new(server.into()).unwrap());
    while from.is_handshaking() || to.is_handshaking() || from.wants_write() {
        let mut bytes = Vec::new();
        while from.wants_write() {
            from.write_tls(&mut bytes).unwrap();
        }
        let mut unread = &bytes[..];
        while !unread.is_empty() {
            to.read_tls(&mut unread).unwrap();
            to.process_new_packets().map_err(|error| tls::describe(&error))?;
        }
        std::mem::swap(&mut from, &mut to);
    }
    assert_ne!(from.handshake_kind(), Some(tls::rustls::HandshakeKind::Resumed));
    Ok(from)
}

#[track_caller]
pub(crate) fn assert_error<T: std::fmt::Debug>(result: &Result<T, impl ToString>, expected: &str) {
    match result {
        Ok(value) => panic!("expected an error with {expected:?}, found {value:?}"),
        Err(error) => assert!(error.to_string().contains(expected), "{}", error.to_string()),
    }
}
