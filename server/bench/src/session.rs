//! One non-blocking session of the load: its socket, output buffer and in-flight requests.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jute::multi::MultiHeader;
use jute::request::{RequestHeader, xid};
use jute::{Decode as _, Encode as _, OpCode, Reader, frame};
use testkit::raw_client::{REPLY_LIMIT, RawClient, SOCKET_TIMEOUT, open_socket};
use tls::rustls::{ClientConfig, ClientConnection};

use crate::requests::{self, Request, Requests};
use crate::secure;

/// The requested session timeout, in ms.
const TIMEOUT_MS: i32 = 30_000;

/// The opcode with which ClickHouse turns on Keeper's `PIPELINED_REQUESTS` for its session.
const ENABLE_PIPELINING: i32 = 509;

/// How long to wait for the server when closing a session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A monotonic clock that counts nanoseconds since the load started.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: Instant,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self { start: Instant::now() }
    }

    pub(crate) fn now_ns(self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).expect("a run is shorter than 500 years")
    }
}

/// A request in flight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    pub(crate) request: Request,
    /// The send time. In an open loop, it is the scheduled send time.
    pub(crate) at_ns: u64,
}

/// The fields of a reply that the generator uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reply<'a> {
    pub(crate) xid: i32,
    pub(crate) err: i32,
    /// The bytes after the reply header.
    pub(crate) body: &'a [u8],
}

impl<'a> Reply<'a> {
    /// Parses a reply header, skipping the zxid.
    pub(crate) fn parse(frame: &'a [u8]) -> Result<Self> {
        let (header, body) = frame.split_first_chunk::<16>().with_context(|| {
            format!("a reply of {} bytes is too short for a header", frame.len())
        })?;
        let [x0, x1, x2, x3, .., e0, e1, e2, e3] = *header;
        Ok(Self {
            xid: i32::from_be_bytes([x0, x1, x2, x3]),
            err: i32::from_be_bytes([e0, e1, e2, e3]),
            body,
        })
    }

    /// Returns the `mzxid` of a body that consists of a `Stat`.
    pub(crate) fn modified_zxid(&self) -> Result<i64> {
        let mzxid = self.body.get(8..16).and_then(|field| field.try_into().ok());
        let mzxid = mzxid.context("the setData reply has no Stat")?;
        Ok(i64::from_be_bytes(mzxid))
    }

    /// Returns the reply to the set with which a multi starts. In a failed multi, every result is
    /// an error, and the reply's header may show none.
    pub(crate) fn first_of_multi(self) -> Result<Self> {
        let mut reader = Reader::new(self.body);
        let first = MultiHeader::decode(&mut reader)?;
        ensure!(first.op == OpCode::SetData.code(), "the server refused a multi");
        Ok(Self { body: &self.body[reader.offset()..], ..self })
    }
}

/// The requests in flight, oldest first. A server replies to the requests of a session in order.
#[derive(Debug)]
pub(crate) struct InFlight {
    sent: VecDeque<Sent>,
    next_xid: i32,
}

impl InFlight {
    pub(crate) fn new(next_xid: i32) -> Self {
        Self { sent: VecDeque::new(), next_xid }
    }

    pub(crate) fn len(&self) -> usize {
        self.sent.len()
    }

    /// Returns the xid for the next request.
    pub(crate) fn next_xid(&self) -> i32 {
        self.next_xid
    }

    pub(crate) fn push(&mut self, sent: Sent) {
        self.sent.push_back(sent);
        // Xids below 1 are reserved.
        self.next_xid = self.next_xid.checked_add(1).unwrap_or(1);
    }

    /// Removes and returns the request that a reply belongs to. Returns `None` for pings and watch
    /// events.
    ///
    /// # Errors
    /// Fails if the reply is not for the oldest request in flight.
    pub(crate) fn complete(&mut self, reply_xid: i32) -> Result<Option<Sent>> {
        if matches!(reply_xid, xid::PING | xid::NOTIFICATION) {
            return Ok(None);
        }
        let oldest = self.sent.front().context("received a reply with no request in flight")?;
        let before = i64::from(self.next_xid) - self.sent.len() as i64;
        let expected = if before < 1 { before + i64::from(i32::MAX) } else { before };
        ensure!(
            i64::from(reply_xid) == expected,
            "received a reply for xid {reply_xid}, expected {expected}"
        );
        let oldest = *oldest;
        self.sent.pop_front();
        Ok(Some(oldest))
    }

    pub(crate) fn drain(&mut self) -> impl Iterator<Item = Sent> {
        self.sent.drain(..)
    }
}

