//! The model of a quota. Simulated clients set quotas only on top-level znodes, and create and
//! delete both znodes of a quota in one multi. The usage therefore always equals a fresh count.

/// Returns the top-level znode whose quota a change at `path` can affect.
pub(super) fn subtree(path: &str) -> &str {
    let path = path.strip_prefix("/zookeeper/quota").unwrap_or(path);
    path.match_indices('/').nth(1).map_or(path, |(slash, _)| &path[..slash])
}

pub(crate) fn limits_path(subtree: &str) -> String {
    format!("/zookeeper/quota{subtree}/zookeeper_limits")
}

pub(crate) fn stats_path(subtree: &str) -> String {
    format!("/zookeeper/quota{subtree}/zookeeper_stats")
}

/// A number of znodes and the size of their data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    pub(super) count: i64,
    pub(super) bytes: i64,
}

/// The hard limits and the usage of one subtree. A limit of -1 means that there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Quota {
    limit: Usage,
    used: Usage,
}

impl Quota {
    pub(super) fn new(limits_text: &[u8], used: Usage) -> Self {
        let text = String::from_utf8_lossy(limits_text);
        let value = |key| text.split(';').find_map(|it| it.strip_prefix(key)?.parse().ok());
        let (count, bytes) = (value("countHardLimit="), value("byteHardLimit="));
        Self { limit: Usage { count: count.unwrap_or(-1), bytes: bytes.unwrap_or(-1) }, used }
    }

    /// Whether a write that changes the usage by `added` exceeds a hard limit.
    pub(super) fn refuses(&self, added: Usage) -> bool {
        let exceeds = |limit, used, added| added != 0 && limit >= 0 && used + added > limit;
        exceeds(self.limit.count, self.used.count, added.count)
            || exceeds(self.limit.bytes, self.used.bytes, added.bytes)
    }
}

/// The states of one subtree's quota after each step that may have changed it, with their zxids.
#[derive(Debug, Default)]
pub(super) struct QuotaHistory(pub(super) Vec<(i64, Option<Quota>)>);

impl QuotaHistory {
    /// Returns every state from the end of the transaction `from` to the end of the transaction
    /// `to`.
    pub(super) fn between(&self, from: i64, to: i64) -> impl Iterator<Item = Option<Quota>> {
        let (before, after) = self.0.split_at(self.0.partition_point(|(at, _)| *at <= from));
        let later = after.iter().take_while(move |(at, _)| *at <= to).map(|(_, quota)| *quota);
        std::iter::once(before.last().and_then(|(_, quota)| *quota)).chain(later)
    }
}
