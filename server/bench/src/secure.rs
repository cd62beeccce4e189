//! TLS for the load: the certificates of a comparison, and the encryption of one session.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use e2e::local::java;
use e2e::local::server::write_file;
use testkit::pki::{Authority, Curve};
use tls::rustls::{ClientConfig, ClientConnection, StreamOwned};

/// The most ciphertext that one read takes.
const READ_BYTES: usize = 64 << 10;

/// The secure client ports of the servers, and the settings for connecting to them.
#[derive(Clone, Debug)]
pub struct SecurePorts {
    /// The addresses. Sessions are spread over them.
    pub servers: Vec<SocketAddr>,
    /// The trusted CA and the client's certificate.
    pub config: Arc<ClientConfig>,
}

/// Issues one certificate for all servers, as the operator does, and writes its stores into
/// `directory`. Returns the `zoo.cfg` lines for TLS between the servers.
pub fn quorum_lines(directory: &Path) -> Result<String> {
    let authority = Authority::new("Quorum CA");
    let identity = authority.issue("CN=benchmark", &["localhost", "127.0.0.1"]).pem();
    Ok(format!(
        "sslQuorum=true\nssl.quorum.keyStore.location={}\nssl.quorum.trustStore.location={}\n",
        write_file(directory, "quorum-key-store.pem", &identity)?.display(),
        write_file(directory, "quorum-trust-store.pem", authority.pem())?.display(),
    ))
}

/// Issues certificates and writes the servers' stores into `directory`. Returns the `zoo.cfg` lines
/// for mutual TLS on the client port, and the settings of the load generator.
pub fn issue_certificates(directory: &Path, curve: Curve) -> Result<(String, Arc<ClientConfig>)> {
    let authority = Authority::with_curve("Benchmark CA", curve);
    let identity = authority.issue("CN=benchmark", &["localhost", "127.0.0.1"]).pem();
    let key_store = write_file(directory, "key-store.pem", &identity)?;
    let trust_store = write_file(directory, "trust-store.pem", authority.pem())?;
    let lines = format!(
        "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
         secureClientPortAddress=127.0.0.1\n\
         ssl.keyStore.location={}\nssl.trustStore.location={}\n",
        key_store.display(),
        trust_store.display(),
    );
    let (identity, trusted) = (Some(identity.as_bytes()), authority.pem());
    let context = tls::Context::from_pem(&tls::Settings::default(), identity, trusted.as_bytes())?;
    Ok((lines, context.client_config()))
}

/// Returns the `zoo.cfg` lines with which Apache ZooKeeper uses BoringSSL, which is faster than the
/// JDK's TLS. Downloads the library on first use.
pub(crate) fn boringssl_lines() -> Result<String> {
    let pom = fs::read_to_string(e2e::repository().join("e2e/clients/java/boringssl-pom.xml"))?;
    let mut jars = Vec::new();
    for file in fs::read_dir(java::jars_of("boringssl", &pom)?)? {
        let path = file?.path();
        if path.extension().is_some_and(|extension| extension == "jar") {
            jars.push(path.display().to_string());
        }
    }
    // The launcher sets the ordinary class path.
    Ok(format!("ssl.sslProvider=OPENSSL\nSERVER_JVMFLAGS=-Xbootclasspath/a:{}\n", jars.join(":")))
}

/// Adds TLS to a blocking socket. The handshake runs with the first write.
pub(crate) fn wrap(
    socket: TcpStream,
    config: &Arc<ClientConfig>,
) -> Result<StreamOwned<ClientConnection, TcpStream>> {
    let mut connection = ClientConnection::new(config.clone(), socket.peer_addr()?.ip().into())?;
    connection.set_buffer_limit(None);
    Ok(StreamOwned::new(connection, socket))
}

/// Replaces the plaintext in `out[from..]` with its ciphertext.
pub(crate) fn encrypt(
    tls: &mut ClientConnection,
    out: &mut Vec<u8>,
    from: usize,
) -> io::Result<()> {
    tls.writer().write_all(&out[from..])?;
    out.truncate(from);
    while tls.wants_write() {
        tls.write_tls(out)?;
    }
    Ok(())
}

/// Reads from `socket` once, and puts the plaintext at the start of `buffer`. Returns its size,
/// or 0 at the end of the stream. Fails with `WouldBlock` if no record is complete.
///
/// The end of `buffer` takes the ciphertext, because rustls reads only 4 KiB per system call.
pub(crate) fn read(
    tls: &mut ClientConnection,
    mut socket: &TcpStream,
    buffer: &mut Vec<u8>,
) -> io::Result<usize> {
    // The plaintext can include a record that an earlier read started.
    let plaintext_end = 2 * READ_BYTES;
    buffer.resize(buffer.len().max(plaintext_end + READ_BYTES), 0);
    let (plaintext, ciphertext) = buffer.split_at_mut(plaintext_end);
    let size = socket.read(&mut ciphertext[..READ_BYTES])?;
    let mut records = &ciphertext[..size];
    let mut end = 0;
    while !records.is_empty() && tls.read_tls(&mut records)? > 0 {
        let ready = tls.process_new_packets().map_err(io::Error::other)?.plaintext_bytes_to_read();
        tls.reader().read_exact(&mut plaintext[end..end + ready])?;
        end += ready;
    }
    if size > 0 && end == 0 { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(end) }
}
