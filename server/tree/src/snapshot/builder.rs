//! Adds the entries of a snapshot to a tree.
//!
//! Both kinds of server write the znodes depth-first. A znode's parent is then an ancestor of the
//! znode before it, and needs no lookup. Any other order works too, if parents come first.

use jute::data::StatPersisted;

use super::entries::{EntryError, SnapshotEntry};
use crate::acl::AclList;
use crate::collections::name_block::BlockBuilder;
use crate::collections::name_set::Name;
use crate::collections::pages::Location;
use crate::path;
use crate::tree::DataTree;
use crate::unknown_acls;
use crate::znodes::descendants::Slot;
use crate::znodes::digest::Checksums;
use crate::znodes::directory::Directory;
use crate::znodes::node::Owner;
use crate::znodes::node_store::{NewNode, NodeStore};

/// The highest number of an ACL list in a snapshot. Numbers count up from 1, so a higher one is
/// garbage, and the numbers of later lists could overflow.
const ACL_NUMBER_MAX: i64 = i64::MAX / 2;

/// The records that enter the index together, so that their cache misses overlap.
const INDEX_BATCH: usize = 64;

#[derive(Debug)]
pub(super) struct Builder {
    pub(super) tree: DataTree,
    /// The path of the last znode.
    path: String,
    /// The record of the last znode.
    last: Location,
    /// Ancestors of the last znode, down to its parent.
    parents: Vec<Parent>,
    /// The records that are not yet in the index.
    unindexed: Vec<(u32, Location)>,
    /// The number of the list for unknown ACLs, once a znode has needed it. The stream may use that
    /// number for another unknown ACL.
    placeholder: Option<i64>,
}

/// A znode whose children are being added.
#[derive(Debug)]
struct Parent {
    /// The offset of a child's name in its path.
    name_offset: usize,
    directory: Slot,
    /// The names that are not yet in the directory.
    names: BlockBuilder,
    /// Whether all its children have arrived in ascending order. A greater name is then no
    /// duplicate. Apache ZooKeeper writes children in any order.
    is_ascending: bool,
}

impl Parent {
    fn add_name(&mut self, nodes: &mut NodeStore, name: &Name<'_>) {
        let (Name::Short(name), Directory::Full(_)) = (name, nodes.directory(self.directory))
        else {
            return nodes.add_name(self.directory, name);
        };
        if !self.names.accepts(name) {
            self.flush(nodes);
        }
        self.names.push(name);
    }

    fn flush(&mut self, nodes: &mut NodeStore) {
        if let Some(block) = self.names.take() {
            nodes.add_names(self.directory, &block);
        }
    }
}

impl Builder {
    pub(super) fn new(hash_seed: u64) -> Self {
        Self {
            tree: DataTree::empty(hash_seed),
            path: String::new(),
            last: Location::NONE,
            parents: Vec::new(),
            unindexed: Vec::new(),
            placeholder: None,
        }
    }

    /// Adds an entry. A znode takes the next of the `checksums`, or is hashed if none is left.
    #[inline]
    pub(super) fn add(
        &mut self,
        entry: SnapshotEntry<'_>,
        checksums: &mut impl Iterator<Item = Checksums>,
    ) -> Result<(), EntryError> {
        match entry {
            SnapshotEntry::Session { id, timeout_ms } => {
                self.tree.sessions.insert(id, timeout_ms);
            }
            SnapshotEntry::Acl { number, list } => {
                if number > ACL_NUMBER_MAX {
                    let what = format!("ACL list number {number} is above {ACL_NUMBER_MAX}");
                    return Err(EntryError::Content(what));
                }
                if !self.tree.acls.register(number, AclList::from_wire(&list)) {
                    return Err(EntryError::Content(format!("duplicate ACL list {number}")));
                }
            }
            SnapshotEntry::Znode { path, data, acl, stat } => {
                let checksums =
                    checksums.next().unwrap_or_else(|| Checksums::of(path, data, &stat));
                self.add_znode(path, data, acl, stat, checksums)?;
                self.tree.scopes.on_written(path, data);
            }
            SnapshotEntry::End => {
                self.close_parents(0);
                self.flush_index();
                if self.tree.get(path::ROOT).is_none() {
                    return Err(EntryError::Content("the tree has no root znode".to_owned()));
                }
            }
        }
        Ok(())
    }

