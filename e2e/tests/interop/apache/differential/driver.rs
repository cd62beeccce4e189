//! Runs the steps of one sequence against one server, and records everything that it sends.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use e2e::local::server::TIMEOUT;
use jute::codec::Decode as _;
use jute::response::ReplyHeader;
use jute::{OpCode, OpKind, Reader};
use testkit::raw_client::{RawClient, SessionState};

use super::exceptions::{self, Topology};
use super::format::{EVENT_XID, Formatter, Frame};
use super::step::{Action, BASE, CLIENTS, QUOTA_BASE, Request, SUPERUSER, Step, text};

/// The session timeout. It outlasts a sequence, because an expiry would come at a random step.
pub(super) const SESSION_TIMEOUT_MS: i32 = 600_000;

/// The client that prepares, reads and deletes the tree. It is the superuser and takes no step.
const INSPECTOR: usize = CLIENTS;

/// The errors after which a server closes the connection. The client waits for that, because its
/// next request would race with it.
const CLOSING: [&str; 2] = ["Auth AuthFailed", "Check Unimplemented"];

/// What a server sent during one step.
#[derive(Debug, Default)]
pub(super) struct Output {
    /// One line for each frame, handshake and closed connection. Both servers must have the same.
    pub(super) lines: Vec<String>,
    /// The responses and events.
    pub(super) frames: Vec<Frame>,
}

#[derive(Debug, Default)]
struct Client {
    connection: Option<RawClient>,
    session: Option<SessionState>,
    closed_session: Option<SessionState>,
    last_seen_zxid: i64,
    last_xid: i32,
}

/// One sequence on one server.
#[derive(Debug)]
pub(super) struct Driver {
    address: SocketAddr,
    topology: Topology,
    clients: [Client; CLIENTS + 1],
    formatter: Formatter,
    last_zxid: i64,
    steps: usize,
    output: Output,
}

impl Driver {
    /// Creates the znodes that every sequence starts with.
    pub(super) fn start(address: SocketAddr, topology: Topology) -> Result<Self> {
        let mut driver = Self {
            address,
            topology,
            clients: Default::default(),
            formatter: Formatter::new(),
            last_zxid: 0,
            steps: 0,
            output: Output::default(),
        };
        driver.inspect(&Request::auth("digest", SUPERUSER))?;
        for path in [BASE, QUOTA_BASE] {
            driver.inspect(&Request::create(path, ""))?;
        }
        driver.output = Output::default();
        Ok(driver)
    }

    /// Runs one step, and waits for the events that it causes for any client.
    pub(super) fn run(&mut self, step: &Step) -> Result<Output> {
        self.steps += 1;
        self.formatter.begin_step(self.steps, self.last_zxid);
        let client = step.client;
        match &step.action {
            Action::Send(requests) => {
                self.send(client, requests)?;
                if requests.iter().any(|request| request.op.kind() != OpKind::Read) {
                    self.collect_events()?;
                }
            }
            Action::Disconnect => self.disconnect(client)?,
            Action::Move => {
                let old = self.clients[client].connection.take();
                self.connect(client)?;
                let frames = old.map(RawClient::wait_until_closed).transpose()?;
                self.note(client, &format!("the old connection closed after {frames:?} frames"));
            }
            Action::WrongPassword => {
                self.disconnect(client)?;
                if let Some(mut session) = self.clients[client].session {
                    session.password[0] ^= 1;
                    self.try_to_resume(client, &session)?;
                }
            }
            Action::ResumeClosed => {
                if let Some(session) = self.clients[client].closed_session {
                    self.try_to_resume(client, &session)?;
                }
            }
        }
        if exceptions::may_use_extra_zxids(step) {
            self.ignore_new_zxids()?;
        }
        let mut output = std::mem::take(&mut self.output);
        if exceptions::has_unordered_events(step) {
            output.lines.sort();
        }
        Ok(output)
    }

