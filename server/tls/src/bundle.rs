//! The settings of a client that trusts a bundle of CAs from the user.
//!
//! webpki alone refuses some certificates that curl and Java accept. One of them is what a plain
//! `openssl req -x509` makes: it is marked as a CA, and has its host only in the common name.

use crate::certificate::Certificate;
use crate::error::Error;
use crate::settings::Settings;
use crate::suites;
use crate::trust::Trust;
use crate::verifiers::{Expected, ServerVerifier};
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
        let added = roots.add(certificate.clone());
        added.map_err(|error| Error::new(format!("a certificate is unusable: {error}")))?;
    }
    let provider = Arc::new(suites::enabled(&Settings::default())?.provider);
    let standard = WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone());
    let standard = standard.build().map_err(|error| Error::new(error.to_string()))?;
    let certificates = bundle.iter().filter_map(|der| Certificate::from_der(der).ok()).collect();
    let trust = Arc::new(Trust::new(certificates, provider.clone()));
    let private = ServerVerifier { trust, expected: Expected::ServerName, prefix: None };
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| Error::new(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(BundleVerifier { standard, private }))
        .with_no_client_auth();
    // A resumed session would skip the check of the server's certificate.
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Accepts a certificate that one of two verifiers accepts.
#[derive(Debug)]
struct BundleVerifier {
    /// Knows the public CAs and the bundle.
    standard: Arc<WebPkiServerVerifier>,
    /// Knows only the bundle, so its wider rules never apply to a public CA.
    private: ServerVerifier,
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
        let verify = |verifier: &dyn ServerCertVerifier| {
            verifier.verify_server_cert(leaf, intermediates, server_name, ocsp_response, now)
        };
        verify(&*self.standard).or_else(|refusal| match refusal {
            // The chain is valid, but the second verifier would call a public CA unknown.
            rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext {
                ..
            }) => verify(&self.private).or(Err(refusal)),
            _ => verify(&self.private),
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.private.verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.private.verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.private.supported_verify_schemes()
    }
}
