//! The data tree: lookups, primitive mutations and freezing.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;

use imbl::OrdMap;
use jute::data::{Acl, StatPersisted, permission};

use crate::acl::AclList;
use crate::acl::acl_table::{self, AclTable, FrozenAcls};
use crate::collections::pages::Location;
use crate::collections::path_set::PathSet;
use crate::keeper::KeeperInfo;
use crate::memory;
use crate::path;
use crate::pressure::{MemoryPressure, PressureReceiver, PressureSender};
use crate::scopes::Scopes;
use crate::znodes::node::{Owner, SharedData, Znode};
use crate::znodes::node_map::NodeMap;
use crate::znodes::node_store::{NewNode, NodeStore};
use crate::znodes::record::{self, Metadata};
use crate::znodes::sequence::SequenceCounters;

/// The replicated state: the znodes, the sessions, and the zxid of the last applied transaction.
///
/// It changes only by applying transactions (see [`apply`](DataTree::apply)) and through
/// [`set_config`](DataTree::set_config).
pub struct DataTree {
    pub(crate) nodes: NodeStore,
    pub(crate) acls: AclTable,
    pub(crate) scopes: Scopes,
    /// The timeout of each session in milliseconds, by session id.
    pub(crate) sessions: OrdMap<i64, i32>,
    /// The ephemeral znodes of each session that owns any.
    ephemerals: BTreeMap<i64, PathSet>,
    /// The paths of all containers and TTL znodes.
    reaper_candidates: PathSet,
    pub(crate) ttl_changes: TtlChanges,
    /// The roots of the subtrees that have a quota.
    pub(crate) quota_paths: BTreeSet<Arc<str>>,
    /// See [`digest_log`](Self::digest_log).
    digest_log: VecDeque<(i64, i64)>,
    pub(crate) counters: SequenceCounters,
    /// The zxid at which the leader may have wrapped a sequence counter, until its digests are
    /// reliable again. See [`check_digest`](Self::check_digest).
    pub(crate) wrapped_zxid: Option<i64>,
    pub(crate) last_zxid: i64,
    /// See [`take_unknown_acls`](Self::take_unknown_acls).
    pub(crate) unknown_acls: Option<Vec<String>>,
    /// The memory of the paths in `ephemerals` and `reaper_candidates`.
    path_set_bytes: u64,
    generation: u64,
    /// Set if the server has Keeper's extensions. It is not replicated state.
    pub(crate) keeper: Option<Box<KeeperInfo>>,
    pub(crate) is_consistent: bool,
    pressure: PressureSender,
}

/// The TTL znodes that transactions have created and deleted since the tree was loaded. It is not
/// replicated state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TtlChanges {
    /// The number of created znodes.
    pub created: u64,
    /// The number of deleted znodes, whether or not they had expired.
    pub deleted: u64,
}

/// The distance between the zxids whose digests are kept, and the number of digests. Both match
/// Apache ZooKeeper, so that servers of either kind can be compared.
const DIGEST_LOG_INTERVAL: i64 = 128;
const DIGEST_LOG_MAX: usize = 1024;

/// The version of the configuration znode after the server writes a configuration to it. A client's
/// setData increments the version.
pub(crate) const CONFIG_VERSION: i32 = -1;

const ZERO_STAT: StatPersisted = record::new_stat(0, 0);

impl DataTree {
    /// Creates the initial tree, which has `/`, `/zookeeper`, `/zookeeper/quota` and
    /// `/zookeeper/config`.
    ///
    /// `hash_seed` should be random per process, so that clients cannot choose colliding paths. It
    /// never affects any output.
    #[must_use]
    pub fn new(hash_seed: u64) -> Self {
        let mut tree = Self::empty(hash_seed);
        for path in [path::ROOT, path::ZOOKEEPER, path::QUOTA] {
            tree.insert_system_node(path, acl_table::OPEN, ZERO_STAT);
        }
        tree.ensure_config_node();
        tree
    }

