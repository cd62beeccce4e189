//! The znodes below `/keeper`, from which ClickHouse learns what a server supports.
//!
//! They are not stored and not replicated, because the zone differs from server to server. They
//! appear in no list of children.

/// The parent of the znodes. No client may create it while the extensions are enabled.
pub const ROOT: &str = "/keeper";

/// The znode that ClickHouse reads at the start of every session.
pub const FEATURE_FLAGS: &str = "/keeper/feature_flags";

/// The znode from which a client that finds no flags derives some.
pub const API_VERSION: &str = "/keeper/api_version";

/// The size up to which ClickHouse may send a multi read, even if `jute.maxbuffer` is lower. It
/// sends all reads of a query in one request. This fits 100,000 paths of 300 bytes.
pub const MULTI_READ_BYTES_MAX: usize = 32 << 20;

/// Keeper's flags 0 to 11, and 14 for `max_request_size`. Flag 0 is the highest bit.
const FLAGS: [u8; 2] = [0xff, 0xf2];

/// What a server with Keeper's extensions says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeeperInfo {
    /// The server's availability zone, if it is known.
    pub zone: Option<String>,
    /// The size of the largest request, in bytes.
    pub request_bytes_max: usize,
    /// Whether every voter has the extensions, so that clients may rely on them.
    pub is_advertised: bool,
}

impl KeeperInfo {
    /// Returns the data of the znode at `path`, if there is one.
    #[must_use]
    pub fn data(&self, path: &str) -> Option<Vec<u8>> {
        match path {
            "/keeper/availability_zone" => self.zone.clone().map(String::into_bytes),
            "/keeper/max_request_size" => Some(self.request_bytes_max.to_string().into_bytes()),
            API_VERSION => self.is_advertised.then(|| b"2".to_vec()),
            FEATURE_FLAGS => self.is_advertised.then(|| FLAGS.to_vec()),
            _ => None,
        }
    }
}
