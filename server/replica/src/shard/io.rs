//! The types that a shard exchanges with the driver about one connection.

use jute::frame::FrameError;

/// The size of the length prefix of a frame.
pub(super) const PREFIX_BYTES: usize = 4;

/// The size of a request header: xid and opcode.
pub(super) const REQUEST_HEADER_BYTES: usize = 8;

/// How much of the input a `receive` call consumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Received {
    /// All complete frames were consumed.
    All,
    /// One chunk was consumed. The caller should continue after other connections have run.
    Partial,
    /// No more input is accepted now. The connection waits for responses or for capacity.
    Blocked,
    /// The connect request waits for a transaction. The caller repeats it after the core's next
    /// output.
    AheadOfTree,
}

/// What a connection can do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionStatus {
    /// Whether the connection closes once its output is written.
    pub is_closing: bool,
    /// Whether output is ready to be written.
    pub has_output: bool,
    /// Whether the unwritten output has a response, and not only events and heartbeats.
    pub has_response: bool,
    /// Whether the connection has queued reads that do not depend on the core.
    pub has_runnable_reads: bool,
    /// Whether more input may be read.
    pub may_receive: bool,
    /// Whether the server keeps the client waiting, and sends it heartbeats meanwhile.
    pub gets_heartbeats: bool,
    /// Whether the connection is from `zab proxy`, whose session moves only after all output.
    pub is_proxy: bool,
    /// The session timeout in milliseconds, once the session is established.
    pub timeout_ms: Option<i32>,
}

impl ConnectionStatus {
    /// The status of a connection that no longer exists.
    pub(super) const CLOSED: Self = Self {
        is_closing: true,
        has_output: false,
        has_response: false,
        has_runnable_reads: false,
        may_receive: false,
        gets_heartbeats: false,
        is_proxy: false,
        timeout_ms: None,
    };
}

/// A protocol violation by a client, which closes its connection. It contains the log message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProtocolError(pub String);

impl From<FrameError> for ProtocolError {
    fn from(error: FrameError) -> Self {
        Self(error.to_string())
    }
}

impl From<jute::DecodeError> for ProtocolError {
    fn from(error: jute::DecodeError) -> Self {
        Self(error.to_string())
    }
}

/// Microseconds on the monotonic clock of the core, which starts the leases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Micros(pub u64);
