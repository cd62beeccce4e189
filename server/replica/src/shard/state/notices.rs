//! Facts about clients that the server logs or records. Only a shard knows a client's address and
//! users, and it must still know them when the session expires after its connection has closed.

use std::collections::BTreeMap;

use zab::Zxid;

use super::samples::{Caller, Sample};
use crate::request::SessionId;
use crate::shard::connection::Connection;
use crate::shard::io::Micros;
use crate::shard::limits::SharedUsage;

/// The notices that wait for the caller. Further ones are dropped.
const NOTICES_MAX: usize = 4096;

/// The sessions without a connection that are remembered. Further ones are not.
const DISCONNECTED_MAX: usize = 16_384;

/// A fact about a client.
#[derive(Clone, Debug)]
pub enum Notice {
    /// The client has sent its first write over this connection, or with these users.
    Writer {
        /// The client.
        caller: Caller,
        /// The write has a higher zxid than this.
        after: Zxid,
    },
    /// The session has expired, and its last connection was to this server.
    Expired {
        /// The session's client.
        contact: LastContact,
        /// The transaction that closed the session has a higher zxid than this.
        after: Zxid,
        /// The time from the last contact to the expiry.
        silent_ms: u64,
    },
    /// The slowest of `weight` slow requests.
    Slow(Sample),
    /// The largest of `weight` large responses.
    Large(Sample),
}

/// What is known about a session from its last connection.
#[derive(Clone, Debug)]
pub struct LastContact {
    /// The client.
    pub caller: Caller,
    /// The session's timeout.
    pub timeout_ms: u64,
    at: Micros,
}

impl LastContact {
    pub(crate) fn of(connection: &Connection) -> Self {
        let (caller, timeout_ms) = (Caller::of(connection), connection.session_timeout_ms());
        Self { caller, timeout_ms, at: connection.last_active }
    }
}

#[derive(Debug)]
pub(crate) struct Notices {
    pub(crate) waiting: Vec<Notice>,
    disconnected: BTreeMap<SessionId, LastContact>,
    waiting_max: usize,
    disconnected_max: usize,
}

impl Notices {
    pub(crate) fn new(usage: &SharedUsage) -> Self {
        Self {
            waiting: Vec::new(),
            disconnected: BTreeMap::new(),
            waiting_max: usage.allowance(NOTICES_MAX),
            disconnected_max: usage.allowance(DISCONNECTED_MAX),
        }
    }

    /// Returns false if the notice was dropped.
    pub(crate) fn push(&mut self, notice: Notice) -> bool {
        let fits = self.waiting.len() < self.waiting_max;
        self.waiting.extend(fits.then_some(notice));
        fits
    }

    pub(crate) fn on_disconnected(&mut self, contact: LastContact) {
        if self.disconnected.len() < self.disconnected_max {
            self.disconnected.insert(contact.caller.session, contact);
        }
    }

    pub(crate) fn forget(&mut self, session: SessionId) -> Option<LastContact> {
        self.disconnected.remove(&session)
    }

    pub(crate) fn on_expired(&mut self, now: Micros, contact: LastContact, after: Zxid) {
        let silent_ms = now.0.saturating_sub(contact.at.0) / 1000;
        self.push(Notice::Expired { contact, after, silent_ms });
    }

    /// Forgets the sessions that have moved to another server, since they would have expired by
    /// now. An election starts the timeout again, so this allows for three timeouts.
    pub(crate) fn forget_moved(&mut self, now: Micros) {
        self.disconnected.retain(|_, it| now.0.saturating_sub(it.at.0) / 1000 < 3 * it.timeout_ms);
    }
}