    /// Returns the data, ACL and Stat of every znode. Then closes all sessions and deletes the
    /// znodes, so that the next sequence starts from the same state.
    pub(super) fn finish(mut self) -> Result<Vec<String>> {
        let mut tree = Vec::new();
        for path in self.paths()? {
            let data = self.inspect(&Request::read(OpCode::GetData, &path))?;
            let acl = self.inspect(&Request::new(OpCode::GetAcl, [text(&path)]))?;
            tree.extend([data, acl].map(|frame| format!("{path}: {}", frame.text)));
        }
        let close = Request::new(OpCode::CloseSession, []);
        for client in 0..CLIENTS {
            if self.clients[client].session.is_some() {
                self.send(client, std::slice::from_ref(&close))?;
            }
        }
        for path in self.paths()?.iter().rev() {
            self.inspect(&Request::delete(path))?;
        }
        self.inspect(&close)?;
        Ok(tree)
    }

    /// Returns the paths of all znodes of the sequence. Parents come before their children.
    fn paths(&mut self) -> Result<Vec<String>> {
        let mut paths = Vec::new();
        let mut pending = vec![BASE.to_owned(), QUOTA_BASE.to_owned()];
        while let Some(path) = pending.pop() {
            let mut names = self.inspect(&Request::read(OpCode::GetChildren, &path))?.names;
            names.sort();
            pending.extend(names.iter().map(|name| format!("{path}/{name}")));
            paths.push(path);
        }
        Ok(paths)
    }

    /// Sends a request that must succeed as the superuser.
    fn inspect(&mut self, request: &Request) -> Result<Frame> {
        self.output = Output::default();
        self.send(INSPECTOR, std::slice::from_ref(request))?;
        let frame =
            self.output.frames.pop().with_context(|| format!("no response to {request}"))?;
        ensure!(frame.outcome.ends_with(" ok"), "{request} failed: {}", frame.text);
        Ok(frame)
    }

    fn note(&mut self, client: usize, text: &str) {
        self.output.lines.push(format!("client {client}: {text}"));
    }

    /// Leaves the zxids that no response has shown yet out of the comparison. Returns their number.
    fn ignore_new_zxids(&mut self) -> Result<i64> {
        let before = self.last_zxid;
        self.send(INSPECTOR, &[Request::new(OpCode::Sync, [text("/")])])?;
        self.formatter.ignore_zxids(before, self.last_zxid);
        self.output.lines.pop();
        self.output.frames.pop();
        Ok(self.last_zxid - before)
    }

    fn connect(&mut self, client: usize) -> Result<()> {
        let state = &mut self.clients[client];
        let wanted = state.session.unwrap_or_default();
        let (connection, session) = open(self.address, &wanted, state.last_seen_zxid)?;
        let timeout_ms = session.timeout_ms;
        ensure!(timeout_ms > 0, "the session of client {client} has expired");
        let line = format!("{}, timeout {timeout_ms}", self.formatter.session(session.id, client));
        (state.connection, state.session) = (Some(connection), Some(session));
        self.note(client, &line);
        // A new session is a transaction, which belongs to this step.
        if wanted.id == 0 {
            self.collect_events()?;
        } else if exceptions::resuming_uses_a_zxid(self.topology) {
            let count = self.ignore_new_zxids()?;
            ensure!(count <= 1, "resuming a session has used {count} zxids");
        }
        Ok(())
    }

    fn try_to_resume(&mut self, client: usize, session: &SessionState) -> Result<()> {
        let (connection, granted) = open(self.address, session, 0)?;
        let frames = if granted.timeout_ms == 0 {
            connection.wait_until_closed()
        } else {
            connection.disconnect()
        };
        self.note(client, &format!("{granted:?}, then {} frames", frames?));
        Ok(())
    }

    fn disconnect(&mut self, client: usize) -> Result<()> {
        if let Some(connection) = self.clients[client].connection.take() {
            let frames = connection.disconnect()?;
            self.note(client, &format!("closed after {frames} frames"));
        }
        Ok(())
    }

