//! Connects [`Trust`] to rustls, and checks that the peer holds its certificate's private key.

use crate::certificate::{Certificate, quoted};
use crate::der;
use crate::settings::Prefix;
use crate::trust::{Trust, Usage};
use crate::user_certificate::{self, StoredUsers, UserCertificate};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;

/// Java refuses a handshake message above 32 KiB. Without hints, a client offers any certificate.
const HINT_BYTES_MAX: usize = 16 * 1024;

/// The names that a server's certificate is compared with.
#[derive(Debug)]
pub(crate) enum Expected {
    /// Host names are not verified.
    Anything,
    /// The name that the connection was made with.
    ServerName,
    /// At least one of these.
    AnyOf(Vec<String>),
}

/// Verifies the server that this side connects to.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    pub(crate) trust: Arc<Trust>,
    pub(crate) expected: Expected,
    /// The prefix of the key that turns off the check of the name, if there is such a key.
    pub(crate) prefix: Option<Prefix>,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = self.trust.verify(leaf, intermediates, Usage::Server, now)?;
        let hosts = match &self.expected {
            Expected::Anything => return Ok(ServerCertVerified::assertion()),
            Expected::ServerName => &vec![server_name.to_str().into_owned()],
            Expected::AnyOf(hosts) => hosts,
        };
        if hosts.iter().any(|host| certificate.names_host(host)) {
            return Ok(ServerCertVerified::assertion());
        }
        let (hosts, names) = (hosts.join(" or "), quoted(&certificate.names().join(", ")));
        let key = self.prefix.map_or_else(String::new, |prefix| {
            format!(". The key {}hostnameVerification controls this check", prefix.as_str())
        });
        let problem = format_args!(
            "does not name the host {hosts}; it names {names}. Add the host to its \
             subjectAltName{key}"
        );
        Err(certificate.error(problem).into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12(&self.trust, message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13(&self.trust, message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Verifies a peer that connects to this side.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    trust: Arc<Trust>,
    is_mandatory: bool,
    /// The certificate must allow one of these.
    usages: &'static [Usage],
    /// The issuers that a client chooses its certificate by.
    hints: Vec<DistinguishedName>,
    /// Set for the client port.
    users: Option<StoredUsers>,
}

impl ClientVerifier {
    pub(crate) fn new(trust: Arc<Trust>, is_mandatory: bool, usages: &'static [Usage]) -> Self {
        let mut names = Vec::new();
        for certificate in &trust.certificates {
            // A client whose own certificate is trusted looks for that certificate's issuer.
            let parsed = certificate.parsed();
            names.extend([parsed.subject(), parsed.issuer()].map(|name| name.as_raw().to_vec()));
        }
        names.sort();
        names.dedup();
        if names.iter().map(Vec::len).sum::<usize>() > HINT_BYTES_MAX {
            names.clear();
        }
        let hints = names.into_iter().map(Into::into).collect();
        Self { trust, is_mandatory, usages, hints, users: None }
    }

    /// Also accepts the certificates that `users` list.
    pub(crate) fn with_users(mut self, users: Option<&StoredUsers>) -> Self {
        if users.is_some() && !self.hints.is_empty() {
            self.hints.extend(user_certificate::issuer_name());
        }
        Self { users: users.cloned(), ..self }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if let Some(users) = &self.users
            && let certificate = Certificate::from_der(leaf)?
            && let Some(user) = UserCertificate::of(&certificate)
        {
            users.verify(&certificate, &user, now)?;
            return Ok(ClientCertVerified::assertion());
        }
        let verify = |usage: &Usage| self.trust.verify(leaf, intermediates, *usage, now);
        let (first, others) = self.usages.split_first().expect("a verifier has a usage");
        verify(first).or_else(|error| others.iter().find_map(|it| verify(it).ok()).ok_or(error))?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12(&self.trust, message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13(&self.trust, message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Verifies with the bare public key, because rustls cannot take it from a version 1 certificate.
pub(crate) fn verify_tls13(
    trust: &Trust,
    message: &[u8],
    leaf: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let certificate = Certificate::from_der(leaf)?;
    let key = certificate.parsed().tbs_certificate.subject_pki.raw.into();
    let algorithms = &trust.provider.signature_verification_algorithms;
    verify_tls13_signature_with_raw_key(message, &key, signature, algorithms)
}

/// In TLS 1.2 a scheme does not name the curve, so the key's type selects among its algorithms.
pub(crate) fn verify_tls12(
    trust: &Trust,
    message: &[u8],
    leaf: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let certificate = Certificate::from_der(leaf)?;
    let key = certificate.parsed().tbs_certificate.subject_pki;
    let key_type = der::sequence(key.raw).and_then(|fields| Some(fields.first()?.value()));
    let schemes = trust.provider.signature_verification_algorithms.mapping.iter();
    schemes
        .filter(|(scheme, _)| *scheme == signature.scheme)
        .flat_map(|(_, algorithms)| algorithms.iter())
        .find(|algorithm| Some(&*algorithm.public_key_alg_id()) == key_type)
        .ok_or(CertificateError::BadSignature)?
        .verify_signature(&key.subject_public_key.data, message, signature.signature())
        .map_err(|_| CertificateError::BadSignature)?;
    Ok(HandshakeSignatureValid::assertion())
}
