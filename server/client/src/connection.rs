//! The connection task of a client. It holds one connection at a time, matches responses to
//! requests, sends pings, and reconnects when the connection breaks.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use jute::event::WatcherEvent;
use jute::frame;
use jute::request::{ConnectRequest, RequestHeader, SaslToken, xid};
use jute::response::{ConnectResponse, ReplyHeader};
use jute::{Decode, Encode, ErrorCode, OpCode, Reader, Trailing};
use sasl::{DigestClient, Login, Service};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::call::{Call, Reply, Shared, State};
use crate::config::Session;
use crate::error::Error;
use crate::event::Event;
use crate::options::Options;
use crate::probe::{Probe, find_alternative};
use crate::transport::{self, Socket};
use crate::watches::{Change, Kind, Watches};

/// The largest response frame that is accepted by default: 4 MiB, as in the Java client.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The input buffer has room for this many responses of the usual size, if they are outstanding.
const RESPONSES_PER_READ: usize = 256;
const USUAL_RESPONSE_BYTES: usize = 128;

/// The pause between two connection attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The number of connection attempts that fit in one session timeout.
///
/// A third of the timeout remains when the client detects an unresponsive server. That allows two
/// attempts, which matters because one host name may resolve to several servers, some of which are
/// down.
const DIALS_PER_TIMEOUT: u32 = 6;

/// With [`Options::leave_hung_servers`], the time between pings.
const QUICK_PING: Duration = Duration::from_secs(1);

/// With [`Options::leave_hung_servers`], the silence after which the servers are probed. Leaving
/// costs nothing during a handshake, but leaves the result of a write unknown.
const HANDSHAKE_PATIENCE: Duration = Duration::from_millis(500);
const READ_PATIENCE: Duration = Duration::from_secs(2);
const WRITE_PATIENCE: Duration = Duration::from_secs(5);

/// The state of the connection task that persists across connections.
pub(crate) struct Task {
    pub(crate) servers: Vec<String>,
    /// The requested timeout until the first handshake, and the granted timeout afterwards.
    pub(crate) session_timeout: Duration,
    pub(crate) session: Option<Session>,
    pub(crate) options: Options,
    pub(crate) calls: mpsc::UnboundedReceiver<Call>,
    pub(crate) events: mpsc::UnboundedSender<Event>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) watches: Watches,
    /// The auth packets that a server has accepted. They are resent on every new connection.
    pub(crate) auth: Vec<Bytes>,
    /// How often the task has left a server that seemed hung.
    pub(crate) servers_left: u32,
}

/// The reason why a connection ended.
enum Disconnect {
    /// The connection failed with this message. The task reconnects.
    Broken(String),
    /// One side refused the TLS handshake with this message. The task tries the next server.
    Refused(String),
    /// The session has expired or was closed.
    SessionEnded(Error),
    /// All client handles have been dropped.
    Abandoned,
}

impl From<io::Error> for Disconnect {
    fn from(error: io::Error) -> Self {
        Self::Broken(error.to_string())
    }
}

impl Disconnect {
    /// Describes an error that ended a handshake. With TLS 1.3, the server's refusal of a client
    /// certificate arrives in place of the first response.
    fn during_handshake(error: io::Error) -> Self {
        match transport::is_tls_error(&error) {
            true => Self::Refused(format!("TLS handshake failed: {}", transport::describe(&error))),
            false if error.kind() == io::ErrorKind::UnexpectedEof => {
                Self::Broken("the server closed the connection during the handshake".into())
            }
            false => error.into(),
        }
    }
}

/// The state of one connection after its handshake.
struct Connection {
    input: BytesMut,
    output: BytesMut,
    next_xid: i32,
    /// The outstanding requests with their xids, oldest first.
    sent: VecDeque<(i32, Call)>,
    /// The outstanding auth requests. They are kept apart because they all use the same xid.
    sent_auth: VecDeque<Call>,
    /// The number of outstanding responses to auth packets that were resent on reconnect.
    resent_auth: usize,
    /// The number of requests in `sent` that cannot be repeated.
    writes: usize,
}

