//! Measures the time from the start of a killed server until it has answered a read.

use std::fs::{self, File};
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use jute::response::GetDataResponse;
use jute::{Decode as _, OpCode};
use serde::{Deserialize, Serialize};

use super::fill;
use super::standalone::{HEAP_MIB, NO_SNAPSHOTS, Standalone, snapshots_on_request};
use crate::process::Kind;
use crate::requests::read;

/// The restart times of one server.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Restarts {
    /// The number of znodes.
    pub znodes: u32,
    /// The time of each restart with all znodes in a snapshot, in ms.
    pub from_snapshot_ms: Vec<f64>,
    /// The time of each restart with one transaction per znode in the log, in ms.
    pub from_log_ms: Vec<f64>,
}

/// Lets `writer` create `znodes` znodes, and restarts `kind` on its files `trials` times in each
/// way.
pub fn measure(
    kind: &Kind,
    writer: &Kind,
    directory: &Path,
    znodes: u32,
    trials: usize,
) -> Result<Restarts> {
    let (server, mut client) = Standalone::start(writer, directory, HEAP_MIB, NO_SNAPSHOTS)?;
    fill::parent(&mut client)?;
    fill::singly(&mut client, 0..znodes)?;
    let from_log_ms = restarts(server, kind, directory, "log", znodes, trials)?;
    let (server, _) = Standalone::start(writer, directory, HEAP_MIB, &snapshots_on_request())?;
    server.take_snapshot()?;
    let from_snapshot_ms = restarts(server, kind, directory, "snapshot", znodes, trials)?;
    Ok(Restarts { znodes, from_snapshot_ms, from_log_ms })
}

/// Kills `previous`, and times `trials` starts on copies of its files, because a start changes
/// them. The copies are kept as `<name>-<trial>`, because deleting them would stall the disk.
fn restarts(
    mut previous: Standalone,
    kind: &Kind,
    directory: &Path,
    name: &str,
    znodes: u32,
    trials: usize,
) -> Result<Vec<f64>> {
    let (data, original) = (directory.join("data"), directory.join(name));
    previous.server.pause()?;
    fs::rename(&data, &original)?;
    let mut times_ms = Vec::new();
    for trial in 0..trials {
        copy_durably(&original, &data)?;
        // A virtual machine may give memory back to its host if it is free for some seconds, so the
        // old process exits only now, as in a real restart.
        drop(previous);
        let (elapsed_ms, started) = time_ms(kind, directory, znodes)?;
        times_ms.push(elapsed_ms);
        previous = started;
        previous.server.pause()?;
        fs::rename(&data, directory.join(format!("{name}-{trial}")))?;
    }
    fs::rename(&original, &data)?;
    Ok(times_ms)
}

/// Starts a server with default settings on the data in `directory`. Returns the time until a new
/// session has read the last of `znodes` znodes, and the server.
fn time_ms(kind: &Kind, directory: &Path, znodes: u32) -> Result<(f64, Standalone)> {
    let path = fill::path(znodes - 1);
    let start = Instant::now();
    let (server, mut client) = Standalone::start(kind, directory, HEAP_MIB, "")?;
    let body = client.call(OpCode::GetData, &read(&path))?.expect_ok(|| format!("get {path}"))?;
    let elapsed = start.elapsed();
    let length = GetDataResponse::decode_all(&body)?.data.map(<[u8]>::len);
    ensure!(length == Some(fill::value(0).len()), "{path} has lost its value");
    Ok((elapsed.as_secs_f64() * 1e3, server))
}

/// Copies a directory and syncs its files, so that the server's first sync does not write them.
pub(super) fn copy_durably(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_durably(&entry.path(), &copy)?;
        } else {
            fs::copy(entry.path(), &copy)?;
            File::open(&copy)?.sync_all()?;
        }
    }
    Ok(())
}
