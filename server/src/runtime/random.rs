//! Unpredictable numbers, for hash seeds, incarnations and the session key.

use std::hash::{BuildHasher, RandomState};

use replica::SessionKey;
use ring::rand::{SecureRandom as _, SystemRandom};

/// Returns an unpredictable number, taken from the standard library's hash seed.
pub(crate) fn random_u64() -> u64 {
    RandomState::new().hash_one(std::process::id())
}

/// Returns a key from the operating system's random number generator.
pub(crate) fn random_session_key() -> SessionKey {
    let mut bytes = [0; SessionKey::SIZE];
    SystemRandom::new().fill(&mut bytes).expect("the operating system provides random bytes");
    SessionKey::new(bytes)
}