impl Task {
    /// Runs until the session ends or all client handles are dropped.
    pub(crate) async fn run(mut self) {
        let (started, mut refusals) = (Instant::now(), 0);
        for attempt in 0.. {
            let server = self.servers[attempt % self.servers.len()].clone();
            let end = match self.dial(&server).await {
                Ok((socket, session)) => {
                    self.shared.server.send_replace(server.clone());
                    self.shared.session.send_replace(State::Connected(session));
                    self.emit(Event::Connected { server: server.clone(), session_id: session.id });
                    let end = self.serve(&server, socket).await;
                    self.emit(Event::Disconnected);
                    end
                }
                Err(Disconnect::Refused(reason)) => {
                    refusals += 1;
                    // Retrying cannot help if the first attempt on every server was refused.
                    match refusals == self.servers.len() && refusals == attempt + 1 {
                        true => Disconnect::SessionEnded(Error::NotConnected {
                            servers: self.servers.join(","),
                            waited_ms: started.elapsed().as_millis() as u64,
                            last: format!("{server}: {reason}"),
                        }),
                        false => Disconnect::Refused(reason),
                    }
                }
                Err(end) => end,
            };
            let error = match end {
                Disconnect::Broken(reason) | Disconnect::Refused(reason) => {
                    let reason = format!("{server}: {reason}");
                    self.shared.session.send_replace(State::Connecting(reason));
                    Error::ConnectionLoss
                }
                Disconnect::SessionEnded(error) => {
                    self.shared.session.send_replace(State::Over(error.clone()));
                    if error == Error::SessionExpired {
                        self.emit(Event::Expired);
                    }
                    self.calls.close();
                    error
                }
                Disconnect::Abandoned => return,
            };
            // Fail the requests that were queued in the meantime. They were never sent, and their
            // callers decide whether to retry.
            while let Ok(call) = self.calls.try_recv() {
                let _ = call.answer.send(Err(error.clone()));
            }
            if error != Error::ConnectionLoss || self.calls.is_closed() {
                return;
            }
            sleep(RETRY_PAUSE).await;
            if self.calls.is_closed() {
                return;
            }
        }
    }

    fn emit(&self, event: Event) {
        // The application may have dropped the event receiver.
        let _ = self.events.send(event);
    }

    /// Connects to `server` and performs the handshake, which resumes the session or creates one.
    async fn dial(&mut self, server: &str) -> std::result::Result<(Socket, Session), Disconnect> {
        let dial_timeout = self.session_timeout / DIALS_PER_TIMEOUT;
        let deadline = Instant::now() + dial_timeout;
        let late = |_| {
            Disconnect::Broken(format!(
                "the connection attempt timed out after {} ms",
                dial_timeout.as_millis()
            ))
        };
        let (patience, probe) = (self.patience(HANDSHAKE_PATIENCE), self.probe(server));
        let is_hung = async {
            sleep(patience.unwrap_or_default()).await;
            find_alternative(&probe).await;
        };
        tokio::select! {
            biased;
            opened = timeout_at(deadline, self.open_session(server)) => opened.map_err(late)?,
            () = is_hung, if patience.is_some() => Err(self.leave()),
        }
    }

    /// Returns the silence after which to look for another server, or `None` to keep waiting.
    ///
    /// Behind a single address, a slow server looks like a hung one. The client then stays for a
    /// write, and waits longer each time.
    fn patience(&self, usual: Duration) -> Option<Duration> {
        match self.servers.len() {
            _ if !self.options.leaves_hung_servers => None,
            1 if usual == WRITE_PATIENCE => None,
            1 => Some(READ_PATIENCE * (1 + self.servers_left)),
            _ => Some(usual),
        }
    }

    fn probe(&self, server: &str) -> Probe {
        let (servers, tls) = (self.servers.clone(), self.options.tls.clone());
        Probe { servers, current: server.to_owned(), tls }
    }

    fn leave(&mut self) -> Disconnect {
        self.servers_left += 1;
        Disconnect::Broken("the server does not respond".into())
    }

