//! Runs the TLS handshakes of clients on a thread of their own. One RSA signature takes
//! milliseconds, so a burst of handshakes on the core's thread would delay consensus.

use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::socket::{self, Socket};
use super::tls_records::TlsRecords;
use crate::network::handshake_thread::HandshakeThread;

/// The time that a refused client has to read the alert with the reason.
const ALERT_TIMEOUT: Duration = Duration::from_secs(1);

/// The input that is read from a refused client. It covers the rest of its handshake.
const DISCARDED_BYTES_MAX: u64 = 64 * 1024;

/// A handle to the handshake thread. Cheap to clone.
#[derive(Clone, Debug)]
pub struct TlsHandshakes {
    context: tls::Context,
    thread: Rc<HandshakeThread>,
}

/// A connection whose handshake is complete.
pub(super) struct Secured {
    pub(super) socket: Socket,
    /// The plaintext that arrived with the end of the handshake.
    pub(super) first: BytesMut,
    pub(super) ids: CertificateIds,
}

/// Who a client is by its verified certificate. It is empty if the client sent none.
#[derive(Default)]
pub(super) struct CertificateIds {
    /// The `x509` ids.
    pub(super) subjects: Vec<String>,
    /// The stored user that the certificate belongs to.
    pub(super) user: Option<tls::UserCertificate>,
}

impl TlsHandshakes {
    /// Starts the thread, which ends with the last clone.
    ///
    /// # Errors
    /// If the thread cannot be created.
    pub fn start(context: tls::Context) -> io::Result<Self> {
        Ok(Self { context, thread: Rc::new(HandshakeThread::start("client-tls")?) })
    }

    /// Waits until the thread has started all handshakes that it was given so far.
    pub(super) async fn caught_up(&self) {
        // The task fails only when the process is exiting.
        let _ = self.thread.run(async { Ok(()) }).await;
    }

    /// Completes the handshake that starts with `hello`. Dropping the future closes the connection.
    pub(super) async fn accept(
        &self,
        mut tcp: TcpStream,
        address: IpAddr,
        hello: BytesMut,
    ) -> io::Result<Secured> {
        let context = self.context.clone();
        let handshake = self.thread.run(async move {
            let mut tls = Box::new(TlsRecords::new(context.server_config())?);
            let result = exchange(&mut tcp, &mut tls, &hello).await;
            let result = result.and_then(|first| Ok((first, client_ids(&context, &tls, address)?)));
            Ok((tcp, tls, result))
        });
        match handshake.await? {
            (tcp, tls, Ok((first, ids))) => {
                Ok(Secured { socket: Socket { tcp, tls: Some(tls) }, first, ids })
            }
            (tcp, mut tls, Err(error)) => {
                let _ = tokio::time::timeout(ALERT_TIMEOUT, refuse(tcp, &tls.take_unsent())).await;
                Err(error)
            }
        }
    }
}

/// Exchanges handshake messages until the handshake is complete. Returns the first plaintext.
async fn exchange(tcp: &mut TcpStream, tls: &mut TlsRecords, hello: &[u8]) -> io::Result<BytesMut> {
    let mut first = BytesMut::new();
    let replay = |buffer: &mut [u8]| Poll::Ready(io::Read::read(&mut &*hello, buffer));
    poll_fn(|_| tls.poll_decrypt(&mut first, replay)).await?;
    loop {
        tcp.write_all(&tls.take_unsent()).await?;
        if !tls.state().is_handshaking() {
            return Ok(first);
        }
        if poll_fn(|context| socket::poll_records(tcp, tls, &mut first, context)).await?.read == 0 {
            return Err(io::Error::other(
                "the client closed the connection; it may not trust this server's certificate",
            ));
        }
    }
}

/// Sends `alert` and waits for the client to close. Closing with unread input would send a reset,
/// which can destroy the alert.
async fn refuse(mut tcp: TcpStream, alert: &[u8]) -> io::Result<()> {
    if !alert.is_empty() {
        tcp.write_all(alert).await?;
        tcp.shutdown().await?;
        tokio::io::copy(&mut tcp.take(DISCARDED_BYTES_MAX), &mut tokio::io::sink()).await?;
    }
    Ok(())
}

/// Returns the ids of the client's certificate. Fails if the certificate must name the client's
/// address and does not.
fn client_ids(
    context: &tls::Context,
    tls: &TlsRecords,
    address: IpAddr,
) -> io::Result<CertificateIds> {
    let Some([der, ..]) = tls.state().peer_certificates() else {
        return Ok(CertificateIds::default());
    };
    let certificate = tls::Certificate::from_der(der).map_err(io::Error::other)?;
    let settings = context.settings();
    let checks_host = settings.hostname_verification && settings.client_hostname_verification;
    if checks_host && !certificate.names_host(&address.to_string()) {
        return Err(io::Error::other(format!(
            "the client's certificate names {:?}, but ssl.clientHostnameVerification requires its \
             address {address}",
            certificate.names()
        )));
    }
    let user = tls::UserCertificate::of(&certificate);
    // No CA has vouched for the subject of a stored user's certificate.
    let subjects = if user.is_some() { Vec::new() } else { certificate.ids() };
    Ok(CertificateIds { subjects, user })
}

/// Returns the reason why a handshake or a TLS connection failed, for the log.
pub(super) fn describe(error: &io::Error) -> String {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<tls::rustls::Error>());
    inner.map_or_else(|| error.to_string(), tls::describe)
}
