//! The data tree: lookups, primitive mutations, freezing and sharing between threads.
//!
//! Every change to a znode's data or Stat goes through `insert_node`, `remove_node`, `change_stat`
//! or `replace_data`. These update the digest incrementally, so it is never computed from scratch.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;

use imbl::OrdMap;
use jute::ErrorCode;
use jute::data::{Acl, StatPersisted, permission};
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::acl::AclList;
use crate::acl_table::{self, AclTable, FrozenAcls};
use crate::children::Children;
use crate::descendants::{Descendants, Slot};
use crate::digest;
use crate::memory;
use crate::node::{self, Owner, Znode};
use crate::node_map::NodeMap;
use crate::path;

/// The replicated state: the znodes, the sessions, and the zxid of the last applied transaction.
///
/// It changes only by applying transactions (see [`apply`](DataTree::apply)) and through
/// [`set_config`](DataTree::set_config).
pub struct DataTree {
    pub(crate) nodes: NodeMap,
    pub(crate) acls: AclTable,
    /// The timeout of each session in milliseconds, by session id.
    pub(crate) sessions: OrdMap<i64, i32>,
    /// The ephemeral znodes of each session that owns any.
    ephemerals: BTreeMap<i64, Children>,
    /// The paths of all containers and TTL znodes.
    reaper_candidates: Children,
    /// The roots of the subtrees that have a quota.
    pub(crate) quota_paths: BTreeSet<Arc<str>>,
    descendants: Descendants,
    digest: u64,
    /// See [`digest_log`](Self::digest_log).
    digest_log: VecDeque<(i64, i64)>,
    pub(crate) last_zxid: i64,
    data_size: u64,
    /// The memory of all znodes and of their entries in sets.
    znode_memory_bytes: u64,
    generation: u64,
    pub(crate) is_consistent: bool,
}

/// The distance between the zxids whose digests are kept, and the number of digests. Both match
/// Apache ZooKeeper, so that servers of either kind can be compared.
const DIGEST_LOG_INTERVAL: i64 = 128;
const DIGEST_LOG_MAX: usize = 1024;

/// The fields of a new znode, from a create transaction or a snapshot.
pub(crate) struct NewNode<'a> {
    pub(crate) path: &'a str,
    pub(crate) data: Option<&'a [u8]>,
    pub(crate) acl: i64,
    pub(crate) stat: StatPersisted,
}

/// The version of the configuration znode after the server writes a configuration to it. A client's
/// setData increments the version.
pub(crate) const CONFIG_VERSION: i32 = -1;

