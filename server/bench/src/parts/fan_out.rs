//! Measures the time from one write until its event has reached every session that watches the
//! znode.

use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use jute::OpCode;
use jute::request::{ReadRequest, SetDataRequest};
use rustix::buffer::spare_capacity;
use rustix::event::{Timespec, epoll};
use serde::{Deserialize, Serialize};
use testkit::raw_client::RawClient;

use super::fill;
use crate::cpu;
use crate::namespace::ROOT;
use crate::process::{Kind, Options, Servers};

/// The longest session timeout that the servers grant, in ms.
const SESSION_TIMEOUT_MS: i32 = 40_000;

/// The number of unmeasured changes, which warm up a JVM.
pub const WARM_UP_CHANGES: usize = 10;

/// The number of measured changes.
const CHANGES: usize = 11;

/// How long the events of one change may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The results of one server.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FanOut {
    /// The number of watching sessions.
    pub watchers: u32,
    /// For each change, the time until the last event arrived, in ms.
    pub last_event_ms: Vec<f64>,
}

/// Measures a standalone server on one CPU with `watchers` sessions.
pub fn measure(kind: &Kind, directory: &Path, watchers: u32) -> Result<FanOut> {
    let split = cpu::Split::new()?;
    let options = Options { prefix: split.server_prefix(), ..Options::default() };
    let servers = Servers::start(kind, 1, directory, &options)?;
    let address = servers.members()[0].client_address();
    let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    let mut sessions = Vec::new();
    for index in 0..watchers {
        let session = RawClient::connect(address, SESSION_TIMEOUT_MS)?;
        let flags = epoll::EventFlags::IN | epoll::EventFlags::ET;
        epoll::add(&epoll, &session, epoll::EventData::new_u64(index.into()), flags)?;
        sessions.push(session);
    }
    let mut writer = RawClient::connect(address, SESSION_TIMEOUT_MS)?;
    fill::parent(&mut writer)?;
    let mut last_event_ms = Vec::new();
    for _ in 0..WARM_UP_CHANGES + CHANGES {
        watch(&mut sessions)?;
        let change = SetDataRequest { path: ROOT.into(), data: Some(b"changed"), version: -1 };
        let start = Instant::now();
        let xid = writer.send(OpCode::SetData, &change)?;
        wait_until_all_readable(&epoll, sessions.len())?;
        last_event_ms.push(start.elapsed().as_secs_f64() * 1e3);
        // The events are read after the measurement, because real clients read in parallel.
        sessions.iter_mut().try_for_each(RawClient::receive_event)?;
        writer.receive(xid)?.expect_ok(|| format!("set {ROOT}"))?;
    }
    Ok(FanOut { watchers, last_event_ms: last_event_ms.split_off(WARM_UP_CHANGES) })
}

fn watch(sessions: &mut [RawClient]) -> Result<()> {
    let request = ReadRequest { path: ROOT.into(), watch: true };
    let xids = sessions.iter_mut().map(|session| session.send(OpCode::GetData, &request));
    let xids = xids.collect::<Result<Vec<_>>>()?;
    for (session, xid) in sessions.iter_mut().zip(xids) {
        session.receive(xid)?.expect_ok(|| format!("watch {ROOT}"))?;
    }
    Ok(())
}

/// Polls without sleeping. On loopback, the server would otherwise pay for waking this thread.
fn wait_until_all_readable(epoll: &OwnedFd, sessions: usize) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    let (mut is_readable, mut missing) = (vec![false; sessions], sessions);
    let mut events = Vec::with_capacity(sessions);
    while missing > 0 {
        ensure!(Instant::now() < deadline, "{missing} of {sessions} watchers got no event");
        epoll::wait(epoll, spare_capacity(&mut events), Some(&Timespec::default()))?;
        for event in events.drain(..) {
            let was_readable = std::mem::replace(&mut is_readable[event.data.u64() as usize], true);
            missing -= usize::from(!was_readable);
        }
    }
    Ok(())
}
