//! Decides whether the `Authorization` header of a request belongs to an administrator.
//!
//! Apache ZooKeeper asks only for all permissions on `/`, which `world:anyone` has by default. Here
//! an entry of the scheme `world` grants nothing. Headers such as `X-Forwarded-For` are ignored,
//! because the client chooses them.

use std::net::IpAddr;

use jute::OwnedId;
use jute::data::{Acl, permission};
use subtle::ConstantTimeEq as _;
use tree::{AclList, acl};

/// The reason why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Denied {
    /// The request has no `Authorization` header.
    NoCredentials,
    /// The header is malformed or has an unknown scheme.
    NotAuthenticated,
    /// The identity is not an administrator.
    NotAuthorized,
}

/// Checks `header`, which came from `peer`. Returns the administrator's name for the log.
pub(super) fn authorize(
    header: Option<&[u8]>,
    peer: IpAddr,
    super_digest: Option<&str>,
    root_acl: &[Acl<'_>],
) -> Result<String, Denied> {
    let id = authenticate(header.ok_or(Denied::NoCredentials)?, peer)?;
    let is_superuser = id.scheme == "digest" && super_digest.is_some_and(|it| is_same(it, &id.id));
    let entries = root_acl.iter().filter(|entry| matches(entry, &id));
    let granted = entries.fold(0, |granted, entry| granted | entry.perms);
    if is_superuser || granted & permission::ALL == permission::ALL {
        return Ok(acl::user_name(&id).to_owned());
    }
    Err(Denied::NotAuthorized)
}

/// Parses `digest user:password` or `ip`.
fn authenticate(header: &[u8], peer: IpAddr) -> Result<OwnedId, Denied> {
    let header = String::from_utf8_lossy(header);
    match header.trim_end_matches(' ').split(' ').collect::<Vec<_>>()[..] {
        ["digest", credentials] => {
            Ok(OwnedId { scheme: "digest".to_owned(), id: acl::digest_id(credentials) })
        }
        ["ip"] | ["ip", _] => Ok(acl::address_id(peer)),
        _ => Err(Denied::NotAuthenticated),
    }
}

fn matches(entry: &Acl<'_>, id: &OwnedId) -> bool {
    match entry.id.scheme {
        scheme if scheme != id.scheme => false,
        "digest" => is_same(&entry.id.id, &id.id),
        _ => {
            let only_entry = AclList::from_wire(std::slice::from_ref(entry));
            only_entry.check(permission::ALL, std::slice::from_ref(id)).is_ok()
        }
    }
}

/// Compares two digests in a time that does not depend on their contents.
fn is_same(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}

#[cfg(test)]
mod tests {
    use jute::data::Id;

    use super::*;

    fn entry(perms: i32, scheme: &'static str, id: &str) -> Acl<'static> {
        Acl { perms, id: Id { scheme, id: id.to_owned().into() } }
    }

    fn check(header: &str, root_acl: &[Acl<'_>]) -> Result<String, Denied> {
        let superuser = acl::digest_id("super:secret");
        authorize(Some(header.as_bytes()), [10, 0, 0, 7].into(), Some(&superuser), root_acl)
    }

    #[test]
    fn open_or_empty_root_acl_admits_only_the_superuser() {
        for root_acl in [&[Acl::OPEN][..], &[]] {
            assert_eq!(check("digest super:secret", root_acl), Ok("super".to_owned()));
            for header in ["digest super:wrong", "digest any:one", "ip"] {
                assert_eq!(check(header, root_acl), Err(Denied::NotAuthorized), "{header}");
            }
        }
    }

    #[test]
    fn digest_entry_must_grant_all_permissions_without_the_world_entry() {
        let root = |perms| [Acl::OPEN, entry(perms, "digest", &acl::digest_id("root:pass"))];
        assert_eq!(check("digest root:pass", &root(permission::ALL)), Ok("root".to_owned()));
        assert_eq!(check("digest root:other", &root(permission::ALL)), Err(Denied::NotAuthorized));
        let without_admin = root(permission::ALL & !permission::ADMIN);
        assert_eq!(check("digest root:pass", &without_admin), Err(Denied::NotAuthorized));
    }

    #[test]
    fn ip_entry_is_matched_against_the_address_of_the_connection() {
        let root = |network| [entry(permission::ALL, "ip", network)];
        assert_eq!(check("ip", &root("10.0.0.0/24")), Ok("10.0.0.7".to_owned()));
        assert_eq!(check("ip 10.0.1.1", &root("10.0.1.1")), Err(Denied::NotAuthorized));
    }

    #[test]
    fn malformed_or_missing_header_is_not_authenticated() {
        for header in ["", "digest", "digest a:b c", "x509", "world anyone", "super", "Basic YQ=="]
        {
            assert_eq!(check(header, &[Acl::OPEN]), Err(Denied::NotAuthenticated), "{header}");
        }
        let missing = authorize(None, [10, 0, 0, 7].into(), None, &[Acl::OPEN]);
        assert_eq!(missing, Err(Denied::NoCredentials));
    }
}
