//! A parsed X.509 certificate.

use crate::algorithms::SUPPORTED;
use crate::der;
use crate::error::Error;
use crate::host_name::Names;
use crate::subject::{self, Decoding};
use rustls::pki_types::SignatureVerificationAlgorithm;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use x509_parser::oid_registry as oids;
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509Certificate};
use x509_parser::public_key::PublicKey;

/// The commands that make a key that every side supports.
pub(crate) const NEW_KEY: &str = "Create a key with `openssl genpkey -algorithm EC -pkeyopt \
    ec_paramgen_curve:P-256` or `keytool -genkeypair -keyalg RSA -keysize 3072`, and have a \
    certificate issued for it";

/// A certificate. Having one says nothing about whether it is trusted. Clones are cheap.
#[derive(Clone)]
pub struct Certificate(Arc<Details>);

struct Details {
    der: Vec<u8>,
    subject: String,
    issuer: String,
    not_before: i64,
    not_after: i64,
    names: Names,
}

/// The type of a certificate's public key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyType {
    Rsa { bits: usize },
    Ec { scalar_bytes: usize },
    P521,
    Ed25519,
}

impl Certificate {
    /// Parses one certificate.
    ///
    /// # Errors
    ///
    /// Fails unless `der` is exactly one certificate.
    pub fn from_der(der: &[u8]) -> Result<Self, Error> {
        let Ok(([], parsed)) = X509Certificate::from_der(der) else {
            return Err(Error::new("a certificate is not valid X.509"));
        };
        Ok(Self(Arc::new(Details {
            der: der.to_vec(),
            subject: subject::spell(parsed.subject(), Decoding::Correct),
            issuer: subject::spell(parsed.issuer(), Decoding::Correct),
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
            names: names(&parsed),
        })))
    }

    /// Parses the certificates of a PEM text, in their order. Other blocks are skipped.
    ///
    /// # Errors
    ///
    /// Fails if a block is damaged or incomplete.
    pub fn all_from_pem(text: &[u8]) -> Result<Vec<Self>, Error> {
        let blocks = crate::pem_text::blocks(text)?;
        let certificates = blocks.iter().filter(|block| block.tag().ends_with("CERTIFICATE"));
        certificates
            .map(|block| {
                // OpenSSL's `TRUSTED CERTIFICATE` has further data after the certificate.
                let der = block.contents();
                let rest = X509Certificate::from_der(der).map_or(0, |(rest, _)| rest.len());
                Self::from_der(&der[..der.len() - rest])
            })
            .collect()
    }

    /// Returns the encoded certificate.
    #[must_use]
    pub fn der(&self) -> &[u8] {
        &self.0.der
    }

    /// Returns the subject as Java spells it, which is the id in the `x509` scheme. It can be
    /// empty, and it can contain control characters.
    #[must_use]
    pub fn subject(&self) -> &str {
        &self.0.subject
    }

    /// Returns the ids in the `x509` scheme: the subject, and its spelling by Java 17 if that
    /// differs and belongs to no other name.
    #[must_use]
    pub fn ids(&self) -> Vec<String> {
        let by_java = subject::spell(self.parsed().subject(), Decoding::Java17);
        let mut ids = vec![self.subject().to_owned(), by_java];
        ids.dedup();
        ids
    }

    /// Returns the issuer, spelled like the subject.
    #[must_use]
    pub fn issuer(&self) -> &str {
        &self.0.issuer
    }

    /// Returns the first second of validity, as Unix time.
    #[must_use]
    pub fn not_before(&self) -> i64 {
        self.0.not_before
    }

    /// Returns the last second of validity, as Unix time.
    #[must_use]
    pub fn not_after(&self) -> i64 {
        self.0.not_after
    }

    /// Returns the SHA-256 digest of the encoded certificate, in lower-case hexadecimal.
    #[must_use]
    pub fn sha256(&self) -> String {
        hex::encode(ring::digest::digest(&ring::digest::SHA256, self.der()))
    }

    /// Returns whether the certificate names a DNS name or an IP address.
    ///
    /// The common name counts only if the certificate has no alternative name of either kind.
    #[must_use]
    pub fn names_host(&self, host: &str) -> bool {
        self.0.names.contains(host)
    }

