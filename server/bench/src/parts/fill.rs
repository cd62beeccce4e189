//! Creates and writes many znodes with the paths and the value size of the throughput rows.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use jute::multi::{MultiHeader, MultiOp, MultiRequest};
use jute::{Decode as _, Encode as _, OpCode, Reader};
use testkit::raw_client::RawClient;

use crate::compare::plan::VALUE_BYTES;
use crate::latency::LatencySummary;
use crate::load::{self, Target};
use crate::namespace::{ROOT, key_path};
use crate::requests::create;
use crate::workload::{Mix, Operation, Pace, PathShape, Workload};

/// The number of creates in one `multi`.
const BATCH: u32 = 100;

/// The longest session timeout that a server grants by default, in ms.
const SESSION_TIMEOUT_MS: i32 = 40_000;

/// Returns the path of znode number `key`.
pub(super) fn path(key: u32) -> String {
    key_path(PathShape::Short, key)
}

/// Creates the parent and `znodes` znodes through the server at `address`. None of them may exist.
pub fn tree(address: SocketAddr, znodes: u32) -> Result<()> {
    let mut client = RawClient::connect(address, SESSION_TIMEOUT_MS)?;
    parent(&mut client)?;
    in_batches(&mut client, 0..znodes)?;
    client.close()
}

/// Creates the parent of the znodes.
pub(super) fn parent(client: &mut RawClient) -> Result<()> {
    let response = client.call(OpCode::Create, &create(ROOT, None))?;
    response.expect_ok(|| format!("create {ROOT}")).map(drop)
}

/// Creates the znodes `keys`, each in its own transaction.
pub(super) fn singly(client: &mut RawClient, keys: Range<u32>) -> Result<()> {
    let bodies = keys.map(|key| create(&path(key), Some(&value(key))).to_bytes());
    client.call_all(OpCode::Create, bodies, |_, response| {
        response.expect_ok(|| "create a znode".to_owned()).map(drop)
    })
}

/// Creates the znodes `keys` with `multi`, which is faster.
pub(super) fn in_batches(client: &mut RawClient, keys: Range<u32>) -> Result<()> {
    let bodies = keys.clone().step_by(BATCH as usize).map(|first| {
        let batch = first..keys.end.min(first + BATCH);
        let znodes: Vec<_> = batch.map(|key| (path(key), value(key))).collect();
        let ops = znodes.iter().map(|(path, value)| MultiOp::Create(create(path, Some(value))));
        MultiRequest { ops: ops.collect() }.to_bytes()
    });
    client.call_all(OpCode::Multi, bodies, |_, response| {
        let body = response.expect_ok(|| "create a batch of znodes".to_owned())?;
        // In a failed multi, every result is an error.
        let first = MultiHeader::decode(&mut Reader::new(&body))?;
        ensure!(first.op == OpCode::Create.code(), "the server refused a batch of znodes");
        Ok(())
    })
}

/// Writes to random ones of the first `znodes` znodes `rate` times per second, for `measured` or
/// until `is_done`.
pub(super) fn write_latency(
    servers: &[SocketAddr],
    znodes: u32,
    rate: u32,
    measured: Duration,
    is_done: impl Fn() -> bool,
) -> Result<LatencySummary> {
    let workload = Workload {
        mix: Mix::only(Operation::Set),
        sessions: 16,
        pace: Pace::PerSecond(rate),
        value_bytes: VALUE_BYTES,
        keys: znodes,
        paths: PathShape::Short,
        warm_up: Duration::from_millis(300),
        measured,
    };
    let target = Target { servers: servers.to_vec(), read_back: true, ..Target::default() };
    let outcome = load::run_until(&workload, &target, is_done)?;
    match outcome.failure() {
        Some(failure) => bail!("{failure}"),
        None => Ok(outcome.latency),
    }
}

/// Returns the value of znode number `key`. Values differ, so that a server cannot share them.
pub(super) fn value(key: u32) -> [u8; VALUE_BYTES] {
    let mut value = [b'x'; VALUE_BYTES];
    value[..4].copy_from_slice(&key.to_be_bytes());
    value
}
