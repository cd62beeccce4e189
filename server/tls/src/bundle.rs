//! The settings of a client that trusts a bundle of CAs from the user.
//!
//! webpki alone refuses some certificates that curl and Java accept. One of them is what a plain
//! `openssl req -x509` makes: it is marked as a CA, and has its host only in the common name.

use crate::bundle_trust;
use crate::certificate::Certificate;
use crate::error::Error;
use crate::settings::Settings;
use crate::suites;
use crate::trust::Trust;
use crate::verifiers::{verify_tls12, verify_tls13};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};
use std::sync::Arc;

/// Returns the settings of a client that trusts the certificates in `bundle_pem` and the CAs in
/// `public`. It always checks the dates and the host name of a server's certificate.
///
/// # Errors
///
/// Fails if `bundle_pem` holds no certificate, or a malformed one.
pub fn client_trusting(
    bundle_pem: &[u8],
    public: &[CertificateDer<'_>],
) -> Result<ClientConfig, Error> {
    // The parser's errors quote the input, which may also hold a key.
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(bundle_pem).collect();
    let bundle = parsed.ok().filter(|it| !it.is_empty());
    let bundle = bundle.ok_or_else(|| Error::new("expected certificates in PEM format"))?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(public.iter().cloned());
    for certificate in &bundle {
        let anchor = RootCertStore::empty().add(certificate.clone());
        anchor.map_err(|error| Error::new(format!("a certificate is unusable: {error}")))?;
    }
    let provider = Arc::new(suites::enabled(&Settings::default())?.provider);
    // This fails only if there are no public CAs.
    let public =
        WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone()).build().ok();
    let certificates = bundle.iter().filter_map(|der| Certificate::from_der(der).ok()).collect();
    let bundle = Trust::new(certificates, provider.clone());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| Error::new(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(BundleVerifier { public, bundle }))
        .with_no_client_auth();
    // A resumed session would skip the check of the server's certificate.
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Accepts a certificate from a public CA by webpki's rules, or from the bundle by curl's.
#[derive(Debug)]
struct BundleVerifier {
    public: Option<Arc<WebPkiServerVerifier>>,
    bundle: Trust,
}

impl ServerCertVerifier for BundleVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let by_bundle = || -> Result<_, rustls::Error> {
            let leaf = Certificate::from_der(leaf)?;
            bundle_trust::verify(&self.bundle, (&leaf, intermediates), &server_name.to_str(), now)?;
            Ok(ServerCertVerified::assertion())
        };
        let Some(public) = &self.public else { return by_bundle() };
        let verified =
            public.verify_server_cert(leaf, intermediates, server_name, ocsp_response, now);
        verified.or_else(|refusal| match refusal {
            // The chain is valid, but the bundle's error would call a public CA unknown.
            rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext {
                ..
            }) => by_bundle().or(Err(refusal)),
            _ => by_bundle(),
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12(&self.bundle, message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13(&self.bundle, message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.bundle.provider.signature_verification_algorithms.supported_schemes()
    }
}
