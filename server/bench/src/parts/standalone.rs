//! A standalone server that can be restarted on its data, and whose memory can be read.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use e2e::local::server::{ADMIN_SERVER, Server, Setup};
use e2e::scratch::free_port;
use testkit::raw_client::{RawClient, http};

use super::tool::output_of;
use crate::cpu::{process_figure, written_bytes};
use crate::process::{CONFIGURATION, Kind};

/// The session timeout, in ms. It is so long that idle sessions need no pings.
const SESSION_TIMEOUT_MS: i32 = 1_200_000;

/// How long a server may take to load its data, or to write a snapshot of it. Apache ZooKeeper
/// needs about 10 s per million znodes.
pub(super) const TIMEOUT: Duration = Duration::from_secs(900);

/// The time between two attempts to connect. It is the resolution of a restart time.
const RETRY_INTERVAL: Duration = Duration::from_millis(2);

/// The initial and the maximum heap of a JVM. It holds a million znodes with room to spare.
pub(super) const HEAP_MIB: (u32, u32) = (3 << 10, 3 << 10);

/// The `zoo.cfg` line that turns off snapshots by transaction count.
pub(super) const NO_SNAPSHOTS: &str = "-Dzookeeper.snapCount=2000000000\n";

/// Returns the `zoo.cfg` lines with which a server takes snapshots only in
/// [`Standalone::take_snapshot`]. The digest is that of `super:bench`.
pub(super) fn snapshots_on_request() -> String {
    format!(
        "{NO_SNAPSHOTS}{ADMIN_SERVER}\
         -Dzookeeper.DigestAuthenticationProvider.superDigest=super:cL126Z+IU/oqNpdKfBqjqSGtCms=\n\
         -Dzookeeper.admin.snapshot.enabled=true\n-Dzookeeper.admin.rateLimiterIntervalInMS=0\n"
    )
}

/// A running server on all CPUs. Dropping it kills the process.
#[derive(Debug)]
pub(super) struct Standalone {
    pub(super) server: Server,
    is_java: bool,
}

impl Standalone {
    /// Starts a server on the data in `directory`, with the additional `zoo.cfg` lines `lines`.
    /// Also returns the first session that it accepts.
    pub(super) fn start(
        kind: &Kind,
        directory: &Path,
        heap_mib: (u32, u32),
        lines: &str,
    ) -> Result<(Self, RawClient)> {
        let setup = Setup {
            directory,
            client_port: free_port(),
            server_id: None,
            zoo_cfg: &format!("{CONFIGURATION}maxSessionTimeout={SESSION_TIMEOUT_MS}\n{lines}"),
            prefix: &[],
        };
        let server = Server::start(&kind.program(heap_mib), &setup)?;
        let address = server.client_address();
        let mut standalone = Self { server, is_java: kind.is_java() };
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match RawClient::connect_if_serving(address, SESSION_TIMEOUT_MS) {
                Ok(client) => return Ok((standalone, client)),
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => standalone.server.ensure_running()?,
            }
            thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Opens a session.
    pub(super) fn connect(&self) -> Result<RawClient> {
        RawClient::connect(self.server.client_address(), SESSION_TIMEOUT_MS)
    }

    /// Waits until the server has written a snapshot. It needs [`snapshots_on_request`].
    pub(super) fn take_snapshot(&self) -> Result<()> {
        let address = self.server.admin_address()?;
        let connect = || Ok(Some(TcpStream::connect(address)?));
        e2e::wait::poll_for(TIMEOUT, "the AdminServer to listen", connect)?;
        let login = "Authorization: digest super:bench\r\n";
        let response = http(address, "GET /commands/snapshot?streaming=false", login, &[]);
        let (head, _) = response.context("failed to wait for a snapshot")?;
        ensure!(head.split(' ').nth(1) == Some("200"), "failed to take a snapshot: {head}");
        Ok(())
    }

    /// Returns the resident memory of the process, in bytes.
    pub(super) fn resident_bytes(&self) -> Result<u64> {
        Ok(process_figure(self.server.process_id(), "status", "VmRSS:")? << 10)
    }

    /// Returns the bytes that the process has written to the disk, in whole pages.
    pub(super) fn written_bytes(&self) -> Result<u64> {
        written_bytes(self.server.process_id())
    }

    /// Returns the last zxid that the server has applied.
    pub(super) fn zxid(&self) -> Result<u64> {
        let zxid = self.server.zxid().context("the server does not answer `srvr`")?;
        Ok(u64::from_str_radix(zxid.trim_start_matches("0x"), 16)?)
    }

    /// For a JVM, runs a full garbage collection and returns the bytes of the remaining objects.
    pub(super) fn live_heap_bytes(&self) -> Result<Option<u64>> {
        if !self.is_java {
            return Ok(None);
        }
        let id = self.server.process_id().to_string();
        let histogram = output_of(Command::new("jcmd").args([&id, "GC.class_histogram"]))?;
        let total = histogram.lines().rfind(|line| line.starts_with("Total"));
        let bytes = total.and_then(|line| line.split_whitespace().last());
        Ok(Some(bytes.context("the class histogram of `jcmd` has no total")?.parse()?))
    }
}
