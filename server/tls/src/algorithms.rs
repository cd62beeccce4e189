//! The ECDSA signatures that ring lacks: those with SHA-512, and those of P-521 keys.
//!
//! rustls's other provider has them, but takes minutes to compile.

use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
    alg_id,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{SignatureAlgorithm, SignatureScheme};
use std::sync::LazyLock;

type Algorithms = &'static [&'static dyn SignatureVerificationAlgorithm];

/// A curve and a signature algorithm, and the digest of that algorithm.
#[derive(Debug)]
struct Ecdsa(AlgorithmIdentifier, AlgorithmIdentifier, &'static digest::Algorithm);

/// P-521 comes first, because TLS 1.3 uses only the first algorithm of a scheme.
static WITH_SHA512: Algorithms = &[
    &Ecdsa(alg_id::ECDSA_P521, alg_id::ECDSA_SHA512, &SHA512),
    &Ecdsa(alg_id::ECDSA_P384, alg_id::ECDSA_SHA512, &SHA512),
    &Ecdsa(alg_id::ECDSA_P256, alg_id::ECDSA_SHA512, &SHA512),
];
static OTHERS: Algorithms = &[
    &Ecdsa(alg_id::ECDSA_P521, alg_id::ECDSA_SHA384, &SHA384),
    &Ecdsa(alg_id::ECDSA_P521, alg_id::ECDSA_SHA256, &SHA256),
];

/// Returns the cryptography of ring, which all TLS connections use.
#[must_use]
#[expect(deprecated, reason = "ring lacks only the post-quantum key exchanges")]
pub fn ring_provider() -> CryptoProvider {
    // rustls would offer P-384 first, which takes far more CPU time.
    let kx_groups = vec![X25519, SECP256R1, SECP384R1];
    CryptoProvider { kx_groups, ..rustls::crypto::ring::default_provider() }
}

/// The algorithms of ring and of this module.
pub(crate) static SUPPORTED: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let ring = ring_provider().signature_verification_algorithms;
    WebPkiSupportedAlgorithms {
        all: [ring.all, WITH_SHA512, OTHERS].concat().leak(),
        mapping: [ring.mapping, &[(SignatureScheme::ECDSA_NISTP521_SHA512, WITH_SHA512)]]
            .concat()
            .leak(),
    }
});

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash = digest::digest(self.2, message);
        let hash = hash.as_ref();
        match self.0 {
            curve if curve == alg_id::ECDSA_P256 => p256::ecdsa::VerifyingKey::from_sec1_bytes(key)
                .and_then(|it| {
                    it.verify_prehash(hash, &p256::ecdsa::Signature::from_der(signature)?)
                }),
            curve if curve == alg_id::ECDSA_P384 => p384::ecdsa::VerifyingKey::from_sec1_bytes(key)
                .and_then(|it| {
                    it.verify_prehash(hash, &p384::ecdsa::Signature::from_der(signature)?)
                }),
            _ => p521::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|it| {
                it.verify_prehash(hash, &p521::ecdsa::Signature::from_der(signature)?)
            }),
        }
        .map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.1
    }
}

/// A private P-521 key.
#[derive(Clone, Debug)]
pub(crate) struct P521Key(pub(crate) p521::ecdsa::SigningKey);

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&alg_id::ECDSA_P521, self.0.verifying_key().to_sec1_point(false)))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signature: Result<p521::ecdsa::DerSignature, _> = self.0.try_sign(message);
        let signature = signature.map_err(|error| rustls::Error::General(error.to_string()))?;
        Ok(signature.as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}
