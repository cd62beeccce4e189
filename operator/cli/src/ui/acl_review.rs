//! Finds what the page warns about before it saves an ACL.

use anyhow::Result;
use client::{Acl, Id, OwnedAcl, permission};
use jute::OwnedId;
use secrecy::ExposeSecret as _;
use serde_json::{Value, json};
use tree::acl::{AclList, DigestAlgorithm};

use crate::data::acl_text;
use crate::endpoint::{Endpoint, Login};

/// The values of `DigestAuthenticationProvider.digestAlg`, with the default first.
const ALGORITHMS: [&str; 7] =
    ["SHA1", "SHA-256", "SHA-384", "SHA-512", "SHA3-256", "SHA3-384", "SHA3-512"];

/// Returns the id for `user:password` with each of [`ALGORITHMS`].
fn digest_ids(credentials: &str) -> Vec<String> {
    let algorithms = ALGORITHMS.into_iter().filter_map(DigestAlgorithm::named);
    algorithms.map(|algorithm| algorithm.id(credentials)).collect()
}

/// Parses one entry per line.
pub(super) fn parse(text: &str) -> Result<Vec<OwnedAcl>> {
    let lines = Vec::from_iter(text.lines().map(str::trim).filter(|line| !line.is_empty()));
    let acl = acl_text::parse(&lines.join(","))?.0;
    anyhow::ensure!(
        !acl_text::has_hidden_hash(&acl),
        "a digest entry has x in place of its hash, so no password would match it"
    );
    Ok(acl)
}

/// Returns the identities of the command's logins. A server does not tell a client its hash, or
/// which algorithm it uses.
pub(super) fn logins(endpoint: &Endpoint) -> Vec<OwnedId> {
    let mut logins = Vec::new();
    if let Some(Login { user, .. }) = &endpoint.sasl {
        logins.push(OwnedId { scheme: "sasl".to_owned(), id: user.clone() });
    }
    if let Some(Login { user, password }) = &endpoint.digest {
        let credentials = format!("{user}:{}", password.expose_secret());
        for id in digest_ids(&credentials) {
            logins.push(OwnedId { scheme: "digest".to_owned(), id });
        }
    }
    logins
}

/// Returns the `digest` entries, each with its ids in case that it has a password, and the
/// permissions that `identities` would lack to see and to undo the change.
pub(super) fn review(acl: &[OwnedAcl], identities: &[OwnedId]) -> Value {
    let list = AclList::from_wire(&Vec::from_iter(acl.iter().map(as_checked)));
    let needed = [("read", permission::READ), ("admin", permission::ADMIN)];
    let lacking = needed.into_iter().filter(|(_, bit)| list.check(*bit, identities).is_err());
    let digests = acl.iter().filter(|entry| entry.scheme == "digest").filter_map(|entry| {
        Some(json!({
            "id": entry.id,
            "user": entry.id.split_once(':')?.0,
            "mayBeHash": acl_text::unhashed_user(entry).is_none(),
            "hashedIds": digest_ids(&entry.id),
        }))
    });
    json!({
        "digests": Vec::from_iter(digests),
        "algorithms": ALGORITHMS,
        "lacking": Vec::from_iter(lacking.map(|(name, _)| name)),
    })
}

/// The server replaces `auth` with the writer's own logins, so that entry always matches.
fn as_checked(entry: &OwnedAcl) -> Acl<'_> {
    let id = match entry.scheme.as_str() {
        "auth" => Acl::OPEN.id,
        scheme => Id { scheme, id: entry.id.as_str().into() },
    };
    Acl { perms: entry.perms, id }
}
