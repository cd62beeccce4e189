//! A blocking client that never reconnects or pings, so that its user sees each frame and each
//! closed connection. It also sends input that a client library would never send.

#![allow(clippy::missing_errors_doc, reason = "every function fails if its connection does")]

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::{Bytes, BytesMut};
use jute::codec::{Decode, Encode, Reader, Trailing};
use jute::request::{ConnectRequest, xid};
use jute::response::{ConnectResponse, ReplyHeader};
use jute::{ErrorCode, OpCode, frame};

use crate::frames::push_request;
use crate::wait::TIMEOUT;

/// The maximum reply size, in bytes. No server sends larger replies.
pub const REPLY_LIMIT: usize = 64 << 20;

/// The default timeout for connecting, reading and writing.
pub const SOCKET_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout of a handshake with a server that is starting. Apache ZooKeeper neither answers nor
/// closes a connection that it accepts just before it loads its data.
const STARTING_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of requests in flight in [`RawClient::call_all`].
const WINDOW: usize = 256;

/// One connection to a server.
#[derive(Debug)]
pub struct RawClient<S = TcpStream> {
    socket: S,
    received: BytesMut,
    next_xid: i32,
    session: SessionState,
}

/// What a client asks for in a handshake, or what the server grants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionState {
    /// The session id, or 0 for a new session.
    pub id: i64,
    /// The password of the session.
    pub password: [u8; 16],
    /// The latest zxid that the client has seen.
    pub last_zxid: i64,
    /// The session timeout. A server grants 0 if the session has expired.
    pub timeout_ms: i32,
    /// Whether the client accepts a read-only server, or whether the server is one.
    pub read_only: bool,
}

impl SessionState {
    /// Returns the state that asks for a new session.
    #[must_use]
    pub fn new(timeout_ms: i32) -> Self {
        Self { timeout_ms, ..Self::default() }
    }

    /// Returns the frame of the connect request.
    #[must_use]
    pub fn request(&self) -> BytesMut {
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.last_zxid,
            timeout_ms: self.timeout_ms,
            session_id: self.id,
            password: Some(&self.password),
            read_only: Trailing(Some(self.read_only)),
        };
        let mut out = BytesMut::new();
        frame::write(&mut out, |out| request.encode(out));
        out
    }

    /// Decodes a connect response without its length prefix.
    pub fn decode(response: &[u8]) -> Result<Self> {
        let response = ConnectResponse::decode_all(response)?;
        Ok(Self {
            id: response.session_id,
            password: response.password.context("the response has no password")?.try_into()?,
            last_zxid: 0,
            timeout_ms: response.timeout_ms,
            read_only: response.read_only.0 == Some(true),
        })
    }
}

/// A response or a watch event.
#[derive(Clone, Debug)]
pub struct Response {
    /// The xid of the request, or the reserved xid of an event or a ping.
    pub xid: i32,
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
#[derive(Debug)]
pub struct Encoded<B>(pub B);

impl<B: AsRef<[u8]>> Encode for Encoded<B> {
    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(self.0.as_ref());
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

/// Opens a blocking socket, with `timeout` for connecting, reading and writing.
pub fn open_socket(address: SocketAddr, timeout: Duration) -> Result<TcpStream> {
    let socket = TcpStream::connect_timeout(&address, timeout)
        .with_context(|| format!("failed to connect to {address}"))?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.set_write_timeout(Some(timeout))?;
    Ok(socket)
}

/// Sends a four-letter word or an HTTP request on a new connection, and returns the whole response.
pub fn exchange(address: SocketAddr, request: &str, timeout: Duration) -> Result<String> {
    let mut socket = open_socket(address, timeout)?;
    socket.write_all(request.as_bytes())?;
    Ok(io::read_to_string(socket)?)
}

/// Sends a request such as `GET /status`, and returns the head and the body of the response.
/// HTTP/1.0 keeps it from being chunked.
pub fn http(to: SocketAddr, line: &str, headers: &str, body: &[u8]) -> Result<(String, Vec<u8>)> {
    http_within(TIMEOUT, to, line, headers, body)
}

/// Like [`http`], with `timeout` for connecting, reading and writing.
pub fn http_within(
    timeout: Duration,
    to: SocketAddr,
    line: &str,
    headers: &str,
    body: &[u8],
) -> Result<(String, Vec<u8>)> {
    let mut socket = open_socket(to, timeout)?;
    let head = format!("{line} HTTP/1.0\r\n{headers}Content-Length: {}\r\n\r\n", body.len());
    socket.write_all(&[head.as_bytes(), body].concat())?;
    let mut response = Vec::new();
    socket.read_to_end(&mut response)?;
    let end = response.windows(4).position(|it| it == b"\r\n\r\n").context("no response")?;
    Ok((String::from_utf8(response[..end].to_vec())?, response.split_off(end + 4)))
}

/// Like [`http`], but returns the whole response as text.
pub fn http_text(to: SocketAddr, line: &str, headers: &str, body: &str) -> Result<String> {
    let (head, body) = http(to, line, headers, body.as_bytes())?;
    Ok(format!("{head}\r\n\r\n{}", String::from_utf8_lossy(&body)))
}

/// Sends a GET request for `path`, and returns the whole response as text.
pub fn http_get(to: SocketAddr, path: &str) -> Result<String> {
    http_text(to, &format!("GET {path}"), "", "")
}

impl RawClient {
    /// Connects without sending anything.
    pub fn dial(address: SocketAddr, timeout: Duration) -> Result<Self> {
        open_socket(address, timeout).map(Self::new)
    }

