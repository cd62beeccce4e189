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
    /// The highest such number so far.
    last_link: u32,
    /// The connection that the relay has set aside.
    pub(crate) silent: Option<SilentLink>,
    /// The time of the earliest timer event in the queue.
    pub(crate) timer_at: Time,
    /// The number of moves that the client did not notice.
    pub(crate) moves: u64,
    /// The number of those that began without a `GoAway`.
    pub(crate) moves_after_crashes: u64,
    /// The number of those that began while the server's connection was open.
    pub(crate) moves_from_silence: u64,
    /// The number of times that the relay has returned to a silent server.
    pub(crate) returns: u64,
    /// Whether a server connection has ended unexpectedly since the last move.
    pub(crate) has_lost_server: bool,
}

/// The client's fields of the same names, for a connection that is set aside.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SilentLink {
    pub(crate) link: u32,
    pub(crate) host: usize,
    pub(crate) to_server_at: Time,
    pub(crate) from_server_at: Time,
}

impl Proxy {
    pub(crate) fn new(turn: usize) -> Self {
        let servers = Servers::new(turn);
        Self {
            relay: None,
            servers,
            tried: Vec::new(),
            link: FIRST_LINK,
            last_link: FIRST_LINK,
            silent: None,
            timer_at: 0,
            moves: 0,
            moves_after_crashes: 0,
            moves_from_silence: 0,
            returns: 0,
            has_lost_server: false,
        }
    }

    /// Takes an unused number for the next server connection, and returns the previous one.
    pub(crate) fn next_link(&mut self) -> u32 {
        (self.last_link, self.timer_at) = (self.last_link + 1, 0);
        std::mem::replace(&mut self.link, self.last_link)
    }

    pub(crate) fn is_silent_link(&self, link: u32) -> bool {
        self.silent.is_some_and(|silent| silent.link == link)
    }
}
