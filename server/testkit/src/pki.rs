//! A certificate authority for tests. It issues certificates with P-256 keys and writes PEM stores
//! that zab-server and Apache ZooKeeper both read.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use std::path::Path;
use time::{Duration, OffsetDateTime};

/// The default validity on either side of now: 90 days, so that no test sees an expiry warning.
const VALID_S: i64 = 90 * 24 * 3600;

/// The elliptic curve of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Curve {
    /// P-256, as the operator issues.
    #[default]
    P256,
    /// P-384, whose signatures take much more CPU time.
    P384,
}

/// A certificate authority (CA).
#[derive(Debug)]
pub struct Authority {
    curve: Curve,
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

/// A certificate with its private key.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The certificate, in PEM.
    pub certificate_pem: String,
    /// The certificate, in DER.
    pub certificate_der: Vec<u8>,
    /// The private key, as PKCS#8 in PEM.
    pub key_pem: String,
}

impl Authority {
    /// Creates a self-signed CA with this common name.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self::with_curve(name, Curve::default())
    }

    /// Creates a self-signed CA that uses `curve` for its own key and for those that it issues.
    #[must_use]
    pub fn with_curve(name: &str, curve: Curve) -> Self {
        let (parameters, key) = (authority_parameters(name), new_key(curve));
        let pem = parameters.self_signed(&key).expect("the CA signs itself").pem();
        Self { curve, issuer: Issuer::new(parameters, key), pem }
    }

    /// Creates a CA that this one signs.
    #[must_use]
    pub fn intermediate(&self, name: &str) -> Self {
        let (parameters, key) = (authority_parameters(name), new_key(self.curve));
        let pem = parameters.signed_by(&key, &self.issuer).expect("the CA signs").pem();
        Self { curve: self.curve, issuer: Issuer::new(parameters, key), pem }
    }

    /// Returns the CA's certificate, which is also a PEM trust store.
    #[must_use]
    pub fn pem(&self) -> String {
        self.pem.clone()
    }

    /// Writes a PEM trust store, atomically.
    pub fn write_trust_store(&self, path: impl AsRef<Path>) {
        replace(path.as_ref(), &self.pem);
    }

    /// Issues a certificate for servers and clients.
    ///
    /// `subject` is spelled as Java spells it, without escapes: `CN=zk1,O=Acme`. `names` are DNS
    /// names and IP addresses.
    #[must_use]
    pub fn issue(&self, subject: &str, names: &[&str]) -> Identity {
        self.issue_valid(subject, names, -VALID_S, VALID_S)
    }

    /// Issues a certificate whose validity is given in seconds from now.
    #[must_use]
    pub fn issue_valid(
        &self,
        subject: &str,
        names: &[&str],
        from_s: i64,
        until_s: i64,
    ) -> Identity {
        self.sign(&parameters(subject, names, from_s, until_s))
    }

    /// Issues a certificate that allows only `serverAuth`, as public CAs do.
    #[must_use]
    pub fn issue_for_server(&self, subject: &str, names: &[&str]) -> Identity {
        let mut parameters = parameters(subject, names, -VALID_S, VALID_S);
        parameters.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
        self.sign(&parameters)
    }

    fn sign(&self, parameters: &CertificateParams) -> Identity {
        let key = new_key(self.curve);
        Identity::new(&parameters.signed_by(&key, &self.issuer).expect("the CA signs"), &key)
    }
}

impl Identity {
    /// Returns what a plain `openssl req -x509 -subj /CN=HOST` makes: a certificate that signs
    /// itself, is marked as a CA, and has no alternative name. It expires `until_s` from now.
    #[must_use]
    pub fn self_signed(host: &str, until_s: i64) -> Self {
        let mut parameters = parameters(&format!("CN={host}"), &[], -VALID_S, until_s);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = new_key(Curve::default());
        Self::new(&parameters.self_signed(&key).expect("the certificate signs itself"), &key)
    }

    fn new(certificate: &rcgen::Certificate, key: &KeyPair) -> Self {
        Self {
            certificate_pem: certificate.pem(),
            certificate_der: certificate.der().to_vec(),
            key_pem: key.serialize_pem(),
        }
    }

    /// Returns the key and the certificate, which together are a PEM key store.
    #[must_use]
    pub fn pem(&self) -> String {
        format!("{}{}", self.key_pem, self.certificate_pem)
    }

    /// Writes a PEM key store, atomically.
    pub fn write_key_store(&self, path: impl AsRef<Path>) {
        replace(path.as_ref(), &self.pem());
    }
}

fn new_key(curve: Curve) -> KeyPair {
    let algorithm = match curve {
        Curve::P256 => &rcgen::PKCS_ECDSA_P256_SHA256,
        Curve::P384 => &rcgen::PKCS_ECDSA_P384_SHA384,
    };
    KeyPair::generate_for(algorithm).expect("the system has random bytes")
}

fn authority_parameters(name: &str) -> CertificateParams {
    let mut parameters = parameters(&format!("CN={name}"), &[], -VALID_S, 4 * VALID_S);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    parameters
}

fn parameters(subject: &str, names: &[&str], from_s: i64, until_s: i64) -> CertificateParams {
    let names: Vec<String> = names.iter().map(ToString::to_string).collect();
    let mut parameters = CertificateParams::new(names).expect("the names are ASCII");
    parameters.distinguished_name = DistinguishedName::new();
    for component in subject.rsplit(',').filter(|component| !component.is_empty()) {
        let (keyword, value) = component.split_once('=').expect("a component is KEYWORD=value");
        let kind = match keyword {
            "CN" => DnType::CommonName,
            "OU" => DnType::OrganizationalUnitName,
            "O" => DnType::OrganizationName,
            "L" => DnType::LocalityName,
            "ST" => DnType::StateOrProvinceName,
            "C" => DnType::CountryName,
            _ => panic!("the keyword {keyword} is not one of CN, OU, O, L, ST and C"),
        };
        parameters.distinguished_name.push(kind, value);
    }
    let now = OffsetDateTime::now_utc();
    parameters.not_before = now + Duration::seconds(from_s);
    parameters.not_after = now + Duration::seconds(until_s);
    parameters
}

/// Replaces a file in one step, so that a server that polls it never reads half of it.
fn replace(path: &Path, contents: &str) {
    let staged = path.with_added_extension("new");
    std::fs::write(&staged, contents).expect("the directory is writable");
    std::fs::rename(&staged, path).expect("the directory is writable");
}