    async fn open_session(
        &mut self,
        server: &str,
    ) -> std::result::Result<(Socket, Session), Disconnect> {
        let socket = transport::open(server, self.options.tls.as_ref()).await;
        let mut socket = socket.map_err(Disconnect::during_handshake)?;
        let known = self.session;
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.shared.last_zxid.load(Ordering::Relaxed),
            timeout_ms: i32::try_from(self.session_timeout.as_millis()).unwrap_or(i32::MAX),
            session_id: known.map_or(0, |session| session.id),
            password: known.as_ref().map(|session| &session.password[..]).or(Some(&[0; 16])),
            read_only: Trailing(Some(self.options.allows_read_only)),
        };
        let answer = round_trip(&mut socket, |out| request.encode(out)).await?;
        let response = ConnectResponse::decode_all(&answer)
            .map_err(|error| Disconnect::Broken(error.to_string()))?;
        if response.timeout_ms <= 0 {
            return Err(Disconnect::SessionEnded(Error::SessionExpired));
        }
        let Some(password) = response.password.and_then(|bytes| bytes.try_into().ok()) else {
            return Err(Disconnect::Broken(
                "the server sent a session password that is not 16 bytes long".into(),
            ));
        };
        let session = Session { id: response.session_id, password };
        let is_read_only = response.read_only == Trailing(Some(true));
        self.shared.is_read_only.store(is_read_only, Ordering::Relaxed);
        // No other server can resume a session that a read-only server created.
        if !is_read_only {
            self.session = Some(session);
        }
        self.session_timeout = Duration::from_millis(u64::from(response.timeout_ms.unsigned_abs()));
        if let Some(login) = &self.options.login {
            authenticate(&mut socket, login).await?;
        }
        Ok((socket, session))
    }

    /// Exchanges requests and responses until the connection ends, then fails all outstanding
    /// requests.
    async fn serve(&mut self, server: &str, socket: Socket) -> Disconnect {
        let mut connection = Connection {
            input: BytesMut::new(),
            output: BytesMut::new(),
            next_xid: 1,
            sent: VecDeque::new(),
            sent_auth: VecDeque::new(),
            resent_auth: self.auth.len(),
            writes: 0,
        };
        for packet in &self.auth {
            connection.write(xid::AUTH, OpCode::Auth, packet);
        }
        let zxid = self.shared.last_zxid.load(Ordering::Relaxed);
        for request in self.watches.to_requests(zxid) {
            connection.write(xid::SET_WATCHES, OpCode::SetWatches, &request.to_bytes());
        }
        for request in self.watches.to_persistent_requests(zxid) {
            connection.write(xid::SET_WATCHES, OpCode::SetWatches2, &request.to_bytes());
        }
        let end = match self.exchange(&mut connection, server, socket).await {
            Ok(never) => match never {},
            Err(end) => end,
        };
        let error = match &end {
            Disconnect::SessionEnded(error) => error.clone(),
            _ => Error::ConnectionLoss,
        };
        let sent = connection.sent.into_iter().map(|(_, call)| call);
        for call in sent.chain(connection.sent_auth) {
            let _ = call.answer.send(Err(error.clone()));
        }
        end
    }

    async fn exchange(
        &mut self,
        connection: &mut Connection,
        server: &str,
        socket: Socket,
    ) -> std::result::Result<std::convert::Infallible, Disconnect> {
        let (mut reader, mut writer) = tokio::io::split(socket);
        let mut is_flushed = true;
        let mut ping_after = self.session_timeout / 3;
        if self.options.leaves_hung_servers {
            ping_after = ping_after.min(QUICK_PING);
        }
        let probe = self.probe(server);
        let mut search = None;
        let silence_limit = self.session_timeout * 2 / 3;
        let mut last_received = Instant::now();
        let mut sent = Instant::now();
        loop {
            let usual = if connection.writes > 0 { WRITE_PATIENCE } else { READ_PATIENCE };
            let patience = self.patience(usual);
            let probe_at = last_received + patience.unwrap_or_default();
            let expected = connection.sent.len().min(RESPONSES_PER_READ) * USUAL_RESPONSE_BYTES;
            connection.input.reserve(expected);
            tokio::select! {
                read = reader.read_buf(&mut connection.input) => {
                    if read? == 0 {
                        return Err(Disconnect::Broken("the server closed the connection".into()));
                    }
                    (last_received, search) = (Instant::now(), None);
                    self.receive(connection)?;
                }
                () = async {
                    sleep_until(probe_at).await;
                    search.get_or_insert_with(|| Box::pin(find_alternative(&probe))).await;
                }, if patience.is_some() => return Err(self.leave()),
                () = sleep_until(last_received + silence_limit) => {
                    return Err(Disconnect::Broken("the server sent nothing for two thirds of the session timeout".into()));
                }
                flushed = write_or_flush(&mut writer, &mut connection.output),
                    if connection.output.has_remaining() || !is_flushed => is_flushed = flushed?,
                call = self.calls.recv() => {
                    connection.send(call.ok_or(Disconnect::Abandoned)?);
                    while let Ok(call) = self.calls.try_recv() {
                        connection.send(call);
                    }
                    sent = Instant::now();
                }
                () = sleep_until(sent + ping_after) => {
                    connection.write(xid::PING, OpCode::Ping, &[]);
                    sent = Instant::now();
                }
            }
        }
    }

    /// Handles every complete frame in the input buffer.
    fn receive(&mut self, connection: &mut Connection) -> std::result::Result<(), Disconnect> {
        let broken = |what: String| Disconnect::Broken(format!("protocol error: {what}"));
        let bytes_max = self.options.response_bytes_max.unwrap_or(RESPONSE_BYTES_MAX);
        loop {
            let bytes = match frame::take(&mut connection.input, bytes_max) {
                Ok(Some(bytes)) => bytes,
                Ok(None) => return Ok(()),
                Err(error) => return Err(broken(error.to_string())),
            };
            // Later responses would fill the rest of a large buffer, which the caller may keep.
            if bytes.len() > RESPONSE_BYTES_MAX {
                connection.input = BytesMut::from(&connection.input[..]);
            }
            let mut reader = Reader::new(&bytes);
            let header =
                ReplyHeader::decode(&mut reader).map_err(|error| broken(error.to_string()))?;
            let body = bytes.slice_ref(reader.rest());
            match header.xid {
                xid::PING | xid::SET_WATCHES => self.record_zxid(header.zxid),
                xid::NOTIFICATION => {
                    let event = WatcherEvent::decode_all(&body);
                    self.notify(header.zxid, &event.map_err(|error| broken(error.to_string()))?);
                }
                xid::AUTH if connection.resent_auth > 0 => connection.resent_auth -= 1,
                xid::AUTH => {
                    let call = connection.sent_auth.pop_front();
                    let call = call.ok_or_else(|| {
                        broken(
                            "received an auth response without an outstanding auth request".into(),
                        )
                    })?;
                    if header.err == 0 {
                        self.auth.push(call.body.clone().freeze());
                    }
                    self.complete(header, body, call)?;
                }
                xid => {
                    let (expected, call) = connection.sent.pop_front().ok_or_else(|| {
                        broken(format!(
                            "received a response with xid {xid} without an outstanding request"
                        ))
                    })?;
                    if expected != xid {
                        connection.sent.push_front((expected, call));
                        return Err(broken(format!(
                            "received a response with xid {xid}, expected xid {expected}"
                        )));
                    }
                    connection.writes -= usize::from(!is_repeatable(call.op));
                    self.record_zxid(header.zxid);
                    self.complete(header, body, call)?;
                }
            }
        }
    }

    fn complete(
        &mut self,
        header: ReplyHeader,
        body: Bytes,
        call: Call,
    ) -> std::result::Result<(), Disconnect> {
        let error = Error::from_wire(header.err);
        if let Some((change, path)) = call.watch {
            // `exists` sets a watch even if the znode does not exist.
            match (&error, call.op) {
                (None, _) => self.watches.apply(change, path),
                (Some(Error::Zookeeper(ErrorCode::NoNode)), OpCode::Exists) => {
                    self.watches.apply(Change::Arm(Kind::Exist), path);
                }
                _ => {}
            }
        }
        let answer = error.map_or(Ok(Reply { zxid: header.zxid, body }), Err);
        let closed = call.op == OpCode::CloseSession && answer.is_ok();
        // The caller may have dropped the future.
        let _ = call.answer.send(answer);
        if closed { Err(Disconnect::SessionEnded(Error::Closed)) } else { Ok(()) }
    }

    fn notify(&mut self, zxid: i64, event: &WatcherEvent<'_>) {
        self.watches.fired(event.event, event.path);
        self.emit(Event::Watch { event: event.event, path: event.path.to_owned(), zxid });
    }

    /// Records the zxid of a response. The zxids of watch events must not be recorded: a multi
    /// fires several events with the same zxid, and a reconnect between two of them would skip the
    /// rest.
    fn record_zxid(&self, zxid: i64) {
        self.shared.last_zxid.fetch_max(zxid, Ordering::Relaxed);
    }
}

