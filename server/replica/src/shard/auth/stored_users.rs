//! Reads the credentials in the znode of a stored user.

use sasl::Verifier;
use tree::{DataTree, users};

/// The start of a stored user's line that has the digest of a certificate.
const CERTIFICATE_PREFIX: &str = "certificate-sha256 ";

/// Returns the verifiers of the stored user `name`, or `None` if there is no such user.
pub(crate) fn stored_verifiers(tree: &DataTree, name: &str) -> Option<Vec<Verifier>> {
    let node = tree.get(&users::path_of(name)?)?;
    Some(Verifier::parse_lines(node.data().unwrap_or_default()))
}

/// Whether the stored user `name` lists the certificate with the digest `sha256`.
#[must_use]
pub fn lists_certificate(tree: &DataTree, name: &str, sha256: &str) -> bool {
    let Some(node) = users::path_of(name).and_then(|path| tree.get(&path)) else { return false };
    let lines = str::from_utf8(node.data().unwrap_or_default()).unwrap_or_default().lines();
    let mut listed = lines.filter_map(|line| line.strip_prefix(CERTIFICATE_PREFIX));
    listed.any(|digest| digest.trim().eq_ignore_ascii_case(sha256))
}
