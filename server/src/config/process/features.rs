//! The settings of Apache ZooKeeper's optional features.

use zab::ServerId;

use crate::config::error::Error;
use crate::config::keys;
use crate::config::settings::Settings;

/// A session id starts with the low byte of its server's id, and 0xff there marks a TTL znode.
const EXTENDED_TYPES_ID_MAX: u64 = 254;

/// The optional features. Each field names its key, which `zab-server --keys` describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Features {
    /// `audit.enable`: whether writes are logged as audit events.
    pub audit: bool,
    /// `enforceQuota`: whether the leader checks writes against quotas.
    pub enforce_quota: bool,
    /// `extendedTypesEnabled`: whether TTL znodes are enabled.
    pub extended_types: bool,
    /// `znode.container.checkIntervalMs`: the time between checks for znodes to delete, at least 1.
    pub container_check_interval_ms: u64,
    /// `znode.container.maxPerMinute`: the rate limit for those deletions, at least 1.
    pub container_deletes_per_minute_max: u32,
    /// `znode.container.maxNeverUsedIntervalMs`: how long a container that never had a child is
    /// kept, or 0 for forever.
    pub container_never_used_ms_max: u64,
    /// `readonlymode.enabled`: whether a server without a leader serves read-only clients.
    pub read_only_mode: bool,
    /// `localSessionsEnabled`: whether new sessions are known only to their server.
    pub local_sessions: bool,
    /// `localSessionsUpgradingEnabled`: whether a local session may become global.
    pub local_sessions_upgrading: bool,
    /// `snapshot.trust.empty`: whether data without a snapshot starts from the empty tree.
    pub trust_empty_snapshot: bool,
}

impl Features {
    pub(crate) fn interpret(settings: &Settings) -> Result<Self, Error> {
        let per_minute = settings.number(&keys::CONTAINER_MAX_PER_MINUTE)?;
        Ok(Self {
            audit: settings.flag(&keys::AUDIT)?,
            enforce_quota: settings.flag(&keys::ENFORCE_QUOTA)?,
            extended_types: settings.flag(&keys::EXTENDED_TYPES)?,
            container_check_interval_ms: settings.number(&keys::CONTAINER_CHECK_INTERVAL)?,
            container_deletes_per_minute_max: per_minute as u32,
            container_never_used_ms_max: settings.number(&keys::CONTAINER_NEVER_USED)?,
            read_only_mode: settings.flag(&keys::READ_ONLY_MODE)?,
            local_sessions: settings.flag(&keys::LOCAL_SESSIONS)?,
            local_sessions_upgrading: settings.flag(&keys::LOCAL_SESSIONS_UPGRADING)?,
            trust_empty_snapshot: settings.flag(&keys::TRUST_EMPTY)?,
        })
    }

    /// Disables TTL znodes and returns a warning if one of the server `ids` is too large for them.
    /// Apache ZooKeeper fails in that case, but release `5455eba` started with such a file.
    pub(crate) fn require_small_ids(
        &mut self,
        settings: &Settings,
        ids: impl Iterator<Item = ServerId>,
    ) -> Option<String> {
        let setting = settings.get(&keys::EXTENDED_TYPES).filter(|_| self.extended_types)?;
        let id = ids.max().filter(|id| id.0 > EXTENDED_TYPES_ID_MAX)?;
        self.extended_types = false;
        Some(format!(
            "{}: extendedTypesEnabled is ignored: TTL znodes require server ids of at most \
             {EXTENDED_TYPES_ID_MAX}, found server.{id}",
            setting.location
        ))
    }
}
