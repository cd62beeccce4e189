//! The proxy beside a simulated client. It runs the production state machine.

use relay::{Relay, Servers};

use crate::trace::Time;

/// The number of a proxy's first server connection. The client's own attempts stay below it, so the
/// number of an event tells whether it is for the client or for its proxy.
const FIRST_LINK: u32 = 1 << 30;

#[derive(Debug)]
pub(crate) struct Proxy {
    /// The state of the client's current connection.
    pub(crate) relay: Option<Relay>,
    pub(crate) servers: Servers<usize>,
    pub(crate) tried: Vec<usize>,
    /// The number of the current server connection, or of the next one.
    pub(crate) link: u32,
    /// The time of the earliest timer event in the queue.
    pub(crate) timer_at: Time,
    /// The number of moves that the client did not notice.
    pub(crate) moves: u64,
    /// The number of those that began without a `GoAway`.
    pub(crate) moves_after_crashes: u64,
    /// Whether a server connection has ended unexpectedly since the last move.
    pub(crate) has_lost_server: bool,
}

impl Proxy {
    pub(crate) fn new(turn: usize) -> Self {
        let servers = Servers::new(turn);
        Self {
            relay: None,
            servers,
            tried: Vec::new(),
            link: FIRST_LINK,
            timer_at: 0,
            moves: 0,
            moves_after_crashes: 0,
            has_lost_server: false,
        }
    }
}