    /// Opens a new session at `address`, and requests a session timeout of `timeout_ms`.
    pub fn connect(address: SocketAddr, timeout_ms: i32) -> Result<Self> {
        Self::over(open_socket(address, SOCKET_TIMEOUT)?, address, timeout_ms)
    }

    /// Like [`connect`](Self::connect), but gives up early, because the server may be starting.
    pub fn connect_if_serving(address: SocketAddr, timeout_ms: i32) -> Result<Self> {
        let socket = open_socket(address, SOCKET_TIMEOUT)?;
        socket.set_read_timeout(Some(STARTING_TIMEOUT))?;
        let client = Self::over(socket, address, timeout_ms)?;
        client.socket.set_read_timeout(Some(SOCKET_TIMEOUT))?;
        Ok(client)
    }

    /// Resumes `session` at `address`.
    pub fn resume(address: SocketAddr, session: &SessionState) -> Result<Self> {
        Self::open(open_socket(address, SOCKET_TIMEOUT)?, address, session)
    }

    /// Closes the connection and waits until the server has noticed. Returns the number of frames
    /// that arrived before that.
    pub fn disconnect(self) -> Result<usize> {
        self.socket.shutdown(Shutdown::Write)?;
        self.wait_until_closed()
    }
}

impl AsFd for RawClient {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl<S: Read + Write> RawClient<S> {
    /// Wraps a connected socket without sending anything.
    pub fn new(socket: S) -> Self {
        Self { socket, received: BytesMut::new(), next_xid: 1, session: SessionState::default() }
    }

    /// Opens a new session over `socket`, which is connected to `address`.
    pub fn over(socket: S, address: SocketAddr, timeout_ms: i32) -> Result<Self> {
        Self::open(socket, address, &SessionState::new(timeout_ms))
    }

    fn open(socket: S, address: SocketAddr, wanted: &SessionState) -> Result<Self> {
        let mut client = Self::new(socket);
        let failed = || format!("failed to open a session at {address}");
        let granted = client.handshake(wanted).with_context(failed)?;
        ensure!(granted.is_some_and(|it| it.timeout_ms > 0), "{}: it was refused", failed());
        Ok(client)
    }

    /// Asks for a session. Returns the server's answer, or `None` if it closes the connection.
    pub fn handshake(&mut self, wanted: &SessionState) -> Result<Option<SessionState>> {
        self.send_bytes(&wanted.request());
        let Some(response) = self.receive_frame()? else { return Ok(None) };
        let granted = SessionState::decode(&response)?;
        self.session = SessionState { last_zxid: wanted.last_zxid, ..granted };
        Ok(Some(granted))
    }

    /// Sends any bytes. A write error is ignored, because the next read reports it.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        let _ = self.socket.write_all(bytes);
    }

    /// Sends each of `bodies` with a length prefix, in one write.
    pub fn send_frames(&mut self, bodies: &[impl AsRef<[u8]>]) {
        let mut out = BytesMut::new();
        for body in bodies {
            frame::write(&mut out, |out| out.extend_from_slice(body.as_ref()));
        }
        self.send_bytes(&out);
    }

    /// Returns the state for [`RawClient::resume`].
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
        self.call(OpCode::CloseSession, &Encoded([])).map(drop)
    }

    fn append(&mut self, out: &mut BytesMut, op: OpCode, body: &impl Encode) -> i32 {
        push_request(self.next_xid, op, body, out);
        self.next_xid += 1;
        self.next_xid - 1
    }

    /// Waits for the next reply, which must be the one for `xid`.
    pub fn receive(&mut self, xid: i32) -> Result<Response> {
        let reply = self.receive_reply()?.context("the server closed the connection")?;
        ensure!(reply.xid == xid, "received a reply for xid {}, expected {xid}", reply.xid);
        Ok(reply)
    }

    /// Returns the next response or event, or `None` if the server has closed the connection.
    pub fn receive_reply(&mut self) -> Result<Option<Response>> {
        let Some(reply) = self.receive_frame()? else { return Ok(None) };
        let mut reader = Reader::new(&reply);
        let ReplyHeader { xid, zxid, err } = ReplyHeader::decode(&mut reader)?;
        self.session.last_zxid = self.session.last_zxid.max(zxid);
        Ok(Some(Response { xid, err, body: reply.slice(reader.offset()..) }))
    }

    /// Returns the next frame without its length prefix, or `None` if the server has closed or
    /// reset the connection between frames.
    pub fn receive_frame(&mut self) -> io::Result<Option<Bytes>> {
        loop {
            let frame = frame::take(&mut self.received, REPLY_LIMIT).map_err(io::Error::other)?;
            if frame.is_some() {
                return Ok(frame);
            }
            let mut chunk = [0; 64 << 10];
            match self.socket.read(&mut chunk) {
                Ok(size @ 1..) => self.received.extend_from_slice(&chunk[..size]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() != ErrorKind::ConnectionReset => return Err(error),
                _ if self.received.is_empty() => return Ok(None),
                _ => return Err(io::Error::other("the server sent part of a frame")),
            }
        }
    }

    /// Waits until the server closes the connection. Returns the number of frames before that.
    pub fn wait_until_closed(mut self) -> Result<usize> {
        let mut frames = 0;
        while self.receive_frame()?.is_some() {
            frames += 1;
        }
        Ok(frames)
    }
}
