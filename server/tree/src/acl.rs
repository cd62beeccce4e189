//! Access control: ACL lists, their validation, and permission checks against a connection's
//! identities.
//!
//! The supported schemes are:
//! - `world:anyone`.
//! - `auth`, which is valid only in a request and expands to the client's authenticated identities.
//! - `digest:user:base64(SHA1(user:password))`.
//! - `ip:address[/bits]`.
//! - Any other scheme that the connection has authenticated with. Its ids are compared literally.
//!
//! An identity with the scheme `super` passes every check.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::hash::BuildHasher as _;
use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::BytesMut;
use foldhash::quality::FixedState;
use jute::codec::encode_vector;
use jute::data::{Acl, Id, permission};
use jute::request::GivenAcl;
use jute::{Encode, ErrorCode, OwnedId};
use sha1::{Digest as _, Sha1};

use crate::address::{self, Address, Network};
use crate::cost::{FIX_UP_ENTRY_COST, ID_BYTES_PER_COST, SORTED_ID_COST};
use crate::memory;

/// One entry of an ACL list.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AclEntry {
    /// The [`permission`] bits.
    perms: i32,
    scheme: Box<str>,
    /// The identity, in the format of the scheme.
    id: Box<str>,
    principal: Principal,
}

/// The parsed form of the identity in an ACL entry. It is computed once, because a list may have
/// thousands of entries and is scanned on every access and for every watcher of every change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Principal {
    Anyone,
    Network(Network),
    /// An `ip` entry that cannot be parsed, and so matches no address.
    InvalidNetwork,
    /// An identity that is compared literally. Holds the hash of its scheme and id.
    Literal(u64),
}

impl AclEntry {
    fn new(perms: i32, scheme: &str, id: &str) -> Self {
        let principal = match scheme {
            "world" if id == "anyone" => Principal::Anyone,
            "ip" => Network::parse(id).map_or(Principal::InvalidNetwork, Principal::Network),
            _ => Principal::Literal(hash(scheme, id)),
        };
        Self { perms, scheme: scheme.into(), id: id.into(), principal }
    }

    fn is_anyone(&self) -> bool {
        self.principal == Principal::Anyone
    }

    fn borrowed(&self) -> Acl<'_> {
        Acl { perms: self.perms, id: Id { scheme: &self.scheme, id: Cow::Borrowed(&self.id) } }
    }
}

fn hash(scheme: &str, id: &str) -> u64 {
    FixedState::default().hash_one((scheme, id))
}

impl From<&Acl<'_>> for AclEntry {
    fn from(acl: &Acl<'_>) -> Self {
        Self::new(acl.perms, acl.id.scheme, &acl.id.id)
    }
}

/// An ACL list. It is cheap to clone, and the open list, by far the most common, needs no
/// allocation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AclList(Option<Arc<[AclEntry]>>);

impl AclList {
    /// The list that grants all permissions to `world:anyone`.
    pub const OPEN: Self = Self(None);

    /// Creates a list from its entries.
    #[must_use]
    pub fn new(entries: Vec<AclEntry>) -> Self {
        match &entries[..] {
            [entry] if entry.perms == permission::ALL && entry.is_anyone() => Self::OPEN,
            _ => Self(Some(entries.into())),
        }
    }

    /// Creates a list from decoded wire entries.
    #[must_use]
    pub fn from_wire(entries: &[Acl<'_>]) -> Self {
        match entries {
            [entry] if *entry == Acl::OPEN => Self::OPEN,
            _ => Self::new(entries.iter().map(AclEntry::from).collect()),
        }
    }

    /// Whether this is [`AclList::OPEN`].
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the entries in their wire form.
    #[must_use]
    pub fn to_wire(&self) -> Vec<Acl<'_>> {
        match &self.0 {
            None => vec![Acl::OPEN],
            Some(entries) => entries.iter().map(AclEntry::borrowed).collect(),
        }
    }

