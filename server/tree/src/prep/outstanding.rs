//! An overlay on the tree with the changes that are prepared but not yet applied.
//!
//! The overlay holds the newest state of each changed znode and session, with the zxid that
//! produced it. An entry is pruned after its transaction is applied, because the tree then has the
//! same state. The overlay also tracks the tree's future digest, so that each transaction can
//! include the digest that it results in.
//!
//! A path is hashed once per change, with the tree's hasher. That hash is used for the lookups in
//! the tree and in the overlay, and again for pruning.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use foldhash::quality::FixedState;
use hashbrown::hash_table::Entry;
use hashbrown::{HashMap, HashTable};
use jute::data::StatPersisted;

use crate::acl::AclList;
use crate::budget::Budget;
use crate::cost::{FREE_PATH_BYTES, PATH_BYTES_PER_OPERATION};
use crate::tree::DataTree;
use crate::znodes::digest;
use crate::znodes::node::Owner;

/// Returns the additional cost of changing a long path, in operations.
fn path_cost(path: &str) -> usize {
    path.len().saturating_sub(FREE_PATH_BYTES) / PATH_BYTES_PER_OPERATION
}

/// The part of a znode's state that preparing a request needs.
#[derive(Clone, Debug)]
pub(super) struct PendingNode {
    pub(super) stat: StatPersisted,
    pub(super) num_children: i32,
    pub(super) acl: AclList,
    pub(super) content_crc: u32,
    pub(super) data_bytes: i64,
}

impl PendingNode {
    fn session(&self) -> Option<i64> {
        match Owner::from_persisted(self.stat.ephemeral_owner) {
            Owner::Session(session) => Some(session),
            Owner::Persistent | Owner::Container | Owner::Ttl { .. } => None,
        }
    }
}

/// The state of one path once all outstanding changes are applied.
#[derive(Debug)]
pub(super) struct PathEntry<'p> {
    path: &'p str,
    hash: u64,
    /// The znode's digest term, or 0 if there is no znode.
    term: u32,
    pub(super) node: Option<PendingNode>,
}

/// A path with its newest outstanding change.
#[derive(Debug)]
struct PendingPath {
    path: Box<str>,
    hash: u64,
    change: PendingChange,
}

/// An outstanding change to one path. `node` is `None` for a delete.
#[derive(Debug)]
struct PendingChange {
    zxid: i64,
    node: Option<PendingNode>,
    term: u32,
}

impl PendingChange {
    fn session(&self) -> Option<i64> {
        self.node.as_ref()?.session()
    }
}

/// The newest outstanding create or close of a session.
#[derive(Clone, Copy, Debug)]
struct PendingSession {
    zxid: i64,
    alive: bool,
}

/// The znode or session that an outstanding change applies to.
#[derive(Debug)]
enum ChangeKey {
    /// Paths with the same hash may be pruned in either order, because they are pruned together.
    Node {
        hash: u64,
    },
    Session(i64),
}

/// The state before a change, for rolling the change back.
#[derive(Debug)]
struct Undo {
    path: Box<str>,
    before: Option<Box<PendingChange>>,
    digest: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Outstanding {
    nodes: HashTable<PendingPath>,
    sessions: HashMap<i64, PendingSession, FixedState>,
    /// The session that [`Self::may_write`] last found alive. Writes come in runs of one session.
    last_writer: Option<i64>,
    /// The sessions with an outstanding close, each with the zxid of the close. Their znodes in the
    /// tree count as deleted without an entry in `nodes`, because there may be a hundred thousand
    /// of them.
    closed: HashMap<i64, i64, FixedState>,
    /// The ephemeral znodes in `nodes`, ordered by session.
    owned: BTreeSet<(i64, Arc<str>)>,
    /// All outstanding changes, in zxid order.
    order: VecDeque<(i64, ChangeKey)>,
    /// The digest after the last outstanding change, or `None` if there are no outstanding changes.
    digest: Option<u64>,
    /// The zxid of the last transaction that was applied to the tree.
    pub(super) applied: i64,
    /// The undo log of the open group, from `begin` until `commit` or `roll_back`.
    group: Option<Vec<Undo>>,
    /// See [`Prep::set_local_session`](super::Prep::set_local_session).
    pub(super) is_local_session: bool,
    /// See [`Prep::take_path_operations`](super::Prep::take_path_operations).
    pub(super) path_operations: usize,
}

impl Outstanding {
    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    #[inline]
    fn find(&self, hash: u64, path: &str) -> Option<&PendingChange> {
        self.nodes.find(hash, |it| it.hash == hash && *it.path == *path).map(|it| &it.change)
    }

