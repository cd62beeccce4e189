//! Measures how long thousands of TLS clients need to resume their sessions, if all of them
//! reconnect within a second.

use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use e2e::local::server::{Server, TIMEOUT};
use e2e::wait::poll_for;
use jute::frame;
use serde::{Deserialize, Serialize};
use testkit::Random;
use testkit::pki::Curve;
use testkit::raw_client::{REPLY_LIMIT, RawClient, SessionState};
use tls::rustls::{ClientConfig, ClientConnection};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::cpu::{self, CpuTimes};
use crate::process::{Kind, Options, Servers, Transport};
use crate::secure::{self, SecurePorts};

/// The time over which the first attempts of the clients are spread.
const SPREAD: Duration = Duration::from_secs(1);

/// The time that a client takes before it answers the server's part of the TLS handshake.
pub const CLIENT_TIME: Duration = Duration::from_millis(200);

/// The longest wait after a closed connection, in ms. It is that of Apache ZooKeeper's Java client.
const RETRY_WAIT_MS_MAX: u64 = 1_000;

/// A trial ends after this time. It is the longest session timeout that a server grants by default.
pub const TIME_LIMIT: Duration = Duration::from_secs(40);

/// The sessions outlast all trials, so that they are created only once.
const SESSION_TIMEOUT_MS: i32 = 3_600_000;

/// The result of one trial.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Reconnect {
    /// The number of clients.
    pub clients: u32,
    /// Whether the certificates have P-384 keys instead of P-256 keys.
    #[serde(default)]
    pub has_p384: bool,
    /// The number of clients that had no session at the time limit.
    pub left_out: u32,
    /// The time until the last client had its session, or else the time limit, in ms.
    pub duration_ms: f64,
    /// The number of attempts whose connection the server closed or refused.
    pub closed: u32,
    /// The CPU time of the server per client that got its session, in µs.
    pub cpu_us: f64,
}

impl Reconnect {
    /// Splits the trials of one server by their number of clients and their keys.
    pub fn by_row(trials: &[Self]) -> impl Iterator<Item = &[Self]> {
        trials.chunk_by(|one, next| (one.clients, one.has_p384) == (next.clients, next.has_p384))
    }

    /// Returns the name of the keys' curve.
    #[must_use]
    pub fn curve(&self) -> &'static str {
        if self.has_p384 { "P-384" } else { "P-256" }
    }
}

/// Runs `trials` trials for each of `counts` on a standalone server with a CPU of its own. A JVM
/// first gets the trial with the first count for at least `warm_up`.
pub fn measure(
    kind: &Kind,
    directory: &Path,
    curve: Curve,
    counts: &[u32],
    trials: usize,
    warm_up: Duration,
) -> Result<Vec<Reconnect>> {
    let split = cpu::Split::new()?;
    let options = Options {
        transport: Transport::Tls,
        curve,
        prefix: split.server_prefix(),
        lines: format!("maxSessionTimeout={SESSION_TIMEOUT_MS}\n"),
        ..Options::default()
    };
    let servers = Servers::start(kind, 1, directory, &options)?;
    let server = servers.members()[0];
    let ports = servers.target().secure.context("the server has no secure port")?;
    let most = *counts.iter().max().context("--reconnecting: expected at least one number")?;
    let sessions = (0..most).map(|_| disconnected_session(server));
    let sessions = sessions.collect::<Result<Vec<_>>>()?;
    let run = |count: u32| trial(server, &ports, curve, &sessions[..count as usize]);
    let warm_up_end = Instant::now() + warm_up;
    while kind.is_java() && Instant::now() < warm_up_end {
        cpu::with_compilers_here(&[server.process_id()], || run(counts[0]))?;
    }
    counts.iter().flat_map(|&count| std::iter::repeat_n(count, trials)).map(run).collect()
}

fn disconnected_session(server: &Server) -> Result<SessionState> {
    let client = RawClient::connect(server.client_address(), SESSION_TIMEOUT_MS)?;
    let session = *client.session();
    client.disconnect()?;
    Ok(session)
}

