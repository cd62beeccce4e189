//! Decides whether a user's CA file vouches for a server, by the rules of `curl --cacert`.
//!
//! webpki and Java take only a name and a key from a trusted CA. curl also applies that CA's dates,
//! usages and path length. `testdata/curl` records its verdicts.

use crate::certificate::{Certificate, quoted};
use crate::chain::check_extensions;
use crate::error::Error;
use crate::trust::{Trust, unusual_form};
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{KeyUsage, VerifiedPath};
use x509_parser::prelude::X509Version;

/// Checks that `leaf` names `host`, and is in `bundle` or leads to a CA in it.
pub(crate) fn verify(
    bundle: &Trust,
    (leaf, sent): (&Certificate, &[CertificateDer<'_>]),
    host: &str,
    now: UnixTime,
) -> Result<(), Error> {
    check_for_servers(leaf, now)?;
    leaf.key_type()?;
    let allows_tls = leaf.parsed().key_usage().is_ok_and(|usage| {
        usage
            .map(|it| it.value)
            .is_none_or(|it| it.digital_signature() || it.key_encipherment() || it.key_agreement())
    });
    if !allows_tls {
        return Err(leaf.error("may not sign. Issue it with keyUsage=digitalSignature"));
    }
    if !bundle.certificates.contains(leaf) {
        let sent = Vec::from_iter(sent.iter().filter_map(|it| Certificate::from_der(it).ok()));
        verify_issuers(bundle, leaf, &sent, now)?;
    }
    if leaf.host_names().contains_strictly(host) {
        return Ok(());
    }
    Err(leaf.error(format_args!(
        "does not name the host {host}; it names {}. Add the host to its subjectAltName",
        quoted(&leaf.names().join(", "))
    )))
}

fn verify_issuers(
    bundle: &Trust,
    leaf: &Certificate,
    sent: &[Certificate],
    now: UnixTime,
) -> Result<(), Error> {
    let is_issuer =
        |it: &&Certificate| sent.iter().chain([leaf]).any(|link| link.issuer() == it.subject());
    let mut unusable = None;
    let mut is_usable = |it: &&Certificate| {
        check_authority(it, now).map_err(|error| unusable = Some(error)).is_ok()
    };
    let intermediates = sent.iter().filter(is_issuer).filter(&mut is_usable);
    let intermediates = Vec::from_iter(intermediates.map(|it| CertificateDer::from(it.der())));
    let roots =
        Vec::from_iter(bundle.certificates.iter().filter(is_issuer).filter(is_usable).cloned());
    let trust = Trust::of_authorities(roots.clone(), bundle.provider.clone());
    let check_length = |path: &VerifiedPath<'_>| match roots.iter().any(|it| may_end(it, path)) {
        true => Ok(()),
        false => Err(webpki::Error::PathLenConstraintViolated),
    };
    let chained =
        trust.verify_chain((leaf, &intermediates), KeyUsage::server_auth(), now, &check_length);
    let verified = chained.or_else(|error| match unusual_form(&leaf.parsed()) {
        Some(form) => trust.verify_directly(leaf, form),
        None => Err(error),
    });
    verified.map_err(|error| {
        unusable.map_or(error, |cause| leaf.error(format_args!("is not trusted: {cause}")))
    })
}

/// Whether `path` ends at `root`, and has no more intermediate CAs than `root` allows.
fn may_end(root: &Certificate, path: &VerifiedPath<'_>) -> bool {
    let length = path.intermediate_certificates().filter(|it| it.subject() != it.issuer()).count();
    let (parsed, der) = (root.parsed(), CertificateDer::from(root.der()));
    let limit =
        parsed.basic_constraints().ok().flatten().and_then(|it| it.value.path_len_constraint);
    limit.is_none_or(|limit| length <= limit as usize)
        && webpki::anchor_from_trusted_cert(&der).is_ok_and(|it| it == *path.anchor())
}

fn check_authority(certificate: &Certificate, now: UnixTime) -> Result<(), Error> {
    let parsed = certificate.parsed();
    let may_sign = match (parsed.basic_constraints(), parsed.key_usage()) {
        (Err(_), _) | (_, Err(_)) => false,
        (Ok(Some(constraints)), _) if !constraints.value.ca => false,
        (_, Ok(Some(usage))) => usage.value.key_cert_sign(),
        (Ok(Some(_)), Ok(None)) => true,
        (Ok(None), Ok(None)) => {
            parsed.version() == X509Version::V1 && certificate.subject() == certificate.issuer()
        }
    };
    if !may_sign {
        return Err(certificate.error(
            "may not sign others. A CA needs basicConstraints=CA:TRUE and keyUsage=keyCertSign",
        ));
    }
    check_for_servers(certificate, now)
}

/// Checks what every certificate of a server's chain needs.
fn check_for_servers(certificate: &Certificate, now: UnixTime) -> Result<(), Error> {
    certificate.check_validity(now.as_secs().cast_signed())?;
    check_extensions(certificate)?;
    // Unlike curl, Java and Go accept anyExtendedKeyUsage.
    match certificate.parsed().extended_key_usage() {
        Ok(None) => Ok(()),
        Ok(Some(it)) if it.value.server_auth || it.value.any => Ok(()),
        _ => Err(certificate
            .error("does not allow serverAuth. Issue it with extendedKeyUsage=serverAuth")),
    }
}
