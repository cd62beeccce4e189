//! Finds a chain from a peer's certificate to a trusted CA, and says why there is none.
//!
//! webpki refuses a certificate whose policy extension is critical. It therefore gets copies
//! without those marks, while the signatures are verified for the originals. [`policies`] then
//! checks the chain.

use crate::algorithms::SUPPORTED;
use crate::certificate::{Certificate, quoted};
use crate::error::Error;
use crate::policies;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
    TrustAnchor, UnixTime,
};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};
use x509_parser::asn1_rs::Oid;
use x509_parser::oid_registry as oids;
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// The extensions that webpki processes.
const UNDERSTOOD: [Oid<'static>; 6] = [
    oids::OID_X509_EXT_BASIC_CONSTRAINTS,
    oids::OID_X509_EXT_CRL_DISTRIBUTION_POINTS,
    oids::OID_X509_EXT_EXTENDED_KEY_USAGE,
    oids::OID_X509_EXT_KEY_USAGE,
    oids::OID_X509_EXT_NAME_CONSTRAINTS,
    oids::OID_X509_EXT_SUBJECT_ALT_NAME,
];

/// The encoded `critical TRUE` of an extension, and the tag of the value that follows it.
const CRITICAL: [u8; 4] = [1, 1, 0xff, 4];

/// The error by which the check of the policies refuses a chain. webpki has no other use for it.
const NO_POLICY: webpki::Error = webpki::Error::CertDistrusted;

