//! The abusive client: a raw protocol client that sends requests as fast as the server accepts
//! them.

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::{Bytes, BytesMut};
use jute::data::CreateMode;
use jute::event::AddWatchMode;
use jute::multi::{MultiOp, MultiRequest};
use jute::request::{AddWatchRequest, CreateRequest, GivenAcl, RequestHeader, xid};
use jute::response::ReplyHeader;
use jute::{Decode, Encode, ErrorCode, OpCode};
pub use testkit::raw_client::SessionState as SessionCredentials;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, BufWriter, copy, copy_buf, sink};
use tokio::net::TcpSocket;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::tally::{Received, Tally};

/// The default source address. It differs from the control client's, so a scenario exhausts only
/// its own per-IP limits. [`AbusiveClient::open_many`] uses further loopback addresses.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 66);

/// The number of connections per source address. It is within the default `maxClientCnxns`.
const CONNECTIONS_PER_ADDRESS: usize = 50;

/// The default session timeout. It is long because this client sends no pings.
pub const SESSION_TIMEOUT_MS: i32 = 40_000;

/// How long to wait for a connection or an expected response.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A size just below the default frame limit of 1 MiB.
pub const MEGABYTE: usize = 1_000_000;

/// The size of a reply header.
const HEADER_BYTES: usize = 16;

/// The maximum number of creates in one multi of [`AbusiveClient::create_many`].
const BATCH: usize = 1000;

/// A name length, in bytes, at which a few thousand paths fill a large packet.
pub const LONG_NAME: usize = 60_000;

/// The size of the socket read and write buffers.
const BUFFER_BYTES: usize = 64 << 10;

/// An opcode and its encoded record, without the request header.
pub type Request = (OpCode, Bytes);

/// Encodes a request.
pub fn request(op: OpCode, record: &impl Encode) -> Request {
    (op, record.to_bytes())
}

/// Returns a request that adds a persistent recursive watch on `path`.
#[must_use]
pub fn watch_recursively(path: &str) -> Request {
    let mode = AddWatchMode::PersistentRecursive.code();
    request(OpCode::AddWatch, &AddWatchRequest { path: path.into(), mode })
}

/// One connection of the abusive client.
#[derive(Debug)]
pub struct AbusiveClient {
    reader: BufReader<OwnedReadHalf>,
    writer: BufWriter<OwnedWriteHalf>,
}

impl AbusiveClient {
    /// Opens a TCP connection without a handshake.
    ///
    /// # Errors
    /// Fails if the connection is refused or times out.
    pub async fn dial(server: SocketAddr) -> Result<Self> {
        Self::dial_from(ADDRESS, server).await
    }

    /// Opens a TCP connection from the source `address`, without a handshake.
    ///
    /// # Errors
    /// As [`dial`](Self::dial).
    pub async fn dial_from(address: Ipv4Addr, server: SocketAddr) -> Result<Self> {
        let socket = TcpSocket::new_v4()?;
        // Without this, thousands of source ports would be unavailable to the servers of concurrent
        // tests that listen on an ephemeral port.
        socket.set_reuseaddr(true)?;
        socket.bind((address, 0).into())?;
        let socket = timeout(TIMEOUT, socket.connect(server)).await??;
        socket.set_nodelay(true)?;
        let (reader, writer) = socket.into_split();
        Ok(Self {
            reader: BufReader::with_capacity(BUFFER_BYTES, reader),
            writer: BufWriter::with_capacity(BUFFER_BYTES, writer),
        })
    }

    /// Opens `count` sessions, spread over enough source addresses to stay within the per-IP limit.
    ///
    /// # Errors
    /// Fails if the server rejects any of them.
    pub async fn open_many(server: SocketAddr, count: usize) -> Result<Vec<Self>> {
        let mut clients = Vec::new();
        for number in 0..count {
            let from =
                Ipv4Addr::new(127, 0, 1, u8::try_from(1 + number / CONNECTIONS_PER_ADDRESS)?);
            let mut client = Self::dial_from(from, server).await?;
            client.handshake(None, SESSION_TIMEOUT_MS).await?;
            clients.push(client);
        }
        Ok(clients)
    }

    /// Connects and opens a new session.
    ///
    /// # Errors
    /// Fails if the server does not grant a session.
    pub async fn open(server: SocketAddr) -> Result<Self> {
        let mut client = Self::dial(server).await?;
        client.handshake(None, SESSION_TIMEOUT_MS).await?;
        Ok(client)
    }

