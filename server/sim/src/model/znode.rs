//! The model of a znode, based on the ZooKeeper documentation.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use jute::data::{Acl, Stat};
use jute::request::GivenAcl;

/// Determines when a znode is deleted automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    Persistent,
    Session(i64),
    /// The znode is deleted some time after its last child.
    Container,
    /// The znode is deleted if it has no children and its data is older than this, in milliseconds.
    Ttl(i64),
}

/// An authenticated identity of a connection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Identity {
    pub(crate) scheme: &'static str,
    pub(crate) id: &'static str,
}

/// An entry of an ACL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AclEntry {
    pub(crate) perms: i32,
    pub(crate) scheme: String,
    pub(crate) id: String,
}

impl From<&Acl<'_>> for AclEntry {
    fn from(acl: &Acl<'_>) -> Self {
        let (scheme, id) = (acl.id.scheme.to_owned(), acl.id.id.clone().into_owned());
        Self { perms: acl.perms, scheme, id }
    }
}

impl From<&GivenAcl<'_>> for AclEntry {
    fn from(acl: &GivenAcl<'_>) -> Self {
        let (scheme, id) = (acl.id.scheme.or_empty(), acl.id.id.or_empty());
        Self { perms: acl.perms, scheme: scheme.to_owned(), id: id.to_owned() }
    }
}

impl AclEntry {
    pub(crate) fn to_anyone(perms: i32) -> Self {
        Self { perms, scheme: "world".to_owned(), id: "anyone".to_owned() }
    }

    fn matches(&self, identity: &Identity) -> bool {
        match self.scheme.as_str() {
            "ip" => identity.scheme == "ip" && is_in_network(identity.id, &self.id),
            scheme => scheme == identity.scheme && self.id == identity.id,
        }
    }
}

/// The entries of an ACL.
pub(crate) type AclEntries = Arc<[AclEntry]>;

/// Whether `acl` grants any of `perms` to a client with `identities`.
pub(crate) fn permits(acl: &[AclEntry], perms: i32, identities: &[Identity]) -> bool {
    acl.is_empty()
        || identities.iter().any(|one| one.scheme == "super")
        || acl.iter().filter(|it| it.perms & perms != 0).any(|it| {
            (it.scheme == "world" && it.id == "anyone")
                || identities.iter().any(|one| it.matches(one))
        })
}

/// Parses `address` or `address/bits`. Only IPv4 is supported, since all simulated clients use it.
pub(crate) fn network(text: &str) -> Option<(Ipv4Addr, u32)> {
    let (address, bits) = text.split_once('/').unwrap_or((text, "32"));
    let bits = bits.parse().ok().filter(|bits| *bits <= 32)?;
    Some((address.parse().ok()?, bits))
}

fn is_in_network(address: &str, text: &str) -> bool {
    let (Some((network, bits)), Ok(address)) = (network(text), address.parse::<Ipv4Addr>()) else {
        return false;
    };
    let beyond = 32 - bits;
    u64::from(network.to_bits()) >> beyond == u64::from(address.to_bits()) >> beyond
}

/// The state of one znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Znode {
    pub(crate) data: Option<Arc<[u8]>>,
    pub(crate) acl: AclEntries,
    pub(crate) owner: Owner,
    pub(crate) created_zxid: i64,
    pub(crate) modified_zxid: i64,
    pub(crate) children_zxid: i64,
    pub(crate) created_ms: i64,
    pub(crate) modified_ms: i64,
    pub(crate) version: i32,
    pub(crate) acl_version: i32,
    /// The number of children ever created. It numbers sequential znodes.
    pub(crate) children_created: i32,
    /// The names of the children.
    pub(crate) children: Arc<BTreeSet<Arc<str>>>,
}

impl Znode {
    /// Returns a built-in znode, such as `/` or `/zookeeper`.
    pub(super) fn original() -> Self {
        let open = AclEntry::to_anyone(jute::data::permission::ALL);
        Self::new(Some(Arc::from(&b""[..])), Arc::from([open]), Owner::Persistent, 0, 0)
    }

    pub(super) fn new(
        data: Option<Arc<[u8]>>,
        acl: AclEntries,
        owner: Owner,
        zxid: i64,
        time_ms: i64,
    ) -> Self {
        Self {
            data,
            acl,
            owner,
            created_zxid: zxid,
            modified_zxid: zxid,
            children_zxid: zxid,
            created_ms: time_ms,
            modified_ms: time_ms,
            version: 0,
            acl_version: 0,
            children_created: 0,
            children: Arc::default(),
        }
    }

    /// Returns the size of the data in bytes.
    pub(super) fn data_bytes(&self) -> i64 {
        self.data.as_ref().map_or(0, |data| count(data.len()).into())
    }

    /// Whether the reaper may delete the znode at `wall_ms`.
    pub(super) fn is_due(&self, wall_ms: i64, never_used_ms_max: u64) -> bool {
        let is_older_than = |age_ms| wall_ms > self.modified_ms + age_ms;
        self.children.is_empty()
            && match self.owner {
                Owner::Container if self.children_created > 0 => true,
                Owner::Container if never_used_ms_max == 0 => false,
                Owner::Container => is_older_than(never_used_ms_max.cast_signed()),
                Owner::Ttl(ttl_ms) => is_older_than(ttl_ms),
                Owner::Persistent | Owner::Session(_) => false,
            }
    }

    /// Returns the Stat as clients see it. `cversion` counts both creations and deletions of
    /// children, and only a session appears as the ephemeral owner.
    pub(crate) fn stat(&self) -> Stat {
        let children_present = count(self.children.len());
        let children_deleted = self.children_created - children_present;
        Stat {
            czxid: self.created_zxid,
            mzxid: self.modified_zxid,
            ctime_ms: self.created_ms,
            mtime_ms: self.modified_ms,
            version: self.version,
            cversion: self.children_created + children_deleted,
            aversion: self.acl_version,
            ephemeral_owner: match self.owner {
                Owner::Session(session) => session,
                Owner::Persistent | Owner::Container | Owner::Ttl(_) => 0,
            },
            data_length: self.data.as_ref().map_or(0, |data| count(data.len())),
            num_children: children_present,
            pzxid: self.children_zxid,
        }
    }

    /// Returns the znode's contribution to the version 2 tree digest. It is the CRC of the path
    /// (empty for the root), the data, and the Stat as snapshots store it. Znodes below
    /// `/zookeeper`, which servers write locally, are excluded.
    pub(super) fn digest(&self, path: &str) -> u64 {
        if path.starts_with("/zookeeper/") {
            return 0;
        }
        let mut crc = crc32fast::Hasher::new();
        crc.update(if path == "/" { b"" } else { path.as_bytes() });
        crc.update(self.data.as_deref().unwrap_or_default());
        for long in [
            self.created_zxid,
            self.modified_zxid,
            self.children_zxid,
            self.created_ms,
            self.modified_ms,
        ] {
            crc.update(&long.to_be_bytes());
        }
        for int in [self.version, self.children_created, self.acl_version] {
            crc.update(&int.to_be_bytes());
        }
        let owner = match self.owner {
            Owner::Persistent => 0,
            Owner::Session(session) => session,
            Owner::Container => i64::MIN,
            Owner::Ttl(ttl_ms) => (0xff << 56) + ttl_ms,
        };
        crc.update(&owner.to_be_bytes());
        crc.finalize().into()
    }
}

/// Converts a length or count to its wire type.
pub(super) fn count(length: usize) -> i32 {
    i32::try_from(length).unwrap_or(i32::MAX)
}
