//! A raw client whose tests control how fast it reads and writes. It sends pings and times out as
//! the Java client does.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use e2e::abuse::abusive_client::Request;
use jute::request::xid;
use jute::response::ReplyHeader;
use jute::{Decode, OpCode};
use testkit::frames::push_request;
use testkit::raw_client::{Encoded, SessionState};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpSocket;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{sleep, timeout};

/// The size of both socket buffers. On loopback, the kernel's default would hold megabytes and hide
/// a slow client from the server.
const SOCKET_BUFFER_BYTES: u32 = 128 << 10;

/// The options of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Options {
    /// The number of the client. Every 50 clients share a loopback address, which keeps them within
    /// the default `maxClientCnxns`.
    pub(super) number: usize,
    pub(super) session_timeout: Duration,
    /// The id and the password of a session to resume.
    pub(super) session: Option<(i64, [u8; 16])>,
    /// The upload rate, or `None` for no limit.
    pub(super) bytes_per_second: Option<usize>,
}

impl Default for Options {
    fn default() -> Self {
        let session_timeout = Duration::from_secs(40);
        Self { number: 0, session_timeout, session: None, bytes_per_second: None }
    }
}

/// A response or a watch event.
#[derive(Debug)]
pub(super) struct Reply {
    pub(super) header: ReplyHeader,
    pub(super) body: Bytes,
}

/// A connection with a session. Dropping it leaves the session open.
#[derive(Debug)]
pub(super) struct Connection {
    reader: BufReader<OwnedReadHalf>,
    outgoing: UnboundedSender<BytesMut>,
    read_timeout: Duration,
    last_xid: i32,
    pub(super) session: (i64, [u8; 16]),
}

impl Connection {
    pub(super) async fn open(server: SocketAddr, options: Options) -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES).unwrap();
        socket.set_send_buffer_size(SOCKET_BUFFER_BYTES).unwrap();
        let source = Ipv4Addr::new(127, 0, 1, u8::try_from(1 + options.number / 50).unwrap());
        socket.bind((source, 0).into()).unwrap();
        let socket = socket.connect(server).await.unwrap();
        socket.set_nodelay(true).unwrap();
        let (reader, mut writer) = socket.into_split();
        let (id, password) = options.session.unwrap_or_default();
        let timeout_ms = i32::try_from(options.session_timeout.as_millis()).unwrap();
        let wanted = SessionState { id, password, ..SessionState::new(timeout_ms) };
        writer.write_all(&wanted.request()).await.unwrap();
        let (outgoing, queued) = unbounded_channel();
        let mut connection = Self {
            reader: BufReader::with_capacity(16 << 10, reader),
            outgoing,
            read_timeout: options.session_timeout * 2 / 3,
            last_xid: 0,
            session: (id, password),
        };
        let granted = SessionState::decode(&connection.read_frame().await).unwrap();
        assert_eq!(granted.timeout_ms, timeout_ms, "the session was not granted");
        connection.session = (granted.id, granted.password);
        tokio::spawn(write_and_ping(writer, queued, options));
        connection
    }

    /// Queues requests for sending.
    pub(super) fn send(&mut self, requests: &[Request]) {
        let mut bytes = BytesMut::new();
        for (op, body) in requests {
            self.last_xid += 1;
            push_request(self.last_xid, *op, &Encoded(body), &mut bytes);
        }
        self.outgoing.send(bytes).expect("the server closed the connection");
    }

    /// Returns the next response or event.
    pub(super) async fn receive(&mut self) -> Reply {
        loop {
            let mut body = self.read_frame().await;
            let header = ReplyHeader::decode_all(&body.split_to(16)).unwrap();
            if header.xid != xid::PING {
                return Reply { header, body };
            }
        }
    }

    /// Returns the next response, and checks that no event precedes it.
    pub(super) async fn response(&mut self) -> Reply {
        let reply = self.receive().await;
        assert_ne!(reply.header.xid, xid::NOTIFICATION, "unexpected event {:?}", reply.body);
        reply
    }

    /// Pipelines requests, and checks that each has the error code `expected`.
    pub(super) async fn expect_all(&mut self, requests: &[Request], expected: i32) {
        self.send(requests);
        for (number, (op, _)) in requests.iter().enumerate() {
            assert_eq!(self.response().await.header.err, expected, "{op} number {number}");
        }
    }

    /// Sends a request, checks that it succeeds, and returns the response.
    pub(super) async fn call(&mut self, request: Request) -> Reply {
        let op = request.0;
        self.send(&[request]);
        let reply = self.response().await;
        assert_eq!(reply.header.err, 0, "{op}");
        reply
    }

    async fn read_frame(&mut self) -> Bytes {
        let reading = async {
            let mut frame = vec![0; self.reader.read_u32().await? as usize];
            self.reader.read_exact(&mut frame).await.map(|_| Bytes::from(frame))
        };
        let frame = timeout(self.read_timeout, reading).await;
        frame.expect("the server sent nothing").expect("the server closed the connection")
    }
}

/// Writes the queued frames, and a ping whenever there is none for a third of the session timeout.
async fn write_and_ping(
    mut writer: OwnedWriteHalf,
    mut queued: UnboundedReceiver<BytesMut>,
    options: Options,
) -> std::io::Result<()> {
    let mut ping = BytesMut::new();
    push_request(xid::PING, OpCode::Ping, &Encoded([]), &mut ping);
    loop {
        let next = timeout(options.session_timeout / 3, queued.recv()).await;
        let Some(bytes) = next.unwrap_or_else(|_| Some(ping.clone())) else { return Ok(()) };
        let Some(rate) = options.bytes_per_second else {
            writer.write_all(&bytes).await?;
            continue;
        };
        for chunk in bytes.chunks(rate / 10) {
            writer.write_all(chunk).await?;
            sleep(Duration::from_millis(100)).await;
        }
    }
}
