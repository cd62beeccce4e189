//! The text of a quota's limits znode and stats znode, such as `count=5,bytes=-1`.
//!
//! Further keys follow in order, after an extra `=` that hides them from old parsers:
//! `count=-1,bytes=-1=;byteHardLimit=100;countHardLimit=5`.

use std::collections::BTreeMap;
use std::fmt;

pub(crate) const COUNT: &str = "count";
pub(crate) const BYTES: &str = "bytes";
pub(crate) const COUNT_HARD_LIMIT: &str = "countHardLimit";
pub(crate) const BYTE_HARD_LIMIT: &str = "byteHardLimit";

/// The value of a missing key. As a limit, it means that there is none.
pub(crate) const UNSET: i64 = -1;

/// The size of the longest text that is parsed. Every write below a quota parses its znodes, and a
/// client can store anything in them. The four known keys need at most 130 bytes.
const TEXT_BYTES_MAX: usize = 512;

/// The keys and values of one znode.
#[derive(Debug)]
pub(crate) struct QuotaText<'a> {
    pub(crate) count: i64,
    pub(crate) bytes: i64,
    others: BTreeMap<&'a str, i64>,
}

impl<'a> QuotaText<'a> {
    pub(crate) const fn new(count: i64, bytes: i64) -> Self {
        Self { count, bytes, others: BTreeMap::new() }
    }

    /// Parses a znode's data. A malformed pair is skipped, because applying a write cannot fail.
    pub(crate) fn parse(data: Option<&'a [u8]>) -> Self {
        let data = data.filter(|data| data.len() <= TEXT_BYTES_MAX).unwrap_or_default();
        let mut text = Self::new(UNSET, UNSET);
        for pair in str::from_utf8(data).unwrap_or_default().split([',', ';']) {
            let mut parts = pair.split('=');
            match (parts.next(), parts.next().and_then(|value| value.parse().ok())) {
                (Some(COUNT), Some(value)) => text.count = value,
                (Some(BYTES), Some(value)) => text.bytes = value,
                (Some(key), Some(value)) => _ = text.others.insert(key, value),
                _ => {}
            }
        }
        text
    }

    /// Returns the value of a key other than `count` and `bytes`.
    pub(crate) fn other(&self, key: &str) -> i64 {
        self.others.get(key).copied().unwrap_or(UNSET)
    }
}

impl fmt::Display for QuotaText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{COUNT}={},{BYTES}={}", self.count, self.bytes)?;
        if !self.others.is_empty() {
            f.write_str("=")?;
        }
        self.others.iter().try_for_each(|(key, value)| write!(f, ";{key}={value}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_apache_zookeeper_is_read_and_written_unchanged() {
        let given = "count=4,bytes=-1=;byteHardLimit=100;countHardLimit=5";
        let text = QuotaText::parse(Some(given.as_bytes()));
        assert_eq!((text.count, text.bytes), (4, -1));
        assert_eq!((text.other(COUNT_HARD_LIMIT), text.other(BYTE_HARD_LIMIT)), (5, 100));
        assert_eq!(text.to_string(), given);
    }

    #[test]
    fn malformed_pairs_are_skipped() {
        for data in [None, Some(&b""[..]), Some(b"\xff"), Some(b"count"), Some(b"count=x;=;,")] {
            assert_eq!(QuotaText::parse(data).to_string(), "count=-1,bytes=-1");
        }
        assert_eq!(QuotaText::parse(Some(b"x,bytes=3")).to_string(), "count=-1,bytes=3");
    }
}