    /// Returns the state that `path` will have once all outstanding changes are applied.
    pub(super) fn lookup<'p>(&self, tree: &DataTree, path: &'p str) -> PathEntry<'p> {
        let hash = tree.nodes.hash(path.as_bytes());
        if let Some(change) = self.find(hash, path) {
            return PathEntry { path, hash, term: change.term, node: change.node.clone() };
        }
        let is_closed =
            |owner| matches!(owner, Owner::Session(it) if self.closed.contains_key(&it));
        match tree.nodes.get_hashed(hash, path.as_bytes()).filter(|node| !is_closed(node.owner())) {
            None => PathEntry { path, hash, term: 0, node: None },
            Some(node) => {
                let pending = PendingNode {
                    stat: node.persisted(),
                    num_children: node.num_children(),
                    acl: tree.acl(node).clone(),
                    content_crc: node.record.content_crc(),
                    data_bytes: node.data_bytes(),
                };
                PathEntry { path, hash, term: node.record.term(), node: Some(pending) }
            }
        }
    }

    /// Iterates over the paths that have an outstanding change, in no particular order.
    pub(super) fn paths(&self) -> impl Iterator<Item = &str> {
        self.nodes.iter().map(|it| &*it.path)
    }

    /// Returns the digest that the tree will have once all outstanding changes are applied.
    pub(super) fn digest(&self, tree: &DataTree) -> u64 {
        self.digest.unwrap_or(tree.digest().cast_unsigned())
    }

    pub(super) fn is_alive(&self, tree: &DataTree, session: i64) -> bool {
        match self.sessions.get(&session) {
            Some(change) => change.alive,
            None => tree.session_timeout_ms(session).is_some(),
        }
    }

    /// Whether `session` is local or [alive](Self::is_alive).
    pub(super) fn may_write(&mut self, tree: &DataTree, session: i64) -> bool {
        if self.is_local_session || self.last_writer == Some(session) {
            return true;
        }
        self.last_writer = self.is_alive(tree, session).then_some(session);
        self.last_writer.is_some()
    }

    /// Returns the session's first ephemeral path after `after`, from the overlay or the tree.
    pub(super) fn next_ephemeral(
        &self,
        tree: &DataTree,
        session: i64,
        after: &str,
    ) -> Option<Arc<str>> {
        // The caller has already deleted the overlay's paths up to `after`, so the first one is
        // next.
        let pending = self.owned.range((session, Arc::default())..).next();
        let pending = pending.filter(|(owner, _)| *owner == session).map(|(_, path)| path);
        let applied = tree.next_ephemeral(session, after);
        // If a close is already outstanding, that close deletes the znodes in the tree.
        let applied = applied.filter(|_| !self.closed.contains_key(&session));
        pending.into_iter().chain(applied).min().cloned()
    }

    /// Records that closing `session` deletes the ephemeral znode at `path`. The caller must update
    /// the parent. Returns false if an earlier outstanding change already deletes the znode.
    pub(super) fn delete_ephemeral(
        &mut self,
        tree: &DataTree,
        zxid: i64,
        session: i64,
        path: &str,
    ) -> bool {
        let hash = tree.nodes.hash(path.as_bytes());
        match self.find(hash, path) {
            Some(change) if change.session() != Some(session) => return false,
            Some(_) => self.put(tree, zxid, PathEntry { node: None, ..self.lookup(tree, path) }),
            None => {
                let node = tree
                    .nodes
                    .get_hashed(hash, path.as_bytes())
                    .expect("a session's ephemeral exists in the tree");
                self.digest = Some(digest::exchange(self.digest(tree), node.record.term(), 0));
                self.path_operations += path_cost(path);
            }
        }
        true
    }

    /// Records that the transaction `zxid` closes a session. Call it after deleting all of the
    /// session's znodes.
    pub(super) fn close_session(&mut self, zxid: i64, session: i64) {
        self.closed.insert(session, zxid);
        self.put_session(zxid, session, false);
    }

    /// Records `entry` as the state of its path after the transaction `zxid`. An entry without a
    /// node records a delete.
    pub(super) fn put(&mut self, tree: &DataTree, zxid: i64, entry: PathEntry<'_>) {
        let PathEntry { path, hash, term: before, node } = entry;
        self.path_operations += path_cost(path);
        let term = node.as_ref().map_or(0, |node| digest::term(path, node.content_crc, &node.stat));
        let digest = digest::exchange(self.digest(tree), before, term);
        let before = self.replace(path, hash, Some(PendingChange { zxid, node, term }));
        let digest = self.digest.replace(digest);
        // Queue a path only once per transaction, even if it is the parent of many changed znodes.
        if before.as_ref().is_some_and(|it| it.zxid == zxid) {
            return;
        }
        if let Some(group) = &mut self.group {
            group.push(Undo { path: path.into(), before: before.map(Box::new), digest });
        }
        self.order.push_back((zxid, ChangeKey::Node { hash }));
    }

    /// Records that the transaction `zxid` creates or closes a session.
    pub(super) fn put_session(&mut self, zxid: i64, session: i64, alive: bool) {
        self.last_writer = None;
        self.sessions.insert(session, PendingSession { zxid, alive });
        self.order.push_back((zxid, ChangeKey::Session(session)));
    }

    /// Opens a group of znode changes that can be rolled back.
    pub(super) fn begin(&mut self) {
        self.group = Some(Vec::new());
    }

    /// Closes the open group and keeps its changes.
    pub(super) fn commit(&mut self) {
        self.group = None;
    }

    /// Rolls back the open group, newest change first, until `budget` is spent. Returns true when
    /// the rollback is complete.
    pub(super) fn roll_back(&mut self, budget: &mut Budget) -> bool {
        while let Some(Undo { path, before, digest }) = self.group.as_mut().and_then(Vec::pop) {
            let Some((_, ChangeKey::Node { hash })) = self.order.pop_back() else {
                unreachable!("an open group holds the newest changes, all of them to znodes")
            };
            self.replace(&path, hash, before.map(|it| *it));
            self.digest = digest;
            budget.spend(0);
            if budget.is_spent() {
                return false;
            }
        }
        self.group = None;
        true
    }

    /// Whether all applied changes have been pruned. An unpruned change wastes memory but is
    /// otherwise harmless.
    pub(super) fn is_pruned(&self) -> bool {
        self.order.front().is_none_or(|(change_zxid, _)| *change_zxid > self.applied)
    }

    /// Prunes up to `limit` changes that have been applied to the tree.
    pub(super) fn prune(&mut self, limit: usize) {
        for _ in 0..limit {
            let first = self.order.pop_front_if(|(change_zxid, _)| *change_zxid <= self.applied);
            let Some((change_zxid, key)) = first else { break };
            match key {
                ChangeKey::Node { hash } => self.forget(hash, change_zxid),
                ChangeKey::Session(session) => {
                    if self.closed.get(&session) == Some(&change_zxid) {
                        self.closed.remove(&session);
                    }
                    if self.sessions.get(&session).is_some_and(|it| it.zxid == change_zxid) {
                        self.sessions.remove(&session);
                    }
                }
            }
        }
        if self.order.is_empty() {
            self.digest = None;
        }
    }

    /// Removes the change that `zxid` made to a path, unless a later change has replaced it.
    fn forget(&mut self, hash: u64, zxid: i64) {
        let is_it = |it: &PendingPath| it.change.zxid == zxid && it.hash == hash;
        if let Ok(entry) = self.nodes.find_entry(hash, is_it) {
            let (gone, _) = entry.remove();
            if let Some(session) = gone.change.session() {
                self.owned.remove(&(session, gone.path.into()));
            }
        }
    }

    fn replace(
        &mut self,
        path: &str,
        hash: u64,
        change: Option<PendingChange>,
    ) -> Option<PendingChange> {
        let owner = change.as_ref().and_then(PendingChange::session);
        let is_it = |it: &PendingPath| it.hash == hash && *it.path == *path;
        let before = match self.nodes.entry(hash, is_it, |it| it.hash) {
            Entry::Occupied(mut entry) => Some(match change {
                Some(change) => std::mem::replace(&mut entry.get_mut().change, change),
                None => entry.remove().0.change,
            }),
            Entry::Vacant(entry) => {
                if let Some(change) = change {
                    entry.insert(PendingPath { path: path.into(), hash, change });
                }
                None
            }
        };
        if let Some(session) = before.as_ref().and_then(PendingChange::session) {
            self.owned.remove(&(session, path.into()));
        }
        if let Some(session) = owner {
            self.owned.insert((session, path.into()));
        }
        before
    }
}
