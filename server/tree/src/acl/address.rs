//! Parses the addresses and networks of `ip` ACL entries exactly as Apache ZooKeeper does.
//!
//! Its syntax differs from that of Rust's standard library in both directions. Numbers may have a
//! sign and leading zeros, but an IPv6 address may have neither a dotted IPv4 suffix nor a scope.

use std::net::IpAddr;

/// An IP address in network byte order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Address {
    V4([u8; 4]),
    V6([u8; 16]),
}

impl Address {
    /// Parses an address without a prefix length.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.contains(':') {
            true => parse_v6(text).map(Self::V6),
            false => parse_v4(text).map(Self::V4),
        }
    }

    const fn bits(self) -> u32 {
        match self {
            Self::V4(_) => 32,
            Self::V6(_) => 128,
        }
    }

    /// Returns the length in bits of the common prefix of two addresses, or `None` if their
    /// families differ.
    fn common_bits(self, other: Self) -> Option<u32> {
        match (self, other) {
            (Self::V4(one), Self::V4(other)) => {
                Some((u32::from_be_bytes(one) ^ u32::from_be_bytes(other)).leading_zeros())
            }
            (Self::V6(one), Self::V6(other)) => {
                Some((u128::from_be_bytes(one) ^ u128::from_be_bytes(other)).leading_zeros())
            }
            _ => None,
        }
    }
}

fn parse_v4(text: &str) -> Option<[u8; 4]> {
    let mut bytes = [0; 4];
    let mut parts = text.split('.');
    for byte in &mut bytes {
        *byte = parts.next()?.parse::<i32>().ok()?.try_into().ok()?;
    }
    parts.next().is_none().then_some(bytes)
}

fn parse_v6(text: &str) -> Option<[u8; 16]> {
    let mut halves = text.split("::");
    let (front, back) = (segments(halves.next()?)?, halves.next());
    if halves.next().is_some() {
        return None;
    }
    let back_segments = segments(back.unwrap_or_default())?;
    let count = front.len() + back_segments.len();
    // `::` must replace at least one segment.
    if back.map_or(count != 8, |_| count > 7) {
        return None;
    }
    let mut bytes = [0; 16];
    let gap = 8 - back_segments.len();
    let positions = (0..).zip(front).chain((gap..).zip(back_segments));
    for (position, segment) in positions {
        bytes[2 * position..2 * position + 2].copy_from_slice(&segment.to_be_bytes());
    }
    Some(bytes)
}

fn segments(text: &str) -> Option<Vec<u16>> {
    if text.is_empty() {
        return Some(Vec::new());
    }
    let segment = |text: &str| {
        let value = i32::from_str_radix(text, 16).ok().filter(|_| text.len() <= 4)?;
        // Apache ZooKeeper parses a signed number and keeps its low two bytes.
        Some(value as u16)
    };
    text.split(':').map(segment).collect()
}

/// An address with a prefix length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Network {
    address: Address,
    bits: u32,
}

impl Network {
    /// Parses `address` or `address/bits`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (address, bits) = match text.split_once('/') {
            Some((address, bits)) => (address, Some(bits.parse::<i32>().ok()?.try_into().ok()?)),
            None => (text, None),
        };
        let address = Address::parse(address)?;
        let bits = bits.unwrap_or(address.bits());
        (bits <= address.bits()).then_some(Self { address, bits })
    }

    /// Whether `address` is in this network.
    pub(crate) fn contains(self, address: Address) -> bool {
        self.address.common_bits(address).is_some_and(|bits| bits >= self.bits)
    }
}

/// Formats an address as Java does. IPv6 addresses have all eight segments, and IPv4-mapped
/// addresses are formatted as IPv4.
pub(crate) fn to_text(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|it| format!("{it:x}")).join(":"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_parsing_matches_apache_zookeeper() {
        for good in [
            "127.0.0.1",
            "127.0.0.1/32",
            "127.0.0.1/-0",
            "127.0.0.1/+8",
            "127.000.000.001",
            "+1.2.3.4",
            "::",
            "::1/128",
            "1:2:3:4:5:6:7:8",
            "1:2:3:4:5:6:7::",
            "+1::",
        ] {
            assert!(Network::parse(good).is_some(), "{good}");
        }
        for bad in [
            "",
            "localhost",
            "1.2.3",
            "1.2.3.4.",
            "1..2.3",
            "1.2.3.256",
            "-1.2.3.4",
            "127.0.0.1/",
            "127.0.0.1/33",
            "127.0.0.1/-1",
            "127.0.0.1/ 8",
            "127.0.0.1/8/8",
            "::1/129",
            "::ffff:1.2.3.4",
            "1:2:3:4:5:6:7",
            "1:2:3:4:5:6:7:8::",
            "1:2:3:4:5:6:7:8:9",
            "1::2::3",
            ":::",
            "1:",
            "12345::",
            "fe80::1%eth0",
        ] {
            assert!(Network::parse(bad).is_none(), "{bad}");
        }
    }

    #[test]
    fn network_contains_the_addresses_with_its_prefix() {
        let has = |network: &str, address: &str| {
            Network::parse(network).unwrap().contains(Address::parse(address).unwrap())
        };
        assert!(has("10.0.0.0/8", "10.255.0.1") && !has("10.0.0.0/8", "11.0.0.1"));
        assert!(has("0.0.0.0/0", "11.0.0.1") && !has("0.0.0.0/0", "::1"));
        assert!(has("::1", "0:0:0:0:0:0:0:1") && !has("::1", "::2"));
        assert!(has("fd00::/8", "fdff::1") && !has("fd00::/8", "fe00::1"));
        assert!(Address::parse("nonsense").is_none());
    }

    #[test]
    fn address_is_formatted_as_in_java() {
        let text = |address: &str| to_text(address.parse().unwrap());
        assert_eq!(text("10.0.0.1"), "10.0.0.1");
        assert_eq!(text("::1"), "0:0:0:0:0:0:0:1");
        assert_eq!(text("2001:db8::ff00:42"), "2001:db8:0:0:0:0:ff00:42");
        assert_eq!(text("::ffff:10.0.0.1"), "10.0.0.1");
    }
}
