//! A TCP relay that can stall large uploads, so that a test can act in the middle of a backup.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use anyhow::Result;
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::kubernetes::lab::CONTROL_PLANE;
use e2e::wait::poll_for;
use testkit::background::Background;
use testkit::forwarder::{Forwarder, Handling};

/// The bytes after which an upload stalls. The log segments of a test are much smaller.
const LARGE_UPLOAD_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Open,
    /// The next large upload will stall.
    Armed,
    Stalled,
}

/// The relay. Dropping it closes its connections.
pub(crate) struct Relay {
    pub(crate) address: SocketAddr,
    state: Arc<Mutex<State>>,
    _background: Background,
}

impl Relay {
    /// Starts a relay to `target` that pods can reach.
    pub(crate) fn start(target: SocketAddr) -> Result<Self> {
        let (background, state) = (Background::new()?, Arc::new(Mutex::new(State::Open)));
        let forwarder = Forwarder { address: (CONTROL_PLANE, 0).into(), ..Forwarder::to(target) };
        let shared = state.clone();
        let address = forwarder.start_with(&background, move |_| stall_upload(shared.clone()))?;
        Ok(Self { address, state, _background: background })
    }

    /// Calls `start`, waits until a large upload is partly sent, and calls `action`. The upload
    /// continues afterwards.
    pub(crate) fn during_upload(
        &self,
        start: impl FnOnce() -> Result<()>,
        action: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        *self.state.lock().unwrap() = State::Armed;
        start()?;
        poll_for(TIMEOUT, "a large upload", || {
            Ok((*self.state.lock().unwrap() == State::Stalled).then_some(()))
        })?;
        action()?;
        *self.state.lock().unwrap() = State::Open;
        Ok(())
    }
}

fn stall_upload(state: Arc<Mutex<State>>) -> Handling {
    let mut sent = 0;
    Handling::FilterOutbound(Box::new(move |bytes| {
        let mut state = state.lock().unwrap();
        // A connection that was used for an earlier upload starts from zero.
        sent = if *state == State::Open { 0 } else { sent + bytes.len() };
        if sent > LARGE_UPLOAD_BYTES {
            *state = State::Stalled;
        }
        sent <= LARGE_UPLOAD_BYTES
    }))
}
