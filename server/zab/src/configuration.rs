//! Ensemble configurations. Membership changes through an ordinary transaction that proposes a new
//! configuration.
//!
//! From the time that transaction is in a server's log until it is committed, the server requires a
//! joint quorum for every decision: a quorum of the current configuration and a quorum of the next.
//! A leader elected under either configuration therefore has a voter that knows of the change, and
//! two leaders never have disjoint quorums. Only one change is in progress at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;

use crate::ensemble::{Ensemble, Membership, ServerId};
use crate::zxid::Zxid;

/// One configuration of the ensemble.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Configuration {
    /// The zxid of the transaction that proposed this configuration. A configuration from the files
    /// has version zero until its first leader gives it `epoch:0`. Later configurations have higher
    /// versions.
    pub version: Zxid,
    /// The members and their quorum rule.
    pub ensemble: Ensemble,
    /// The quorum address of each member, opaque to this crate. A leader steps down if its address
    /// changes.
    pub quorum_addresses: BTreeMap<ServerId, Bytes>,
    /// The whole configuration as text, opaque to this crate. NEWLEADER carries it.
    pub text: Bytes,
}

impl Configuration {
    /// Returns the configuration of an ensemble with fixed membership. It has no version, addresses
    /// or text.
    #[must_use]
    pub fn fixed(ensemble: Ensemble) -> Self {
        Self {
            version: Zxid::ZERO,
            ensemble,
            quorum_addresses: BTreeMap::new(),
            text: Bytes::new(),
        }
    }
}

/// Decodes configurations from transactions and texts, which are otherwise opaque to this crate.
pub trait ConfigurationCodec: fmt::Debug + Send + Sync {
    /// Returns the configuration that a transaction proposes, or `None` if it is not a
    /// reconfiguration.
    fn decode_payload(&self, payload: &Bytes) -> Option<Configuration>;

    /// Decodes a configuration text from another server. Returns `None` if it is malformed.
    fn decode_text(&self, text: &Bytes) -> Option<Configuration>;

    /// Returns a copy of `configuration` with a different version.
    fn with_version(&self, configuration: &Configuration, version: Zxid) -> Configuration;
}

/// The codec for fixed membership. It decodes nothing, so the configuration from the files always
/// applies.
#[derive(Clone, Copy, Debug)]
pub struct FixedMembership;

impl ConfigurationCodec for FixedMembership {
    fn decode_payload(&self, _: &Bytes) -> Option<Configuration> {
        None
    }

    fn decode_text(&self, _: &Bytes) -> Option<Configuration> {
        None
    }

    fn with_version(&self, configuration: &Configuration, _: Zxid) -> Configuration {
        configuration.clone()
    }
}

/// The configurations that a server uses for quorum decisions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Configurations {
    /// The newest configuration that is known to be committed.
    pub current: Configuration,
    /// A newer configuration that is in the log but not known to be committed.
    pub next: Option<Configuration>,
}

impl Configurations {
    /// Creates the state with `current` committed and no change in progress.
    #[must_use]
    pub fn new(current: Configuration) -> Self {
        Self { current, next: None }
    }

    fn all(&self) -> impl Iterator<Item = &Configuration> {
        [&self.current].into_iter().chain(&self.next)
    }

    /// Returns the newest configuration, committed or not.
    #[must_use]
    pub fn newest(&self) -> &Configuration {
        self.next.as_ref().unwrap_or(&self.current)
    }

    /// Returns the configuration that is current once everything up to `committed` is committed.
    pub(crate) fn as_of(&self, committed: Zxid) -> &Configuration {
        let next = self.next.as_ref().filter(|next| next.version <= committed);
        next.unwrap_or(&self.current)
    }

    /// Whether `id` is a voter in the current or the next configuration.
    #[must_use]
    pub fn is_voter(&self, id: ServerId) -> bool {
        self.all().any(|it| it.ensemble.is_voter(id))
    }

    /// Whether `id` is a member of the current or the next configuration.
    #[must_use]
    pub fn is_member(&self, id: ServerId) -> bool {
        self.all().any(|it| it.ensemble.is_member(id))
    }

    /// Returns the voters of the current and the next configuration.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<ServerId> {
        self.all().flat_map(|it| it.ensemble.voters()).copied().collect()
    }

    /// Whether `ids` are a quorum in the current configuration and, if there is one, in the next.
    #[must_use]
    pub fn is_quorum<'a>(&self, ids: impl IntoIterator<Item = &'a ServerId> + Clone) -> bool {
        self.all().all(|it| it.ensemble.is_quorum(ids.clone()))
    }

    /// Returns the newest zxid that a joint quorum holds. [`Ensemble::reached_by_quorum`] describes
    /// the argument.
    #[must_use]
    pub fn reached_by_quorum(&self, newest_first: &[(Zxid, ServerId)]) -> Zxid {
        let zxids = self.all().map(|it| it.ensemble.reached_by_quorum(newest_first));
        zxids.min().unwrap_or(Zxid::ZERO)
    }

    /// Returns the role of `id` in the current configuration. A non-member learns like a voter, so
    /// that it is in sync before it gets a vote, but it does not count toward a quorum.
    #[must_use]
    pub fn membership(&self, id: ServerId) -> Membership {
        self.current.ensemble.membership(id).unwrap_or(Membership::Voter)
    }

    /// Records that a logged transaction proposes `next`. Returns whether the state changed.
    pub(crate) fn propose(&mut self, next: Configuration) -> bool {
        let is_newer = next.version > self.newest().version;
        // A leader proposes a change only after the previous one is committed. Even if this server
        // missed that commit, it must keep the previous change, whose members can form a quorum
        // without the members before it.
        if is_newer && let Some(before) = self.next.replace(next) {
            self.current = before;
        }
        is_newer
    }

    /// Decodes another server's current configuration. Returns it if it is newer than
    /// `self.current`.
    pub(crate) fn newer(
        &self,
        codec: &dyn ConfigurationCodec,
        text: &Bytes,
    ) -> Option<Configuration> {
        if *text == self.current.text {
            return None;
        }
        codec.decode_text(text).filter(|it| it.version > self.current.version)
    }

    /// Records that everything up to `zxid` is committed. Returns whether the state changed.
    pub(crate) fn on_committed(&mut self, zxid: Zxid) -> bool {
        let committed = self.next.take_if(|next| next.version <= zxid);
        committed.is_some_and(|committed| self.adopt(committed))
    }

    /// Makes a committed configuration current, if it is newer. Returns whether the state changed.
    pub(crate) fn adopt(&mut self, committed: Configuration) -> bool {
        let is_newer = committed.version > self.current.version;
        if is_newer {
            self.next.take_if(|next| next.version <= committed.version);
            self.current = committed;
        }
        is_newer
    }

    /// Records that a snapshot with the configuration `in_snapshot` replaces the log. Returns
    /// whether the state changed.
    pub(crate) fn on_snapshot(&mut self, in_snapshot: Option<Configuration>) -> bool {
        let next = in_snapshot.filter(|it| it.version > self.current.version);
        let has_changed = next != self.next;
        self.next = next;
        has_changed
    }

    /// Records that the log now ends at `last`. Returns whether the state changed.
    pub(crate) fn on_truncate(&mut self, last: Zxid) -> bool {
        self.next.take_if(|next| next.version > last).is_some()
    }
}