    /// Opens a new session, or resumes the session of `credentials`.
    ///
    /// # Errors
    /// Fails if the server does not grant the session.
    pub async fn handshake(
        &mut self,
        credentials: Option<SessionCredentials>,
        timeout_ms: i32,
    ) -> Result<SessionCredentials> {
        self.send_handshake(credentials, timeout_ms).await?;
        timeout(TIMEOUT, self.read_handshake()).await.context("the handshake timed out")?
    }

    /// Sends a connect request without waiting for the response.
    ///
    /// # Errors
    /// Fails if the connection is closed.
    pub async fn send_handshake(
        &mut self,
        credentials: Option<SessionCredentials>,
        timeout_ms: i32,
    ) -> Result<()> {
        let wanted = SessionCredentials { timeout_ms, ..credentials.unwrap_or_default() };
        self.write(&wanted.request()).await
    }

    async fn read_handshake(&mut self) -> Result<SessionCredentials> {
        let length =
            self.reader.read_u32().await.context("the connection closed during the handshake")?;
        ensure!(
            length < 1 << 10,
            "the connect response has an implausible length of {length} bytes"
        );
        let mut frame = vec![0; length as usize];
        self.reader.read_exact(&mut frame).await?;
        let granted = SessionCredentials::decode(&frame)?;
        ensure!(granted.timeout_ms > 0, "the session has expired");
        Ok(granted)
    }

    /// Sends raw bytes.
    ///
    /// # Errors
    /// Fails if the connection is closed.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.writer.write_all(bytes).await?;
        Ok(self.writer.flush().await?)
    }

    /// Reads until the server closes the connection.
    ///
    /// # Errors
    /// Fails if the connection is reset.
    pub async fn read_to_end(&mut self) -> Result<Vec<u8>> {
        let mut all = Vec::new();
        self.reader.read_to_end(&mut all).await?;
        Ok(all)
    }

    /// Discards all input as fast as possible until the connection closes or fails.
    pub async fn drain(mut self) {
        let _ = copy_buf(&mut self.reader, &mut sink()).await;
    }

    /// Sends a four-letter word on a new connection and returns the length of the response.
    ///
    /// # Errors
    /// Fails if the connection fails or times out.
    pub async fn four_letter_word(server: SocketAddr, word: &[u8; 4]) -> Result<usize> {
        let mut client = Self::dial(server).await?;
        client.write(word).await?;
        Ok(timeout(TIMEOUT, client.read_to_end()).await??.len())
    }

    /// Sends a request without waiting for the response.
    ///
    /// # Errors
    /// Fails if the connection is closed.
    pub async fn send(&mut self, request: &Request) -> Result<()> {
        self.send_all(std::slice::from_ref(request)).await
    }

    /// Sends several requests without waiting for the responses.
    ///
    /// # Errors
    /// Fails if the connection is closed.
    pub async fn send_all(&mut self, requests: &[Request]) -> Result<()> {
        for (xid, request) in (1..).zip(requests) {
            write_request(&mut self.writer, xid, request).await?;
        }
        Ok(self.writer.flush().await?)
    }

    /// Waits for the next frame or the end of the connection. The frame's body is discarded.
    pub async fn receive(&mut self) -> Received {
        receive(&mut self.reader).await.unwrap_or(Received::Closed)
    }

    /// Sends a request and waits for its response, skipping watch events.
    ///
    /// # Errors
    /// Fails if the request cannot be sent or times out.
    pub async fn call(&mut self, request: &Request) -> Result<Received> {
        self.send(request).await?;
        let response = async {
            loop {
                match self.receive().await {
                    Received::Event => {}
                    received => break received,
                }
            }
        };
        timeout(TIMEOUT, response).await.with_context(|| format!("{} timed out", request.0))
    }

    /// Sends a request and checks that it succeeds.
    ///
    /// # Errors
    /// Fails if the request fails or times out.
    pub async fn call_ok(&mut self, request: &Request) -> Result<()> {
        let received = self.call(request).await?;
        ensure!(received == Received::Response(0), "{} returned {received:?}", request.0);
        Ok(())
    }

    /// Creates a znode with an open ACL, unless it already exists.
    ///
    /// # Errors
    /// Fails on any error other than `NodeExists`.
    pub async fn create(&mut self, path: &str, data: &[u8], mode: CreateMode) -> Result<()> {
        let exists = Received::Response(ErrorCode::NodeExists.code());
        let received = self.call(&create(path, data, mode)).await?;
        ensure!(
            received == Received::Response(0) || received == exists,
            "create returned {received:?}"
        );
        Ok(())
    }

    /// Creates the children `0` to `count - 1` of `parent`, batched into multis.
    ///
    /// # Errors
    /// Fails if a multi is rejected or times out.
    pub async fn create_many(&mut self, parent: &str, count: u32, mode: CreateMode) -> Result<()> {
        let batch = BATCH.min(MEGABYTE / 2 / parent.len());
        for first in (0..count).step_by(batch) {
            let numbers = (first..count).take(batch);
            let paths: Vec<_> = numbers.map(|number| format!("{parent}/{number}")).collect();
            let creates = paths.iter().map(|path| MultiOp::Create(open_create(path, b"", mode)));
            let batch = MultiRequest { ops: creates.collect() };
            self.call_ok(&request(OpCode::Multi, &batch)).await?;
        }
        Ok(())
    }

    /// Sends all `requests` as fast as the server accepts them, and counts the responses
    /// concurrently.
    pub async fn pipeline(&mut self, requests: &[Request]) -> Tally {
        let Self { reader, writer } = self;
        let sending = async {
            for (xid, request) in (1..).zip(requests) {
                if write_request(writer, xid, request).await.is_err() {
                    break;
                }
            }
            // The receiving side reports a closed connection.
            let _ = writer.flush().await;
            std::future::pending::<Infallible>().await
        };
        let mut responses = Tally::default();
        let mut waiting = requests.len();
        let receiving = async {
            while waiting > 0 {
                // The timeout restarts with every frame.
                let received = tokio::select! {
                    received = receive(reader) => received.unwrap_or(Received::Closed),
                    () = sleep(TIMEOUT) => break,
                };
                responses.record(received);
                match received {
                    Received::Response(_) => waiting -= 1,
                    Received::Event => {}
                    Received::Closed => break,
                }
            }
        };
        tokio::select! {
            () = receiving => {}
            never = sending => match never {},
        }
        responses.count_many("unanswered", waiting as u64);
        responses
    }
}