    /// Checks that at least one of `ids` has at least one of the permissions in `perms`. As in
    /// Apache ZooKeeper, an empty list permits everything. Only very old releases accepted such
    /// lists.
    ///
    /// # Errors
    /// `NoAuth`.
    #[inline]
    pub fn check(&self, perms: i32, ids: &[OwnedId]) -> Result<(), ErrorCode> {
        match &self.0 {
            None => Ok(()),
            Some(entries) if permits(entries, perms, ids) => Ok(()),
            Some(_) => Err(ErrorCode::NoAuth),
        }
    }

    /// Returns the memory that the list takes in a tree.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.0.as_ref().map_or(0, |entries| {
            let texts = entries.iter().flat_map(|entry| [entry.scheme.len(), entry.id.len()]);
            let texts = texts.map(memory::allocated).sum::<u64>();
            memory::ACL_LIST_BYTES + memory::shared(size_of_val(&**entries)) + texts
        })
    }

    /// Returns the memory address of the entries, which all clones of this list share.
    pub(crate) fn address(&self) -> usize {
        self.0.as_ref().map_or(0, |entries| entries.as_ptr().addr())
    }

    /// Returns the cost of a [`check`](Self::check) for `ids`, in ACL cost units. An identity costs
    /// extra if it is long, or if the check has to sort the identities.
    #[must_use]
    pub fn cost(&self, ids: &[OwnedId]) -> usize {
        self.0.as_ref().map_or(0, |entries| {
            let each = if entries.len() <= LINEAR_SCAN_ENTRIES_MAX { 1 } else { SORTED_ID_COST };
            let of_ids = ids.iter().map(|id| each + id.id.len() / ID_BYTES_PER_COST);
            entries.len() + of_ids.sum::<usize>()
        })
    }

    /// Returns the list with the hashes of digest ids masked, for clients without ADMIN permission.
    #[must_use]
    pub fn masked(&self) -> Self {
        let Some(entries) = &self.0 else {
            return Self::OPEN;
        };
        let mask = |entry: &AclEntry| match entry.id.split_once(':') {
            Some((user, _)) if &*entry.scheme == "digest" => {
                AclEntry::new(entry.perms, &entry.scheme, &format!("{user}:x"))
            }
            _ => entry.clone(),
        };
        Self::new(entries.iter().map(mask).collect())
    }
}

impl Encode for AclList {
    fn encode(&self, out: &mut BytesMut) {
        match &self.0 {
            None => encode_vector([Acl::OPEN].into_iter(), out),
            Some(entries) => encode_vector(entries.iter().map(AclEntry::borrowed), out),
        }
    }
}

/// The maximum number of entries that a check compares with each identity in turn. For a longer
/// list, it sorts the identities and uses binary search.
const LINEAR_SCAN_ENTRIES_MAX: usize = 8;

fn permits(entries: &[AclEntry], perms: i32, ids: &[OwnedId]) -> bool {
    if entries.is_empty() || ids.iter().any(|id| id.scheme == "super") {
        return true;
    }
    let mut granting = entries.iter().filter(|entry| entry.perms & perms != 0);
    if entries.len() <= LINEAR_SCAN_ENTRIES_MAX {
        return granting.any(|entry| entry.is_anyone() || ids.iter().any(|id| matches(entry, id)));
    }
    let (addresses, literals): (Vec<_>, Vec<_>) = ids.iter().partition(|id| id.scheme == "ip");
    let addresses: Vec<_> = addresses.iter().filter_map(|id| Address::parse(&id.id)).collect();
    // Sort by scheme and id as well as by hash, because a client can craft any number of hash
    // collisions.
    let literals = literals.iter().map(|id| (hash(&id.scheme, &id.id), &*id.scheme, &*id.id));
    let mut literals: Vec<_> = literals.collect();
    literals.sort_unstable();
    granting.any(|entry| match entry.principal {
        Principal::Anyone => true,
        Principal::Network(network) => addresses.iter().any(|it| network.contains(*it)),
        Principal::InvalidNetwork => false,
        Principal::Literal(hash) => {
            literals.binary_search(&(hash, &entry.scheme, &entry.id)).is_ok()
        }
    })
}

