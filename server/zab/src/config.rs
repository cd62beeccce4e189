//! The settings of one server: its id, its ensemble and its timeouts.

use std::collections::BTreeSet;

use crate::capabilities::Capabilities;
use crate::configuration::{ConfigurationCodec, Configurations};
use crate::ensemble::{Membership, ServerId};

/// How a leader treats learners that are not in any configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Joiners {
    /// They are disconnected unless they are observers. Membership is fixed, so they can never
    /// become voters.
    Refused,
    /// They receive transactions but do not count toward a quorum.
    Accepted,
}

impl Joiners {
    /// Whether a server that is in no configuration may connect with the role `membership`.
    #[must_use]
    pub fn admit(self, membership: Membership) -> bool {
        self == Self::Accepted || membership == Membership::Observer
    }
}

/// The settings of one server. The timeouts come from `zoo.cfg`.
#[derive(Clone, Debug)]
#[cfg_attr(test, derive(Hash))]
pub struct Config {
    /// The id of this server.
    pub id: ServerId,
    /// The initial configurations: those saved before the last shutdown, or the one from the
    /// configuration files.
    pub configurations: Configurations,
    /// The ids in this server's configuration files, whether or not they are still members. The
    /// server does not query them, but it accepts a newer configuration from them. This matters
    /// when all members of the configuration that it knows are down.
    pub configured_ids: BTreeSet<ServerId>,
    /// The codec that decodes configurations from transactions and texts.
    pub codec: &'static dyn ConfigurationCodec,
    /// Whether servers outside the configuration may connect as followers. Observers always may.
    pub joiners: Joiners,
    /// The length of a tick in milliseconds (`tickTime`), at least 1.
    pub tick_ms: u64,
    /// The number of ticks that a learner may take to connect and synchronize (`initLimit`), at
    /// least 1.
    pub init_limit_ticks: u64,
    /// The number of idle ticks after which a link is considered lost (`syncLimit`), at least 1.
    pub sync_limit_ticks: u64,
    /// How long an election waits for a better vote, in milliseconds, once a quorum agrees but not
    /// all voters do.
    pub finalize_wait_ms: u64,
    /// The minimum silence after which a learner suspects its leader, in milliseconds. The timeout
    /// grows with the observed delays, up to `syncLimit`. With 0, the server neither offers
    /// heartbeats nor takes part in pre-votes, like Apache ZooKeeper.
    pub failure_timeout_ms: u64,
    /// The capabilities of the layer above, which the handshake negotiates for it.
    pub capabilities: Capabilities,
    /// The bytes of recent history that are kept in memory to synchronize learners by DIFF.
    pub history_bytes_max: usize,
    /// The maximum number of transactions in an epoch, at most [`EPOCH_LENGTH_MAX`]. Reaching it
    /// starts a new epoch.
    pub epoch_length_max: u32,
}

/// The highest zxid counter in an epoch. A higher one would roll over (ZOOKEEPER-1277).
pub const EPOCH_LENGTH_MAX: u32 = 0xffff_fffe;

impl Config {
    /// Returns the timeout for discovery and synchronization, in milliseconds.
    #[must_use]
    pub fn init_limit_ms(&self) -> u64 {
        self.tick_ms * self.init_limit_ticks
    }

    /// Returns the idle time after which a link is considered lost, in milliseconds.
    #[must_use]
    pub fn sync_limit_ms(&self) -> u64 {
        self.tick_ms * self.sync_limit_ticks
    }

    /// Returns the bytes of transactions that a learner may hold in each of its two backlogs: the
    /// history that waits for its disk, and the proposals that arrive during synchronization.
    ///
    /// It follows the size of the history, which follows the process's memory. The minimum exceeds
    /// the default proposal window, because the leader may have more memory than this server.
    #[must_use]
    pub fn backlog_bytes_max(&self) -> usize {
        self.history_bytes_max.saturating_mul(4).clamp(48 << 20, 256 << 20)
    }

    /// Returns the settings of server 1 of `ensemble`, for unit tests.
    #[cfg(test)]
    pub(crate) fn for_test(ensemble: crate::ensemble::Ensemble) -> Self {
        use crate::configuration::{Configuration, FixedMembership};

        Self {
            id: ServerId(1),
            configurations: Configurations::new(Configuration::fixed(ensemble)),
            configured_ids: BTreeSet::new(),
            codec: &FixedMembership,
            joiners: Joiners::Refused,
            tick_ms: 1000,
            init_limit_ticks: 10,
            sync_limit_ticks: 5,
            finalize_wait_ms: 200,
            failure_timeout_ms: 0,
            capabilities: Capabilities::NONE,
            history_bytes_max: 1000,
            epoch_length_max: EPOCH_LENGTH_MAX,
        }
    }
}
