//! Decides whether a leader's snapshot can be a later state of this server's tree. It needs no
//! ensemble id, so it also works with Apache ZooKeeper.

use std::collections::BTreeSet;

use tree::{DataTree, Znode, path};

/// The parts of a tree that show which history it belongs to.
#[derive(Clone, Debug, Default)]
pub(crate) struct TreeSummary {
    last_zxid: i64,
    /// The digest and the number of znodes. The digest ignores those below `/zookeeper`.
    contents: (i64, usize),
    /// The zxid and the time of creation of each top-level znode, except `/zookeeper`.
    znodes: BTreeSet<(i64, i64)>,
    /// The number of top-level znodes created plus the number deleted.
    root_version: i32,
    /// The session ids. Each contains the start time of the server that generated it.
    sessions: BTreeSet<i64>,
}

impl TreeSummary {
    pub(crate) fn of(tree: &DataTree) -> Self {
        let root = tree.get(path::ROOT);
        let paths = root.into_iter().flat_map(Znode::children).map(|name| format!("/{name}"));
        let znodes = paths.filter(|it| it != path::ZOOKEEPER).filter_map(|it| tree.get(&it));
        Self {
            last_zxid: tree.last_zxid(),
            contents: (tree.digest(), tree.node_count()),
            znodes: znodes.map(|it| (it.persisted().czxid, it.persisted().ctime_ms)).collect(),
            root_version: root.map_or(0, |it| it.stat().cversion),
            sessions: tree.sessions().map(|(id, _)| id).collect(),
        }
    }

    /// Whether this tree has the same znodes as `own`, which has applied the log up to `last`.
    pub(crate) fn has_znodes_of(&self, own: &Self, last: zab::Zxid) -> bool {
        self.contents == own.contents && own.last_zxid == last.0 && self.last_zxid >= last.0
    }

    /// Whether the last transaction created all top-level znodes. It may be uncommitted.
    pub(crate) fn has_only_new_znodes(&self) -> bool {
        self.znodes.iter().all(|(created, _)| *created == self.last_zxid)
    }

    /// Whether this tree can come from the same history as `own`, or `own` has nothing to lose.
    ///
    /// One common znode or session is enough, because `own` may contain uncommitted transactions.
    /// Without one, this tree must account for the deletion of every top-level znode of `own`, and
    /// for the later creation of each of its own.
    pub(crate) fn may_continue(&self, own: &Self) -> bool {
        let changes = i64::from(self.root_version.wrapping_sub(own.root_version));
        let has_replaced_all = changes >= (own.znodes.len() + self.znodes.len()) as i64
            && self.last_zxid > own.last_zxid
            && self.znodes.iter().all(|(created, _)| *created > own.last_zxid);
        own.znodes.is_empty()
            || !self.znodes.is_disjoint(&own.znodes)
            || !self.sessions.is_disjoint(&own.sessions)
            || has_replaced_all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_must_share_or_account_for_the_top_level_znodes() {
        let tree = |last_zxid, znodes: &[(i64, i64)], root_version, session| TreeSummary {
            last_zxid,
            znodes: znodes.iter().copied().collect(),
            root_version,
            contents: (0, 0),
            sessions: [session].into(),
        };
        let own = tree(9, &[(2, 100), (9, 200)], 1, 1);
        for (case, received, expected) in [
            ("a long absence", tree(90, &[(2, 100), (9, 200), (50, 300)], 2, 2), true),
            ("an uncommitted creation", tree(8, &[(2, 100)], 0, 2), true),
            ("only a common session", tree(1, &[], -1, 1), true),
            ("all znodes replaced", tree(90, &[(50, 300)], 4, 2), true),
            ("reinstalled", tree(90, &[], -1, 2), false),
            ("reinstalled and filled", tree(90, &[(50, 300), (51, 300), (52, 300)], 2, 2), false),
            ("the same zxids at other times", tree(9, &[(2, 101), (9, 201)], 1, 2), false),
            ("an old and busy ensemble", tree(90, &[(3, 50)], 70, 2), false),
        ] {
            assert_eq!(received.may_continue(&own), expected, "{case}");
        }
        assert!(own.may_continue(&TreeSummary::default()));
    }
}
