//! A TCP relay that can stall large uploads, so that a test can act in the middle of a backup.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Result;
use e2e::background::Background;
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::kubernetes::lab::CONTROL_PLANE;
use e2e::wait::poll_for;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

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
    state: Arc<watch::Sender<State>>,
    _background: Background,
}

impl Relay {
    /// Starts a relay to `target` that pods can reach.
    pub(crate) fn start(target: SocketAddr) -> Result<Self> {
        let background = Background::new()?;
        let listener = background.runtime().block_on(TcpListener::bind((CONTROL_PLANE, 0)))?;
        let (address, state) = (listener.local_addr()?, Arc::new(watch::Sender::new(State::Open)));
        let shared = state.clone();
        background.runtime().spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(relay(client, target, shared.clone()));
            }
        });
        Ok(Self { address, state, _background: background })
    }

    /// Calls `start`, waits until a large upload is partly sent, and calls `action`. The upload
    /// continues afterwards.
    pub(crate) fn during_upload(
        &self,
        start: impl FnOnce() -> Result<()>,
        action: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        self.state.send_replace(State::Armed);
        start()?;
        poll_for(TIMEOUT, "a large upload", || {
            Ok((*self.state.borrow() == State::Stalled).then_some(()))
        })?;
        action()?;
        self.state.send_replace(State::Open);
        Ok(())
    }
}

/// Relays one connection until either side closes it.
async fn relay(client: TcpStream, target: SocketAddr, state: Arc<watch::Sender<State>>) {
    let Ok(server) = TcpStream::connect(target).await else { return };
    let ((from_client, mut to_client), (mut from_server, to_server)) =
        (client.into_split(), server.into_split());
    tokio::select! {
        _ = upload(from_client, to_server, &state) => {}
        _ = tokio::io::copy(&mut from_server, &mut to_client) => {}
    }
}

async fn upload(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    state: &watch::Sender<State>,
) -> Result<()> {
    let (mut buffer, mut sent) = (vec![0; 1 << 16], 0);
    loop {
        let count = from.read(&mut buffer).await?;
        if count == 0 {
            return Ok(());
        }
        // A connection that was used for an earlier upload starts from zero.
        sent = if *state.borrow() == State::Open { 0 } else { sent + count };
        if sent > LARGE_UPLOAD_BYTES {
            state.send_if_modified(|state| {
                let is_armed = *state == State::Armed;
                if is_armed {
                    *state = State::Stalled;
                }
                is_armed
            });
            state.subscribe().wait_for(|state| *state == State::Open).await?;
        }
        to.write_all(&buffer[..count]).await?;
    }
}
