//! Reads and writes a socket without waiting, and closes it without losing its last bytes.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use client::Duplex;
use tokio::io::{AsyncRead as _, AsyncWrite as _, AsyncWriteExt as _, ReadBuf};

/// A connection to a client or a server.
pub(crate) struct Socket(pub(crate) Box<dyn Duplex>);

impl Socket {
    /// Replaces the contents of `buffer` with at least one byte. The end of the stream is an error.
    pub(crate) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        buffer.clear();
        ready!(Pin::new(&mut self.0).poll_read(context, buffer))?;
        Poll::Ready(match buffer.filled() {
            [] => Err(io::Error::other("the server closed the connection")),
            _ => Ok(()),
        })
    }

    /// Writes at least one of `bytes`. Without any, it sends the TLS records that are left.
    pub(crate) fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if bytes.is_empty() {
            ready!(Pin::new(&mut self.0).poll_flush(context))?;
            return Poll::Pending;
        }
        Poll::Ready(match ready!(Pin::new(&mut self.0).poll_write(context, bytes))? {
            0 => Err(io::ErrorKind::WriteZero.into()),
            written => Ok(written),
        })
    }

    /// Writes `rest`, and discards the input until the other side closes too. Unread input would
    /// make the kernel send a reset, which can destroy `rest`.
    pub(crate) async fn finish(mut self, rest: &[u8]) -> io::Result<()> {
        self.0.write_all(rest).await?;
        self.0.shutdown().await?;
        tokio::io::copy(&mut self.0, &mut tokio::io::sink()).await.map(drop)
    }
}
