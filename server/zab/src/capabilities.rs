//! The extensions of ZooKeeper's quorum protocol that a leader and a learner negotiate.
//!
//! A learner offers its capabilities in FOLLOWERINFO or OBSERVERINFO. The leader responds in
//! LEADERINFO with those that both have. Apache ZooKeeper names none, so it is sent only the
//! packets that it knows.

use crate::vote::StateSummary;

/// A set of protocol extensions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Capabilities(u16);

impl Capabilities {
    /// The empty set.
    pub const NONE: Self = Self(0);

    /// The link carries [`Message::Heartbeat`](crate::Message::Heartbeat).
    pub const HEARTBEATS: Self = Self(1);

    /// The link carries the leases of the layer above, without which a server answers no client.
    pub const LEASES: Self = Self(2);

    /// The link carries client requests that use the extensions of ClickHouse Keeper.
    pub const KEEPER: Self = Self(4);

    /// The election connection carries the leases too, so that they do not wait behind data.
    /// A peer that names [`Self::LEASES`] without it is refused.
    pub const LEASE_UPDATES: Self = Self(8);

    /// The link carries [`Message::Common`](crate::Message::Common), and LEADERINFO has
    /// [`Self::SAME_ENSEMBLE`] whenever that is true.
    pub const HISTORY_CHECK: Self = Self(16);

    /// Both ends have the same ensemble id. No server offers this. The leader's driver compares the
    /// ids, and adds it to the learner's handshake.
    pub const SAME_ENSEMBLE: Self = Self(32);

    /// The leader checks the condition under which a proxy resumes a session.
    pub const CONDITIONS: Self = Self(64);

    /// The link carries the messages with which the layer above compares the servers' trees.
    pub const DIGESTS: Self = Self(128);

    /// The link of a follower carries [`Message::EarlyCommit`](crate::Message::EarlyCommit). The
    /// leader's responses to `sync` and REVALIDATE then name the zxid that they follow.
    pub const EARLY_COMMIT: Self = Self(256);

    /// The link carries client requests that raise the sequence counter or the version of a znode.
    pub const RAISE_COUNTERS: Self = Self(512);

    /// The link carries the voters' memory budgets for the tree of the layer above.
    pub const TREE_BUDGETS: Self = Self(1024);

    /// The leader requires a login of its clients. It tells that to a learner that is no member,
    /// whose settings may have been written without that knowledge.
    pub const LOGIN_REQUIRED: Self = Self(2048);

    /// The layer above compresses the state that follows SNAP.
    pub const COMPRESSED_SNAP: Self = Self(4096);

    /// The bit of the first capability that travels as a number.
    const FIRST_NUMBERED: u32 = Self::RAISE_COUNTERS.0.ilog2();

    /// Each capability with its name.
    const NAMED: &[(Self, &str)] = &[
        (Self::HEARTBEATS, "heartbeats"),
        (Self::LEASES, "leases"),
        (Self::KEEPER, "keeper"),
        (Self::LEASE_UPDATES, "lease-updates"),
        (Self::HISTORY_CHECK, "history-check"),
        (Self::SAME_ENSEMBLE, "same-ensemble"),
        (Self::CONDITIONS, "conditions"),
        (Self::DIGESTS, "digests"),
        (Self::EARLY_COMMIT, "early-commit"),
        (Self::RAISE_COUNTERS, "raise-counters"),
        (Self::TREE_BUDGETS, "tree-budgets"),
        (Self::LOGIN_REQUIRED, "login-required"),
        (Self::COMPRESSED_SNAP, "compressed-snap"),
    ];

    /// Returns the set with these names. It ignores unknown names, which later releases may send.
    #[must_use]
    pub fn from_names<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let mut all = Self::NONE;
        for name in names {
            if let Some((capability, _)) = Self::NAMED.iter().find(|(_, known)| *known == name) {
                all = all.union(*capability);
            }
        }
        all
    }

    /// Returns the names of the capabilities in this set.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        Self::NAMED.iter().filter(move |(one, _)| self.contains(*one)).map(|(_, name)| *name)
    }

    /// Returns the capabilities that travel by name, and the bits of the others. The names of all
    /// would not fit in a learner's handshake.
    #[must_use]
    pub fn split_numbered(self) -> (Self, u64) {
        (Self(self.0 % (1 << Self::FIRST_NUMBERED)), (self.0 >> Self::FIRST_NUMBERED).into())
    }

    /// Adds the capabilities with these bits of [`Self::split_numbered`], and ignores unknown ones.
    #[must_use]
    pub fn with_numbered(self, bits: u64) -> Self {
        let known = Self::NAMED.iter().map(|(capability, _)| *capability);
        known.filter(|capability| capability.split_numbered().1 & bits != 0).fold(self, Self::union)
    }

    /// Whether this set has all capabilities of `other`.
    #[must_use]
    pub fn contains(self, other: Self) -> bool {
        self.intersection(other) == other
    }

    /// Returns the capabilities that are in either set.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the capabilities of a link, if this server has `self` and the peer sent `received`.
    pub(crate) fn negotiate(self, received: Self) -> Self {
        self.union(Self::SAME_ENSEMBLE).union(Self::LOGIN_REQUIRED).intersection(received)
    }

    /// Like [`Self::negotiate`], on a leader. Apache ZooKeeper is still sent no capability.
    pub(crate) fn negotiate_as_leader(self, received: Self, is_member: bool) -> Self {
        let is_told = !is_member && received != Self::NONE;
        let told = if is_told { self.intersection(Self::LOGIN_REQUIRED) } else { Self::NONE };
        self.negotiate(received).union(told)
    }

    /// Returns the capabilities that are in both sets.
    #[must_use]
    pub fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

/// What a zab-server learner adds to ZooKeeper's handshake. The default adds nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Extensions {
    /// The capabilities that the learner offers.
    pub capabilities: Capabilities,
    /// How much longer the learner would have followed its previous leader without heartbeats, in
    /// milliseconds. That leader may serve clients meanwhile, so their sessions must not time out.
    pub session_grace_ms: u64,
    /// The history that a leader needs for this learner's promise, if the learner may have lost its
    /// own. The leader's vote proves nothing, because a crash may have shortened its log since.
    pub required: StateSummary,
}