const ZERO_STAT: StatPersisted = StatPersisted {
    czxid: 0,
    mzxid: 0,
    ctime_ms: 0,
    mtime_ms: 0,
    version: 0,
    cversion: 0,
    aversion: 0,
    ephemeral_owner: 0,
    pzxid: 0,
};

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
            tree.insert_node(&NewNode {
                path,
                data: Some(b""),
                acl: acl_table::OPEN,
                stat: ZERO_STAT,
            });
        }
        tree.ensure_config_node();
        tree
    }

    /// Creates a tree without a root, to be filled from a snapshot.
    pub(crate) fn empty(hash_seed: u64) -> Self {
        Self {
            nodes: NodeMap::new(hash_seed),
            acls: AclTable::new(hash_seed),
            sessions: OrdMap::new(),
            ephemerals: BTreeMap::new(),
            reaper_candidates: Children::new(),
            quota_paths: BTreeSet::new(),
            descendants: Descendants::default(),
            digest_log: VecDeque::new(),
            znode_memory_bytes: 0,
            digest: 0,
            last_zxid: 0,
            data_size: 0,
            generation: 0,
            is_consistent: true,
        }
    }

    /// Adds the configuration znode if it is missing, as in data from Apache ZooKeeper before 3.5.
    /// Everyone may read it, and only `super` may change it. Its ACL version of -1 matches Apache
    /// ZooKeeper.
    pub(crate) fn ensure_config_node(&mut self) {
        if self.nodes.get(path::ZOOKEEPER).is_some() && self.nodes.get(path::CONFIG).is_none() {
            let acl = AclList::from_wire(&[Acl { perms: permission::READ, ..Acl::OPEN }]);
            let acl = self.acls.add_use(acl);
            let stat = StatPersisted { aversion: -1, ..ZERO_STAT };
            self.insert_node(&NewNode { path: path::CONFIG, data: Some(b""), acl, stat });
        }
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
        self.get(path::CONFIG).filter(|node| node.stat.version == CONFIG_VERSION)?.data()
    }

    /// Returns the znode at `path`. The empty path is an alias for the root.
    #[inline]
    #[must_use]
    pub fn get(&self, path: &str) -> Option<&Znode> {
        self.nodes.get(if path.is_empty() { path::ROOT } else { path })
    }

    /// Returns the ACL of a znode of this tree.
    #[inline]
    #[must_use]
    pub fn acl(&self, node: &Znode) -> &AclList {
        self.acls.get(node.acl)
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
        self.digest.cast_signed()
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
        self.last_zxid = self.last_zxid.max(zxid);
    }

    /// Returns an estimate of the memory that the znodes, ACLs and sessions take. It excludes the
    /// old versions that a [`FrozenTree`] retains.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.znode_memory_bytes
            + self.acls.memory_bytes
            + self.descendants.parents() as u64 * memory::PARENT_BYTES
            + self.ephemerals.len() as u64 * memory::OWNER_BYTES
            + self.sessions.len() as u64 * memory::SESSION_BYTES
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
        self.data_size
    }

    /// Returns the number of ephemeral znodes.
    #[must_use]
    pub fn ephemeral_count(&self) -> usize {
        self.ephemerals.values().map(Children::len).sum()
    }

    /// Iterates over the sessions that own ephemeral znodes, with their paths, ordered by session
    /// id and path.
    pub fn ephemerals(
        &self,
    ) -> impl Iterator<Item = (i64, impl ExactSizeIterator<Item = &str> + '_)> + '_ {
        self.ephemerals.iter().map(|(id, it)| (*id, it.iter().map(|path| &**path)))
    }

    /// Iterates over the paths of a session's ephemeral znodes, in order.
    pub fn ephemerals_of(&self, session: i64) -> impl Iterator<Item = &Arc<str>> + '_ {
        self.ephemerals.get(&session).into_iter().flat_map(Children::iter)
    }

    /// Removes and returns a session's whole set of ephemeral paths. The caller must delete the
    /// znodes.
    pub(crate) fn take_ephemerals(&mut self, session: i64) -> Children {
        self.ephemerals.remove(&session).unwrap_or_default()
    }

    /// Returns a session's first ephemeral path after `after`.
    #[must_use]
    pub fn next_ephemeral(&self, session: i64, after: &str) -> Option<&Arc<str>> {
        self.ephemerals.get(&session)?.next_after(Some(after))
    }

    /// Returns an immutable view of a session's ephemeral paths.
    pub(crate) fn freeze_ephemerals(&self, session: i64) -> Children {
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
    /// (about 30 per 10⁶ znodes). Later writes copy the parts that they touch.
    #[must_use]
    pub fn freeze(&self) -> FrozenTree {
        assert!(self.is_consistent, "cannot freeze a tree with a partly applied transaction");
        FrozenTree {
            nodes: self.nodes.clone(),
            acls: self.acls.freeze(),
            sessions: self.sessions.clone(),
            digest: self.digest(),
            last_zxid: self.last_zxid,
        }
    }

    /// Inserts a znode and returns it, without changing the parent's Stat. The path must be free,
    /// its parent must exist unless it is the root, and the caller must have counted the reference
    /// to its ACL.
    pub(crate) fn insert_node(&mut self, new: &NewNode<'_>) -> &Znode {
        let path: Arc<str> = new.path.into();
        let content_crc = digest::content_crc(new.path, new.data);
        let data_bytes = node::data_bytes(new.data);
        let add = |parent| self.add_child(parent, path.clone(), data_bytes);
        let node = Znode {
            parent_slot: path::parent(new.path).map(add),
            path: path.clone(),
            data: new.data.map(Arc::from),
            child_index: None,
            acl: new.acl,
            stat: new.stat,
            content_crc,
            term: digest::term(new.path, content_crc, &new.stat),
        };
        self.digest = digest::exchange(self.digest, 0, node.term);
        self.data_size += size_of_content(new.path, new.data);
        self.znode_memory_bytes += memory_of(&node);
        match node.owner() {
            Owner::Persistent => {}
            Owner::Session(session) => _ = self.ephemerals.entry(session).or_default().insert(path),
            Owner::Container | Owner::Ttl { .. } => _ = self.reaper_candidates.insert(path),
        }
        self.nodes.insert_new(node);
        self.nodes.get(new.path).expect("the znode was just inserted")
    }

    /// Removes a znode from the node map and from its parent's children. Its own children are not
    /// removed.
    pub(crate) fn remove_node(&mut self, path: &str) -> Option<Arc<Znode>> {
        let node = self.nodes.remove(path)?;
        self.digest = digest::exchange(self.digest, node.term, 0);
        self.data_size -= size_of_content(&node.path, node.data());
        self.acls.drop_use(node.acl);
        self.znode_memory_bytes -= memory_of(&node);
        match node.owner() {
            Owner::Persistent => {}
            Owner::Session(session) => {
                if let Some(paths) = self.ephemerals.get_mut(&session) {
                    paths.remove(path);
                    if paths.len() == 0 {
                        self.ephemerals.remove(&session);
                    }
                }
            }
            Owner::Container | Owner::Ttl { .. } => _ = self.reaper_candidates.remove(path),
        }
        if let Some(parent) = path::parent(path).and_then(|path| self.nodes.get_mut(path))
            && let Some(slot) = parent.child_index.as_ref().map(|index| index.slot)
        {
            self.descendants.child_removed(slot, node.data_bytes());
            if let Some(slot) = parent.remove_child(path) {
                self.descendants.remove(slot);
            }
        }
        Some(node)
    }

    /// Adds a child to its parent, and returns the parent's descendant counter.
    fn add_child(&mut self, parent_path: &str, path: Arc<str>, data_bytes: i64) -> Slot {
        let parent =
            self.nodes.get_mut(parent_path).expect("the caller checked that the parent exists");
        let slot = match &parent.child_index {
            Some(index) => index.slot,
            None => self.descendants.add(parent.parent_slot),
        };
        parent.add_child(path, slot);
        self.descendants.child_added(slot, data_bytes);
        slot
    }

    /// Returns the number of znodes in the subtree of `node`, and the size of their data.
    pub(crate) fn subtree_size(&self, node: &Znode) -> (i64, i64) {
        let count = i64::try_from(self.descendants(node)).expect("a count fits in an i64");
        let slot = node.child_index.as_ref().map(|index| index.slot);
        let bytes = slot.map_or(0, |slot| self.descendants.data_bytes_below(slot));
        (count + 1, bytes + node.data_bytes())
    }

    /// Returns the number of descendants of a znode.
    pub(crate) fn descendants(&self, node: &Znode) -> usize {
        node.child_index.as_ref().map_or(0, |index| self.descendants.below(index.slot))
    }

    /// Changes the Stat of a znode and returns the znode.
    pub(crate) fn change_stat(
        &mut self,
        path: &str,
        change: impl FnOnce(&mut StatPersisted),
    ) -> Option<&Znode> {
        let node = self.nodes.get_mut(path)?;
        change(&mut node.stat);
        let (before, after) = node.update_term();
        self.digest = digest::exchange(self.digest, before, after);
        Some(node)
    }

    /// Replaces the data of a znode. Returns the znode and the change in the size of its data.
    pub(crate) fn replace_data(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
        mzxid: i64,
        mtime_ms: i64,
    ) -> Option<(&Znode, i64)> {
        let node = self.nodes.get_mut(path)?;
        let added_bytes = node::data_bytes(data) - node.data_bytes();
        if let Some(slot) = node.parent_slot.filter(|_| added_bytes != 0) {
            self.descendants.child_resized(slot, added_bytes);
        }
        self.znode_memory_bytes -= memory::of_data(node.data());
        self.znode_memory_bytes += memory::of_data(data);
        self.data_size -= size_of_content(path, node.data());
        self.data_size += size_of_content(path, data);
        node.data = data.map(Arc::from);
        node.content_crc = digest::content_crc(path, data);
        node.stat.version = version;
        node.stat.mzxid = mzxid;
        node.stat.mtime_ms = mtime_ms;
        let (before, after) = node.update_term();
        self.digest = digest::exchange(self.digest, before, after);
        Some((node, added_bytes))
    }

    /// Replaces the data of a znode that each server writes itself, and keeps its Stat.
    pub(crate) fn replace_local_data(&mut self, path: &str, data: &[u8]) {
        if let Some(stat) = self.get(path).map(|node| node.stat) {
            self.replace_data(path, Some(data), stat.version, stat.mzxid, stat.mtime_ms);
        }
    }

    /// Replaces the ACL of a znode. The caller must update the ACL version.
    pub(crate) fn replace_acl(&mut self, path: &str, list: AclList) -> Result<(), ErrorCode> {
        let new = self.acls.add_use(list);
        match self.nodes.get_mut(path) {
            Some(node) => {
                let old = std::mem::replace(&mut node.acl, new);
                self.acls.drop_use(old);
                Ok(())
            }
            None => {
                self.acls.drop_use(new);
                Err(ErrorCode::NoNode)
            }
        }
    }
}

