//! The channel between a [`Client`](crate::Client) handle and its connection task.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use jute::{Encode, OpCode};
use tokio::sync::{mpsc, oneshot, watch};

use crate::config::Session;
use crate::error::{Error, Result};
use crate::watches::Change;

/// Most requests fit in a buffer of this size, which then need not grow.
const USUAL_REQUEST_BYTES: usize = 256;

/// A request that a client handle has passed to the connection task.
pub(crate) struct Call {
    pub(crate) op: OpCode,
    pub(crate) body: BytesMut,
    /// The change to the watches of a path if the request succeeds.
    pub(crate) watch: Option<(Change, String)>,
    pub(crate) answer: oneshot::Sender<Result<Reply>>,
}

/// A successful response.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The last zxid that the server had applied when it responded.
    pub zxid: i64,
    /// The encoded response record.
    pub body: Bytes,
}

/// A future for the response to a request that has already been started. Dropping the future does
/// not cancel the request.
#[derive(Debug)]
#[must_use = "the request has already been started; await this future to get its result"]
pub struct Answer {
    answered: oneshot::Receiver<Result<Reply>>,
    shared: Arc<Shared>,
}

impl Future for Answer {
    type Output = Result<Reply>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.answered).poll(context).map(|answer| {
            // The sender is dropped without a response only when the connection task has exited or
            // is exiting.
            answer.unwrap_or_else(|_| match &*self.shared.session.borrow() {
                State::Over(error) => Err(error.clone()),
                _ => Err(Error::ConnectionLoss),
            })
        })
    }
}

/// Passes a request to the connection task and returns the future for its response.
pub(crate) fn start(
    calls: &mpsc::UnboundedSender<Call>,
    shared: &Arc<Shared>,
    op: OpCode,
    request: &impl Encode,
    watch: Option<(Change, String)>,
) -> Answer {
    let mut body = BytesMut::with_capacity(USUAL_REQUEST_BYTES);
    request.encode(&mut body);
    let (answer, answered) = oneshot::channel();
    // If the task has exited, the `answer` sender is dropped and the future reports the cause.
    let _ = calls.send(Call { op, body, watch, answer });
    Answer { answered, shared: Arc::clone(shared) }
}

/// The state that the connection task publishes to the client handles.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) last_zxid: AtomicI64,
    pub(crate) is_read_only: AtomicBool,
    /// The address of the latest connection.
    pub(crate) server: watch::Sender<String>,
    /// The connection state, updated on every connect and disconnect.
    pub(crate) session: watch::Sender<State>,
}

/// The connection state of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// Not connected. Holds the error message of the last connection or connection attempt.
    Connecting(String),
    Connected(Session),
    /// The session has ended permanently with this error.
    Over(Error),
}
