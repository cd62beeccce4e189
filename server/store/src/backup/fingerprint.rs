//! Tells apart two histories that have reached the same zxid.
//!
//! A zxid alone does not identify a history. A forced recovery, a restored volume and a recreated
//! ensemble all use zxids again.

use std::fmt;
use std::str::FromStr;

use jute::txn::decode_log_payload;

/// What is known about a history at one zxid.
///
/// Its text is stored in backups: `t` and 8 hexadecimal digits for the checksum, followed by `x`
/// and 16 digits for the digest. Either part can be absent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fingerprint {
    /// The Adler-32 checksum of the transaction.
    checksum: Option<u32>,
    /// The digest of the tree after the transaction.
    digest: Option<i64>,
}

impl Fingerprint {
    /// Returns the fingerprint after the transaction with this log payload.
    #[must_use]
    pub fn of_transaction(payload: &[u8]) -> Self {
        let digest = decode_log_payload(payload).ok().and_then(|it| it.digest);
        let digest = digest.filter(|it| it.version == tree::DIGEST_VERSION).map(|it| it.digest);
        Self { checksum: Some(simd_adler32::adler32(&payload)), digest }
    }

    /// Returns the fingerprint of a tree whose last transaction is not available. That is the case
    /// for restored data, and after a leader has sent a snapshot.
    #[must_use]
    pub fn of_tree(digest: i64) -> Self {
        Self { checksum: None, digest: Some(digest) }
    }

    /// Whether both belong to one history, or `None` if they have no part in common. The checksum
    /// has priority, because servers can disagree about the digest of one history.
    #[must_use]
    pub fn matches(self, other: Self) -> Option<bool> {
        let checksums = self.checksum.zip(other.checksum).map(|(one, other)| one == other);
        checksums.or(self.digest.zip(other.digest).map(|(one, other)| one == other))
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.checksum.map_or(Ok(()), |checksum| write!(f, "t{checksum:08x}"))?;
        self.digest.map_or(Ok(()), |digest| write!(f, "x{digest:016x}"))
    }
}

/// A text that is not a [`Fingerprint`].
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a fingerprint; expected one like t0a1b2c3dx0123456789abcdef")]
pub struct InvalidFingerprint(String);

impl FromStr for Fingerprint {
    type Err = InvalidFingerprint;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (checksum, digest) = text.split_once('x').unwrap_or((text, ""));
        let parsed = Self {
            checksum: checksum.strip_prefix('t').and_then(|it| u32::from_str_radix(it, 16).ok()),
            digest: u64::from_str_radix(digest, 16).ok().map(u64::cast_signed),
        };
        if text.is_empty() || parsed.to_string() != text {
            return Err(InvalidFingerprint(text.to_owned()));
        }
        Ok(parsed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Fingerprint {
        text.parse().expect("the text is a fingerprint")
    }

    #[test]
    fn fingerprint_text_is_stable() {
        let both = Fingerprint { checksum: Some(10), digest: Some(-2) };
        assert_eq!(parse("t0000000axfffffffffffffffe"), both);
        assert_eq!(parse("t0000000a"), Fingerprint { digest: None, ..both });
        assert_eq!(parse("xfffffffffffffffe"), Fingerprint::of_tree(-2));
        for text in ["", "t", "x", "ta", "t0000000ax", "0000000a", "t0000000A", "t+000000a"] {
            assert!(text.parse::<Fingerprint>().is_err(), "{text}");
        }
    }

    #[test]
    fn checksum_has_priority_over_the_digest() {
        let known = parse("t00000001x0000000000000001");
        assert_eq!(known.matches(parse("t00000001x0000000000000002")), Some(true));
        assert_eq!(known.matches(parse("t00000002x0000000000000001")), Some(false));
        assert_eq!(known.matches(Fingerprint::of_tree(1)), Some(true));
        assert_eq!(parse("t00000001").matches(Fingerprint::of_tree(1)), None);
    }
}