/// The state of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    Up,
    /// The connection is up, but its send buffer is full.
    Full,
    Down,
}

/// A session and its connection.
#[derive(Debug)]
pub(crate) struct Session {
    socket: TcpStream,
    tls: Option<Box<ClientConnection>>,
    out: Vec<u8>,
    /// The end of the ciphertext in `out`. Later bytes are not encrypted yet.
    encrypted: usize,
    written: usize,
    /// The start of a reply that has not fully arrived.
    partial: Vec<u8>,
    pub(crate) in_flight: InFlight,
    timeout_ns: u64,
    last_sent_ns: u64,
    pub(crate) link: Link,
}

impl Session {
    /// Opens a session and then makes its socket non-blocking.
    pub(crate) fn connect(address: SocketAddr, tls: Option<&Arc<ClientConfig>>) -> Result<Self> {
        let socket = open_socket(address, SOCKET_TIMEOUT)?;
        let mut stream = tls.map(|tls| secure::wrap(socket.try_clone()?, tls)).transpose()?;
        let (next_xid, timeout_ms) = match &mut stream {
            Some(stream) => RawClient::over(stream, address, TIMEOUT_MS)?.into_parts(),
            None => RawClient::over(&socket, address, TIMEOUT_MS)?.into_parts(),
        };
        socket.set_nonblocking(true)?;
        Ok(Self {
            socket,
            tls: stream.map(|stream| Box::new(stream.conn)),
            out: Vec::new(),
            encrypted: 0,
            written: 0,
            partial: Vec::new(),
            in_flight: InFlight::new(next_xid),
            timeout_ns: u64::try_from(timeout_ms)? * 1_000_000,
            last_sent_ns: 0,
            link: Link::Up,
        })
    }

    /// Asks ClickHouse Keeper to work on several requests of this session at once. No request may
    /// be in flight, and the session must not use TLS.
    pub(crate) fn enable_keeper_pipelining(&self) -> Result<()> {
        let header = RequestHeader { xid: 1, op: ENABLE_PIPELINING };
        self.socket.set_nonblocking(false)?;
        let mut client = RawClient::new(&self.socket);
        client.send_frames(&[header.to_bytes()]);
        client.receive(header.xid)?.expect_ok(|| "enable pipelined requests".to_owned())?;
        Ok(self.socket.set_nonblocking(true)?)
    }

    /// Appends a request to the output buffer.
    pub(crate) fn enqueue(&mut self, requests: &Requests, sent: Sent) {
        requests.append(&mut self.out, self.in_flight.next_xid(), sent.request);
        self.in_flight.push(sent);
    }

    /// Appends a ping if the session has been idle for a third of its timeout. Returns whether it
    /// did.
    pub(crate) fn ping_if_idle(&mut self, now_ns: u64) -> bool {
        let is_idle = now_ns.saturating_sub(self.last_sent_ns) > self.timeout_ns / 3;
        if is_idle {
            self.out.extend_from_slice(&requests::ping());
            self.last_sent_ns = now_ns;
        }
        is_idle
    }

    /// Writes as much of the output buffer as the socket accepts.
    pub(crate) fn flush(&mut self, now_ns: u64) {
        if self.out.is_empty() || self.link == Link::Down {
            return;
        }
        self.last_sent_ns = now_ns;
        match self.encrypt().and_then(|()| self.socket.write(&self.out[self.written..])) {
            Ok(size) => self.written += size,
            Err(error) if is_retryable(&error) => {}
            Err(_) => {
                self.link = Link::Down;
                return;
            }
        }
        if self.written == self.out.len() {
            self.out.clear();
            self.written = 0;
            self.link = Link::Up;
        } else {
            self.link = Link::Full;
            if self.written > self.out.len() / 2 {
                self.out.drain(..self.written);
                self.written = 0;
            }
        }
        self.encrypted = self.out.len();
    }

    fn encrypt(&mut self) -> io::Result<()> {
        match &mut self.tls {
            Some(tls) => secure::encrypt(tls, &mut self.out, self.encrypted),
            None => Ok(()),
        }
    }

