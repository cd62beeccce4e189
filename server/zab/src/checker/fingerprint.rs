//! Hashes states. The hash is the same in every run, and much faster than the standard one.

use std::cell::Cell;
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, Hash, Hasher};

use crate::{ConfigurationCodec, Millis};

pub(super) type Map<K, V> = HashMap<K, V, BuildHasherDefault<SplitMix>>;

/// A duration that exceeds every timeout of the core.
pub(super) const LONG_MS: u64 = 100_000;

thread_local! {
    /// The clock of the server that is being hashed.
    pub(super) static NOW: Cell<Millis> = const { Cell::new(Millis(0)) };
}

/// Hashes the distance from [`NOW`]. Instants that are at least [`LONG_MS`] old are alike.
impl Hash for Millis {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.plus(LONG_MS).since(NOW.get()).hash(state);
    }
}

/// All servers have the same codec.
impl Hash for dyn ConfigurationCodec {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

pub(super) fn fingerprint(state: &impl Hash) -> u64 {
    BuildHasherDefault::<SplitMix>::default().hash_one(state)
}

/// Applies one step of the SplitMix64 generator for each word.
#[derive(Default)]
pub(super) struct SplitMix(u64);

impl Hasher for SplitMix {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.write_u64(u64::from_le_bytes(*word));
        }
        if !rest.is_empty() {
            self.write_u64(rest.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)));
        }
    }

    #[inline]
    fn write_u64(&mut self, word: u64) {
        let mut mixed = (self.0 ^ word).wrapping_add(0x9e37_79b9_7f4a_7c15);
        mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        self.0 = mixed ^ mixed >> 31;
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}