    /// Creates a tree without a root, to be filled from a snapshot.
    pub(crate) fn empty(hash_seed: u64) -> Self {
        Self {
            nodes: NodeStore::new(hash_seed),
            acls: AclTable::new(hash_seed),
            scopes: Scopes::default(),
            sessions: OrdMap::new(),
            ephemerals: BTreeMap::new(),
            reaper_candidates: PathSet::new(),
            ttl_changes: TtlChanges::default(),
            quota_paths: BTreeSet::new(),
            digest_log: VecDeque::new(),
            counters: SequenceCounters::new(),
            wrapped_zxid: None,
            path_set_bytes: 0,
            last_zxid: 0,
            unknown_acls: None,
            generation: 0,
            keeper: None,
            is_consistent: true,
            pressure: PressureSender::default(),
        }
    }

    /// Adds the configuration znode if it is missing, as in data from Apache ZooKeeper before 3.5.
    /// Everyone may read it, and only `super` may change it. Its ACL version of -1 matches Apache
    /// ZooKeeper.
    pub(crate) fn ensure_config_node(&mut self) {
        if self.get(path::ZOOKEEPER).is_some() && self.get(path::CONFIG).is_none() {
            let acl = AclList::from_wire(&[Acl { perms: permission::READ, ..Acl::OPEN }]);
            let acl = self.acls.add_use(acl);
            let stat = StatPersisted { aversion: -1, ..ZERO_STAT };
            self.insert_system_node(path::CONFIG, acl, stat);
        }
    }

    fn insert_system_node(&mut self, path: &str, acl: i64, stat: StatPersisted) {
        let parent = path::parent(path).map(|parent| {
            let at = self.nodes.locate(parent).expect("parents are inserted first");
            self.nodes.open_directory(at, parent)
        });
        let hash = self.nodes.hash(path.as_bytes());
        let name_offset = path::parent(path).map_or(path.len(), path::name_offset);
        self.nodes.insert(&NewNode { path, name_offset, hash, parent, data: Some(b""), acl, stat });
        self.nodes.compact();
    }

    /// Writes the ensemble configuration to its znode. Each server does this locally when it adopts
    /// a configuration, so the znode is excluded from the digest. `version` is the zxid that
    /// identifies the configuration.
    pub fn set_config(&mut self, text: &[u8], version: i64, wall_ms: i64) {
        self.replace_data(path::CONFIG, Some(text), CONFIG_VERSION, version, wall_ms);
    }

    /// Empties the configuration znode, for data that starts another ensemble.
    pub fn clear_config(&mut self) {
        self.replace_data(path::CONFIG, Some(b""), 0, 0, 0);
    }

    /// Returns the ensemble configuration from its znode. Returns `None` if a client has
    /// overwritten the znode, because its data may then be anything.
    #[must_use]
    pub fn config(&self) -> Option<&[u8]> {
        self.get(path::CONFIG).filter(|node| node.persisted().version == CONFIG_VERSION)?.data()
    }

    /// Whether no transaction has ever changed a znode. A tree whose znodes were all deleted again
    /// differs in the Stat of their parents.
    #[must_use]
    pub fn is_initial(&self) -> bool {
        let stat = |path| self.get(path).map(Znode::persisted);
        // Each server writes the first configuration itself, under the zxid that starts an epoch.
        let is_first = |config: StatPersisted| config.mzxid as u32 == 0 && config.aversion == -1;
        self.node_count() == 4
            && [path::ROOT, path::ZOOKEEPER, path::QUOTA].map(stat) == [Some(ZERO_STAT); 3]
            && stat(path::CONFIG).is_some_and(is_first)
    }