    /// Returns the names that [`Self::names_host`] compares with.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.0.names.list()
    }

    /// Checks that the certificate is valid at a Unix time.
    ///
    /// # Errors
    ///
    /// Fails if it has expired or is not valid yet.
    pub fn check_validity(&self, now_s: i64) -> Result<(), Error> {
        if now_s > self.not_after() {
            return Err(self.error(format_args!("expired at {}. Renew it", date(self.not_after()))));
        }
        if now_s < self.not_before() {
            let from = date(self.not_before());
            return Err(self.error(format_args!("is not valid before {from}. Check the clocks")));
        }
        Ok(())
    }

    /// Returns whether the key of `issuer` has signed this certificate.
    #[must_use]
    pub fn is_signed_by(&self, issuer: &Self) -> bool {
        let (own, issuer) = (self.parsed(), issuer.parsed());
        let (key, signed) = (issuer.public_key(), own.tbs_certificate.as_ref());
        let key_type = der::sequence(key.raw).and_then(|fields| Some(fields.first()?.value()));
        let mut algorithms =
            self.signature_algorithms().filter(|it| Some(&*it.public_key_alg_id()) == key_type);
        let (bits, signature) = (&key.subject_public_key.data, &own.signature_value.data);
        // x509-parser accepts more encodings of the parameters of RSA-PSS.
        algorithms.any(|it| it.verify_signature(bits, signed, signature).is_ok())
            || own.verify_signature(Some(key)).is_ok()
    }

    /// Returns whether the extended key usage forbids the use by a client.
    #[must_use]
    pub fn excludes_clients(&self) -> bool {
        let parsed = self.parsed();
        let purposes = parsed.extended_key_usage().ok().flatten();
        purposes.is_some_and(|it| !it.value.client_auth && !it.value.any)
    }

    pub(crate) fn has_known_signature(&self) -> bool {
        self.signature_algorithms().next().is_some()
    }

    /// Returns the algorithms that can verify this certificate's signature, one for each key type.
    fn signature_algorithms(&self) -> impl Iterator<Item = &dyn SignatureVerificationAlgorithm> {
        let id = der::sequence(self.der()).and_then(|fields| Some(fields.get(1)?.value()));
        SUPPORTED.all.iter().copied().filter(move |it| Some(&*it.signature_alg_id()) == id)
    }

    pub(crate) fn host_names(&self) -> &Names {
        &self.0.names
    }

    /// Parses the certificate again, for the fields that only loading and handshakes need.
    pub(crate) fn parsed(&self) -> X509Certificate<'_> {
        X509Certificate::from_der(self.der()).expect("`from_der` parsed the same bytes").1
    }

    /// Returns the type of the public key, or an error if rustls cannot verify its signatures.
    pub(crate) fn key_type(&self) -> Result<KeyType, Error> {
        let parsed = self.parsed();
        let key = parsed.public_key();
        let curve = key.algorithm.parameters.as_ref().and_then(|any| any.as_oid().ok());
        let found = match key.parsed() {
            Ok(PublicKey::RSA(rsa)) => {
                let bytes = rsa.modulus.iter().skip_while(|byte| **byte == 0).count();
                if (256..=1024).contains(&bytes) {
                    return Ok(KeyType::Rsa { bits: bytes * 8 });
                }
                format!("an RSA key of {} bits", bytes * 8)
            }
            Ok(PublicKey::EC(_)) => match curve {
                Some(id) if id == oids::OID_EC_P256 => return Ok(KeyType::Ec { scalar_bytes: 32 }),
                Some(id) if id == oids::OID_NIST_EC_P384 => {
                    return Ok(KeyType::Ec { scalar_bytes: 48 });
                }
                Some(id) if id == oids::OID_NIST_EC_P521 => return Ok(KeyType::P521),
                _ => "a key on an unsupported curve".to_owned(),
            },
            Ok(PublicKey::DSA(_)) => "a DSA key".to_owned(),
            _ if key.algorithm.algorithm == oids::OID_SIG_ED25519 => return Ok(KeyType::Ed25519),
            _ => format!("a key of type {}", key.algorithm.algorithm),
        };
        Err(self.error(format_args!(
            "has {found}; expected RSA with 2048 bits or more, P-256, P-384, P-521 or Ed25519. \
             {NEW_KEY}"
        )))
    }

    /// Returns an error that starts with this certificate's subject.
    pub(crate) fn error(&self, problem: impl fmt::Display) -> Error {
        Error::new(format!("the certificate {} {problem}", quoted(self.subject())))
    }
}

impl PartialEq for Certificate {
    fn eq(&self, other: &Self) -> bool {
        self.der() == other.der()
    }
}

impl Eq for Certificate {}

impl fmt::Debug for Certificate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Certificate").field(&self.subject()).finish()
    }
}

/// Returns the certificate that the peer presented, once the handshake has proved it.
#[must_use]
pub fn peer_certificate(connection: &rustls::CommonState) -> Option<Certificate> {
    if connection.is_handshaking() {
        return None;
    }
    Certificate::from_der(connection.peer_certificates()?.first()?).ok()
}

/// Quotes a peer's text for a message. An unauthenticated peer must not fill the log.
pub(crate) fn quoted(text: &str) -> String {
    format!("{:?}", &text[..text.floor_char_boundary(300)])
}

fn date(unix_s: i64) -> String {
    jiff::Timestamp::from_second(unix_s).map_or_else(|_| unix_s.to_string(), |at| at.to_string())
}

fn names(certificate: &X509Certificate<'_>) -> Names {
    let mut names = Names::default();
    let mut has_alternatives = false;
    for extension in certificate.extensions() {
        if extension.oid != oids::OID_X509_EXT_SUBJECT_ALT_NAME {
            continue;
        }
        let ParsedExtension::SubjectAlternativeName(list) = extension.parsed_extension() else {
            has_alternatives = true;
            continue;
        };
        for name in &list.general_names {
            match name {
                GeneralName::DNSName(name) => names.dns.push((*name).to_owned()),
                GeneralName::IPAddress(bytes) => names.addresses.extend(address(bytes)),
                GeneralName::Invalid(..) => {}
                _ => continue,
            }
            has_alternatives = true;
        }
    }
    if !has_alternatives {
        names.common = subject::common_name(certificate.subject());
    }
    names
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let short = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    short.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}
