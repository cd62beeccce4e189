//! A client that writes one znode, and resumes its session elsewhere when it loses its connection.

use std::net::SocketAddr;

use anyhow::Result;
use jute::request::SetDataRequest;
use jute::response::StatResponse;
use jute::{Decode as _, OpCode};
use testkit::raw_client::RawClient;

use crate::requests::create;

/// The session timeout, in ms. It outlasts Apache ZooKeeper's slowest failover.
const SESSION_TIMEOUT_MS: i32 = 30_000;

const PATH: &str = "/writer";

/// One session.
#[derive(Debug)]
pub(super) struct Writer {
    client: RawClient,
    /// The servers on which the session is resumed, the next one first.
    fallbacks: Vec<SocketAddr>,
}

impl Writer {
    /// Opens the session at `address`, and creates the znode unless it exists.
    pub(super) fn connect(address: SocketAddr, fallbacks: Vec<SocketAddr>) -> Result<Self> {
        let mut client = RawClient::connect(address, SESSION_TIMEOUT_MS)?;
        client.call(OpCode::Create, &create(PATH, None))?;
        Ok(Self { client, fallbacks })
    }

    /// Writes once, and returns the epoch of the commit. If that fails, it tries one other server
    /// and writes there.
    pub(super) fn write(&mut self) -> Result<i64> {
        self.set().or_else(|_| {
            self.fallbacks.rotate_left(1);
            self.client = RawClient::resume(self.fallbacks[0], self.client.session())?;
            self.set()
        })
    }

    fn set(&mut self) -> Result<i64> {
        let request = SetDataRequest { path: PATH.into(), data: Some(b"value"), version: -1 };
        let response = self.client.call(OpCode::SetData, &request)?;
        let body = response.expect_ok(|| format!("set {PATH}"))?;
        Ok(StatResponse::decode_all(&body)?.stat.mzxid >> 32)
    }
}