fn trial(
    server: &Server,
    ports: &SecurePorts,
    curve: Curve,
    sessions: &[SessionState],
) -> Result<Reconnect> {
    wait_until_idle(server)?;
    let clients = u32::try_from(sessions.len())?;
    let closed = Arc::new(AtomicU32::new(0));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let before = CpuTimes::now(&[server.process_id()])?;
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for (number, &session) in (0..).zip(sessions) {
        let client = Client { address: ports.servers[0], config: ports.config.clone(), session };
        let resume = client.resume_at(start + SPREAD * number / clients, closed.clone());
        tasks.spawn_on(resume, runtime.handle());
    }
    // The connections stay open until the trial ends, as those of applications do.
    let mut connections = Vec::new();
    runtime.block_on(async {
        while let Ok(Some(joined)) = timeout_at(start + TIME_LIMIT, tasks.join_next()).await {
            connections.push(joined??);
        }
        anyhow::Ok(())
    })?;
    let duration_ms = start.elapsed().min(TIME_LIMIT).as_secs_f64() * 1e3;
    let cpu_ns = CpuTimes::now(&[server.process_id()])?.since(&before).servers_ns;
    ensure!(!connections.is_empty(), "no client resumed its session in {TIME_LIMIT:?}");
    Ok(Reconnect {
        clients,
        has_p384: curve == Curve::P384,
        left_out: u32::try_from(tasks.len())?,
        duration_ms,
        closed: closed.load(Relaxed),
        cpu_us: cpu_ns as f64 / 1e3 / connections.len() as f64,
    })
}

/// Waits until the server has finished with the connections of the previous trial.
fn wait_until_idle(server: &Server) -> Result<()> {
    poll_for(TIMEOUT, "the server to become idle", || {
        let before = CpuTimes::now(&[server.process_id()])?;
        std::thread::sleep(Duration::from_millis(200));
        // An idle server still uses a clock tick of 10 ms now and then.
        let used_ns = CpuTimes::now(&[server.process_id()])?.since(&before).servers_ns;
        Ok((used_ns <= 10_000_000).then_some(()))
    })
}

struct Client {
    address: SocketAddr,
    config: Arc<ClientConfig>,
    session: SessionState,
}

impl Client {
    /// Tries from `start` on until the session is resumed, and counts failed attempts in `closed`.
    async fn resume_at(self, start: Instant, closed: Arc<AtomicU32>) -> Result<TcpStream> {
        sleep_until(start).await;
        let mut random = Random::new(self.session.id.cast_unsigned());
        loop {
            match self.attempt().await {
                Ok((socket, granted)) => {
                    ensure!(granted.id == self.session.id, "a session has expired");
                    return Ok(socket);
                }
                Err(error) if error.downcast_ref().is_some_and(is_closed) => {
                    closed.fetch_add(1, Relaxed);
                    sleep(Duration::from_millis(random.below(RETRY_WAIT_MS_MAX))).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Connects once, and returns the server's answer to the connect request.
    async fn attempt(&self) -> Result<(TcpStream, SessionState)> {
        let mut socket = TcpStream::connect(self.address).await?;
        socket.set_nodelay(true)?;
        let mut tls = ClientConnection::new(self.config.clone(), self.address.ip().into())?;
        // rustls keeps the request until the handshake is complete.
        let mut out = self.session.request().to_vec();
        secure::encrypt(&mut tls, &mut out, 0)?;
        socket.write_all(&out).await?;
        if socket.peek(&mut [0]).await? > 0 {
            sleep(CLIENT_TIME).await;
        }
        let mut response = Vec::new();
        loop {
            receive(&mut socket, &mut tls, &mut response).await?;
            if let Some(body) = frame::peek(&response, REPLY_LIMIT)? {
                return Ok((socket, SessionState::decode(body)?));
            }
            out.clear();
            secure::encrypt(&mut tls, &mut out, 0)?;
            socket.write_all(&out).await?;
        }
    }
}

/// Reads from `socket` once, and appends to `plaintext`.
async fn receive(
    socket: &mut TcpStream,
    tls: &mut ClientConnection,
    plaintext: &mut Vec<u8>,
) -> Result<()> {
    let mut buffer = Vec::with_capacity(4_096);
    if socket.read_buf(&mut buffer).await? == 0 {
        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
    }
    let mut records = &buffer[..];
    while !records.is_empty() && tls.read_tls(&mut records)? > 0 {
        let ready = tls.process_new_packets()?.plaintext_bytes_to_read();
        tls.reader().take(ready as u64).read_to_end(plaintext)?;
    }
    Ok(())
}

/// Whether the server ended the connection. Other errors, such as a lack of file descriptors, would
/// make the figures wrong.
fn is_closed(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionRefused | ConnectionReset | UnexpectedEof)
}
