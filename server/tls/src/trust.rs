//! Decides whether a peer's certificate is trusted.
//!
//! Every certificate must be valid now and have a supported key. It is then trusted in one of three
//! ways:
//!
//! 1. It is in the trust store itself.
//! 2. webpki finds a chain to a CA in the trust store. This is the usual case.
//! 3. It has a form that Java accepts and webpki does not, and a CA in the trust store signed it
//!    directly. No chain is built for such a certificate.

use crate::certificate::{Certificate, quoted};
use crate::chain::{self, weak_signature};
use crate::error::Error;
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::sync::Arc;
use webpki::KeyUsage;
use x509_parser::oid_registry as oids;
use x509_parser::prelude::{X509Certificate, X509Version};

/// The end of the connection that a certificate is presented for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Usage {
    Server,
    Client,
}

/// The contents of a trust store.
#[derive(Debug)]
pub(crate) struct Trust {
    pub(crate) certificates: Vec<Certificate>,
    pub(crate) provider: Arc<CryptoProvider>,
    /// The certificates that may sign others.
    authorities: Vec<Certificate>,
    roots: RootCertStore,
}

impl Trust {
    pub(crate) fn new(certificates: Vec<Certificate>, provider: Arc<CryptoProvider>) -> Self {
        let authorities = certificates.iter().filter(|it| may_sign(it)).cloned().collect();
        Self { certificates, ..Self::of_authorities(authorities, provider) }
    }