    fn add_znode(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl: i64,
        stat: StatPersisted,
        checksums: Checksums,
    ) -> Result<(), EntryError> {
        let parent = if path == path::ROOT { None } else { Some(self.open_parent(path)?) };
        let name_offset = parent.map_or(path.len(), |parent| parent.name_offset);
        let may_exist = parent.is_none_or(|parent| !parent.is_ascending);
        let parent = parent.map(|parent| parent.directory);
        if may_exist || self.unindexed.len() == INDEX_BATCH {
            self.flush_index();
        }
        let hash = self.tree.nodes.hash(path.as_bytes());
        if may_exist && self.tree.nodes.find(hash, path.as_bytes()).is_some() {
            return Err(EntryError::Content(match parent {
                None => "duplicate root znode".to_owned(),
                Some(_) => format!("duplicate znode {path}"),
            }));
        }
        let acl = self.count_acl(path, acl);
        let tree = &mut self.tree;
        let new = NewNode { path, name_offset, hash, parent, data, acl, stat };
        let (at, name) = tree.nodes.insert_unlisted(&new, checksums);
        self.unindexed.push((hash as u32, at));
        tree.register_owner(Owner::from_persisted(stat.ephemeral_owner), || path.into());
        tree.register_quota(path);
        tree.counters.raise(path, 0, stat.cversion);
        if let Some(parent) = self.parents.last_mut() {
            parent.add_name(&mut tree.nodes, &name);
        }
        path.clone_into(&mut self.path);
        self.last = at;
        Ok(())
    }

    /// Counts a use of the list with this number. Returns the number that the znode gets.
    fn count_acl(&mut self, path: &str, number: i64) -> i64 {
        let acls = &mut self.tree.acls;
        if acls.contains(number) && self.placeholder != Some(number) {
            acls.count_use(number);
            return number;
        }
        self.tree.unknown_acls.get_or_insert_default().push(path.to_owned());
        *self.placeholder.insert(acls.add_use(unknown_acls::placeholder()))
    }

    /// Makes the parent of the znode `path` the last of the `parents`.
    fn open_parent(&mut self, path: &str) -> Result<&Parent, EntryError> {
        let missing = || EntryError::Content(format!("znode {path} comes before its parent"));
        let parent_path = path::parent(path).ok_or_else(missing)?;
        let name_offset = path::name_offset(parent_path);
        let level = self.parents.iter().rposition(|parent| parent.name_offset <= name_offset);
        let level = level.filter(|level| self.parents[*level].name_offset == name_offset);
        if let Some(level) = level.filter(|_| self.path.starts_with(parent_path)) {
            let sibling = self.parents.get(level + 1);
            let sibling_end = sibling.map_or(self.path.len(), |sibling| sibling.name_offset - 1);
            self.close_parents(level + 1);
            self.parents[level].is_ascending &=
                self.path.as_bytes()[name_offset..sibling_end] < path.as_bytes()[name_offset..];
            return Ok(&self.parents[level]);
        }
        let mut at = self.last;
        if self.path != parent_path {
            self.close_parents(0);
            self.flush_index();
            at = self.tree.nodes.locate(parent_path).ok_or_else(missing)?;
        }
        // A record must be in the index before it moves.
        let may_move = !self.tree.nodes.record(at).has_room_for_directory();
        if may_move {
            self.flush_index();
        }
        let nodes = &mut self.tree.nodes;
        let directory = nodes.open_directory(at, parent_path);
        if may_move {
            nodes.compact();
        }
        let is_ascending = nodes.directory(directory).len() == 0;
        let names = BlockBuilder::default();
        Ok(self.parents.push_mut(Parent { name_offset, directory, names, is_ascending }))
    }

    /// Completes all but the first `count` of the `parents`.
    fn close_parents(&mut self, count: usize) {
        for mut parent in self.parents.drain(count..) {
            parent.flush(&mut self.tree.nodes);
        }
    }

    fn flush_index(&mut self) {
        self.tree.nodes.index_batch(&self.unindexed);
        self.unindexed.clear();
    }
}
