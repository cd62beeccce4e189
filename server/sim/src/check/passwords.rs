//! Checks session passwords: they cannot be derived, and a wrong one has no effect.

use jute::password::session_password as derived_password;
use replica::{Client, ConnectionId, SessionId, ShardId, generation_of};

use super::ghosts::{Check, name};

/// The connection of the handshakes that carry a password which the server never issued.
pub(crate) const WRONG_PASSWORD_CLIENT: Client =
    Client { shard: ShardId(0), connection: ConnectionId(u64::MAX) };

impl Check {
    /// Whether every server that has run so far uses secret passwords.
    pub(crate) fn expects_secret_passwords(&self) -> bool {
        self.model.features.passwords.is_some() && !self.has_needed_derived
    }

    /// Whether a live session may be refused because the kind of password has changed.
    ///
    /// The id decides, as on the servers. A session that began during a change has the id of a
    /// secret password but the derived one, which servers refuse once all have lost the key.
    pub(super) fn may_lose_to_password(&self, session: i64) -> bool {
        self.has_needed_derived && generation_of(SessionId(session)).is_some()
    }

    /// SecretPassword, WrongPassword: checks a handshake that a server accepts.
    pub(crate) fn on_password(
        &mut self,
        host: usize,
        client: Client,
        session: SessionId,
        password: [u8; 16],
    ) {
        if client == WRONG_PASSWORD_CLIENT {
            let message = format!("{} accepts a wrong password for session {session}", name(host));
            self.fail("WrongPassword", message);
        } else if password == derived_password(session.0)
            && self.expects_secret_passwords()
            && self.servers[host].is_serving()
        {
            // A read-only server that has never had a leader has no key.
            let message = format!("{} gives session {session} the derived password", name(host));
            self.fail("SecretPassword", message);
        }
    }
}