/// A further condition for a chain.
pub(crate) type CheckPath<'a> = &'a dyn Fn(&VerifiedPath<'_>) -> Result<(), webpki::Error>;

/// The signed part of a copy, and that of its original.
type Replaced = (Vec<u8>, Vec<u8>);

/// Verifies the signature of a copy for its original.
#[derive(Debug)]
struct ForOriginals<'a>(&'static dyn SignatureVerificationAlgorithm, &'a [Replaced]);

impl SignatureVerificationAlgorithm for ForOriginals<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let original = self.1.iter().find(|(copy, _)| copy == message);
        self.0.verify_signature(key, original.map_or(message, |it| &it.1), signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}

/// Checks that `leaf` leads to one of `roots`, through the certificates that the peer has `sent`.
pub(crate) fn verify(
    (leaf, sent): (&Certificate, &[CertificateDer<'_>]),
    roots: &[TrustAnchor<'_>],
    usage: KeyUsage,
    now: UnixTime,
    check_path: CheckPath<'_>,
) -> Result<(), Error> {
    let mut replaced = Vec::new();
    let own = without_marks(leaf.der(), &mut replaced);
    let others = Vec::from_iter(sent.iter().map(|it| without_marks(it, &mut replaced)));
    let algorithms = Vec::from_iter(SUPPORTED.all.iter().map(|it| ForOriginals(*it, &replaced)));
    let algorithms = Vec::from_iter(algorithms.iter().map(|it| it as _));
    let check = |path: &VerifiedPath<'_>| {
        check_path(path)?;
        let mut path = Vec::from_iter(path.intermediate_certificates().map(webpki::Cert::der));
        path.reverse();
        let parsed =
            path.iter().chain([&own]).map(|it| Some(X509Certificate::from_der(it).ok()?.1));
        let is_valid =
            || parsed.collect::<Option<Vec<_>>>().is_some_and(|it| policies::are_valid(&it));
        // Earlier releases accepted every chain whose policy extensions are not critical.
        if replaced.is_empty() || is_valid() { Ok(()) } else { Err(NO_POLICY) }
    };
    let verified = EndEntityCert::try_from(&own).and_then(|it| {
        it.verify_for_usage(&algorithms, roots, &others, now, usage, None, Some(&check)).map(drop)
    });
    verified.map_err(|error| explain(leaf, sent, &error, now))
}

/// Returns a copy of a certificate in which no policy extension is critical.
fn without_marks(der: &[u8], replaced: &mut Vec<Replaced>) -> CertificateDer<'static> {
    let mut copy = der.to_vec();
    let Ok((_, parsed)) = X509Certificate::from_der(der) else { return copy.into() };
    let offset = |part: &[u8]| part.as_ptr().addr() - der.as_ptr().addr();
    for extension in parsed.extensions() {
        // The length of the value takes at most three bytes.
        let (end, mark) = (offset(extension.value), CRITICAL.len());
        let found = (end - mark - 3..end - mark).find(|at| der[*at..].starts_with(&CRITICAL));
        if let Some(at) = found.filter(|_| policies::EXTENSIONS.contains(&extension.oid)) {
            copy[at + 2] = 0;
        }
    }
    let signed = parsed.tbs_certificate.as_ref();
    if copy != der {
        replaced.push((copy[offset(signed)..][..signed.len()].to_vec(), signed.to_vec()));
    }
    copy.into()
}

/// Fails if `certificate` has a critical extension that the server does not process.
pub(crate) fn check_extensions(certificate: &Certificate) -> Result<(), Error> {
    let parsed = certificate.parsed();
    let is_known = |id| UNDERSTOOD.contains(id) || policies::EXTENSIONS.contains(id);
    match parsed.extensions().iter().find(|it| it.critical && !is_known(&it.oid)) {
        Some(unknown) => Err(certificate.error(format_args!(
            "has the unknown critical extension {}. Issue it without the mark `critical`",
            quoted(&unknown.oid.to_id_string())
        ))),
        None => Ok(()),
    }
}

/// Returns the error for a certificate whose signature cannot be verified.
pub(crate) fn weak_signature(certificate: &Certificate) -> Error {
    certificate.error(format_args!(
        "has a signature of type {} that is not supported, such as one with SHA-1. Sign it with \
         `openssl x509 -req -sha256`, by a CA whose key is RSA with 2048 bits or more, P-256, \
         P-384 or P-521",
        quoted(&certificate.parsed().signature_algorithm.algorithm.to_id_string())
    ))
}

fn explain(
    leaf: &Certificate,
    sent: &[CertificateDer<'_>],
    error: &webpki::Error,
    now: UnixTime,
) -> Error {
    use webpki::Error as Cause;
    let sent = Vec::from_iter(sent.iter().filter_map(|it| Certificate::from_der(it).ok()));
    let mut chain = [leaf].into_iter().chain(&sent);
    let issuer = quoted(leaf.issuer());
    let of_one = match error {
        Cause::UnsupportedCriticalExtension => chain.find_map(|it| check_extensions(it).err()),
        Cause::CertExpired { .. } | Cause::CertNotValidYet { .. } => {
            chain.find_map(|it| it.check_validity(now.as_secs().cast_signed()).err())
        }
        Cause::UnsupportedSignatureAlgorithmContext(_)
        | Cause::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            Some(weak_signature(chain.find(|it| !it.has_known_signature()).unwrap_or(leaf)))
        }
        _ => None,
    };
    let problem = match (of_one, error) {
        (Some(error), _) => return error,
        (_, Cause::UnknownIssuer) => &format!(
            "its issuer {issuer} leads to no CA in the trust store. Add the CA to the trust store, \
             and any intermediate CA to the peer's key store"
        ),
        (_, Cause::InvalidSignatureForPublicKey) => &format!(
            "its signature does not verify. The CA {issuer} in the trust store has another key, or \
             an RSA key of less than 2048 bits"
        ),
        (_, &NO_POLICY) => {
            "a CA requires a certificate policy that the rest of the chain lacks. Issue it with \
             one of that CA's certificatePolicies"
        }
        (_, Cause::NameConstraintViolation) => {
            "the name constraints of a CA exclude one of its names. Issue it without that name"
        }
        (_, Cause::RequiredEkuNotFoundContext(_)) => {
            "the extendedKeyUsage of an intermediate CA excludes this use. Issue it by another CA, \
             or add that CA to the trust store"
        }
        (_, other) => &format!(
            "its chain breaks a rule of RFC 5280 ({other}). Check the chain with `openssl verify \
             -x509_strict`, or add the certificate itself to the trust store"
        ),
    };
    leaf.error(format_args!("is not trusted: {problem}"))
}
