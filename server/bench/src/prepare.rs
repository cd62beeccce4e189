//! Creates the znodes before a load, and verifies and cleans up its writes afterwards.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use bytes::Bytes;
use jute::codec::{Decode, Encode};
use jute::request::{DeleteRequest, PathRequest, SetDataRequest};
use jute::response::GetDataResponse;
use jute::{ErrorCode, OpCode};
use serde::{Deserialize, Serialize};
use testkit::raw_client::{Encoded, RawClient, Response, error_name};

use crate::ledger::{KeyWrite, Ledger};
use crate::namespace::{ROOT, created_path, directories, key_path, multi_children};
use crate::requests::{Requests, create, read};
use crate::workload::{Operation, PathShape, Workload};

/// The session timeout for these steps, in ms.
const TIMEOUT_MS: i32 = 30_000;

/// The maximum number of sets, and of creates, that are read back from each server.
const SAMPLE: usize = 2_000;

/// The maximum number of mismatches that are described in the report.
const EXAMPLES_MAX: usize = 5;

/// The result of reading back acknowledged writes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Verification {
    /// The number of writes that were read back, counted once per server.
    pub checked: u64,
    /// The number of writes that were missing or different.
    pub wrong: u64,
    /// Descriptions of the first few mismatches.
    pub examples: Vec<String>,
}

impl Verification {
    fn check(&mut self, path: &str, mismatch: Option<String>) {
        self.checked += 1;
        if let Some(mismatch) = mismatch {
            self.wrong += 1;
            if self.examples.len() < EXAMPLES_MAX {
                self.examples.push(format!("{path}: {mismatch}"));
            }
        }
    }
}

/// Creates or resets all keys, with a value of the workload's size. For a multi, it also creates
/// their children.
pub fn create_keys(address: SocketAddr, workload: &Workload, requests: &Requests) -> Result<()> {
    let mut client = RawClient::connect(address, TIMEOUT_MS)?;
    for path in directories(workload.paths, workload.keys) {
        let response = client.call(OpCode::Create, &create(&path, None))?;
        tolerate(ErrorCode::NodeExists, response, "create", &path)?;
    }
    let value = requests.stamped_value(0);
    let path = |key: u32| key_path(workload.paths, key);
    let creates = (0..workload.keys).map(|key| create(&path(key), Some(&value)).to_bytes());
    let mut old = Vec::new();
    client.call_all(OpCode::Create, creates, |index, response| {
        let key = u32::try_from(index).context("the key index exceeds u32")?;
        if tolerate(ErrorCode::NodeExists, response, "create", &path(key))?.is_none() {
            old.push(key);
        }
        Ok(())
    })?;
    let sets = old.iter().map(|&key| {
        let path = path(key);
        let data = Some(&value[..]);
        let version = -1;
        SetDataRequest { path: (&path).into(), data, version }.to_bytes()
    });
    client.call_all(OpCode::SetData, sets, |index, response| {
        response.expect_ok(|| format!("set {}", path(old[index])))?;
        Ok(())
    })?;
    if workload.mix.has(&[Operation::Multi]) {
        let children = (0..workload.keys).flat_map(|key| multi_children(&path(key)));
        let creates = children.map(|child| create(&child, Some(&value)).to_bytes());
        client.call_all(OpCode::Create, creates, |_, response| {
            tolerate(ErrorCode::NodeExists, response, "create", "the child of a key").map(drop)
        })?;
    }
    close(client)
}

/// Waits until every server has applied all acknowledged writes.
pub fn sync(addresses: &[SocketAddr]) -> Result<()> {
    for &address in addresses {
        let mut client = RawClient::connect(address, TIMEOUT_MS)?;
        sync_one(&mut client, address)?;
        close(client)?;
    }
    Ok(())
}

fn sync_one(client: &mut RawClient, address: SocketAddr) -> Result<()> {
    let response = client.call(OpCode::Sync, &PathRequest { path: ROOT.into() })?;
    response.expect_ok(|| format!("sync at {address}"))?;
    Ok(())
}

/// Reads back a sample of the acknowledged writes from each server.
pub fn read_back(
    addresses: &[SocketAddr],
    run: u32,
    shape: PathShape,
    ledger: &Ledger,
    requests: &Requests,
) -> Result<Verification> {
    let mut verification = Verification::default();
    let keys = sample_evenly(ledger.written_keys().collect());
    let created = sample_evenly(ledger.existing().collect());
    for &address in addresses {
        let mut client = RawClient::connect(address, TIMEOUT_MS)?;
        sync_one(&mut client, address)?;

        let key_paths = keys.iter().map(|&(key, _)| key_path(shape, key));
        let bodies = key_paths.clone().map(|path| read(&path).to_bytes());
        client.call_all(OpCode::GetData, bodies, |index, response| {
            let (key, write) = keys[index];
            let value = requests.stamped_value(write.stamp);
            let mismatch = key_mismatch(&response, write, &value)?;
            verification.check(&key_path(shape, key), mismatch);
            Ok(())
        })?;

        let created_paths = created.iter().map(|&number| created_path(run, number));
        let bodies = created_paths.map(|path| read(&path).to_bytes());
        client.call_all(OpCode::GetData, bodies, |index, response| {
            let value = requests.stamped_value(created[index].into());
            let mismatch = value_mismatch(&response, &value)?;
            verification.check(&created_path(run, created[index]), mismatch);
            Ok(())
        })?;
        close(client)?;
    }
    Ok(verification)
}

