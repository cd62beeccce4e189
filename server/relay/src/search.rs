//! The time limits of finding a server, for a new client or for a move.

use crate::io::{Close, Reason};
use crate::session::Session;

/// A move takes at most the session timeout divided by this, like a server's hold in an election.
/// The client needs the rest to reconnect by itself.
const MOVE_DIVISOR: u64 = 3;

/// The longest move, whatever the session timeout. It covers an election.
const MOVE_MS_MAX: u64 = 5_000;

/// The first limit for DNS, TCP and TLS together. A lost zone answers nothing, so it is short.
const DIAL_MS: u64 = 500;

/// The shortest wait for a connect response. A client may ask for any session timeout.
const HANDSHAKE_MS_MIN: u64 = 500;

/// The pause after a failed attempt doubles between these bounds. A server that is slightly behind
/// refuses a session, and takes it a moment later.
const PAUSE_MS_MIN: u64 = 2;
const PAUSE_MS_MAX: u64 = 200;

/// The number of refusals that end a search. During a rollout, the next server may differ.
const REFUSALS_MAX: u32 = 3;

/// The causes for which a server closes a connection without a response. It does not name one.
const SILENT_CLOSE: &str = "A server closed the connection without a response, so it has no \
    leader, is behind, is stopping, or has reached maxClientCnxns. That limit counts all clients \
    of this proxy together";

/// Returns the time that a move may take.
pub(crate) fn move_ms(session: &Session) -> u64 {
    (u64::try_from(session.timeout_ms).unwrap_or(0) / MOVE_DIVISOR).min(MOVE_MS_MAX)
}

#[derive(Debug, Default)]
pub(crate) struct Search {
    pub(crate) started_ms: u64,
    pub(crate) deadline_ms: u64,
    /// The time that the next attempt has to connect.
    pub(crate) dial_ms: u64,
    /// The time that it then has to get the session.
    pub(crate) handshake_ms: u64,
    /// Whether a server has accepted a connection, and closed it before its connect response.
    pub(crate) has_silent_close: bool,
    /// Whether a server may still pass on a connect request that the relay has given up.
    pub(crate) has_abandoned_attempt: bool,
    /// Whether the session leaves a working server for a nearer one.
    pub(crate) is_voluntary: bool,
    pause_ms: u64,
    refusals: u32,
}

impl Search {
    pub(crate) fn new(now_ms: u64, session: &Session, connect_timeout_ms: u64) -> Self {
        let move_ms = move_ms(session);
        // An existing session must get a second attempt in time. A new one waits longer, because
        // each attempt may leave an unused session on an ensemble that is already slow.
        let handshake_ms = match session.id {
            0 => move_ms,
            // The leader refuses an abandoned attempt, so the next one can start early.
            _ if session.is_moving() && session.has_conditions => HANDSHAKE_MS_MIN,
            _ => move_ms / 2,
        };
        Self {
            started_ms: now_ms,
            deadline_ms: now_ms + if session.is_moving() { move_ms } else { connect_timeout_ms },
            dial_ms: DIAL_MS,
            handshake_ms: handshake_ms.max(HANDSHAKE_MS_MIN),
            pause_ms: PAUSE_MS_MIN,
            ..Self::default()
        }
    }

    /// Whether the leader may grant an attempt that has failed here. That would end a connection
    /// that is set aside.
    pub(crate) fn is_undecided(&self) -> bool {
        self.has_silent_close || self.has_abandoned_attempt
    }

    /// Gives the later attempts more time, in case the network or the ensemble is only slow.
    pub(crate) fn on_timeout(&mut self) {
        self.dial_ms *= 2;
        self.handshake_ms *= 2;
    }

    /// Returns the time of the next attempt, or the `failure` of this one if the search is over.
    pub(crate) fn retry_at_ms(&mut self, now_ms: u64, failure: Close) -> Result<u64, Close> {
        match failure.reason {
            Reason::Expired | Reason::SessionChanged => return Err(failure),
            Reason::NoServer => {}
            _ => self.refusals += 1,
        }
        let at_ms = now_ms + self.pause_ms;
        self.pause_ms = (2 * self.pause_ms).min(PAUSE_MS_MAX);
        if at_ms < self.deadline_ms && self.refusals < REFUSALS_MAX {
            Ok(at_ms)
        } else if self.has_silent_close && failure.reason == Reason::NoServer {
            Err(Reason::NoServer.because(format!("{}. {SILENT_CLOSE}", failure.why)))
        } else {
            Err(failure)
        }
    }
}
