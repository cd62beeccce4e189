//! The certificates of stored users.
//!
//! No CA vouches for such a certificate. The client port accepts it while the user's znode lists
//! its digest, so it ends with the user, and no other port accepts it.

use crate::certificate::{Certificate, quoted};
use crate::error::Error;
use crate::{der, subject};
use pkcs8::der::Tag;
use rustls::DistinguishedName;
use rustls::pki_types::UnixTime;
use std::fmt;
use std::sync::{Arc, OnceLock};
use x509_parser::oid_registry as oids;

/// The common name of the issuer, which tells these certificates from all others.
pub const USER_ISSUER: &str = "zab stored user";

/// A certificate that claims to belong to a stored user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserCertificate {
    /// The common name of the subject.
    pub username: String,
    /// The SHA-256 digest of the certificate, in lower-case hexadecimal.
    pub sha256: String,
}

impl UserCertificate {
    /// Returns `None` unless `certificate` has the issuer [`USER_ISSUER`].
    #[must_use]
    pub fn of(certificate: &Certificate) -> Option<Self> {
        (certificate.issuer().strip_prefix("CN=") == Some(USER_ISSUER)).then(|| Self {
            username: subject::common_name(certificate.parsed().subject()).unwrap_or_default(),
            sha256: certificate.sha256(),
        })
    }
}

type IsListed = dyn Fn(&UserCertificate) -> bool + Send + Sync;

/// Looks certificates up in the stored users. It knows none until it has a lookup.
#[derive(Clone, Default)]
pub(crate) struct StoredUsers(Arc<OnceLock<Box<IsListed>>>);

impl StoredUsers {
    pub(crate) fn set_lookup(&self, is_listed: Box<IsListed>) {
        self.0.get_or_init(|| is_listed);
    }

    /// Checks `certificate`, which makes the claim `user`.
    pub(crate) fn verify(
        &self,
        certificate: &Certificate,
        user: &UserCertificate,
        now: UnixTime,
    ) -> Result<(), Error> {
        certificate.check_validity(now.as_secs().cast_signed())?;
        certificate.key_type()?;
        if self.0.get().is_some_and(|is_listed| is_listed(user)) {
            return Ok(());
        }
        Err(certificate.error(format_args!(
            "is not listed by the stored user {}. It was replaced, or the user was deleted",
            quoted(&user.username)
        )))
    }
}

impl fmt::Debug for StoredUsers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("StoredUsers")
    }
}

/// Returns the encoded name of the issuer. Java and Go offer a certificate only if the server names
/// its issuer.
pub(crate) fn issuer_name() -> Option<DistinguishedName> {
    let key = der::element(Tag::ObjectIdentifier, oids::OID_X509_COMMON_NAME.as_bytes())?;
    let value = der::element(Tag::Utf8String, USER_ISSUER.as_bytes())?;
    let attribute = der::element(Tag::Sequence, &[key, value].concat())?;
    Some(der::element(Tag::Sequence, &der::element(Tag::Set, &attribute)?)?.into())
}
