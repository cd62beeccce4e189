//! Holds many sessions with watches on a running server, and resumes them after it restarts.
//!
//! Each watch is on a path of its own that does not exist, so other loads trigger none of them.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use jute::request::{CreateRequest, ReadRequest, SetWatches, xid};
use jute::{Encode as _, ErrorCode, OpCode};
use testkit::raw_client::{RawClient, SOCKET_TIMEOUT, SessionState, error_name};

use crate::report::unix_seconds;
use crate::requests::{create, ping};

/// The number of threads, and so of sessions that connect at the same time.
const THREADS: u32 = 64;

/// The time between two attempts to reconnect, and between two progress lines.
const INTERVAL: Duration = Duration::from_millis(250);

/// The flags that create an ephemeral znode.
const EPHEMERAL: i32 = 1;

/// The sessions to hold.
#[derive(Debug, clap::Args)]
pub struct Watchers {
    /// Address of a running server. Sessions always return to it.
    #[arg(long, default_value = "127.0.0.1:2181")]
    server: SocketAddr,
    /// Number of sessions. Each takes a file descriptor.
    #[arg(long, default_value_t = 10_000)]
    sessions: u32,
    /// Number of watches per session.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    watches: u32,
    /// Requested session timeout. It must outlast the opening of all sessions, and a restart.
    #[arg(long, default_value_t = 40_000)]
    timeout_ms: i32,
    /// Time until the sessions are checked and closed, in seconds.
    #[arg(long, default_value_t = 120)]
    seconds: u32,
}

impl Watchers {
    /// Holds the sessions, and prints the Unix time and how many are connected when that changes.
    ///
    /// # Errors
    /// Fails if a session expires, or if its last watch does not fire at the end.
    pub fn run(&self) -> Result<()> {
        let end = Instant::now() + Duration::from_secs(self.seconds.into());
        let connected = &AtomicUsize::new(0);
        thread::scope(|scope| {
            let mut threads = Vec::new();
            for index in 0..THREADS.min(self.sessions) {
                let count = (self.sessions - index).div_ceil(THREADS);
                threads.push(scope.spawn(move || self.hold(count, end, connected)));
            }
            let mut printed = 0;
            while !threads.iter().all(|it| it.is_finished()) {
                thread::sleep(INTERVAL);
                let count = connected.load(Relaxed);
                if count != printed {
                    println!("{:.1} {count} sessions have their watches", unix_seconds());
                    printed = count;
                }
            }
            threads.into_iter().try_for_each(|it| it.join().expect("a thread does not panic"))
        })?;
        println!("no session expired, and the last watch of each fired");
        Ok(())
    }

    /// Opens `count` sessions and pings them in turn until `end`. If one has lost its connection,
    /// all reconnect, because they share the server.
    fn hold(&self, count: u32, end: Instant, connected: &AtomicUsize) -> Result<()> {
        let mut clients = Vec::new();
        for _ in 0..count {
            clients.push(self.open()?);
            connected.fetch_add(1, Relaxed);
        }
        // Real clients also ping after a third of the timeout.
        let timeout = Duration::from_millis(u64::try_from(clients[0].session().timeout_ms)?);
        let (pause, mut next) = (timeout / 3 / count, 0);
        while Instant::now() < end {
            thread::sleep(pause);
            clients[next].send_bytes(&ping());
            if clients[next].receive(xid::PING).is_ok() {
                next = (next + 1) % clients.len();
                continue;
            }
            connected.fetch_sub(clients.len(), Relaxed);
            let sessions = Vec::from_iter(clients.drain(..).map(|client| *client.session()));
            for session in &sessions {
                clients.push(self.resume(session, end)?);
                connected.fetch_add(1, Relaxed);
            }
            next = 0;
        }
        clients.into_iter().try_for_each(|client| self.check_and_close(client))
    }

    fn open(&self) -> Result<RawClient> {
        let mut client = RawClient::connect(self.server, self.timeout_ms)?;
        let paths = self.paths(client.session());
        let bodies = paths.iter().map(|it| ReadRequest { path: it.into(), watch: true }.to_bytes());
        client.call_all(OpCode::Exists, bodies, |index, response| {
            let is_absent = response.err == ErrorCode::NoNode.code();
            ensure!(is_absent, "watch {}: {}", paths[index], error_name(response.err));
            Ok(())
        })?;
        Ok(client)
    }

    /// Tries to resume `session` until `end`.
    fn resume(&self, session: &SessionState, end: Instant) -> Result<RawClient> {
        loop {
            match self.try_to_resume(session) {
                Ok(Some(client)) => return Ok(client),
                Ok(None) => bail!("session {:#x} has expired", session.id),
                Err(error) if Instant::now() > end => return Err(error),
                Err(_) => thread::sleep(INTERVAL),
            }
        }
    }

    /// Reconnects and sets the watches again. Returns `None` if the session has expired.
    fn try_to_resume(&self, session: &SessionState) -> Result<Option<RawClient>> {
        let mut client = RawClient::dial(self.server, SOCKET_TIMEOUT)?;
        let granted = client.handshake(session)?.context("the server closed the connection")?;
        if granted.timeout_ms <= 0 {
            return Ok(None);
        }
        let paths = self.paths(session);
        let request = SetWatches {
            relative_zxid: session.last_zxid,
            data: Some(Vec::new()),
            exist: Some(paths.iter().map(|path| path.as_str().into()).collect()),
            child: Some(Vec::new()),
        };
        client.call(OpCode::SetWatches, &request)?.expect_ok(|| "setWatches".to_owned())?;
        Ok(Some(client))
    }

    /// Creates the znode of the session's last watch, whose event must precede the response.
    fn check_and_close(&self, mut client: RawClient) -> Result<()> {
        let path = self.paths(client.session()).pop().context("the session has no watch")?;
        let request = CreateRequest { flags: EPHEMERAL, ..create(&path, None) };
        let sent = client.send(OpCode::Create, &request)?;
        client.receive_event().with_context(|| format!("the watch on {path} did not fire"))?;
        client.receive(sent)?.expect_ok(|| format!("create {path}"))?;
        client.close()
    }

    fn paths(&self, session: &SessionState) -> Vec<String> {
        (0..self.watches).map(|number| format!("/watched-{:x}-{number}", session.id)).collect()
    }
}
