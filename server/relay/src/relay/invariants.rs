//! The conditions that a relay meets in each state. The crate's documentation lists them.

use super::Relay;
use crate::state::State;

impl Relay {
    /// Checks that the session and the buffers agree with the state, in constant time.
    pub(super) fn assert_invariants(&self) {
        match self.state {
            State::Accepting(_) | State::Searching(_) | State::Preparing(_) | State::Word(_) => {
                self.assert_invariants_without_server();
            }
            State::Silent(..) => {
                self.assert_invariants_without_server();
                assert!(
                    self.session.is_recovering(),
                    "a move from a silent server has a strict condition"
                );
            }
            State::Relaying(_) | State::Overdue { .. } => self.assert_invariants_with_server(),
            State::Closed => return,
        }
        assert!(
            !self.is_repeating || !self.requests.is_empty(),
            "requests count as repeated only until the first response"
        );
    }

    /// Checks the states in which the client's requests wait for a server.
    pub(super) fn assert_invariants_without_server(&self) {
        let session = &self.session;
        assert!(self.requests.is_unsent(), "no request is sent before a handshake is complete");
        assert_eq!(self.passing_bytes, 0, "the server changes only between two frames");
        assert_eq!(
            session.is_granted,
            session.has_started_move(),
            "a session that the client has got reaches another server only by a move"
        );
        assert_eq!(
            session.has_started_move(),
            session.is_moving(),
            "a move has the last messages of the previous server"
        );
    }

    /// Checks the states in which the client's requests go to a server.
    fn assert_invariants_with_server(&self) {
        let session = &self.session;
        assert!(session.is_granted, "requests flow only after the client has its session");
        assert!(!session.has_started_move(), "a move ends before requests flow again");
        assert!(
            self.passing_bytes == 0 || session.reports.progress.is_none(),
            "a progress report is void once a response or an event follows it"
        );
    }
}
