//! A queue of connections that is served round-robin by client IP. Each IP is served once per
//! round, however many connections it has.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::request::ConnectionId;

/// A queued connection and its client IP.
pub(crate) type Waiter = (ConnectionId, IpAddr);

/// A round-robin queue in which each connection waits with a value of type `T`.
#[derive(Debug, Default)]
pub(crate) struct PerIpQueue<T> {
    /// The waiters, ordered by round. An IP has one waiter per round.
    waiting: BTreeMap<(i64, ConnectionId), (IpAddr, T)>,
}

impl<T> PerIpQueue<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    fn first_round(&self) -> i64 {
        self.waiting.first_key_value().map_or(0, |((round, _), _)| *round)
    }

    pub(crate) fn push(&mut self, (connection, address): Waiter, value: T) {
        let last_of_address = self.waiting.iter().rfind(|(_, (other, _))| *other == address);
        // A new IP joins the next round. Otherwise new IPs could extend the current round forever.
        let before = last_of_address.map_or(self.first_round(), |((round, _), _)| *round);
        self.waiting.insert((before + 1, connection), (address, value));
    }

    pub(crate) fn remove(&mut self, connection: ConnectionId) {
        self.waiting.retain(|(_, other), _| *other != connection);
    }

    /// Returns the value of the next waiter.
    pub(crate) fn peek(&self) -> Option<&T> {
        self.waiting.first_key_value().map(|(_, (_, value))| value)
    }

    /// Removes and returns the next waiter.
    pub(crate) fn pop(&mut self) -> Option<(Waiter, T)> {
        let ((_, connection), (address, value)) = self.waiting.pop_first()?;
        Some(((connection, address), value))
    }
}
