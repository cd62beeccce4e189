//! The socket of a client connection that has a task of its own, in plaintext or with TLS. That is
//! the case before a shard takes the connection over, and while the connection closes.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;

use super::tls_records::{Decrypted, TlsRecords};
use crate::clients::cost::{BYTE_NS, RECORD_NS};
use crate::runtime::client_share;

/// The capacity reserved for one read, which fits a few hundred pipelined small requests.
const READ_BYTES: usize = 16 * 1024;

/// The spare capacity below which the buffer grows before a read.
const SPARE_CAPACITY_MIN: usize = 4 * 1024;

/// The most bytes that one read takes, so that a read is a small part of a time slice.
pub(super) const READ_BYTES_MAX: usize = 4 * READ_BYTES;

/// The socket of a client connection.
#[derive(Debug)]
pub struct Socket {
    /// The TCP connection.
    pub tcp: TcpStream,
    /// The state of TLS after its handshake, or `None` for plaintext.
    pub tls: Option<Box<TlsRecords>>,
}

impl From<TcpStream> for Socket {
    fn from(tcp: TcpStream) -> Self {
        Self { tcp, tls: None }
    }
}

impl Socket {
    /// Waits for plaintext and appends it to `input`. Returns 0 at the end of the stream.
    ///
    /// # Errors
    /// The error of the socket, or a violation of TLS.
    pub async fn read(&mut self, input: &mut BytesMut) -> io::Result<usize> {
        read(&mut self.tcp, self.tls.as_deref_mut(), input).await
    }

    /// Reads until `input` holds `length` bytes.
    ///
    /// # Errors
    /// Those of [`read`](Self::read), and `UnexpectedEof` if the stream ends first.
    pub async fn fill(&mut self, input: &mut BytesMut, length: usize) -> io::Result<()> {
        while input.len() < length {
            if self.read(input).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    }

    /// Writes all of `bytes`.
    ///
    /// # Errors
    /// The error of the socket.
    pub async fn write_all(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        let Self { tcp, tls: Some(tls) } = self else { return self.tcp.write_all(bytes).await };
        while !bytes.is_empty() {
            tcp.writable().await?;
            bytes = &bytes[tls.write(bytes, |records| zero_if_full(tcp.try_write(records)))?..];
        }
        Ok(())
    }

    /// Ends the output. With TLS, this waits until the socket has room for `close_notify`.
    ///
    /// # Errors
    /// The error of the socket.
    pub async fn shutdown(&mut self) -> io::Result<()> {
        if let Some(tls) = &mut self.tls {
            tls.close()?;
            self.tcp.write_all(&tls.take_unsent()).await?;
        }
        self.tcp.shutdown().await
    }
}

/// Converts the result of a write to a full socket to 0 bytes.
fn zero_if_full(result: io::Result<usize>) -> io::Result<usize> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
        result => result,
    }
}

/// Waits for plaintext and appends it to `input`. Returns 0 at the end of the stream. A read that
/// does not fill the buffer has drained the socket, so no second system call is made. Cancel-safe.
pub(super) async fn read(
    reader: &mut (impl AsyncRead + Unpin),
    tls: Option<&mut TlsRecords>,
    input: &mut BytesMut,
) -> io::Result<usize> {
    if let Some(tls) = tls {
        return poll_fn(|context| poll_plaintext(reader, tls, input, context)).await;
    }
    if input.capacity() - input.len() < SPARE_CAPACITY_MIN {
        charge_bytes(input.len());
        input.reserve(READ_BYTES);
    }
    let bytes = reader.read_buf(&mut input.limit(READ_BYTES_MAX)).await?;
    charge_bytes(bytes);
    Ok(bytes)
}

/// Reads until a record of application data is complete, or the stream ends.
fn poll_plaintext(
    reader: &mut (impl AsyncRead + Unpin),
    tls: &mut TlsRecords,
    input: &mut BytesMut,
    context: &mut Context<'_>,
) -> Poll<io::Result<usize>> {
    let (before, capacity) = (input.len(), input.capacity());
    loop {
        let Decrypted { read, records } = ready!(poll_records(reader, tls, input, context))?;
        let copied = if input.capacity() == capacity { 0 } else { before };
        let took_ns = (read + copied) as u64 * BYTE_NS + records as u64 * RECORD_NS;
        client_share::charge_clients(Duration::from_nanos(took_ns));
        if read == 0 || input.len() > before {
            return Poll::Ready(Ok(input.len() - before));
        }
    }
}

/// Reads from the socket once, and appends the plaintext of all complete records to `input`.
pub(super) fn poll_records(
    reader: &mut (impl AsyncRead + Unpin),
    tls: &mut TlsRecords,
    input: &mut BytesMut,
    context: &mut Context<'_>,
) -> Poll<io::Result<Decrypted>> {
    tls.poll_decrypt(input, |buffer| {
        let mut buffer = ReadBuf::new(buffer);
        Pin::new(reader).poll_read(context, &mut buffer).map_ok(|()| buffer.filled().len())
    })
}

/// Charges a large read or buffer copy to the clients' share of the event-loop iteration.
fn charge_bytes(bytes: usize) {
    if bytes >= READ_BYTES {
        client_share::charge_clients(Duration::from_nanos(bytes as u64 * BYTE_NS));
    }
}
