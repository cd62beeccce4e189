//! A blocking client for setup, verification and cleanup.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::{Bytes, BytesMut};
use jute::codec::{Decode, Encode, Reader, Trailing};
use jute::request::{ConnectRequest, RequestHeader, xid};
use jute::response::{ConnectResponse, ReplyHeader};
use jute::{ErrorCode, OpCode, frame};

/// The maximum reply size, in bytes. No server sends larger replies.
pub const REPLY_LIMIT: usize = 64 << 20;

/// The connect, read and write timeout.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout of a handshake with a server that is starting. Apache ZooKeeper neither answers nor
/// closes a connection that it accepts just before it loads its data.
const STARTING_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of requests in flight in [`PlainClient::call_all`].
const WINDOW: usize = 256;

/// A session on one connection.
#[derive(Debug)]
pub struct PlainClient<S = TcpStream> {
    socket: S,
    received: BytesMut,
    next_xid: i32,
    session: SessionState,
}

/// What a client needs to resume its session on another connection.
#[derive(Clone, Debug)]
pub struct SessionState {
    id: i64,
    password: Vec<u8>,
    last_zxid: i64,
    timeout_ms: i32,
}

impl SessionState {
    /// Returns the state that asks for a new session.
    fn new(timeout_ms: i32) -> Self {
        Self { id: 0, password: vec![0; 16], last_zxid: 0, timeout_ms }
    }
}

/// The error code and body of a reply.
#[derive(Clone, Debug)]
pub struct Response {
    /// The error code, which is 0 on success.
    pub err: i32,
    /// The encoded record. It is empty after an error.
    pub body: Bytes,
}

impl Response {
    /// Returns the body on success. Otherwise returns an error that names the request `what` and
    /// the error code.
    pub fn expect_ok(self, what: impl FnOnce() -> String) -> Result<Bytes> {
        ensure!(self.err == 0, "{}: {}", what(), error_name(self.err));
        Ok(self.body)
    }
}

/// A record that is already encoded.
struct Encoded(Bytes);

impl Encode for Encoded {
    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(&self.0);
    }
}

/// Returns the name of an error code, or its number if the code is unknown.
#[must_use]
pub fn error_name(err: i32) -> String {
    match ErrorCode::from_code(err) {
        Some(code) => code.name().to_owned(),
        None => format!("error {err}"),
    }
}

/// Opens a blocking socket to `address`.
pub(crate) fn open_socket(address: SocketAddr) -> Result<TcpStream> {
    let socket = TcpStream::connect_timeout(&address, TIMEOUT)
        .with_context(|| format!("failed to connect to {address}"))?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.set_write_timeout(Some(TIMEOUT))?;
    Ok(socket)
}

impl PlainClient {
    /// Opens a new session at `address`, and requests a session timeout of `timeout_ms`.
    pub fn connect(address: SocketAddr, timeout_ms: i32) -> Result<Self> {
        Self::over(open_socket(address)?, address, timeout_ms)
    }

    /// Like [`connect`](Self::connect), but gives up early, because the server may be starting.
    pub fn connect_if_serving(address: SocketAddr, timeout_ms: i32) -> Result<Self> {
        let socket = open_socket(address)?;
        socket.set_read_timeout(Some(STARTING_TIMEOUT))?;
        let client = Self::over(socket, address, timeout_ms)?;
        client.socket.set_read_timeout(Some(TIMEOUT))?;
        Ok(client)
    }

    /// Resumes `session` at `address`.
    pub fn resume(address: SocketAddr, session: SessionState) -> Result<Self> {
        Self::open(open_socket(address)?, address, session)
    }
}

impl AsFd for PlainClient {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl<S: Read + Write> PlainClient<S> {
    /// Opens a new session over `socket`, which is connected to `address`.
    pub(crate) fn over(socket: S, address: SocketAddr, timeout_ms: i32) -> Result<Self> {
        Self::open(socket, address, SessionState::new(timeout_ms))
    }

    fn open(socket: S, address: SocketAddr, session: SessionState) -> Result<Self> {
        let mut client = Self { socket, received: BytesMut::new(), next_xid: 1, session };
        client.handshake().with_context(|| format!("failed to open a session at {address}"))?;
        Ok(client)
    }

