//! Decides whether a connection may still take its session to a server.
//!
//! Resuming a session renews it, and takes it from its previous connection. That is wrong in two
//! cases that one relay cannot see alone:
//!
//! - The client has reconnected, and its old connection still has requests. They would run after
//!   the newer ones.
//! - The servers refuse the proxy's login, and the client keeps reconnecting. Each attempt would
//!   renew the session, so a client without access would keep its locks.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::io::{Close, Reason};
use crate::relay::Relay;

/// What all connections of a proxy know about their sessions. Each connection has its own number.
#[derive(Debug, Default)]
pub struct Owners {
    /// The connection that got each session last.
    connections: BTreeMap<i64, u64>,
    /// When each refused session is kept from the servers, so that it expires.
    blocked_ms: BTreeMap<i64, Range<u64>>,
}

impl Owners {
    /// Records that [`Relay::is_granted`] has become true.
    pub fn on_granted(&mut self, connection: u64, relay: &Relay) {
        self.connections.insert(relay.session_id(), connection);
        self.blocked_ms.remove(&relay.session_id());
    }

    /// Records the end of a connection.
    pub fn on_closed(&mut self, now_ms: u64, connection: u64, relay: &Relay, reason: Reason) {
        let (id, timeout_ms) = (relay.session_id(), relay.session_timeout_ms());
        if self.connections.get(&id) == Some(&connection) {
            self.connections.remove(&id);
        }
        if reason == Reason::LoginRefused && id != 0 {
            self.blocked_ms.retain(|_, blocked| blocked.end > now_ms);
            // A rotated password has one timeout to reach both sides.
            self.blocked_ms.entry(id).or_insert(now_ms + timeout_ms..now_ms + 3 * timeout_ms);
        }
    }

    /// Checks a connection before each dial, and at the end of a move.
    ///
    /// # Errors
    /// Returns why the connection must end, without another byte for the server.
    pub fn check(&self, now_ms: u64, connection: u64, relay: &Relay) -> Result<(), Close> {
        let id = relay.session_id();
        if relay.is_granted() && self.connections.get(&id) != Some(&connection) {
            return Err(Reason::Client.because("the client has reconnected"));
        }
        if self.blocked_ms.get(&id).is_some_and(|blocked| blocked.contains(&now_ms)) {
            let why = "the servers refused the login for a session timeout, so the session expires";
            return Err(Reason::LoginRefused.because(why));
        }
        Ok(())
    }
}
