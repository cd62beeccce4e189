//! Moves a session from a working server to a nearer one.
//!
//! The move is that from a silent server, so the old connection works on if the leader refuses. The
//! relay does not read that connection meanwhile, because the new server sends the same events.

use super::Relay;
use crate::handshake::Support;
use crate::search::move_ms;
use crate::state::State;

/// How often a session looks for a nearer server.
const LOOK_INTERVAL_MS: u64 = 1_000;

/// The pause after a session's first try. It doubles, because each try delays the client.
const RETRY_MS: u64 = 4_000;

impl Relay {
    /// Whether the caller should dial the nearest servers first.
    #[must_use]
    pub fn prefers_near_servers(&self) -> bool {
        !self.preference.is_off
    }

    /// Starts a move if the session is between requests, and `find` returns a nearer server. The
    /// next [`Action::Dial`](crate::Action::Dial) is then for the server that this returns.
    pub fn move_nearer<A>(&mut self, now_ms: u64, find: impl FnOnce() -> Option<A>) -> Option<A> {
        if self.preference.is_off || now_ms < self.preference.look_at_ms || !self.is_idle(now_ms) {
            return None;
        }
        self.preference.look_at_ms = now_ms + LOOK_INTERVAL_MS;
        let nearer = find()?;
        self.preference.retry_ms = RETRY_MS.max(2 * self.preference.retry_ms);
        self.preference.look_at_ms = now_ms + self.preference.retry_ms;
        self.set_server_aside(now_ms, 0);
        let State::Silent(_, distant) = &mut self.state else { return None };
        distant.has_answered = true;
        self.search.is_voluntary = true;
        // A second attempt would go to a distant server, so the first one gets more time.
        self.search.handshake_ms = self.search.handshake_ms.max(move_ms(&self.session) / 2);
        Some(nearer)
    }

    /// Whether the server's last report describes all that the client has sent and got.
    fn is_idle(&self, now_ms: u64) -> bool {
        matches!(self.state, State::Relaying(Support::Moves))
            && self.actions.is_empty()
            && self.requests.is_empty()
            && self.session.reports.progress.is_some()
            && !self.session.is_moving()
            && !self.expects_close
            // A move would renew the session of a client that is frozen.
            && now_ms < self.ping_overdue_at_ms()
    }
}