fn matches(entry: &AclEntry, id: &OwnedId) -> bool {
    if id.scheme != *entry.scheme {
        return false;
    }
    match entry.principal {
        Principal::Network(network) => {
            Address::parse(&id.id).is_some_and(|it| network.contains(it))
        }
        _ => id.id == *entry.id,
    }
}

/// The maximum encoded size of the entries that `auth` expands to in one ACL. They make the
/// transaction larger than its request, and Apache ZooKeeper accepts records of up to twice
/// `jute.maxbuffer` from its peers and from its own log.
pub(crate) const EXPANSION_BYTES_MAX: usize = 512 * 1024;

/// Returns the encoded size of an entry: the permissions and two length-prefixed strings.
fn size_of_entry(scheme: &str, id: &str) -> usize {
    12 + scheme.len() + id.len()
}

/// Returns an upper bound on the cost of [`fix_up`], in ACL cost units.
pub(crate) fn fix_up_cost(acl: &[GivenAcl<'_>], ids: &[OwnedId]) -> usize {
    let entries = |it: &GivenAcl<'_>| if it.id.scheme.or_empty() == "auth" { ids.len() } else { 1 };
    FIX_UP_ENTRY_COST * acl.iter().map(entries).sum::<usize>()
}

/// Converts the ACL of a create or setACL request into the list to store. Drops duplicates, expands
/// `auth` to the client's authenticated identities (which exclude `ip`), and validates all other
/// entries.
///
/// # Errors
/// `InvalidAcl` if:
/// - the list is null or empty, or `auth` expands to more than a transaction can hold;
/// - a scheme is null or unknown, or an id is malformed for its scheme; or
/// - the list uses `auth` and the client has no authenticated identity.
///
/// `MarshallingError` if an id is null and its scheme needs one.
pub fn fix_up(acl: Option<&[GivenAcl<'_>]>, ids: &[OwnedId]) -> Result<AclList, ErrorCode> {
    let given = acl.unwrap_or_default();
    if let [entry] = given
        && *entry == GivenAcl::OPEN
    {
        return Ok(AclList::OPEN);
    }
    if given.is_empty() {
        return Err(ErrorCode::InvalidAcl);
    }
    let (mut entries, mut bytes) = (Vec::with_capacity(given.len()), 0);
    let mut seen = BTreeSet::new();
    for entry in given {
        if !seen.insert((entry.perms, entry.id.scheme.as_str(), entry.id.id.as_str())) {
            continue;
        }
        let scheme = entry.id.scheme.as_str().ok_or(ErrorCode::InvalidAcl)?;
        if scheme == "auth" {
            let before = entries.len();
            for id in ids.iter().filter(|id| is_authenticated(id)) {
                bytes += size_of_entry(&id.scheme, &id.id);
                if bytes > EXPANSION_BYTES_MAX {
                    return Err(ErrorCode::InvalidAcl);
                }
                entries.push(AclEntry::new(entry.perms, &id.scheme, &id.id));
            }
            if entries.len() == before {
                return Err(ErrorCode::InvalidAcl);
            }
        } else {
            let id = entry.id.id.as_str();
            check_form(scheme, id, ids)?;
            entries.push(AclEntry::new(entry.perms, scheme, id.unwrap_or_default()));
        }
    }
    Ok(AclList::new(entries))
}

/// Checks that `scheme` is known and that `id` is well formed for it.
fn check_form(scheme: &str, id: Option<&str>, ids: &[OwnedId]) -> Result<(), ErrorCode> {
    let is_valid: fn(&str) -> bool = match scheme {
        "world" => |id| id == "anyone",
        "digest" => is_digest,
        "ip" => |id| Network::parse(id).is_some(),
        // This server has no provider for the scheme. The client authenticated with it on another
        // server, which does have one.
        _ if ids.iter().any(|id| id.scheme == scheme && is_authenticated(id)) => {
            |id| !id.is_empty()
        }
        _ => return Err(ErrorCode::InvalidAcl),
    };
    let id = id.ok_or(ErrorCode::MarshallingError)?;
    if is_valid(id) { Ok(()) } else { Err(ErrorCode::InvalidAcl) }
}

/// Whether an identity comes from authentication. An IP address is not a credential, and an ACL may
/// not name the `super` scheme.
fn is_authenticated(id: &OwnedId) -> bool {
    !matches!(id.scheme.as_str(), "ip" | "super" | "world")
}

/// Whether `id` has the form `user:hash`. Like Apache ZooKeeper, this ignores trailing colons.
fn is_digest(id: &str) -> bool {
    let mut parts = id.trim_end_matches(':').split(':');
    matches!((parts.next(), parts.next(), parts.next()), (Some(_), Some(_), None))
}

/// Returns the ACL id for the `digest` credentials `user:password`.
#[must_use]
pub fn digest_id(user_password: &str) -> String {
    let user = user_password.split_once(':').map_or(user_password, |(user, _)| user);
    format!("{user}:{}", BASE64.encode(Sha1::digest(user_password)))
}

/// Returns the `ip` identity of a connection from `address`.
#[must_use]
pub fn address_id(address: IpAddr) -> OwnedId {
    OwnedId { scheme: "ip".to_owned(), id: address::to_text(address) }
}

/// Returns the user name of an identity. The hash of a digest is omitted, because it allows a
/// dictionary attack on the password.
#[must_use]
pub fn user_name(id: &OwnedId) -> &str {
    match id.scheme.as_str() {
        "digest" => id.id.split(':').next().unwrap_or_default(),
        _ => &id.id,
    }
}

/// The clients that bypass all ACLs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Superuser {
    /// The clients that authenticate with this digest.
    Digest(String),
    /// All clients (`skipACL=yes`).
    Everyone,
}

impl Superuser {
    /// Returns the identity that bypasses all ACLs.
    #[must_use]
    pub fn id() -> OwnedId {
        OwnedId { scheme: "super".into(), id: String::new() }
    }

    /// Returns the digest that grants superuser access, or `None` if every client has it.
    #[must_use]
    pub fn digest(&self) -> Option<&str> {
        match self {
            Self::Digest(digest) => Some(digest),
            Self::Everyone => None,
        }
    }
}

/// Returns the identities that a `digest` auth request adds to its connection. The result is the
/// digest identity, preceded by `super` if the digest equals `super_digest`.
#[must_use]
pub fn authenticate_digest(auth: &[u8], super_digest: Option<&str>) -> Vec<OwnedId> {
    let digest = digest_id(&String::from_utf8_lossy(auth));
    let mut ids = Vec::new();
    if super_digest == Some(digest.as_str()) {
        ids.push(Superuser::id());
    }
    ids.push(OwnedId { scheme: "digest".into(), id: digest });
    ids
}

#[cfg(test)]
mod tests {
    use jute::Text;
    use jute::request::GivenId;

    use super::*;

    fn acl(perms: i32, scheme: &'static str, id: &'static str) -> Acl<'static> {
        Acl { perms, id: Id { scheme, id: Cow::Borrowed(id) } }
    }

    fn given(perms: i32, scheme: &'static str, id: &'static str) -> GivenAcl<'static> {
        GivenAcl { perms, id: GivenId { scheme: scheme.into(), id: id.into() } }
    }

    fn id(scheme: &str, id: &str) -> OwnedId {
        OwnedId { scheme: scheme.into(), id: id.into() }
    }

    #[test]
    fn digests_match_apache_zookeeper() {
        assert_eq!(digest_id("super:test"), "super:D/InIHSb7yEEbrWz8b9l71RjZJU=");
        let ids = authenticate_digest(b"super:test", Some("super:D/InIHSb7yEEbrWz8b9l71RjZJU="));
        assert_eq!(ids[0], id("super", ""));
        assert_eq!(ids[1].scheme, "digest");
        assert_eq!(authenticate_digest(b"super:test", None).len(), 1);
    }

    #[test]
    fn permissions_come_from_any_matching_entry() {
        let list = AclList::from_wire(&[
            acl(permission::READ, "world", "anyone"),
            acl(permission::WRITE, "digest", "u:h"),
            acl(permission::CREATE, "ip", "10.1.0.0/16"),
            acl(permission::DELETE, "ip", "fd00::/8"),
        ]);
        let user = [id("ip", "10.1.2.3"), id("digest", "u:h")];
        assert!(list.check(permission::READ, &[]).is_ok());
        assert_eq!(list.check(permission::WRITE, &[]), Err(ErrorCode::NoAuth));
        assert!(list.check(permission::WRITE, &user).is_ok());
        assert!(list.check(permission::CREATE, &user).is_ok());
        assert!(list.check(permission::CREATE, &[id("ip", "10.2.0.1")]).is_err());
        assert!(list.check(permission::DELETE, &[id("ip", "fd12::1")]).is_ok());
        assert!(list.check(permission::DELETE, &user).is_err());
        assert!(list.check(permission::ADMIN | permission::READ, &[]).is_ok());
        assert!(list.check(permission::ADMIN, &[id("super", "")]).is_ok());
    }

    #[test]
    fn fix_up_expands_auth_and_rejects_invalid_entries() {
        let ids = [id("ip", "1.2.3.4"), id("digest", "u:h"), id("digest", "v:i")];
        let auth = [given(3, "auth", "")];
        let fixed = fix_up(Some(&auth), &ids).unwrap();
        assert_eq!(fixed.to_wire(), [acl(3, "digest", "u:h"), acl(3, "digest", "v:i")]);
        assert_eq!(fix_up(Some(&auth), &ids[..1]), Err(ErrorCode::InvalidAcl));
        assert_eq!(fix_up(None, &ids), Err(ErrorCode::InvalidAcl));
        assert_eq!(fix_up(Some(&[]), &ids), Err(ErrorCode::InvalidAcl));
        for bad in [
            given(31, "world", "nobody"),
            given(31, "digest", "u"),
            given(31, "digest", "a:b:c"),
            given(31, "digest", "u:"),
            given(31, "ip", "1.2.3"),
            given(31, "ip", "1.2.3.4/33"),
            given(31, "ip", "1.2.3.4/x"),
            given(31, "super", ""),
            given(31, "sasl", "user"),
            given(31, "x509", "CN=a"),
            given(31, "foo", "bar"),
        ] {
            assert_eq!(fix_up(Some(&[bad]), &ids), Err(ErrorCode::InvalidAcl));
        }
        let twice = [given(31, "world", "anyone"), given(31, "world", "anyone")];
        assert!(fix_up(Some(&twice), &ids).unwrap().is_open());
    }

    #[test]
    fn acl_size_is_limited_only_in_its_expansion() {
        let digests: Vec<String> = (0..40_000).map(|n| format!("u{n}:hash")).collect();
        let digest = |id| GivenAcl { perms: 1, id: GivenId { scheme: "digest".into(), id } };
        let many: Vec<_> = digests.iter().map(|id| digest(id.into())).collect();
        assert_eq!(fix_up(Some(&many), &[]).unwrap().to_wire().len(), 40_000);
        // Each `auth` entry expands to all authenticated identities.
        let authenticated: Vec<_> = (0..100).map(|n| id("digest", &format!("u{n}:hash"))).collect();
        let auth = |perms| given(perms, "auth", "");
        let few: Vec<_> = (1..11).map(auth).collect();
        assert_eq!(fix_up(Some(&few), &authenticated).unwrap().to_wire().len(), 1000);
        let more: Vec<_> = (1..301).map(auth).collect();
        assert_eq!(fix_up(Some(&more), &authenticated), Err(ErrorCode::InvalidAcl));
    }

    #[test]
    fn permissions_of_many_identities_are_combined() {
        let list = AclList::from_wire(&[
            acl(permission::READ, "digest", "u77:h"),
            acl(permission::WRITE, "ip", "10.0.0.0/8"),
            acl(permission::CREATE, "digest", "v:h"),
        ]);
        assert_permissions_are_combined(&list);
        // A long list takes the binary search path.
        let others: Vec<_> = (0..1000).map(|n| format!("w{n}:h")).collect();
        let others = others.iter().map(|id| AclEntry::new(permission::ALL, "digest", id));
        let own = list.0.iter().flat_map(|entries| entries.iter().cloned());
        assert_permissions_are_combined(&AclList::new(others.chain(own).collect()));
    }

    fn assert_permissions_are_combined(list: &AclList) {
        let mut ids: Vec<_> = (0..100).map(|n| id("digest", &format!("u{n}:h"))).collect();
        ids.push(id("ip", "10.9.8.7"));
        assert!(list.check(permission::READ, &ids).is_ok());
        assert!(list.check(permission::WRITE, &ids).is_ok());
        assert!(list.check(permission::CREATE, &ids).is_err());
        assert!(list.check(permission::READ, &ids[..20]).is_err());
        assert!(list.check(permission::WRITE, &[id("ip", "11.9.8.7")]).is_err());
    }

    #[test]
    fn unknown_scheme_is_accepted_from_a_client_authenticated_with_it() {
        let sasl = [given(1, "sasl", "other")];
        let fixed = fix_up(Some(&sasl), &[id("sasl", "user")]).unwrap();
        assert_eq!(fixed.to_wire(), [acl(1, "sasl", "other")]);
        assert_eq!(fix_up(Some(&sasl), &[id("digest", "u:h")]), Err(ErrorCode::InvalidAcl));
    }

    /// The expected errors are those of Apache ZooKeeper 3.9.5. kazoo encodes every empty string as
    /// null.
    #[test]
    fn null_id_is_rejected_by_the_schemes_that_need_one() {
        let ids = [id("digest", "u:h")];
        let of = |scheme: Text<'static>, id: Text<'static>| {
            fix_up(Some(&[GivenAcl { perms: 1, id: GivenId { scheme, id } }]), &ids)
        };
        assert_eq!(of("auth".into(), Text::NULL).unwrap().to_wire(), [acl(1, "digest", "u:h")]);
        for scheme in ["world", "digest", "ip"] {
            assert_eq!(of(scheme.into(), Text::NULL), Err(ErrorCode::MarshallingError), "{scheme}");
        }
        assert_eq!(of("foo".into(), Text::NULL), Err(ErrorCode::InvalidAcl));
        assert_eq!(of(Text::NULL, "anyone".into()), Err(ErrorCode::InvalidAcl));
        assert_eq!(of(Text::NULL, Text::NULL), Err(ErrorCode::InvalidAcl));
    }

    #[test]
    fn user_name_omits_the_digest_hash() {
        assert_eq!(user_name(&id("digest", "u:h")), "u");
        assert_eq!(user_name(&address_id("::1".parse().unwrap())), "0:0:0:0:0:0:0:1");
        assert_eq!(user_name(&id("super", "")), "");
    }

    #[test]
    fn long_identity_costs_more() {
        let list = AclList::new(vec![AclEntry::new(permission::READ, "digest", "a:b")]);
        let cost = |bytes| list.cost(&[id("digest", &"a".repeat(bytes))]);
        assert_eq!([40, 8000].map(cost), [2, 127]);
    }

    #[test]
    fn masking_hides_only_the_hash_of_digests() {
        let list = AclList::from_wire(&[acl(1, "digest", "u:h:k"), acl(1, "ip", "::1")]);
        assert_eq!(list.masked().to_wire(), [acl(1, "digest", "u:x"), acl(1, "ip", "::1")]);
    }
}