/// Deletes the znodes that the create operations of a run left.
pub fn delete_created(address: SocketAddr, run: u32, ledger: &Ledger) -> Result<()> {
    let mut numbers = ledger.may_exist().peekable();
    if numbers.peek().is_none() {
        return Ok(());
    }
    let mut client = RawClient::connect(address, TIMEOUT_MS)?;
    let deletes = numbers.map(|number| {
        let path = created_path(run, number);
        DeleteRequest { path: (&path).into(), version: -1 }.to_bytes()
    });
    client.call_all(OpCode::Delete, deletes, |_, response| {
        tolerate(ErrorCode::NoNode, response, "delete", "a created znode")?;
        Ok(())
    })?;
    close(client)
}

/// Closes a session. ClickHouse Keeper closes the connection instead of responding.
fn close(mut client: RawClient) -> Result<()> {
    client.send(OpCode::CloseSession, &Encoded([]))?;
    client.receive_reply().map(drop)
}

/// Returns the body of a successful response, or `None` if it failed with the `tolerated` error.
fn tolerate(
    tolerated: ErrorCode,
    response: Response,
    verb: &str,
    path: &str,
) -> Result<Option<Bytes>> {
    if response.err == tolerated.code() {
        return Ok(None);
    }
    response.expect_ok(|| format!("{verb} {path}")).map(Some)
}

fn key_mismatch(response: &Response, write: KeyWrite, value: &[u8]) -> Result<Option<String>> {
    if response.err == 0 {
        let found = GetDataResponse::decode_all(&response.body)?.stat.mzxid;
        if found != write.zxid {
            return Ok(Some(format!(
                "acknowledged at zxid {:#x}, but mzxid is {found:#x}",
                write.zxid
            )));
        }
    }
    value_mismatch(response, value)
}

fn value_mismatch(response: &Response, value: &[u8]) -> Result<Option<String>> {
    if response.err != 0 {
        return Ok(Some(error_name(response.err)));
    }
    let found = GetDataResponse::decode_all(&response.body)?.data;
    let same = found.unwrap_or_default() == value;
    Ok((!same).then(|| "the value differs from the acknowledged one".to_owned()))
}

/// Returns at most [`SAMPLE`] evenly spaced elements of `all`.
fn sample_evenly<T>(all: Vec<T>) -> Vec<T> {
    let step = all.len().div_ceil(SAMPLE).max(1);
    all.into_iter().step_by(step).collect()
}

#[cfg(test)]
mod tests {
    use jute::data::Stat;

    use super::*;

    fn get_data_response(data: &[u8], mzxid: i64) -> Response {
        let stat = Stat { mzxid, ..Stat::decode_all(&[0; 68]).unwrap() };
        let data = Some(data);
        Response { xid: 1, err: 0, body: GetDataResponse { data, stat }.to_bytes() }
    }

    #[test]
    fn key_must_match_the_acknowledged_value_and_zxid() {
        let write = KeyWrite { zxid: 7, stamp: 1 };
        let mismatch = |response| key_mismatch(&response, write, b"new").unwrap();
        assert_eq!(mismatch(get_data_response(b"new", 7)), None);
        let wrong = [
            get_data_response(b"old", 7),
            get_data_response(b"new", 6),
            Response { xid: 1, err: ErrorCode::NoNode.code(), body: Bytes::new() },
        ]
        .map(|response| mismatch(response).unwrap());
        assert_eq!(
            wrong,
            [
                "the value differs from the acknowledged one",
                "acknowledged at zxid 0x7, but mzxid is 0x6",
                "NoNode"
            ]
        );
    }

    #[test]
    fn sample_covers_the_whole_range() {
        assert_eq!(sample_evenly((0..10).collect()), (0..10).collect::<Vec<_>>());
        let sample = sample_evenly((0..2 * SAMPLE).collect());
        assert_eq!(sample.len(), SAMPLE);
        assert_eq!(sample.last(), Some(&(2 * SAMPLE - 2)));
        assert!(sample_evenly(Vec::<u8>::new()).is_empty());
    }
}
