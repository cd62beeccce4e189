//! The states of a relay. The crate's documentation draws them.

use bytes::BytesMut;

use crate::handshake::{Handshake, Support};
use crate::reports::Reports;

#[derive(Debug)]
pub(crate) enum State {
    /// The client has sent this much of its connect request.
    Accepting(BytesMut),
    /// No server connection has the session.
    Searching(Attempt),
    /// A server has granted the session, and gets its logins and watches.
    Preparing(Box<Handshake>),
    Relaying(Support),
    /// The session's server is silent or distant. It keeps the session until an attempt is granted.
    Silent(Attempt, Box<SilentServer>),
    /// Like `Relaying`, but the server is still silent, and the leader has executed a write to
    /// which only this server can respond.
    Overdue {
        until_ms: u64,
    },
    /// The server answers a four-letter word, of which these bytes are unwritten.
    Word(BytesMut),
    Closed,
}

/// The steps of asking one server for the session.
#[derive(Debug)]
pub(crate) enum Attempt {
    Waiting {
        until_ms: u64,
    },
    Dialing {
        until_ms: u64,
    },
    /// The connect request has no response yet.
    Asking {
        until_ms: u64,
        handshake: Box<Handshake>,
    },
}

/// What the relay needs to continue with a connection that it has set aside.
#[derive(Debug)]
pub(crate) struct SilentServer {
    pub(crate) reports: Reports,
    /// The bytes from the server that are not processed yet.
    pub(crate) input: BytesMut,
    /// Whether the server is known to work. Its further bytes are read only after a return.
    pub(crate) has_answered: bool,
    /// The bytes of the unanswered requests that the server has got.
    pub(crate) written_bytes: usize,
    pub(crate) active_ms: u64,
}

impl Attempt {
    pub(crate) fn until_ms(&self) -> u64 {
        let (Self::Waiting { until_ms }
        | Self::Dialing { until_ms }
        | Self::Asking { until_ms, .. }) = self;
        *until_ms
    }
}

impl State {
    pub(crate) fn attempt(&self) -> Option<&Attempt> {
        match self {
            Self::Searching(attempt) | Self::Silent(attempt, _) => Some(attempt),
            _ => None,
        }
    }

    /// Starts or continues a search. A silent server stays.
    pub(crate) fn set_attempt(&mut self, next: Attempt) {
        assert!(
            matches!(
                self,
                Self::Searching(_) | Self::Silent(..) | Self::Preparing(_) | Self::Word(_)
            ),
            "a server that may have requests is left only by a move"
        );
        assert!(
            self.handshake().is_none_or(|handshake| !handshake.has_sent_events),
            "a server that has sent an event during its handshake is not replaced"
        );
        match self {
            Self::Silent(attempt, _) => *attempt = next,
            _ => *self = Self::Searching(next),
        }
    }

    /// Whether the relay pauses between two attempts.
    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.attempt(), Some(Attempt::Waiting { .. }))
    }

    /// Whether the leader may have got the connect request of the current attempt.
    pub(crate) fn is_asking(&self) -> bool {
        matches!(self.attempt(), Some(Attempt::Asking { .. }))
    }

    /// Whether the client's requests go to a server.
    pub(crate) fn is_relaying(&self) -> bool {
        matches!(self, Self::Relaying(_) | Self::Overdue { .. })
    }

    pub(crate) fn handshake(&self) -> Option<&Handshake> {
        match self {
            Self::Searching(Attempt::Asking { handshake, .. })
            | Self::Silent(Attempt::Asking { handshake, .. }, _)
            | Self::Preparing(handshake) => Some(handshake),
            _ => None,
        }
    }

    pub(crate) fn handshake_mut(&mut self) -> Option<&mut Handshake> {
        match self {
            Self::Searching(Attempt::Asking { handshake, .. })
            | Self::Silent(Attempt::Asking { handshake, .. }, _)
            | Self::Preparing(handshake) => Some(handshake),
            _ => None,
        }
    }
}
