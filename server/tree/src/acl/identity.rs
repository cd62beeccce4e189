//! The identities of a connection: how they are made, and how they are shown.

use std::fmt;
use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use jute::OwnedId;
use sha1::{Digest as _, Sha1};
use subtle::ConstantTimeEq as _;

use crate::acl::address;

/// The hash function of the `digest` scheme.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are the standard names")]
pub enum DigestAlgorithm {
    #[default]
    Sha1,
    Sha256,
    Sha384,
    Sha512,
    Sha3_256,
    Sha3_384,
    Sha3_512,
}

impl DigestAlgorithm {
    /// Returns the algorithm that has this name in Java.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Some(match name.to_ascii_uppercase().replace('-', "").as_str() {
            "SHA" | "SHA1" => Self::Sha1,
            "SHA256" => Self::Sha256,
            "SHA384" => Self::Sha384,
            "SHA512" => Self::Sha512,
            "SHA3256" => Self::Sha3_256,
            "SHA3384" => Self::Sha3_384,
            "SHA3512" => Self::Sha3_512,
            _ => return None,
        })
    }

    /// Returns the ACL id for the credentials `user:password`.
    #[must_use]
    pub fn id(self, user_password: &str) -> String {
        let user = user_password.split_once(':').map_or(user_password, |(user, _)| user);
        let hash = match self {
            Self::Sha1 => BASE64.encode(Sha1::digest(user_password)),
            Self::Sha256 => BASE64.encode(sha2::Sha256::digest(user_password)),
            Self::Sha384 => BASE64.encode(sha2::Sha384::digest(user_password)),
            Self::Sha512 => BASE64.encode(sha2::Sha512::digest(user_password)),
            Self::Sha3_256 => BASE64.encode(sha3::Sha3_256::digest(user_password)),
            Self::Sha3_384 => BASE64.encode(sha3::Sha3_384::digest(user_password)),
            Self::Sha3_512 => BASE64.encode(sha3::Sha3_512::digest(user_password)),
        };
        format!("{user}:{hash}")
    }
}

/// Returns the ACL id for the `digest` credentials `user:password`, with the default algorithm.
#[must_use]
pub fn digest_id(user_password: &str) -> String {
    DigestAlgorithm::default().id(user_password)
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
        "super" => "",
        _ => &id.id,
    }
}

/// The clients that bypass all ACLs.
#[derive(Clone, PartialEq, Eq)]
pub enum Superuser {
    /// The clients that authenticate with this digest.
    Digest(String),
    /// All clients (`skipACL=yes`).
    Everyone,
}

/// Omits the digest, because it allows a dictionary attack on the password.
impl fmt::Debug for Superuser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Digest(_) => "Digest(..)",
            Self::Everyone => "Everyone",
        })
    }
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
pub fn authenticate_digest(
    algorithm: DigestAlgorithm,
    auth: &[u8],
    super_digest: Option<&str>,
) -> Vec<OwnedId> {
    let digest = algorithm.id(&String::from_utf8_lossy(auth));
    let mut ids = Vec::new();
    if super_digest.is_some_and(|it| it.as_bytes().ct_eq(digest.as_bytes()).into()) {
        ids.push(Superuser::id());
    }
    ids.push(OwnedId { scheme: "digest".into(), id: digest });
    ids
}

/// Whether one of `ids` bypasses all ACLs.
#[must_use]
pub fn is_superuser(ids: &[OwnedId]) -> bool {
    ids.iter().any(|id| id.scheme == "super")
}

/// Iterates over `ids` without the digests that have the name of a `user` identity among them.
/// Such a digest is tied to one password, and a stored user's password can change.
pub fn without_user_digests(ids: &[OwnedId]) -> impl Iterator<Item = &OwnedId> {
    let users: Vec<_> = ids.iter().filter(|id| id.scheme == "user").map(user_name).collect();
    ids.iter().filter(move |id| id.scheme != "digest" || !users.contains(&user_name(id)))
}
