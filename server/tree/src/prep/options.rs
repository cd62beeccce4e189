//! The settings of [`Prep`](super::Prep). Only the leader's settings have an effect.

use jute::data::StatPersisted;

use crate::acl::Providers;
use crate::znodes::node::Owner;

/// The settings for preparing requests. The defaults are those of Apache ZooKeeper.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PrepOptions {
    /// Whether TTL znodes can be created and are deleted when they expire (`extendedTypesEnabled`).
    pub extended_types: bool,
    /// Whether a write that exceeds a hard quota is refused (`enforceQuota`).
    pub enforce_quota: bool,
    /// The age at which a container that never had a child is deleted, or 0 to keep it
    /// (`znode.container.maxNeverUsedIntervalMs`).
    pub container_never_used_ms: i64,
    /// The limit on [`DataTree::memory_bytes`](crate::DataTree::memory_bytes). A write that would
    /// grow the tree beyond it fails with `QuotaExceeded`.
    pub memory_bytes_max: Option<u64>,
    /// The optional schemes that an ACL may name.
    pub providers: Providers,
    /// Whether requests may use Keeper's extensions (`zab.keeperExtensions`).
    pub keeper_extensions: bool,
}

impl PrepOptions {
    /// Whether a childless znode is a container or a TTL znode that is due for deletion.
    pub(super) fn is_due(&self, stat: &StatPersisted, wall_ms: i64) -> bool {
        let age_ms = wall_ms.saturating_sub(stat.mtime_ms);
        match Owner::from_persisted(stat.ephemeral_owner) {
            Owner::Container => {
                let never_used_ms = self.container_never_used_ms;
                stat.cversion > 0 || (never_used_ms != 0 && age_ms > never_used_ms)
            }
            Owner::Ttl { ttl_ms } => self.extended_types && age_ms > ttl_ms,
            Owner::Persistent | Owner::Session(_) => false,
        }
    }
}