/// Runs the SASL DIGEST-MD5 exchange of a new connection.
async fn authenticate(socket: &mut Socket, login: &Login) -> std::result::Result<(), Disconnect> {
    let broken = |why: sasl::Failure| Disconnect::Broken(format!("SASL failed: {why}"));
    let mut random = [0; 16];
    tls::ring_provider().secure_random.fill(&mut random).map_err(|_| {
        Disconnect::Broken("SASL failed: the system provides no random bytes".into())
    })?;
    let mut client = DigestClient::new(Service::CLIENT, login, random);
    let challenge = sasl_step(socket, &[]).await?;
    let proof = sasl_step(socket, &client.respond(&challenge).map_err(broken)?).await?;
    client.verify(&proof).map_err(broken)
}

/// Sends a SASL token and returns the server's. A server without SASL answers with a null token.
async fn sasl_step(socket: &mut Socket, token: &[u8]) -> std::result::Result<Vec<u8>, Disconnect> {
    let broken = |error: jute::DecodeError| Disconnect::Broken(format!("protocol error: {error}"));
    let mut frame = round_trip(socket, |out| {
        RequestHeader { xid: 0, op: OpCode::Sasl.code() }.encode(out);
        SaslToken { token: Some(token) }.encode(out);
    })
    .await?;
    // A busy zab-server sends pings on its own to keep the session alive.
    while frame.starts_with(&xid::PING.to_be_bytes()) {
        frame = read_frame(socket).await?;
    }
    let mut reader = Reader::new(&frame);
    if let Some(error) = Error::from_wire(ReplyHeader::decode(&mut reader).map_err(broken)?.err) {
        return Err(Disconnect::SessionEnded(error));
    }
    let token = SaslToken::decode(&mut reader).map_err(broken)?.token.map(<[u8]>::to_vec);
    token.ok_or(Disconnect::SessionEnded(Error::Zookeeper(ErrorCode::AuthFailed)))
}

