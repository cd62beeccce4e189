//! Decides which paths a caller of `zab top` or `zab history` sees. Anyone but the superuser sees
//! only the names that it could find by listing children, starting at the root.

use jute::{ErrorCode, OwnedId};
use tree::FrozenTree;

/// The identities of a caller who is not the superuser, and the ACLs that they are checked with.
pub(super) struct Visibility {
    pub(super) ids: Vec<OwnedId>,
    pub(super) tree: FrozenTree,
}

impl Visibility {
    /// Returns `path`, or else the first ancestor that the caller may not list and `/*`. A missing
    /// znode is in no list, so its name is shown only if it `has_existed` lately.
    pub(super) fn shorten(&self, path: &str, has_existed: bool) -> String {
        let is_missing = || !has_existed && self.created(path) == Err(ErrorCode::NoNode);
        let hidden = ancestors(path).find(|it| self.created(it).is_err());
        match hidden.or_else(|| ancestors(path).last().filter(|_| is_missing())) {
            Some(hidden) => format!("{}/*", hidden.trim_end_matches('/')),
            None => path.to_owned(),
        }
    }

    /// Whether the caller sees a change of `path` at `zxid`.
    ///
    /// The ACL of an ancestor is unknown if that was deleted since, even if a new znode has its
    /// name. The caller then sees only the path that it `has_named` itself.
    pub(super) fn shows_change(&self, path: &str, zxid: i64, has_named: bool) -> bool {
        ancestors(path).all(|ancestor| match self.created(ancestor) {
            Ok(created) => has_named || created <= zxid,
            Err(code) => has_named && code == ErrorCode::NoNode,
        })
    }

    /// Returns the zxid that created a znode, if the caller may list its children.
    fn created(&self, path: &str) -> Result<i64, ErrorCode> {
        self.tree.get_data(path, &self.ids, &mut 0).map(|znode| znode.stat().czxid)
    }
}

/// Returns the ancestors of `path`, starting at the root.
fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    let slashes = path.match_indices('/').filter(move |_| path != "/");
    slashes.map(|(at, _)| &path[..at.max(1)])
}
