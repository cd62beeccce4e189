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
    pub(crate) counts: ProxyCounts,
    /// Whether a server connection has ended unexpectedly since the last move.
    pub(crate) has_lost_server: bool,
    /// Whether the current server has closed all its connections without stopping.
    pub(crate) is_cut_off: bool,
    /// Whether the relay has returned to a silent server, and has got nothing from it since.
    pub(crate) has_returned: bool,
    /// Whether the session has moved during the client's current connection.
    pub(crate) has_moved: bool,
}

/// What the proxies of a run have done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProxyCounts {
    /// The moves that a client did not notice.
    pub moves: u64,
    /// Those of them whose server had sent no `GoAway`.
    pub after_crashes: u64,
    /// Those of the latter whose server was only silent.
    pub from_silence: u64,
    /// Those whose server was cut off.
    pub from_cut_off: u64,
    /// Those whose session had become global on the connection that it left.
    pub after_upgrades: u64,
    /// The moves that have left a working server, as for a nearer one.
    pub voluntary: u64,
    /// The returns to a server that was set aside.
    pub returns: u64,
    /// The clients that were disconnected after such a return, because a write was executed.
    pub overdue: u64,
}

impl std::ops::AddAssign for ProxyCounts {
    fn add_assign(&mut self, other: Self) {
        self.moves += other.moves;
        self.after_crashes += other.after_crashes;
        self.from_silence += other.from_silence;
        self.from_cut_off += other.from_cut_off;
        self.after_upgrades += other.after_upgrades;
        self.voluntary += other.voluntary;
        self.returns += other.returns;
        self.overdue += other.overdue;
    }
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
            counts: ProxyCounts::default(),
            has_lost_server: false,
            is_cut_off: false,
            has_returned: false,
            has_moved: false,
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
