//! Reads a user's client certificate from its connection Secret, and issues the next one.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use planner::names::{CERTIFICATE_KEY, KEY_STORE_KEY, PRIVATE_KEY};
use planner::observed::certificates::Validity;
use planner::users::certificate::{CertificateRequest, NONCE_ANNOTATION};
use secrecy::ExposeSecret as _;
use tls::{Certificate, UserCertificate};

use crate::connection::Wanted;
use crate::pki::authority::{self, KeyAndCertificate};
use crate::pki::certificate_check::{validity, value};

/// A client certificate that the operator issued.
#[derive(Clone)]
pub(super) struct Issued {
    pem: KeyAndCertificate,
    /// The `renewalNonce` that it was issued for.
    nonce: String,
    pub sha256: String,
    pub validity: Validity,
}

impl Issued {
    /// Returns the certificate in `secret`, unless it is missing, damaged or not that of the user.
    pub(super) fn read(secret: &Secret, username: &str) -> Option<Self> {
        let text = |key| Some(str::from_utf8(value(secret, key)?).ok()?.to_owned());
        let (key, certificate) = (text(PRIVATE_KEY)?.into(), text(CERTIFICATE_KEY)?);
        let nonce = secret.annotations().get(NONCE_ANNOTATION).cloned().unwrap_or_default();
        Self::parse(KeyAndCertificate { key, certificate }, username, nonce)
    }

    /// Returns `current`, or a new certificate if that is due.
    pub(super) fn choose(
        current: Option<&Self>,
        request: &CertificateRequest,
        username: &str,
        now: Timestamp,
    ) -> Result<Self, rcgen::Error> {
        let is_valid = |it: &&Self| !request.is_due(it.validity, &it.nonce, now.as_second());
        if let Some(current) = current.filter(is_valid) {
            return Ok(current.clone());
        }
        let pem = authority::issue_for_user(username, request.days, now)?;
        Self::parse(pem, username, request.nonce.clone())
            .ok_or(rcgen::Error::CouldNotParseCertificate)
    }

    fn parse(pem: KeyAndCertificate, username: &str, nonce: String) -> Option<Self> {
        let certificate = Certificate::all_from_pem(pem.certificate.as_bytes()).ok()?.pop()?;
        let UserCertificate { username: named, sha256 } = UserCertificate::of(&certificate)?;
        (named == username && authority::is_key_of(pem.key.expose_secret(), certificate.der()))
            .then(|| Self { pem, nonce, sha256, validity: validity(&certificate) })
    }

    /// Adds the certificate and its key to a connection Secret.
    pub(super) fn add_to(&self, wanted: &mut Wanted) {
        let KeyAndCertificate { key, certificate } = self.pem.clone();
        let store = format!("{}{certificate}", key.expose_secret()).into();
        wanted.credentials.extend([(PRIVATE_KEY, key), (KEY_STORE_KEY, store)]);
        wanted.entries.insert(CERTIFICATE_KEY, Some(certificate));
        let annotations = wanted.metadata.annotations.get_or_insert_default();
        annotations.insert(NONCE_ANNOTATION.to_owned(), self.nonce.clone());
    }

    /// Removes them.
    pub(super) fn remove_from(wanted: &mut Wanted) {
        wanted.entries.extend([CERTIFICATE_KEY, PRIVATE_KEY, KEY_STORE_KEY].map(|key| (key, None)));
    }
}