/// Returns an encoded create request with an open ACL.
#[must_use]
pub fn create(path: &str, data: &[u8], mode: CreateMode) -> Request {
    request(OpCode::Create, &open_create(path, data, mode))
}

/// Returns a create record with an open ACL.
#[must_use]
pub fn open_create<'a>(path: &'a str, data: &'a [u8], mode: CreateMode) -> CreateRequest<'a> {
    let acl = Some(vec![GivenAcl::OPEN]);
    CreateRequest { path: path.into(), data: Some(data), acl, flags: mode.code() }
}

/// Pipelines the same requests on all connections concurrently.
///
/// # Errors
/// Fails if a task panics or is cancelled.
pub async fn pipeline_all(clients: Vec<AbusiveClient>, requests: Vec<Request>) -> Result<Tally> {
    let requests = Arc::new(requests);
    let mut tasks = JoinSet::new();
    for mut client in clients {
        let requests = Arc::clone(&requests);
        tasks.spawn(async move { client.pipeline(&requests).await });
    }
    let mut responses = Tally::default();
    while let Some(received) = tasks.join_next().await {
        responses.add(&received?);
    }
    Ok(responses)
}

async fn write_request(
    writer: &mut BufWriter<OwnedWriteHalf>,
    xid: i32,
    (op, body): &Request,
) -> Result<()> {
    let mut header = BytesMut::new();
    RequestHeader { xid, op: op.code() }.encode(&mut header);
    writer.write_u32(u32::try_from(header.len() + body.len())?).await?;
    writer.write_all(&header).await?;
    Ok(writer.write_all(body).await?)
}

/// Returns the next response or event. This client sends no pings, so it skips the ping responses
/// with which a server shows that it is holding the connection back.
async fn receive(reader: &mut BufReader<OwnedReadHalf>) -> Result<Received> {
    loop {
        let header = receive_header(reader).await?;
        match header.xid {
            xid::PING => {}
            xid::NOTIFICATION => return Ok(Received::Event),
            _ => return Ok(Received::Response(header.err)),
        }
    }
}

async fn receive_header(reader: &mut BufReader<OwnedReadHalf>) -> Result<ReplyHeader> {
    let length = reader.read_u32().await? as usize;
    let mut header = [0; HEADER_BYTES];
    reader.read_exact(&mut header).await?;
    let rest =
        length.checked_sub(HEADER_BYTES).context("the frame is shorter than a reply header")?;
    let read = copy(&mut reader.take(rest as u64), &mut sink()).await?;
    ensure!(read == rest as u64, "the frame is truncated");
    Ok(ReplyHeader::decode_all(&header)?)
}