    fn handshake(&mut self) -> Result<()> {
        let mut out = BytesMut::new();
        frame::write(&mut out, |out| {
            ConnectRequest {
                protocol_version: 0,
                last_zxid_seen: self.session.last_zxid,
                timeout_ms: self.session.timeout_ms,
                session_id: self.session.id,
                password: Some(&self.session.password),
                read_only: Trailing(Some(false)),
            }
            .encode(out);
        });
        self.socket.write_all(&out)?;
        let reply = self.receive_frame()?;
        let granted = ConnectResponse::decode_all(&reply)?;
        ensure!(granted.timeout_ms > 0, "the server refused the session");
        self.session.id = granted.session_id;
        self.session.password = granted.password.unwrap_or_default().to_vec();
        self.session.timeout_ms = granted.timeout_ms;
        Ok(())
    }

    /// Returns the state for [`PlainClient::resume`].
    #[must_use]
    pub fn session(&self) -> &SessionState {
        &self.session
    }

    /// Returns the next xid and the granted session timeout in ms. No request is in flight.
    #[must_use]
    pub fn into_parts(self) -> (i32, i32) {
        (self.next_xid, self.session.timeout_ms)
    }

    /// Sends one request and waits for its response.
    pub fn call(&mut self, op: OpCode, body: &impl Encode) -> Result<Response> {
        let xid = self.send(op, body)?;
        self.receive(xid)
    }

    /// Sends one request, and returns the xid to [`receive`](Self::receive).
    pub fn send(&mut self, op: OpCode, body: &impl Encode) -> Result<i32> {
        let mut out = BytesMut::new();
        let xid = self.append(&mut out, op, body);
        self.socket.write_all(&out)?;
        Ok(xid)
    }

    /// Waits for a watch event. No request may be in flight.
    pub fn receive_event(&mut self) -> Result<()> {
        self.receive(xid::NOTIFICATION).map(drop)
    }

    /// Pipelines one request for each encoded record in `bodies`. Calls `on_response` in order,
    /// with the index of each request and its response.
    pub fn call_all(
        &mut self,
        op: OpCode,
        bodies: impl IntoIterator<Item = Bytes>,
        mut on_response: impl FnMut(usize, Response) -> Result<()>,
    ) -> Result<()> {
        let mut bodies = bodies.into_iter().peekable();
        let mut index = 0;
        while bodies.peek().is_some() {
            let mut out = BytesMut::new();
            let xids: Vec<_> = bodies
                .by_ref()
                .take(WINDOW)
                .map(|body| self.append(&mut out, op, &Encoded(body)))
                .collect();
            self.socket.write_all(&out)?;
            for xid in xids {
                on_response(index, self.receive(xid)?)?;
                index += 1;
            }
        }
        Ok(())
    }

    /// Closes the session.
    pub fn close(mut self) -> Result<()> {
        let mut out = BytesMut::new();
        let xid = self.append(&mut out, OpCode::CloseSession, &Encoded(Bytes::new()));
        self.socket.write_all(&out)?;
        self.receive(xid)?;
        Ok(())
    }

    fn append(&mut self, out: &mut BytesMut, op: OpCode, body: &impl Encode) -> i32 {
        let xid = self.next_xid;
        self.next_xid += 1;
        frame::write(out, |out| {
            RequestHeader { xid, op: op.code() }.encode(out);
            body.encode(out);
        });
        xid
    }

    /// Waits for the next reply, which must be the one for `xid`.
    pub fn receive(&mut self, xid: i32) -> Result<Response> {
        let reply = self.receive_frame()?;
        let mut reader = Reader::new(&reply);
        let header = ReplyHeader::decode(&mut reader)?;
        ensure!(header.xid == xid, "received a reply for xid {}, expected {xid}", header.xid);
        self.session.last_zxid = self.session.last_zxid.max(header.zxid);
        Ok(Response { err: header.err, body: reply.slice(reader.offset()..) })
    }

    fn receive_frame(&mut self) -> Result<Bytes> {
        loop {
            if let Some(frame) = frame::take(&mut self.received, REPLY_LIMIT)? {
                return Ok(frame);
            }
            let mut chunk = [0; 64 << 10];
            match self.socket.read(&mut chunk)? {
                0 => bail!("the server closed the connection"),
                size => self.received.extend_from_slice(&chunk[..size]),
            }
        }
    }
}
