//! The release that a server runs.

/// The major and the minor version of a server. Patch releases add no feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    major: u32,
    minor: u32,
}

impl Release {
    /// The oldest release whose servers the operator fully supports.
    pub const OLDEST_SUPPORTED: Self = Self { major: 0, minor: 10 };
    /// The first release that uses a raised memory limit without a restart.
    pub const FOLLOWS_MEMORY_LIMIT: Self = Self { major: 0, minor: 11 };

    /// Parses a version that a server reports, such as `0.10.0`. An image tag proves nothing.
    pub fn parse(version: &str) -> Option<Self> {
        let mut numbers = version.split('.');
        let major = numbers.next()?.parse().ok()?;
        let minor = numbers.next()?.parse().ok()?;
        Some(Self { major, minor })
    }
}
