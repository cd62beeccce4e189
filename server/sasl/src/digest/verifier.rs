//! The hash of a user's password, and the proofs that DIGEST-MD5 computes from it.

use md5::{Digest as _, Md5};
use secrecy::zeroize::Zeroizing;
use secrecy::{ExposeSecret as _, SecretBox};
use subtle::ConstantTimeEq as _;

/// The first word of a stored user's line.
const LINE_PREFIX: &str = "digest-md5 ";

/// The realm and URI of an exchange. ZooKeeper fixes both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Service {
    pub(super) realm: &'static str,
    pub(super) uri: &'static str,
}

impl Service {
    /// The client port.
    pub const CLIENT: Self = Self { realm: "zk-sasl-md5", uri: "zookeeper/zk-sasl-md5" };
    /// The quorum and election ports.
    pub const QUORUM: Self =
        Self { realm: "zk-quorum-sasl-md5", uri: "zookeeper-quorum/zk-quorum-sasl-md5" };
}

/// `MD5("name:realm:password")`. It is a secret, because it is enough to authenticate.
///
/// `==` takes constant time.
#[derive(Clone, Debug)]
pub struct Verifier(SecretBox<u128>);

/// The values of one exchange that both proofs cover.
pub(super) struct Transcript<'a> {
    pub(super) nonce: &'a [u8],
    pub(super) client_nonce: &'a [u8],
    pub(super) uri: &'a [u8],
    pub(super) authorization_id: Option<&'a [u8]>,
}

impl Verifier {
    /// Returns the verifier of a user of the client port.
    #[must_use]
    pub fn new(name: &str, password: &str) -> Self {
        Self::for_service(Service::CLIENT, name, password)
    }

    pub(super) fn for_service(service: Service, name: &str, password: &str) -> Self {
        let (name, password) = (hashed_form(name), hashed_form(password));
        let hash = md5(&[&name, service.realm.as_bytes(), &password]);
        Self(Box::new(u128::from_be_bytes(hash)).into())
    }

    /// Returns the line that stands for this verifier in a stored user's znode.
    #[must_use]
    pub fn to_line(&self) -> String {
        format!("{LINE_PREFIX}{:032x}", self.0.expose_secret())
    }

    /// Returns the verifiers in a stored user's znode. Unknown lines are skipped.
    #[must_use]
    pub fn parse_lines(znode: &[u8]) -> Vec<Self> {
        znode.split(|byte| *byte == b'\n').filter_map(Self::parse_line).collect()
    }

    fn parse_line(line: &[u8]) -> Option<Self> {
        let digits = line.trim_ascii().strip_prefix(LINE_PREFIX.as_bytes())?;
        let hash = hex::FromHex::from_hex(digits).ok()?;
        Some(Self(Box::new(u128::from_be_bytes(hash)).into()))
    }

    /// Returns the value of `response`, which the connecting side sends.
    pub(super) fn client_proof(&self, transcript: &Transcript) -> String {
        self.proof(b"AUTHENTICATE", transcript)
    }

    /// Returns the value of `rspauth`, which the accepting side sends.
    pub(super) fn server_proof(&self, transcript: &Transcript) -> String {
        self.proof(b"", transcript)
    }

    /// Computes RFC 2831's `response-value`. Every nonce is used once, so its count is 1.
    fn proof(&self, method: &[u8], transcript: &Transcript) -> String {
        let Transcript { nonce, client_nonce, uri, authorization_id } = *transcript;
        let hash = self.0.expose_secret().to_be_bytes();
        let mut session = vec![&hash[..], nonce, client_nonce];
        session.extend(authorization_id);
        let (session, request) = (hex::encode(md5(&session)), hex::encode(md5(&[method, uri])));
        let (session, request) = (session.as_bytes(), request.as_bytes());
        hex::encode(md5(&[session, nonce, b"00000001", client_nonce, b"auth", request]))
    }
}

impl PartialEq for Verifier {
    fn eq(&self, other: &Self) -> bool {
        let [own, other] = [self, other].map(|it| it.0.expose_secret().to_be_bytes());
        own.ct_eq(&other).into()
    }
}

impl Eq for Verifier {}

/// Encodes text as RFC 2831 hashes it: in ISO 8859-1 if that is possible, otherwise in UTF-8.
fn hashed_form(text: &str) -> Zeroizing<Vec<u8>> {
    let latin1: Option<Vec<u8>> = text.chars().map(|it| u8::try_from(it).ok()).collect();
    Zeroizing::new(latin1.unwrap_or_else(|| text.as_bytes().to_vec()))
}

/// Hashes the parts, joined by colons.
fn md5(parts: &[&[u8]]) -> [u8; 16] {
    Md5::digest(&*Zeroizing::new(parts.join(&b':'))).into()
}