/// Sends one frame of a handshake, and returns the next frame that arrives.
async fn round_trip(
    socket: &mut Socket,
    encode: impl FnOnce(&mut BytesMut),
) -> std::result::Result<Vec<u8>, Disconnect> {
    let mut output = BytesMut::new();
    frame::write(&mut output, encode);
    let exchange = async {
        socket.write_all(&output).await?;
        socket.flush().await?;
        read_frame(socket).await
    };
    exchange.await.map_err(Disconnect::during_handshake)
}

/// Reads one frame, and none of the bytes that follow it.
async fn read_frame(socket: &mut Socket) -> io::Result<Vec<u8>> {
    let length = socket.read_u32().await? as usize;
    if length > RESPONSE_BYTES_MAX {
        let problem = format!("a response has {length} bytes, the limit is {RESPONSE_BYTES_MAX}");
        return Err(io::Error::other(problem));
    }
    let mut frame = vec![0; length];
    socket.read_exact(&mut frame).await?;
    Ok(frame)
}

/// Writes some of `output`, or flushes what TLS has buffered once `output` is empty. Returns
/// whether it flushed. Cancelling it loses nothing.
async fn write_or_flush(
    writer: &mut (impl AsyncWrite + Unpin),
    output: &mut BytesMut,
) -> io::Result<bool> {
    match output.has_remaining() {
        true => writer.write_buf(output).await.map(|_| false),
        false => writer.flush().await.map(|()| true),
    }
}

/// Whether the caller loses nothing if the request's connection is closed.
const fn is_repeatable(op: OpCode) -> bool {
    matches!(
        op,
        OpCode::Exists
            | OpCode::GetData
            | OpCode::GetAcl
            | OpCode::GetChildren
            | OpCode::GetChildren2
            | OpCode::GetAllChildrenNumber
            | OpCode::WhoAmI
            | OpCode::Sync
            | OpCode::CloseSession
    )
}

impl Connection {
    fn send(&mut self, call: Call) {
        if call.op == OpCode::Auth {
            self.write(xid::AUTH, call.op, &call.body);
            self.sent_auth.push_back(call);
            return;
        }
        let xid = self.next_xid;
        self.next_xid = self.next_xid.checked_add(1).unwrap_or(1);
        self.write(xid, call.op, &call.body);
        self.writes += usize::from(!is_repeatable(call.op));
        self.sent.push_back((xid, call));
    }

    fn write(&mut self, xid: i32, op: OpCode, body: &[u8]) {
        frame::write(&mut self.output, |out| {
            RequestHeader { xid, op: op.code() }.encode(out);
            out.extend_from_slice(body);
        });
    }
}
