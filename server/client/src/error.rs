//! Client errors.

use jute::{DecodeError, ErrorCode};

/// The result type of all client operations.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why a request or a connection attempt failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The server returned an error code. Nothing was changed.
    #[error("the server returned {0}")]
    Zookeeper(ErrorCode),
    /// One operation of a multi failed. Nothing was changed.
    #[error("operation {at} of the multi failed: {code}")]
    MultiFailed {
        /// The zero-based index of the operation that failed.
        at: usize,
        /// The error code of the operation that failed.
        code: ErrorCode,
    },
    /// The connection broke before the response arrived. A write may or may not have been applied.
    /// The client never resends it.
    #[error("the connection was lost before the response arrived")]
    ConnectionLoss,
    /// A write exceeds `jute.maxbuffer`. Only a caller that checks the size reports this, because a
    /// server just closes the connection.
    #[error("the request has {bytes} bytes, which is too large for jute.maxbuffer")]
    TooLarge {
        /// The size of the request.
        bytes: u64,
        /// The server's limit. If it is unknown, the write may still have been applied.
        limit: Option<u64>,
    },
    /// The session has expired, and its ephemeral znodes have been deleted. The client cannot be
    /// used any more.
    #[error("the session expired")]
    SessionExpired,
    /// The session was closed by this client.
    #[error("the session was closed")]
    Closed,
    /// No server accepted the session within the connect timeout.
    #[error("failed to establish a session with {servers} within {waited_ms} ms: {last}")]
    NotConnected {
        /// The configured servers, separated by commas.
        servers: String,
        /// The connect timeout.
        waited_ms: u64,
        /// The error message of the last connection attempt.
        last: String,
    },
    /// The response could not be decoded.
    #[error("failed to decode the response: {0}")]
    Unreadable(#[from] DecodeError),
    /// The server returned an error code that the ZooKeeper protocol does not define.
    #[error("the server returned the unknown error code {0}")]
    UnknownCode(i32),
}

impl Error {
    /// Converts the `err` field of a reply header. Returns `None` for 0, which means success.
    pub(crate) fn from_wire(err: i32) -> Option<Self> {
        match ErrorCode::from_code(err) {
            None if err == 0 => None,
            None => Some(Self::UnknownCode(err)),
            Some(ErrorCode::SessionExpired) => Some(Self::SessionExpired),
            Some(code) => Some(Self::Zookeeper(code)),
        }
    }
}