    /// Returns the znode at `path`. The empty path is an alias for the root.
    #[inline]
    #[must_use]
    pub fn get(&self, path: &str) -> Option<Znode<'_>> {
        self.nodes.get(path::or_root(path).as_bytes())
    }

    /// Loads the znodes at `paths` into the CPU cache. One lookup after another waits for each of
    /// its cache misses, whereas this waits for those of many paths at once. It has no other
    /// effect, and the paths may be malformed or missing.
    pub fn prefetch<'a>(&self, paths: impl Iterator<Item = &'a [u8]>) {
        self.nodes.prefetch(paths.map(|path| self.nodes.hash(path)));
    }

    /// Returns the ACL of a znode of this tree.
    #[inline]
    #[must_use]
    pub fn acl(&self, node: Znode<'_>) -> &AclList {
        self.acls.get(node.record.acl())
    }

    /// Returns the scopes of the stored users, with which the ACLs of this tree are checked.
    #[must_use]
    pub const fn scopes(&self) -> &Scopes {
        &self.scopes
    }

    /// Returns the zxid of the last applied transaction.
    #[must_use]
    pub const fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Whether no transaction is partly applied. Clients may read the tree only while this is true.
    #[must_use]
    pub const fn is_consistent(&self) -> bool {
        self.is_consistent
    }

    /// Returns the generation that the tree's owner has set. A shard may read the tree only while
    /// it has been notified of the same generation. The generation is not replicated state.
    #[must_use]
    pub const fn generation(&self) -> u64 {
        self.generation
    }

    /// Sets the [`generation`](Self::generation).
    pub const fn set_generation(&mut self, generation: u64) {
        self.generation = generation;
    }

    /// Returns the tree's digest, as the signed value that Apache ZooKeeper writes.
    #[must_use]
    pub const fn digest(&self) -> i64 {
        self.nodes.digest().cast_signed()
    }

    /// Compares the tree with the digest that the leader logged with the last applied transaction.
    /// Returns false if they have diverged. The leader may have hashed the paths in ASCII.
    ///
    /// Apache ZooKeeper and zab-server before 0.4.0 wrap an ended sequence counter when they
    /// compute a create's digest, but no server applies the wrapped value. The error carries over
    /// to their next digests, until they have no write in flight. After such a create, a difference
    /// is therefore accepted until a digest matches or the leader changes.
    pub const fn check_digest(&mut self, logged: i64) -> bool {
        if logged == self.digest() || logged == self.nodes.ascii_digest().cast_signed() {
            self.wrapped_zxid = None;
            return true;
        }
        self.wrapped_zxid.is_some()
    }

    /// Returns the path and the sequence counter of the znode with the highest one. After that
    /// znode is deleted, the counter can be up to 1,023 too low until its successor gets a child.
    #[must_use]
    pub fn highest_sequence_counter(&self) -> (&str, i32) {
        let path = self.counters.highest_path();
        (path, self.get(path).map_or(0, |node| node.persisted().cversion))
    }

    /// Iterates over the zxid and the digest after every 128th transaction, oldest first. It covers
    /// the last 1,024 of them since the tree was loaded.
    pub fn digest_log(&self) -> impl ExactSizeIterator<Item = (i64, i64)> + '_ {
        self.digest_log.iter().copied()
    }

    /// Records that the transaction `zxid` is applied completely.
    pub(crate) fn finish_txn(&mut self, zxid: i64) {
        if zxid % DIGEST_LOG_INTERVAL == 0 && zxid > self.last_zxid {
            if self.digest_log.len() == DIGEST_LOG_MAX {
                self.digest_log.pop_front();
            }
            self.digest_log.push_back((zxid, self.digest()));
        }
        // Only a new leader skips zxids.
        self.wrapped_zxid.take_if(|it| *it != zxid && zxid.saturating_sub(1) > self.last_zxid);
        self.last_zxid = self.last_zxid.max(zxid);
    }

    /// Returns an estimate of the memory that the znodes, ACLs and sessions take. It depends only
    /// on them, and excludes the [`retained_bytes`](Self::retained_bytes).
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.nodes.memory_bytes()
            + self.path_set_bytes
            + self.counters.memory_bytes
            + self.acls.memory_bytes
            + self.ephemerals.len() as u64 * memory::OWNER_BYTES
            + self.sessions.len() as u64 * memory::SESSION_BYTES
    }

    /// Returns the memory of old versions of znodes, of the index and of the children's names. It
    /// grows while a [`FrozenTree`] shares them, and shrinks afterwards with each write and each
    /// call to [`reclaim`](Self::reclaim).
    #[must_use]
    pub fn retained_bytes(&self) -> u64 {
        self.nodes.retained_bytes() + self.pressure.retained_copies(self.nodes.copied_bytes())
    }

    /// Frees old versions that nothing shares anymore, for about a millisecond.
    pub fn reclaim(&mut self) {
        self.nodes.reclaim();
    }

    /// Returns the number of frozen trees that exist.
    #[must_use]
    pub fn frozen_count(&self) -> usize {
        self.pressure.receiver_count()
    }

    /// Whether the frozen trees retain so much that no optional one should be added.
    #[must_use]
    pub fn is_short_of_memory(&self) -> bool {
        self.frozen_count() > 0 && self.pressure.get() != MemoryPressure::Low
    }

    /// Sets [`FrozenTree::memory_pressure`] for all frozen trees.
    pub fn set_memory_pressure(&self, pressure: MemoryPressure) {
        self.pressure.set(pressure);
    }

    /// Returns the share of its memory that one view of data accounts for. The tree has a share
    /// while a znode still has the data.
    #[must_use]
    pub fn share_of(&self, data: &SharedData) -> usize {
        let bytes = &data.buffer.bytes;
        let current = self.nodes.values.find(data.number);
        let is_current = current.is_some_and(|current| Arc::ptr_eq(&current.bytes, bytes));
        data.len() / (Arc::strong_count(bytes) - usize::from(!is_current)).max(1)
    }

    /// Iterates in order over the paths of the containers and TTL znodes after `after`, or over all
    /// of them for `None`. [`Prep::is_reapable`](crate::Prep::is_reapable) says which are due.
    pub fn reaper_candidates(&self, after: Option<&str>) -> impl Iterator<Item = &Arc<str>> {
        self.reaper_candidates.after(after)
    }

    /// Returns the number of znodes. The root counts once.
    #[must_use]
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the total size of all paths and data in bytes. The root's path counts as empty.
    #[must_use]
    pub const fn data_size(&self) -> u64 {
        self.nodes.data_size()
    }

    /// Returns the size of the znodes in an uncompressed snapshot.
    #[must_use]
    pub fn snapshot_bytes(&self) -> u64 {
        /// Two lengths, the number of the ACL, and the persisted Stat.
        const ZNODE_BYTES: u64 = 76;
        self.data_size() + self.node_count() as u64 * ZNODE_BYTES
    }

    /// Returns the number of ephemeral znodes.
    #[must_use]
    pub fn ephemeral_count(&self) -> usize {
        self.ephemerals.values().map(PathSet::len).sum()
    }

    /// Iterates over the sessions that own ephemeral znodes, with their paths, ordered by session
    /// id and path.
    pub fn ephemerals(
        &self,
    ) -> impl Iterator<Item = (i64, impl ExactSizeIterator<Item = &str> + '_)> + '_ {
        self.ephemerals.iter().map(|(id, it)| (*id, it.iter().map(|path| &**path)))
    }

    /// Removes and returns a session's whole set of ephemeral paths. The caller must delete the
    /// znodes.
    pub(crate) fn take_ephemerals(&mut self, session: i64) -> PathSet {
        self.ephemerals.remove(&session).unwrap_or_default()
    }

    /// Returns a session's first ephemeral path after `after`.
    #[must_use]
    pub fn next_ephemeral(&self, session: i64, after: &str) -> Option<&Arc<str>> {
        self.ephemerals.get(&session)?.next_after(Some(after))
    }

    /// Returns an immutable view of a session's ephemeral paths.
    pub(crate) fn freeze_ephemerals(&self, session: i64) -> PathSet {
        self.ephemerals.get(&session).cloned().unwrap_or_default()
    }

    /// Returns the timeout of a session in milliseconds, or `None` if the session does not exist.
    #[must_use]
    pub fn session_timeout_ms(&self, session: i64) -> Option<i32> {
        self.sessions.get(&session).copied()
    }

    /// Iterates over all sessions and their timeouts in milliseconds, ordered by session id.
    pub fn sessions(&self) -> impl ExactSizeIterator<Item = (i64, i32)> + '_ {
        self.sessions.iter().map(|(id, timeout_ms)| (*id, *timeout_ms))
    }

    /// Returns an immutable view of the current state, for a snapshot or a large read.
    ///
    /// This copies no znode and takes time proportional to the number of chunks in the node map
    /// (about 60 per 10⁶ znodes). Later writes copy the parts that they touch.
    #[must_use]
    pub fn freeze(&self) -> FrozenTree {
        assert!(self.is_consistent, "cannot freeze a tree with a partly applied transaction");
        FrozenTree {
            nodes: self.nodes.freeze(),
            acls: self.acls.freeze(),
            scopes: self.scopes.clone(),
            sessions: self.sessions.clone(),
            digest: self.digest(),
            last_zxid: self.last_zxid,
            pressure: self.pressure.subscribe(self.nodes.copied_bytes(), self.nodes.lookup_bytes()),
        }
    }

    /// Returns how many TTL znodes were created and deleted.
    #[must_use]
    pub const fn ttl_changes(&self) -> TtlChanges {
        self.ttl_changes
    }

    /// Adds a new znode to the set of paths that its owner requires, if any.
    #[inline]
    pub(crate) fn register_owner(&mut self, owner: Owner, path: impl FnOnce() -> Arc<str>) {
        let set = match owner {
            Owner::Persistent => return,
            Owner::Session(session) => self.ephemerals.entry(session).or_default(),
            Owner::Container | Owner::Ttl { .. } => &mut self.reaper_candidates,
        };
        let path = path();
        self.path_set_bytes += memory::of_set_entry(&path);
        set.insert(path);
    }

    /// Removes the znode `path`, which is at `at` and has no children. Returns the size of its
    /// data. It does not change the parent's Stat, and it invalidates all locations.
    pub(crate) fn remove_node(&mut self, at: Location, path: &str) -> i64 {
        let data_bytes = self.nodes.node(at).data_bytes();
        let removed = self.nodes.remove(at, path);
        self.nodes.compact();
        self.acls.drop_use(removed.acl);
        self.counters.remove(path, removed.stat.cversion);
        match Owner::from_persisted(removed.stat.ephemeral_owner) {
            Owner::Persistent => return data_bytes,
            Owner::Session(session) => {
                if let Some(paths) = self.ephemerals.get_mut(&session) {
                    paths.remove(path);
                    if paths.len() == 0 {
                        self.ephemerals.remove(&session);
                    }
                }
            }
            Owner::Container => _ = self.reaper_candidates.remove(path),
            Owner::Ttl { .. } => {
                self.reaper_candidates.remove(path);
                self.ttl_changes.deleted += 1;
            }
        }
        self.path_set_bytes -= memory::of_set_entry(path);
        data_bytes
    }

    /// Returns the number of znodes in the subtree of `node`, and the size of their data.
    pub(crate) fn subtree_size(&self, node: Znode<'_>) -> (i64, i64) {
        let count = i64::try_from(self.descendants(node)).expect("a count fits in an i64");
        let slot = node.record.directory();
        let bytes = slot.map_or(0, |slot| self.nodes.descendants.data_bytes_below(slot));
        (count + 1, bytes + node.data_bytes())
    }

    /// Returns the number of descendants of a znode.
    pub(crate) fn descendants(&self, node: Znode<'_>) -> usize {
        node.record.directory().map_or(0, |slot| self.nodes.descendants.below(slot))
    }

    /// Replaces the data of a znode. Returns its metadata and the change in the size of its data.
    #[inline]
    pub(crate) fn replace_data(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
        mzxid: i64,
        mtime_ms: i64,
    ) -> Option<(Metadata, i64)> {
        self.nodes.compact();
        let at = self.nodes.locate(path)?;
        Some(self.nodes.replace_data(at, path, data, version, mzxid, mtime_ms))
    }

    /// Replaces the data of a znode that each server writes itself, and keeps its Stat.
    pub(crate) fn replace_local_data(&mut self, path: &str, data: &[u8]) {
        if let Some(stat) = self.get(path).map(Znode::persisted) {
            self.replace_data(path, Some(data), stat.version, stat.mzxid, stat.mtime_ms);
        }
    }

    /// Replaces the ACL of a znode, and its ACL version if one is given. Returns the znode.
    pub(crate) fn replace_acl(
        &mut self,
        path: &str,
        list: AclList,
        version: Option<i32>,
    ) -> Option<Znode<'_>> {
        self.nodes.compact();
        let new = self.acls.add_use(list);
        let Some(at) = self.nodes.locate(path) else {
            self.acls.drop_use(new);
            return None;
        };
        self.acls.drop_use(self.nodes.record(at).acl());
        let at = self.nodes.change(at, path, |node| {
            node.acl = new;
            node.stat.aversion = version.unwrap_or(node.stat.aversion);
        });
        Some(self.nodes.node(at))
    }
}

