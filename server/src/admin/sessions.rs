//! Lists sessions and their ephemeral znodes for `dump`.

use std::collections::BTreeMap;
use std::sync::Arc;

use replica::SessionId;
use zab::Millis;

use super::sources::Sources;

/// Session ids, grouped by the monotonic time in milliseconds at which they expire.
pub(crate) type ExpirySets = BTreeMap<u64, Vec<i64>>;

/// The sessions that this server expires.
#[derive(Default)]
pub(crate) struct Expiries {
    /// The local sessions, if they are enabled.
    pub(crate) local: Option<ExpirySets>,
    /// The global sessions, if this server leads or is standalone.
    pub(crate) global: Option<ExpirySets>,
}

pub(crate) fn expiries(sources: &Sources) -> Expiries {
    let group = |deadlines: Vec<(SessionId, Millis)>| {
        let mut sets = ExpirySets::new();
        for (session, deadline) in deadlines {
            sets.entry(deadline.0).or_default().push(session.0);
        }
        sets
    };
    // Apache ZooKeeper lists no local sessions for read-only mode alone.
    let is_enabled = sources.config.process.features.local_sessions;
    let deadlines = sources.core.inspect(replica::Replica::session_deadlines);
    let grouped = deadlines.map(|all| Expiries {
        local: all.local.filter(|_| is_enabled).map(group),
        global: all.global.map(group),
    });
    grouped.unwrap_or_default()
}

/// Returns the sessions that own ephemeral znodes.
pub(crate) fn ephemeral_owners(sources: &Sources) -> Vec<i64> {
    sources.read_tree(|tree| tree.ephemerals().map(|(session, _)| session).collect())
}

/// Iterates over the ephemeral znodes of a session. The tree may change between two items.
pub(crate) fn ephemerals(sources: &Sources, session: i64) -> impl Iterator<Item = Arc<str>> {
    let next =
        move |after: &str| sources.read_tree(|it| it.next_ephemeral(session, after).cloned());
    std::iter::successors(next(""), move |path| next(path))
}
