//! Measures how long an acknowledged write stays out of the store.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use e2e::local::server::TIMEOUT;
use e2e::scratch::free_port;
use jute::request::SetDataRequest;
use jute::response::StatResponse;
use jute::{Decode as _, OpCode};
use serde_json::Value;
use testkit::process::Process;
use testkit::raw_client::RawClient;

use super::bench::{BackupBench, SESSION_TIMEOUT_MS};
use crate::namespace::ROOT;

const WRITE_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the archiver with its default settings under steady writes, and then kills it. Returns the
/// longest time for which a write was at risk, and the last zxid that was reported as archived.
pub(super) fn measure(
    bench: &BackupBench,
    server: SocketAddr,
    store: &Path,
) -> Result<(Duration, i64)> {
    let status = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let mut command = bench.backup("run", store, server);
    command.args(["--listen", &status.to_string()]);
    let mut archiver = Process::start(command, &bench.directory.join("archiver.log"))?;
    archiver.wait_until("the first backup is stored", TIMEOUT, || archived(status).is_some())?;

    let mut client = RawClient::connect(server, SESSION_TIMEOUT_MS)?;
    let (mut pending, mut longest, mut last_archived) = (VecDeque::new(), Duration::ZERO, 0);
    let start = Instant::now();
    while start.elapsed() < bench.watched {
        let request = SetDataRequest { path: ROOT.into(), data: None, version: -1 };
        let body = client.call(OpCode::SetData, &request)?.expect_ok(|| format!("set {ROOT}"))?;
        pending.push_back((StatResponse::decode_all(&body)?.stat.mzxid, Instant::now()));
        thread::sleep(WRITE_INTERVAL);
        archiver.ensure_running()?;
        last_archived = archived(status).unwrap_or(last_archived);
        longest = pending.front().map_or(longest, |(_, written)| written.elapsed().max(longest));
        pending.retain(|(zxid, _)| *zxid > last_archived);
    }
    archiver.kill()?;
    client.close()?;
    Ok((longest, last_archived))
}

fn archived(status: SocketAddr) -> Option<i64> {
    zxid_field(e2e::http::get(status, "/status").ok()?.1.as_bytes(), "archivedZxid")
}

/// Returns a zxid from a JSON object of the `zab` command.
pub(super) fn zxid_field(json: &[u8], name: &str) -> Option<i64> {
    let object: Value = serde_json::from_slice(json).ok()?;
    i64::from_str_radix(object[name].as_str()?.strip_prefix("0x")?, 16).ok()
}
