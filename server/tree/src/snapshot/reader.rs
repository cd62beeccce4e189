//! Deserializes a tree from chunks of any size.

use super::entries::{Entry, EntryReader, FeedStatus, SnapshotError};
use crate::acl::AclList;
use crate::path;
use crate::tree::{DataTree, NewNode};

/// The highest number of an ACL list in a snapshot. Numbers count up from 1, so a higher one is
/// garbage, and the numbers of later lists could overflow.
const ACL_NUMBER_MAX: i64 = i64::MAX / 2;

/// Builds a [`DataTree`] from the chunks of a stream.
#[derive(Debug)]
pub struct TreeReader {
    tree: DataTree,
    entries: EntryReader,
}

impl TreeReader {
    /// Creates a reader. See [`DataTree::new`] for `hash_seed`.
    #[must_use]
    pub fn new(hash_seed: u64) -> Self {
        Self { tree: DataTree::empty(hash_seed), entries: EntryReader::default() }
    }

    /// Consumes the next chunk. Call [`finish`](Self::finish) after [`FeedStatus::Done`].
    ///
    /// # Errors
    /// If the stream is invalid. The reader is unusable after an error.
    pub fn feed(&mut self, chunk: &[u8]) -> Result<FeedStatus, SnapshotError> {
        self.entries.feed(chunk, |entry| add(&mut self.tree, entry))
    }

    /// Returns the tree, with `last_zxid` as its last transaction.
    ///
    /// # Errors
    /// If the stream is incomplete.
    pub fn finish(mut self, last_zxid: i64) -> Result<DataTree, SnapshotError> {
        self.entries.finish()?;
        self.tree.acls.drop_unused();
        self.tree.ensure_config_node();
        self.tree.recount_quotas();
        self.tree.last_zxid = last_zxid;
        Ok(self.tree)
    }
}

fn add(tree: &mut DataTree, entry: Entry<'_>) -> Result<(), String> {
    match entry {
        Entry::Session { id, timeout_ms } => {
            tree.sessions.insert(id, timeout_ms);
        }
        Entry::Acl { number, list } => {
            if number > ACL_NUMBER_MAX {
                return Err(format!("ACL list number {number} is above {ACL_NUMBER_MAX}"));
            }
            if !tree.acls.register(number, AclList::from_wire(&list)) {
                return Err(format!("duplicate ACL list {number}"));
            }
        }
        Entry::Znode { path, data, acl, stat } => {
            check_znode(tree, path, acl)?;
            tree.acls.count_use(acl);
            tree.insert_node(&NewNode { path, data, acl, stat });
            tree.register_quota(path);
        }
        Entry::End => {
            if tree.get(path::ROOT).is_none() {
                return Err("the tree has no root znode".to_owned());
            }
        }
    }
    Ok(())
}

fn check_znode(tree: &DataTree, path: &str, acl: i64) -> Result<(), String> {
    let is_root = path == path::ROOT;
    if is_root && tree.get(path).is_some() {
        Err("duplicate root znode".to_owned())
    } else if !is_root && path::parent(path).is_none_or(|parent| tree.get(parent).is_none()) {
        Err(format!("znode {path} comes before its parent"))
    } else if tree.get(path).is_some() {
        Err(format!("duplicate znode {path}"))
    } else if !tree.acls.contains(acl) {
        Err(format!("znode {path} refers to ACL list {acl}, which is not in the stream"))
    } else {
        Ok(())
    }
}
