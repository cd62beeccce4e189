//! A stub server that speaks the protocol with the least work, for measuring the limit of the
//! machine and of the load generator.
//!
//! Reads get a fixed response, so read-back verification fails against it. With a [`Log`], the stub
//! does the least that a durable write needs. It then keeps ZooKeeper's order: a connection with an
//! unsynced write gets no response, not even to a read, until the sync.

mod log;

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::{BufMut, BytesMut};
use jute::codec::{Decode, Encode, Trailing};
use jute::data::Stat;
use jute::request::ConnectRequest;
use jute::response::{ConnectResponse, GetChildren2Response, GetDataResponse, StatResponse};
use jute::{OpCode, frame};
use rustix::buffer::spare_capacity;
use rustix::event::{Timespec, epoll};
use rustix::io::Errno;

pub use self::log::Log;
use crate::cpu;
use crate::load::{self, Target};
use crate::report::Outcome;
use crate::workload::Workload;

/// The interval at which the stub checks its stop flag.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// How long the stub keeps polling after a request. A stub that slept at once would wait for its
/// CPU to wake up more often than a server that has more work to do.
const POLL_TIME: Duration = Duration::from_millis(1);

/// The epoll key of the listener. Connection keys start at 1.
const LISTENER: u64 = 0;

/// The configuration of a stub.
#[derive(Clone, Copy, Debug)]
pub struct Behaviour {
    /// The size of the values in its responses, in bytes.
    pub value_bytes: usize,
    /// `(interval, pause)`: stalls for `pause` after every `interval`, like a garbage collector.
    pub stall: Option<(Duration, Duration)>,
}

/// Serves the connections of `listener` until `stop` is set.
fn serve(
    listener: &TcpListener,
    behaviour: Behaviour,
    log: Option<Log>,
    stop: &AtomicBool,
) -> Result<()> {
    listener.set_nonblocking(true)?;
    let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    let data = epoll::EventData::new_u64(LISTENER);
    epoll::add(&epoll, listener, data, epoll::EventFlags::IN)?;
    let mut stub = Stub {
        epoll,
        connections: BTreeMap::new(),
        next_id: LISTENER,
        responses: Responses::new(behaviour.value_bytes, log),
        unsynced: Vec::new(),
        buffer: vec![0; 256 << 10],
    };
    let mut events = Vec::with_capacity(256);
    let timeout = Timespec::try_from(STOP_CHECK_INTERVAL)
        .context("the interval does not fit into a timespec")?;
    let (mut last_stall, mut last_request) = (Instant::now(), Instant::now());
    while !stop.load(Ordering::Relaxed) {
        let timeout =
            if last_request.elapsed() < POLL_TIME { Timespec::default() } else { timeout };
        match epoll::wait(&stub.epoll, spare_capacity(&mut events), Some(&timeout)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        if let Some((every, length)) = behaviour.stall
            && last_stall.elapsed() >= every
        {
            thread::sleep(length);
            last_stall = Instant::now();
        }
        if events.is_empty() {
            continue;
        }
        for event in events.drain(..) {
            match event.data.u64() {
                LISTENER => stub.accept(listener)?,
                id => stub.serve(id),
            }
        }
        stub.sync()?;
        last_request = Instant::now();
    }
    Ok(())
}

/// A stub on a background thread. Dropping it stops the thread.
#[derive(Debug)]
pub struct Background {
    address: SocketAddr,
    stop: std::sync::Arc<AtomicBool>,
    thread: Option<thread::JoinHandle<Result<()>>>,
}

impl Background {
    /// Starts a stub on a free loopback port. If `cpu` is set, the thread is pinned to it.
    pub fn start(behaviour: Behaviour, log: Option<Log>, cpu: Option<usize>) -> Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        let address = listener.local_addr()?;
        let stop = std::sync::Arc::new(AtomicBool::new(false));
        let stopped = std::sync::Arc::clone(&stop);
        let thread = thread::spawn(move || {
            if let Some(cpu) = cpu {
                crate::cpu::pin_to(cpu)?;
            }
            serve(&listener, behaviour, log, &stopped)
        });
        Ok(Self { address, stop, thread: Some(thread) })
    }

    /// Returns the listen address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // If the stub failed, the load has already reported a lost connection.
            let _ = thread.join();
        }
    }
}

struct Stub {
    epoll: OwnedFd,
    connections: BTreeMap<u64, Connection>,
    next_id: u64,
    responses: Responses,
    /// The connections whose responses wait for the next sync.
    unsynced: Vec<u64>,
    buffer: Vec<u8>,
}

struct Connection {
    socket: TcpStream,
    partial: Vec<u8>,
    out: Vec<u8>,
    in_session: bool,
}

impl Stub {
    fn accept(&mut self, listener: &TcpListener) -> Result<()> {
        loop {
            let socket = match listener.accept() {
                Ok((socket, _)) => socket,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error.into()),
            };
            socket.set_nodelay(true)?;
            self.next_id += 1;
            let data = epoll::EventData::new_u64(self.next_id);
            epoll::add(&self.epoll, &socket, data, epoll::EventFlags::IN)?;
            let connection =
                Connection { socket, partial: Vec::new(), out: Vec::new(), in_session: false };
            self.connections.insert(self.next_id, connection);
        }
    }

    fn serve(&mut self, id: u64) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let writes_before = self.responses.zxid;
        let is_open = connection.read(&mut self.buffer, &mut self.responses).is_some();
        if is_open && self.responses.log.is_some() && self.responses.zxid != writes_before {
            self.unsynced.push(id);
        } else if connection.flush().is_err() || !is_open {
            // Closing the socket also removes it from the epoll set.
            self.connections.remove(&id);
        }
    }

    /// Syncs the writes of this iteration of the event loop, and then sends their responses.
    fn sync(&mut self) -> Result<()> {
        self.responses.log.as_mut().map(Log::sync).transpose()?;
        for id in self.unsynced.drain(..) {
            if self.connections.get_mut(&id).is_some_and(|it| it.flush().is_err()) {
                self.connections.remove(&id);
            }
        }
        Ok(())
    }
}

