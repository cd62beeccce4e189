//! What a server knows about the session passwords of its peers.

use std::collections::BTreeMap;

use zab::{LinkId, Message, Millis, ServerId};

use crate::config::PasswordConfig;
use crate::password::{PasswordMode, PasswordState};
use crate::request::SessionId;

/// A server's password state, and what it knows about its peers.
#[derive(Debug, Default)]
pub(crate) struct Passwords {
    pub(crate) state: PasswordState,
    /// The mode in the last `Report::SessionPasswords`.
    pub(crate) reported: PasswordMode,
    /// On a leader: each learner that has promised, with its state unless it is of an older kind.
    pub(crate) learners: BTreeMap<LinkId, (ServerId, Option<PasswordState>)>,
    /// On a learner: the last link on which a leader sent its state.
    pub(crate) informed_on: Option<LinkId>,
    /// On a leader: the time by which clients have reconnected after a generation ended.
    pub(crate) reconnected_at: Millis,
    /// On a leader: the ACKEPOCH packets that wait for `reconnected_at`.
    pub(crate) delayed: BTreeMap<LinkId, Message>,
}

impl Passwords {
    pub(crate) fn new(config: Option<&PasswordConfig>) -> Self {
        Self { state: config.map(|it| it.saved.clone()).unwrap_or_default(), ..Self::default() }
    }

    pub(crate) fn forget_link(&mut self, link: LinkId) {
        self.learners.remove(&link);
        self.delayed.remove(&link);
    }

    pub(crate) fn wake_at(&self) -> Option<Millis> {
        (!self.delayed.is_empty()).then_some(self.reconnected_at)
    }

    /// Whether the leader on `link` knows secret passwords.
    pub(crate) fn is_informed_on(&self, link: LinkId) -> bool {
        self.informed_on == Some(link)
    }

    /// Whether the learner on `link` may take over `session`. A learner of an older kind has
    /// checked only the derived password.
    pub(crate) fn may_revalidate(&self, link: LinkId, session: SessionId) -> bool {
        !(self.state.protects(session) && matches!(self.learners.get(&link), Some((_, None))))
    }
}
