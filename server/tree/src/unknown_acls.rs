//! The znodes of a snapshot whose ACL is not in that snapshot.
//!
//! Apache ZooKeeper writes its ACL lists before its znodes, while the tree changes. A znode that
//! gets a new list in between has a number that the snapshot does not explain. The znode grants
//! nothing until the replay of the log gives it its real list.
//!
//! Some releases of ZooKeeper keep such a number through their own replay, and write it into all
//! later snapshots. No transaction then has the list.

use jute::data::{Acl, Id};

use crate::acl::AclList;
use crate::tree::DataTree;

/// Returns the list that stands in for an unknown one. It needs an entry, because an empty list
/// permits everything. The entry is valid in a request, so an export of the znode can be imported.
pub(crate) fn placeholder() -> AclList {
    let id = Id { scheme: "digest", id: "unknown-acl:x".into() };
    AclList::from_wire(&[Acl { perms: 0, id }])
}

impl DataTree {
    /// Returns the znodes that lacked their ACL in the loaded snapshot, and still lack it. Call it
    /// after the replay. Returns `None` if the snapshot had every ACL, and after the first call.
    pub fn take_unknown_acls(&mut self) -> Option<Vec<String>> {
        let mut paths = self.unknown_acls.take()?;
        let unknown = placeholder();
        paths.retain(|path| self.get(path).is_some_and(|node| *self.acl(node) == unknown));
        Some(paths)
    }
}
