//! Small helpers for DER structures that no library here has a type for.

use pkcs8::der::asn1::AnyRef;
use pkcs8::der::{Decode, Encode, Tag};

/// Returns the elements of a SEQUENCE that fills `bytes`.
pub(crate) fn sequence(bytes: &[u8]) -> Option<Vec<AnyRef<'_>>> {
    Vec::from_der(bytes).ok()
}

/// Encodes one element.
pub(crate) fn element(tag: Tag, content: &[u8]) -> Option<Vec<u8>> {
    AnyRef::new(tag, content).ok()?.to_der().ok()
}
