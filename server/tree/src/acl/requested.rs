//! Turns the ACL of a request into the list to store: validation, `auth` and inheritance.

use std::collections::BTreeSet;

use jute::data::Acl;
use jute::request::GivenAcl;
use jute::{ErrorCode, OwnedId};

use super::distinguished_name;
use super::identity::without_user_digests;
use super::list::{AclEntry, AclList};
use crate::acl::address::Network;
use crate::cost::{FIX_UP_ENTRY_COST, ID_BYTES_PER_COST};

/// The optional schemes that the leader is configured for. As in Apache ZooKeeper, an ACL may name
/// such a scheme only then.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Providers {
    /// Whether `x509` entries are valid.
    pub x509: bool,
    /// Whether `sasl` entries are valid.
    pub sasl: bool,
    /// Whether `digest` entries are invalid.
    pub lacks_digest: bool,
}

/// The maximum encoded size of the entries that `auth` and inheritance add to one ACL. They make
/// the transaction larger than its request, and Apache ZooKeeper accepts records of up to twice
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
/// `auth` to the client's authenticated identities (which exclude `ip` and the digest of a stored
/// user), and validates all other entries.
///
/// # Errors
/// `InvalidAcl` if:
/// - the list is null or empty, or `auth` expands to more than a transaction can hold;
/// - a scheme is null or unknown, or an id is malformed for its scheme; or
/// - the list uses `auth` and the client has no authenticated identity.
///
/// `MarshallingError` if an id is null and its scheme needs one.
pub fn fix_up(
    acl: Option<&[GivenAcl<'_>]>,
    ids: &[OwnedId],
    providers: Providers,
) -> Result<AclList, ErrorCode> {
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
    let (mut seen, mut authenticated) = (BTreeSet::new(), None);
    for entry in given {
        if !seen.insert((entry.perms, entry.id.scheme.as_str(), entry.id.id.as_str())) {
            continue;
        }
        let scheme = entry.id.scheme.as_str().ok_or(ErrorCode::InvalidAcl)?;
        if scheme == "auth" {
            let before = entries.len();
            let authenticated = authenticated.get_or_insert_with(|| {
                // Every certificate without a subject has the empty id.
                let named = without_user_digests(ids).filter(|id| !id.id.is_empty());
                Vec::from_iter(named.filter(|id| is_authenticated(id)))
            });
            for id in authenticated {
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
            check_form(scheme, id, ids, providers)?;
            entries.push(AclEntry::new(entry.perms, scheme, id.unwrap_or_default()));
        }
    }
    Ok(AclList::new(entries))
}

/// Checks that `scheme` is known and that `id` is well formed for it.
fn check_form(
    scheme: &str,
    id: Option<&str>,
    ids: &[OwnedId],
    providers: Providers,
) -> Result<(), ErrorCode> {
    // The client may have authenticated on another server, which has a provider that this one
    // lacks.
    let is_used = || ids.iter().any(|id| id.scheme == scheme && is_authenticated(id));
    let is_valid: fn(&str) -> bool = match scheme {
        "world" => |id| id == "anyone",
        "digest" if !providers.lacks_digest => is_digest,
        "ip" => |id| Network::parse(id).is_some(),
        "user" => |id| !id.is_empty(),
        // kazoo encodes an empty id as null.
        "inherit" if id.is_none() => return Ok(()),
        "inherit" => str::is_empty,
        "x509" if providers.x509 || is_used() => distinguished_name::is_valid,
        "sasl" if providers.sasl || is_used() => is_sasl_name,
        _ if is_used() => |id| !id.is_empty(),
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

/// Whether `id` is a name without a realm, or has the form `name[/host]@realm`.
fn is_sasl_name(id: &str) -> bool {
    id.split_once('@')
        .is_none_or(|(name, realm)| name.matches('/').count() <= 1 && !realm.contains(['/', '@']))
}

/// Returns an upper bound on the cost of the entries that [`inherit`] adds, in ACL cost units.
pub(crate) fn inherit_cost(parent: &AclList) -> usize {
    let cost = |it: &[_]| FIX_UP_ENTRY_COST * it.len() + size_of_entries(it) / ID_BYTES_PER_COST;
    heritable(parent).map_or(0, cost)
}

/// Returns the entries of `parent` if new children inherit them.
fn heritable(parent: &AclList) -> Option<&[AclEntry]> {
    parent.entries().filter(|entries| entries.iter().any(AclEntry::is_inherit))
}

/// Returns the encoded size of `entries`.
fn size_of_entries(entries: &[AclEntry]) -> usize {
    entries.iter().map(AclEntry::borrowed).map(|it| size_of_entry(it.id.scheme, &it.id.id)).sum()
}

/// Returns the ACL of a new znode whose request asked for `requested`. If `parent` has an `inherit`
/// entry, the parent's entries replace those of `world:anyone`, and the child gets the `inherit`
/// entry too. An inherited entry keeps only the permissions that `world:anyone` would have had.
///
/// # Errors
/// `InvalidAcl` if the result is larger than a transaction can hold.
pub(crate) fn inherit(requested: AclList, parent: &AclList) -> Result<AclList, ErrorCode> {
    let Some(inherited) = heritable(parent) else {
        return Ok(requested);
    };
    let result = match requested.entries() {
        None => parent.clone(),
        Some(requested) => merge(requested, inherited),
    };
    let bytes = size_of_entries(result.entries().unwrap_or_default());
    if bytes <= EXPANSION_BYTES_MAX { Ok(result) } else { Err(ErrorCode::InvalidAcl) }
}

/// Drops duplicates, because the list would otherwise grow with each level of the tree.
fn merge(requested: &[AclEntry], inherited: &[AclEntry]) -> AclList {
    let of_anyone = requested.iter().filter(|it| it.is_anyone());
    let allowed = of_anyone.fold(0, |all, it| all | it.borrowed().perms);
    let own = requested.iter().filter(|it| !it.is_anyone()).map(AclEntry::borrowed);
    let inherited = inherited.iter().filter_map(|entry| {
        let whole = entry.borrowed();
        match entry.is_inherit() {
            true => Some(whole),
            false => Some(Acl { perms: whole.perms & allowed, ..whole }).filter(|it| it.perms != 0),
        }
    });
    let mut seen = BTreeSet::new();
    let distinct =
        own.chain(inherited).filter(|it| seen.insert((it.perms, it.id.scheme, it.id.id.clone())));
    AclList::new(distinct.map(|it| AclEntry::from(&it)).collect())
}
