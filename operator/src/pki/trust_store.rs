//! Encodes a CA bundle as a PKCS12 trust store. This module has no I/O.
//!
//! From a PEM file, ZooKeeper's Java client keeps only the last certificate of each subject
//! (ZOOKEEPER-4992). It therefore loses one of two CAs while a CA is renewed under the same name.

use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};

/// The password of every trust store. The format needs one, although the content is public.
pub const PASSWORD: &str = "changeit";
/// The iterations of the key derivation. The password is public, so more would protect nothing.
const ITERATIONS: u32 = 2;

/// Returns a trust store with the certificates of the PEM text `bundle`, unless that is malformed.
/// Each encoding has a random salt, so the result is `current` if that has the same certificates.
pub fn encode(bundle: &str, current: Option<&[u8]>) -> Option<Vec<u8>> {
    let mut store = KeyStore::new();
    for (index, block) in pem::parse_many(bundle).ok()?.iter().enumerate() {
        let certificate = Certificate::from_der(block.contents()).ok()?;
        store.add_entry(&format!("ca-{index}"), KeyStoreEntry::Certificate(certificate));
    }
    let is_same = |bytes: &&[u8]| {
        KeyStore::from_pkcs12(bytes, PASSWORD, Pkcs12ImportPolicy::Strict)
            .is_ok_and(|current| current.entries().eq(store.entries()))
    };
    current.filter(is_same).map(<[u8]>::to_vec).or_else(|| {
        let writer = store.writer(PASSWORD);
        writer.encryption_iterations(ITERATIONS).mac_iterations(ITERATIONS).write().ok()
    })
}