impl fmt::Debug for DataTree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DataTree")
            .field("last_zxid", &format_args!("{:#x}", self.last_zxid))
            .field("nodes", &self.nodes.len())
            .field("sessions", &self.sessions.len())
            .field("digest", &format_args!("{:#x}", self.nodes.digest()))
            .finish_non_exhaustive()
    }
}

/// An immutable view of a [`DataTree`] at one zxid. Cloning it is as cheap as freezing.
///
/// It retains the old version of every znode that changes. Keep it no longer than necessary.
#[derive(Clone)]
pub struct FrozenTree {
    pub(crate) nodes: NodeMap,
    pub(crate) acls: FrozenAcls,
    pub(crate) scopes: Scopes,
    pub(crate) sessions: OrdMap<i64, i32>,
    digest: i64,
    last_zxid: i64,
    pressure: PressureReceiver,
}

impl FrozenTree {
    /// Returns how much the memory that the view retains is needed.
    #[must_use]
    pub fn memory_pressure(&self) -> MemoryPressure {
        self.pressure.get()
    }

    /// Returns the zxid of the last transaction in the view.
    #[must_use]
    pub const fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Returns the digest of the tree at that zxid.
    #[must_use]
    pub const fn digest(&self) -> i64 {
        self.digest
    }

    /// Returns the number of znodes.
    #[must_use]
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }
}

impl fmt::Debug for FrozenTree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FrozenTree")
            .field("last_zxid", &format_args!("{:#x}", self.last_zxid))
            .field("nodes", &self.nodes.len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trees_are_send_and_sync() {
        fn is_shareable<T: Send + Sync>() {}
        is_shareable::<DataTree>();
        is_shareable::<FrozenTree>();
    }

    #[test]
    fn digest_ignores_the_configuration_znode() {
        let mut tree = DataTree::new(1);
        tree.set_config(b"server.1=a:1:2:participant", 0x10_0000_0001, 5);
        assert_eq!(tree.config(), Some(&b"server.1=a:1:2:participant"[..]));
        let node = tree.get(path::CONFIG).unwrap();
        assert_eq!((node.stat().mzxid, node.stat().version), (0x10_0000_0001, -1));
        assert_eq!((tree.digest(), tree.last_zxid()), (0x51c6_d660, 0));
    }
}