impl Connection {
    /// Reads once and prepares the responses to all complete requests. Returns `None` if the
    /// connection must be closed.
    fn read(&mut self, buffer: &mut Vec<u8>, responses: &mut Responses) -> Option<()> {
        let carried = self.partial.len();
        if buffer.len() < 2 * carried {
            buffer.resize(2 * carried, 0);
        }
        buffer[..carried].copy_from_slice(&self.partial);
        let size = self.socket.read(&mut buffer[carried..]).ok()?;
        let mut rest = &buffer[..carried + size];
        let mut open = size > 0;
        while let Some(body) = frame::peek(rest, i32::MAX as usize).ok()? {
            rest = &rest[4 + body.len()..];
            if self.in_session {
                open &= responses.respond(&mut self.out, body)?;
            } else {
                accept_handshake(&mut self.out, body)?;
                self.in_session = true;
            }
        }
        self.partial.clear();
        self.partial.extend_from_slice(rest);
        open.then_some(())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        // The socket is blocking, so this waits for a client that does not read.
        self.socket.write_all(&self.out)?;
        self.out.clear();
        Ok(())
    }
}

fn accept_handshake(out: &mut Vec<u8>, body: &[u8]) -> Option<()> {
    let request = ConnectRequest::decode_all(body).ok()?;
    let mut reply = BytesMut::new();
    frame::write(&mut reply, |reply| {
        ConnectResponse {
            protocol_version: 0,
            timeout_ms: request.timeout_ms,
            session_id: 1,
            password: Some(&[0; 16]),
            read_only: Trailing(Some(false)),
        }
        .encode(reply);
    });
    out.extend_from_slice(&reply);
    Some(())
}

/// The pre-encoded replies.
struct Responses {
    zxid: i64,
    log: Option<Log>,
    data: Vec<u8>,
    stat: Vec<u8>,
    children: Vec<u8>,
    empty: Vec<u8>,
}

impl Responses {
    fn new(value_bytes: usize, log: Option<Log>) -> Self {
        let stat = Stat::decode_all(&[0; 68]).expect("68 zero bytes are a valid Stat");
        let value = vec![b'x'; value_bytes];
        let data = Some(&value[..]);
        let children = Vec::new();
        Self {
            zxid: 0,
            log,
            data: reply(&GetDataResponse { data, stat }.to_bytes()),
            stat: reply(&StatResponse { stat }.to_bytes()),
            children: reply(&GetChildren2Response { children, stat }.to_bytes()),
            empty: reply(&[]),
        }
    }

    /// Appends the reply to `request`. Returns whether the session stays open, or `None` if the
    /// request is malformed.
    fn respond(&mut self, out: &mut Vec<u8>, request: &[u8]) -> Option<bool> {
        let (xid, rest) = request.split_first_chunk::<4>()?;
        let (op, body) = rest.split_first_chunk::<4>()?;
        let op = OpCode::from_code(i32::from_be_bytes(*op))?;
        let start = out.len();
        match op {
            OpCode::GetData => out.extend_from_slice(&self.data),
            OpCode::Exists | OpCode::SetData => out.extend_from_slice(&self.stat),
            OpCode::GetChildren2 => out.extend_from_slice(&self.children),
            OpCode::Create | OpCode::Sync => {
                let (length, _) = body.split_first_chunk::<4>()?;
                let path = body.get(..4 + i32::from_be_bytes(*length) as usize)?;
                out.extend_from_slice(&reply(path));
            }
            _ => out.extend_from_slice(&self.empty),
        }
        let frame = &mut out[start..];
        frame[4..8].copy_from_slice(xid);
        if op == OpCode::SetData {
            if let Some(log) = &mut self.log {
                log.set(body)?;
            }
            self.zxid += 1;
            let stat_zxids = [self.zxid.to_be_bytes(), self.zxid.to_be_bytes()].concat();
            frame[20..36].copy_from_slice(&stat_zxids);
        }
        Some(op != OpCode::CloseSession)
    }
}

/// Returns a frame with a zeroed reply header and `record`.
fn reply(record: &[u8]) -> Vec<u8> {
    let mut out = BytesMut::new();
    frame::write(&mut out, |out| {
        out.put_bytes(0, 16);
        out.extend_from_slice(record);
    });
    out.to_vec()
}

/// Runs `workload` against a new stub on the server's CPU of `split`.
pub fn load_stub(workload: &Workload, log: Option<Log>, split: &cpu::Split) -> Result<Outcome> {
    let behaviour = Behaviour { value_bytes: workload.value_bytes, stall: None };
    let stub = Background::start(behaviour, log, Some(split.server_cpu()))?;
    load::run(workload, &Target { servers: vec![stub.address()], ..Target::default() })
}
