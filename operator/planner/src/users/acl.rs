//! The paths and ACLs that the operator works with.

use serde::{Deserialize, Serialize};

/// The root of the tree.
pub const ROOT: &str = "/";
/// The servers' own subtree.
pub const SYSTEM: &str = "/zookeeper";
/// The parent of the quotas.
pub const QUOTAS: &str = "/zookeeper/quota";
/// The parent of the stored users. Servers let only the superuser read or change it.
pub const USERS: &str = "/zookeeper/users";
/// The parent of the tenants' namespaces, each of which has its chroots as children.
pub const TENANTS: &str = "/zab-tenants";

// The permission bits of the client protocol.
pub(super) const READ: i32 = 1;
const WRITE: i32 = 2;
const CREATE: i32 = 4;
const DELETE: i32 = 8;
const ADMIN: i32 = 16;
const ALL: i32 = 31;

/// The scheme of the entry that makes new children inherit the other entries. It grants nothing.
const INHERIT: &str = "inherit";

/// An ACL entry. It is also stored in the ensemble, so its fields keep their names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclEntry {
    /// The scheme of the identity.
    #[serde(rename = "scheme")]
    pub scheme: String,
    /// The identity within the scheme.
    #[serde(rename = "id")]
    pub id: String,
    /// The permission bits.
    #[serde(rename = "permissions")]
    pub permissions: i32,
}

/// The ACL of a znode.
pub type Acl = Vec<AclEntry>;

fn entry(scheme: &str, id: &str, permissions: i32) -> AclEntry {
    AclEntry { scheme: scheme.to_owned(), id: id.to_owned(), permissions }
}

/// Returns the ACL of a chroot.
pub fn private(username: &str) -> Acl {
    vec![entry("user", username, ALL), entry(INHERIT, "", 0)]
}

/// Returns the ACL of the znodes that the operator creates above a chroot.
pub fn read_only() -> Acl {
    vec![entry("world", "anyone", READ)]
}

/// Returns the ACL of protected quotas. Tools create quotas with the open ACL, so it is inherited.
pub fn read_only_subtree() -> Acl {
    vec![entry("world", "anyone", READ), entry(INHERIT, "", 0)]
}

/// Returns the ACL of stored users, and of the znodes that would show a tenant the other tenants.
pub fn superuser_only() -> Acl {
    vec![entry("world", "anyone", 0)]
}

/// Whether `acl` lets a client delete a child, at once or after changing the ACL.
pub fn allows_deletion(acl: &[AclEntry]) -> bool {
    acl.iter().any(|it| it.scheme != INHERIT && it.permissions & (DELETE | ADMIN) != 0)
}

/// Whether `acl` lets a client create a child, at once or after changing the ACL.
pub fn allows_creation(acl: &[AclEntry]) -> bool {
    acl.iter().any(|it| it.scheme != INHERIT && it.permissions & (CREATE | ADMIN) != 0)
}

/// Whether `acl` is the one that tools give a znode by default.
pub fn is_open(acl: &[AclEntry]) -> bool {
    acl == [entry("world", "anyone", ALL)]
}

/// Whether `acl` names the user as one who may change it.
pub fn is_administered_by(acl: &[AclEntry], username: &str) -> bool {
    acl.iter().any(|it| names_user(it, username) && it.permissions & ADMIN != 0)
}

/// Whether `acl` grants nothing to other clients than the user.
pub fn is_private_to(acl: &[AclEntry], username: &str) -> bool {
    acl.iter().all(|it| it.scheme == INHERIT || names_user(it, username))
}

fn names_user(entry: &AclEntry, username: &str) -> bool {
    entry.scheme == "user" && entry.id == username
}

/// Why the operator restricts the ACL of a znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restriction {
    /// Whether a chroot is directly below the znode. A client that may delete an empty chroot can
    /// replace it with a znode of its own.
    pub is_parent: bool,
    /// Whether the ensemble requires authentication.
    pub is_auth_required: bool,
}

impl Restriction {
    /// All combinations.
    pub const ALL: [Self; 4] = [
        Self { is_parent: false, is_auth_required: false },
        Self { is_parent: true, is_auth_required: false },
        Self { is_parent: false, is_auth_required: true },
        Self { is_parent: true, is_auth_required: true },
    ];

    /// Returns the ACL that the znode at `path` gets instead of `original`.
    pub fn apply(self, path: &str, original: &[AclEntry]) -> Acl {
        if self.is_auth_required && path == QUOTAS {
            return read_only_subtree();
        }
        let mut acl = Acl::new();
        for entry in original {
            let permissions = entry.permissions & self.allowed(path, entry);
            let entry = AclEntry { permissions, ..entry.clone() };
            // Servers drop duplicates, and the result must equal what they store.
            if !acl.contains(&entry) {
                acl.push(entry);
            }
        }
        acl
    }

    fn allowed(self, path: &str, entry: &AclEntry) -> i32 {
        let by_auth = match (self.is_auth_required, path) {
            (true, SYSTEM) => READ,
            (true, ROOT) if entry.scheme == "world" => READ,
            // An administrator may let a named client create znodes directly below the root.
            (true, ROOT) => !ADMIN,
            _ => !0,
        };
        if self.is_parent { by_auth & !(DELETE | ADMIN) } else { by_auth }
    }
}

/// Returns the parent of `path`.
pub fn parent(path: &str) -> &str {
    path.rsplit_once('/').map(|(parent, _)| parent).filter(|it| !it.is_empty()).unwrap_or(ROOT)
}

/// Returns the paths above `path` from the top down, without the root.
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').skip(1).map(|(end, _)| &path[..end])
}

/// Whether `path` is `top` or lies below it.
pub fn is_within(path: &str, top: &str) -> bool {
    path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Formats `acl` as `zkCli.sh` reads it.
pub fn describe(acl: &[AclEntry]) -> String {
    let entries = acl.iter().map(|AclEntry { scheme, id, permissions }| {
        let letters = [(CREATE, 'c'), (DELETE, 'd'), (READ, 'r'), (WRITE, 'w'), (ADMIN, 'a')];
        let letters = letters.iter().filter(|(bit, _)| permissions & bit != 0).map(|it| it.1);
        // The id of a digest entry includes a hash of the password.
        let id = if scheme == "digest" { id.split(':').next().unwrap_or_default() } else { id };
        format!("{scheme}:{id}:{}", String::from_iter(letters))
    });
    entries.collect::<Vec<_>>().join(",")
}