    /// Trusts only what `authorities` have signed. The caller has checked that they may sign.
    pub(crate) fn of_authorities(
        authorities: Vec<Certificate>,
        provider: Arc<CryptoProvider>,
    ) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(authorities.iter().map(|it| it.der().into()));
        Self { certificates: Vec::new(), provider, authorities, roots }
    }

    /// Returns the parsed `leaf` if it is trusted.
    pub(crate) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
    ) -> Result<Certificate, Error> {
        let certificate = Certificate::from_der(leaf)?;
        certificate.check_validity(now.as_secs().cast_signed())?;
        certificate.key_type()?;
        if self.certificates.contains(&certificate) {
            return Ok(certificate);
        }
        check_usage(&certificate, usage)?;
        match unusual_form(&certificate.parsed()) {
            Some(form) => self.verify_directly(&certificate, form)?,
            None => {
                let usage = match usage {
                    Usage::Server => KeyUsage::server_auth(),
                    Usage::Client => KeyUsage::client_auth(),
                };
                self.verify_chain((&certificate, intermediates), usage, now, &|_| Ok(()))?;
                self.check_addresses(&certificate, intermediates)?;
            }
        }
        Ok(certificate)
    }

    pub(crate) fn verify_chain(
        &self,
        (leaf, sent): (&Certificate, &[CertificateDer<'_>]),
        usage: KeyUsage,
        now: UnixTime,
        check_path: chain::CheckPath<'_>,
    ) -> Result<(), Error> {
        chain::verify((leaf, sent), &self.roots.roots, usage, now, check_path)?;
        self.check_common_name(leaf, sent)
    }

    pub(crate) fn verify_directly(
        &self,
        certificate: &Certificate,
        form: &str,
    ) -> Result<(), Error> {
        let leaf = certificate.parsed();
        chain::check_extensions(certificate)?;
        let sha1 = [oids::OID_PKCS1_SHA1WITHRSA, oids::OID_SHA1_WITH_RSA];
        if sha1.contains(&leaf.signature_algorithm.algorithm) {
            return Err(weak_signature(certificate));
        }
        let is_issuer = |authority: &Certificate| {
            let parsed = authority.parsed();
            parsed.subject().as_raw() == leaf.issuer().as_raw()
                && !limits_names(&parsed)
                && certificate.is_signed_by(authority)
        };
        if self.authorities.iter().any(is_issuer) {
            return Ok(());
        }
        if !certificate.has_known_signature() {
            return Err(weak_signature(certificate));
        }
        Err(certificate.error(format_args!(
            "is not trusted. It {form}, so the trust store must hold the certificate itself, or \
             its direct issuer {} without name constraints. Add either, or issue it again with \
             `openssl x509 -req -extfile <(echo basicConstraints=CA:FALSE)`",
            quoted(certificate.issuer())
        )))
    }

    /// webpki applies a CA's name constraints only to alternative names. A constrained CA must not
    /// escape them by putting a host into the common name.
    fn check_common_name(
        &self,
        leaf: &Certificate,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        if leaf.host_names().common.is_some() && self.is_constrained(leaf, intermediates)? {
            return Err(leaf.error(
                "has no alternative name, but its CA has name constraints. Issue it again with a \
                 subjectAltName",
            ));
        }
        Ok(())
    }

    /// `::ffff:10.0.0.1` names the host 10.0.0.1, but constraints for IPv4 do not apply to it.
    fn check_addresses(
        &self,
        leaf: &Certificate,
        sent: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        let is_mapped = leaf.host_names().addresses.iter().any(|it| it.to_canonical() != *it);
        if is_mapped && self.is_constrained(leaf, sent)? {
            return Err(leaf.error(
                "has an IPv4 address in IPv6 form, but its CA has name constraints. Issue it again \
                 with the plain IPv4 address",
            ));
        }
        Ok(())
    }

    fn is_constrained(
        &self,
        leaf: &Certificate,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<bool, Error> {
        let sent: Vec<_> =
            intermediates.iter().map(|der| Certificate::from_der(der)).collect::<Result<_, _>>()?;
        let is_issuer = |authority: &&Certificate| {
            sent.iter().chain([leaf]).any(|link| link.issuer() == authority.subject())
        };
        let mut issuers = sent.iter().chain(&self.authorities).filter(is_issuer);
        Ok(issuers.any(|issuer| limits_names(&issuer.parsed())))
    }
}

/// A peer's own certificate in the trust store must not let that peer issue other identities.
/// Version 1 has no extensions, so there only a self-issued certificate counts as a CA.
fn may_sign(certificate: &Certificate) -> bool {
    let parsed = certificate.parsed();
    if parsed.version() != X509Version::V3 {
        return certificate.subject() == certificate.issuer();
    }
    let usage = parsed.key_usage();
    parsed.is_ca() && usage.is_ok_and(|usage| usage.is_none_or(|it| it.value.key_cert_sign()))
}

fn limits_names(authority: &X509Certificate<'_>) -> bool {
    authority.extensions().iter().any(|it| it.oid == oids::OID_X509_EXT_NAME_CONSTRAINTS)
}

/// Describes the form of a certificate that Java accepts from a peer and webpki does not.
pub(crate) fn unusual_form(leaf: &X509Certificate<'_>) -> Option<&'static str> {
    let purposes = leaf.extended_key_usage().ok().flatten().map(|extension| extension.value);
    if leaf.version() == X509Version::V1 {
        Some("has X.509 version 1")
    } else if leaf.is_ca() {
        Some("is marked as a CA")
    } else if purposes.is_some_and(|it| it.any && !(it.server_auth && it.client_auth)) {
        Some("relies on anyExtendedKeyUsage")
    } else {
        None
    }
}

fn check_usage(certificate: &Certificate, usage: Usage) -> Result<(), Error> {
    let leaf = certificate.parsed();
    let (Ok(key_usage), Ok(purposes)) = (leaf.key_usage(), leaf.extended_key_usage()) else {
        return Err(certificate.error("has a damaged or repeated key usage extension"));
    };
    if key_usage.is_some_and(|extension| !extension.value.digital_signature()) {
        return Err(certificate.error("may not sign. Issue it with keyUsage=digitalSignature"));
    }
    let Some(purposes) = purposes.map(|extension| extension.value) else { return Ok(()) };
    let (is_allowed, purpose) = match usage {
        Usage::Server => (purposes.server_auth, "serverAuth"),
        Usage::Client => (purposes.client_auth, "clientAuth"),
    };
    if is_allowed || purposes.any {
        return Ok(());
    }
    Err(certificate.error(format_args!(
        "does not allow {purpose}. Issue it with extendedKeyUsage=serverAuth,clientAuth"
    )))
}
