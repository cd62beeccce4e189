//! Times single requests of one client. Each function repeats its request for a duration, and
//! returns the median in ms.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use jute::request::{CreateRequest, DeleteRequest, PathRequest, ReadRequest, SetDataRequest};
use jute::{Encode, OpCode};
use testkit::raw_client::RawClient;

use crate::compare::plan::VALUE_BYTES;
use crate::latency::median_ms;
use crate::requests::{create, read};

/// The session timeout, in ms. It is so long that the sessions need no pings between their rounds.
pub(super) const SESSION_TIMEOUT_MS: i32 = 1_200_000;

const PATH: &str = "/zones";
const LOCK_PATH: &str = "/zones/lock";

/// The `flags` of a create for an ephemeral znode.
const EPHEMERAL: i32 = 1;

/// A session in each zone.
pub(super) struct Sessions {
    pub(super) leader: Session,
    pub(super) follower: Session,
    /// The session on the follower in the third zone.
    watcher: Session,
}

impl Sessions {
    pub(super) fn open([leader, follower, watcher]: [SocketAddr; 3]) -> Result<Self> {
        let mut leader = Session::open(leader)?;
        leader.call(OpCode::Create, &create(PATH, None))?;
        Ok(Self { leader, follower: Session::open(follower)?, watcher: Session::open(watcher)? })
    }

    /// Times a write on one follower until its event arrives from the other.
    pub(super) fn watch_event_ms(&mut self, duration: Duration) -> Result<f64> {
        // An earlier write that has not reached the watcher's server would fire the watch too soon.
        self.watcher.call(OpCode::SetData, &write())?;
        median_ms(duration, || {
            self.watcher.call(OpCode::GetData, &ReadRequest { path: PATH.into(), watch: true })?;
            let start = Instant::now();
            let xid = self.follower.client.send(OpCode::SetData, &write())?;
            self.watcher.client.receive_event()?;
            let elapsed = start.elapsed();
            self.follower.client.receive(xid)?.expect_ok(|| format!("set {PATH}"))?;
            Ok(elapsed)
        })
    }
}

pub(super) struct Session {
    address: SocketAddr,
    client: RawClient,
}

impl Session {
    fn open(address: SocketAddr) -> Result<Self> {
        Ok(Self { address, client: RawClient::connect(address, SESSION_TIMEOUT_MS)? })
    }

    fn call(&mut self, op: OpCode, request: &impl Encode) -> Result<Bytes> {
        self.client.call(op, request)?.expect_ok(|| format!("{op:?} at {}", self.address))
    }

    pub(super) fn write_ms(&mut self, duration: Duration) -> Result<f64> {
        time_ms(duration, || self.call(OpCode::SetData, &write()))
    }

    pub(super) fn sync_and_read_ms(&mut self, duration: Duration) -> Result<f64> {
        time_ms(duration, || {
            self.call(OpCode::Sync, &PathRequest { path: PATH.into() })?;
            self.call(OpCode::GetData, &read(PATH))
        })
    }

    /// Times the requests with which a recipe takes and releases a free lock.
    pub(super) fn lock_ms(&mut self, duration: Duration) -> Result<f64> {
        let ephemeral = CreateRequest { flags: EPHEMERAL, ..create(LOCK_PATH, None) };
        time_ms(duration, || {
            self.call(OpCode::Create, &ephemeral)?;
            self.call(OpCode::GetChildren, &read(PATH))?;
            self.call(OpCode::Delete, &DeleteRequest { path: LOCK_PATH.into(), version: -1 })
        })
    }

    pub(super) fn new_session_ms(&self, duration: Duration) -> Result<f64> {
        time_ms(duration, || Self::open(self.address)?.client.close())
    }
}

fn write() -> SetDataRequest<'static> {
    SetDataRequest { path: PATH.into(), data: Some(&[0; VALUE_BYTES]), version: -1 }
}

fn time_ms<T>(duration: Duration, mut requests: impl FnMut() -> Result<T>) -> Result<f64> {
    median_ms(duration, || {
        let start = Instant::now();
        requests()?;
        Ok(start.elapsed())
    })
}
