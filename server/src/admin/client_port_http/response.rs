//! Writes an HTTP response, and drops a client that reads it too slowly.

use std::fmt::{Display, Write as _};
use std::io;
use std::time::Duration;

use axum::http::StatusCode;
use store::formats::stream::header;
use tokio::time::{Instant, timeout};

use crate::clients::socket::Socket;
use crate::monitoring::status::build;

/// The longest time that a client may pause.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The lowest rate at which a client may read in the long run. Without it, one that takes a few
/// bytes per minute would keep a frozen tree in memory indefinitely.
const BYTES_PER_SECOND_MIN: f64 = 64.0 * 1024.0;

/// The reason why a request gets no data.
#[derive(Debug)]
pub(super) struct Refusal {
    pub(super) status: StatusCode,
    pub(super) message: String,
}

impl Refusal {
    pub(super) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub(super) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }
}

/// The headers of a response. No value comes from a client.
#[derive(Clone, Debug, Default)]
pub(super) struct Headers(String);

impl Headers {
    pub(super) fn with(mut self, name: &str, value: impl Display) -> Self {
        write!(self.0, "{name}: {value}\r\n").expect("writing to a String cannot fail");
        self
    }
}

/// The time that writes may still wait for the client.
#[derive(Clone, Copy, Debug)]
struct Allowance(Duration);

impl Allowance {
    /// Returns the allowance after a write of `bytes` has waited for `waited`.
    fn after_write(self, bytes: usize, waited: Duration) -> Self {
        let earned = Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND_MIN);
        Self((self.0 + earned).saturating_sub(waited).min(PAUSE_MAX))
    }
}

/// A response. Its body has the chunked encoding, so a client can tell whether it is complete.
#[derive(Debug)]
pub(super) struct Response {
    socket: Socket,
    allowance: Allowance,
}

impl Response {
    pub(super) fn new(socket: Socket) -> Self {
        Self { socket, allowance: Allowance(PAUSE_MAX) }
    }

    /// Sends a whole response with the reason as its text.
    pub(super) async fn refuse(mut self, refusal: &Refusal) -> io::Result<()> {
        let mut headers = Headers::default().with("content-type", "text/plain; charset=utf-8");
        if refusal.status == StatusCode::UNAUTHORIZED {
            headers = headers.with("www-authenticate", "Basic realm=\"zab\", charset=\"UTF-8\"");
        }
        self.send_head(refusal.status, headers).await?;
        self.send(format!("{}\n", refusal.message).as_bytes()).await?;
        self.finish().await
    }

    /// Sends the head of a successful response.
    pub(super) async fn begin(&mut self, headers: Headers) -> io::Result<()> {
        let headers = headers.with("content-type", "application/octet-stream");
        self.send_head(StatusCode::OK, headers).await
    }

    async fn send_head(&mut self, status: StatusCode, headers: Headers) -> io::Result<()> {
        let Headers(headers) = headers
            .with(header::VERSION, build::VERSION)
            .with("cache-control", "no-store")
            .with("x-content-type-options", "nosniff")
            .with("connection", "close")
            .with("transfer-encoding", "chunked");
        self.write(format!("HTTP/1.1 {status}\r\n{headers}\r\n").as_bytes()).await
    }

    /// Sends a part of the body.
    pub(super) async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        self.write(&[format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat()).await
    }

    /// Marks the body as complete, and closes the connection.
    pub(super) async fn finish(mut self) -> io::Result<()> {
        self.write(b"0\r\n\r\n").await?;
        timeout(self.allowance.0, self.socket.shutdown()).await?
    }

    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let start = Instant::now();
        let written = timeout(self.allowance.0, self.socket.write_all(bytes)).await;
        self.allowance = self.allowance.after_write(bytes.len(), start.elapsed());
        written
            .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "the client reads too slowly"))?
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn allowance_runs_out_only_below_the_lowest_rate() {
        let after_an_hour = |bytes_per_second| {
            let write =
                |left: Allowance, _| left.after_write(bytes_per_second, Duration::from_secs(1));
            (0..3600).fold(Allowance(PAUSE_MAX), write).0
        };
        assert_eq!(after_an_hour(64 * 1024), PAUSE_MAX);
        assert_eq!(after_an_hour(32 * 1024), Duration::ZERO);
    }

    #[tokio::test]
    async fn client_that_does_not_read_is_dropped() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut response = Response::new(listener.accept().await.unwrap().0.into());
        tokio::time::pause();
        let error = loop {
            if let Err(error) = response.send(&[7; 64 * 1024]).await {
                break error;
            }
        };
        assert_eq!(error.to_string(), "the client reads too slowly");
    }
}
