//! The limit that a client cannot learn through ZooKeeper's protocol.

/// The route on the client port whose response has [`REQUEST_BYTES_HEADER`]. It needs no login,
/// because any client can find the limit by trying.
pub const LIMITS_PATH: &str = "/clients/v1/limits";

/// The header with the server's `jute.maxbuffer`.
pub const REQUEST_BYTES_HEADER: &str = "zab-max-request-bytes";