    /// Reads from the socket once. Calls `on_reply` with the time of the read for each reply to a
    /// request. `buffer` is scratch space.
    pub(crate) fn receive(
        &mut self,
        buffer: &mut Vec<u8>,
        clock: Clock,
        mut on_reply: impl FnMut(u64, Sent, Reply<'_>) -> Result<()>,
    ) -> Result<()> {
        let read = match &mut self.tls {
            Some(tls) => secure::read(tls, &self.socket, buffer),
            None => self.socket.read(buffer),
        };
        let size = match read {
            Ok(0) => {
                self.link = Link::Down;
                return Ok(());
            }
            Ok(size) => size,
            Err(error) if is_retryable(&error) => return Ok(()),
            Err(_) => {
                self.link = Link::Down;
                return Ok(());
            }
        };
        let now_ns = clock.now_ns();
        // A large reply takes many reads, so its start must not be copied for each of them.
        let is_continued = !self.partial.is_empty();
        if is_continued {
            self.partial.extend_from_slice(&buffer[..size]);
        }
        let mut rest = if is_continued { &self.partial[..] } else { &buffer[..size] };
        while let Some(body) = frame::peek(rest, REPLY_LIMIT)? {
            rest = &rest[4 + body.len()..];
            let reply = Reply::parse(body)?;
            if let Some(sent) = self.in_flight.complete(reply.xid)? {
                on_reply(now_ns, sent, reply)?;
            }
        }
        if is_continued {
            let consumed = self.partial.len() - rest.len();
            self.partial.drain(..consumed);
        } else {
            let left = rest.len();
            self.partial.extend_from_slice(&buffer[size - left..size]);
        }
        Ok(())
    }

    /// Closes the session, so that its expiry does not load the server later. An unresponsive
    /// server is not an error.
    pub(crate) fn close(mut self) -> Result<()> {
        if self.link == Link::Down {
            return Ok(());
        }
        self.socket.set_nonblocking(false)?;
        self.socket.set_read_timeout(Some(CLOSE_TIMEOUT))?;
        self.socket.set_write_timeout(Some(CLOSE_TIMEOUT))?;
        self.out.extend_from_slice(&requests::close_session(self.in_flight.next_xid()));
        self.encrypt()?;
        let mut received = [0; 4096];
        if self.socket.write_all(&self.out[self.written..]).is_ok() {
            while matches!(self.socket.read(&mut received), Ok(1..)) {}
        }
        Ok(())
    }
}

impl AsFd for Session {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

fn is_retryable(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Operation;

    fn sent(target: u32) -> Sent {
        Sent { request: Request { operation: Operation::Get, target, stamp: 0 }, at_ns: 0 }
    }

    #[test]
    fn reply_must_match_the_oldest_request() {
        let mut in_flight = InFlight::new(1);
        (10..13).for_each(|target| in_flight.push(sent(target)));
        assert_eq!(in_flight.complete(1).unwrap().unwrap().request.target, 10);
        assert!(in_flight.complete(xid::PING).unwrap().is_none());
        assert_eq!(
            in_flight.complete(3).unwrap_err().to_string(),
            "received a reply for xid 3, expected 2"
        );
        assert_eq!(in_flight.complete(2).unwrap().unwrap().request.target, 11);
        assert_eq!(in_flight.complete(3).unwrap().unwrap().request.target, 12);
        assert_eq!(
            in_flight.complete(4).unwrap_err().to_string(),
            "received a reply with no request in flight"
        );
    }

    #[test]
    fn xids_stay_positive_on_overflow() {
        let mut in_flight = InFlight::new(i32::MAX - 1);
        for target in 0..4 {
            in_flight.push(sent(target));
        }
        for xid in [i32::MAX - 1, i32::MAX, 1, 2] {
            assert!(in_flight.complete(xid).unwrap().is_some(), "{xid}");
        }
    }

    #[test]
    fn multi_yields_the_zxid_of_its_set_unless_it_failed() {
        let body = |op: i32| [&op.to_be_bytes()[..], &[0; 5 + 8], &77_i64.to_be_bytes()].concat();
        let zxid = |body| Reply { xid: 1, err: 0, body }.first_of_multi()?.modified_zxid();
        let [succeeded, failed] = [OpCode::SetData.code(), -1].map(body);
        assert_eq!(zxid(&succeeded).unwrap(), 77);
        assert_eq!(zxid(&failed).unwrap_err().to_string(), "the server refused a multi");
    }

    #[test]
    fn reply_header_yields_xid_and_error() {
        let mut frame = [[0, 0, 0, 7], [9, 9, 9, 9], [9, 9, 9, 9], [255, 255, 255, 155]].concat();
        frame.extend_from_slice(&[0; 8]);
        frame.extend_from_slice(&77_i64.to_be_bytes());
        let reply = Reply::parse(&frame).unwrap();
        assert_eq!((reply.xid, reply.err), (7, -101));
        assert_eq!(reply.modified_zxid().unwrap(), 77);
        assert!(Reply::parse(&frame[..15]).is_err());
    }
}