fn memory_of(node: &Znode) -> u64 {
    let is_in_set = node.owner() != Owner::Persistent;
    memory::of_znode(&node.path, node.data()) + u64::from(is_in_set) * memory::SET_ENTRY_BYTES
}

fn size_of_content(path: &str, data: Option<&[u8]>) -> u64 {
    let path = if path == path::ROOT { 0 } else { path.len() };
    (path + data.map_or(0, <[u8]>::len)) as u64
}

impl fmt::Debug for DataTree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DataTree")
            .field("last_zxid", &format_args!("{:#x}", self.last_zxid))
            .field("nodes", &self.nodes.len())
            .field("sessions", &self.sessions.len())
            .field("digest", &format_args!("{:#x}", self.digest))
            .finish_non_exhaustive()
    }
}

/// An immutable view of a [`DataTree`] at one zxid. Cloning it is as cheap as freezing.
///
/// Dropping the last clone frees all znodes that were replaced since the freeze. Do that outside
/// the threads that serve requests.
#[derive(Clone)]
pub struct FrozenTree {
    pub(crate) nodes: NodeMap,
    pub(crate) acls: FrozenAcls,
    pub(crate) sessions: OrdMap<i64, i32>,
    digest: i64,
    last_zxid: i64,
}

impl FrozenTree {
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

/// The tree behind a reader-writer lock, which is the server's only lock on replicated state.
///
/// One thread writes, and takes the lock once per batch of committed transactions. Every I/O shard
/// reads, and takes it once per batch of requests from a socket. Readers therefore run in parallel,
/// and a read and the registration of its watch see the same state.
///
/// A batch costs one uncontended lock acquisition. A lock-free structure would pay a similar cost,
/// in epochs or reference counts, for every znode that is read.
#[derive(Clone, Debug)]
pub struct SharedTree(Arc<RwLock<DataTree>>);

impl SharedTree {
    /// Wraps a tree for sharing between threads.
    #[must_use]
    pub fn new(tree: DataTree) -> Self {
        Self(Arc::new(RwLock::new(tree)))
    }

    /// Locks the tree for one batch of reads. Do no I/O while holding the guard.
    pub fn read(&self) -> RwLockReadGuard<'_, DataTree> {
        self.0.read()
    }

    /// Locks the tree for one batch of transactions.
    pub fn write(&self) -> RwLockWriteGuard<'_, DataTree> {
        self.0.write()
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
        is_shareable::<SharedTree>();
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