    fn send(&mut self, client: usize, requests: &[Request]) -> Result<()> {
        // A client restores its watches with the zxid that it saw before it reconnected.
        let last_seen_zxid = self.clients[client].last_seen_zxid;
        if self.clients[client].connection.is_none() {
            self.connect(client)?;
        }
        let xids = self.write(client, requests, last_seen_zxid);
        for (request, xid) in requests.iter().zip(xids) {
            let Some(frame) = self.read_until(client, request.op, xid)? else { break };
            let is_last = request.op == OpCode::CloseSession || CLOSING.contains(&&*frame.outcome);
            self.record(client, frame);
            let state = &mut self.clients[client];
            if request.op == OpCode::CloseSession {
                state.closed_session = state.session.take();
            }
            if is_last {
                let frames = state.connection.take().map(RawClient::wait_until_closed);
                self.note(client, &format!("closed after {:?} frames", frames.transpose()?));
            }
        }
        Ok(())
    }

    /// Sends a read on every connection. Its response follows all events of earlier writes.
    fn collect_events(&mut self) -> Result<()> {
        let read = [Request::read(OpCode::Exists, "/-")];
        let xids: Vec<_> = (0..CLIENTS).map(|client| self.write(client, &read, 0)).collect();
        for (client, xids) in xids.into_iter().enumerate() {
            for xid in xids {
                self.read_until(client, OpCode::Exists, xid)?;
            }
        }
        Ok(())
    }

    /// Sends requests and returns their xids. A client without a connection sends nothing.
    fn write(&mut self, client: usize, requests: &[Request], last_seen_zxid: i64) -> Vec<i32> {
        let state = &mut self.clients[client];
        let Some(connection) = &mut state.connection else { return Vec::new() };
        let (mut xids, mut frames) = (Vec::new(), Vec::new());
        for request in requests {
            state.last_xid += 1;
            let xid = request.xid(state.last_xid);
            let mut frame = [xid.to_be_bytes(), request.op.code().to_be_bytes()].concat();
            request.encode(last_seen_zxid, &mut frame);
            xids.push(xid);
            frames.push(frame);
        }
        connection.send_frames(&frames);
        xids
    }

    /// Records events until the response `xid` arrives. Returns `None` if the connection closes.
    fn read_until(&mut self, client: usize, op: OpCode, xid: i32) -> Result<Option<Frame>> {
        loop {
            let state = &mut self.clients[client];
            let Some(connection) = &mut state.connection else { return Ok(None) };
            let Some(bytes) = connection.receive_frame()? else {
                state.connection = None;
                self.note(client, "the server closed the connection");
                return Ok(None);
            };
            let mut reader = Reader::new(&bytes);
            let header = ReplyHeader::decode(&mut reader)?;
            state.last_seen_zxid = state.last_seen_zxid.max(header.zxid);
            if exceptions::may_use_extra_zxid(header.err) {
                self.formatter.ignore_zxids(self.last_zxid, header.zxid);
            }
            self.last_zxid = self.last_zxid.max(header.zxid);
            let frame = self.formatter.frame(op, &header, reader.rest());
            if header.xid != EVENT_XID {
                ensure!(
                    header.xid == xid,
                    "expected xid {xid}, got {}: {}",
                    header.xid,
                    frame.text
                );
                return Ok(Some(frame));
            }
            self.record(client, frame);
        }
    }

    fn record(&mut self, client: usize, frame: Frame) {
        self.note(client, &frame.text);
        self.output.frames.push(frame);
    }
}

/// Asks for `session` on a new connection. Returns the connection and the server's answer.
fn open(
    address: SocketAddr,
    session: &SessionState,
    last_zxid: i64,
) -> Result<(RawClient, SessionState)> {
    let mut connection = RawClient::dial(address, TIMEOUT)?;
    let wanted = SessionState { last_zxid, timeout_ms: SESSION_TIMEOUT_MS, ..*session };
    let granted = connection.handshake(&wanted)?.context("the server closed a new connection")?;
    Ok((connection, granted))
}
