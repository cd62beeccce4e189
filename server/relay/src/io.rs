//! What a relay gets from its caller, and what it asks of it.

use jute::moves::Obstacle;
use secrecy::SecretString;

/// The limits of a relay.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// How long a new client waits for a server.
    pub connect_timeout_ms: u64,
    /// The size of the largest request. The servers apply their own limit too.
    pub request_bytes_max: usize,
    /// How long a server may be silent while it owes the response to an executed write.
    pub silence_ms_max: u64,
}

/// The request limit is the largest that a server has by default, for ClickHouse's reads. The
/// silence is longer than an ordinary pause of a server.
impl Default for Settings {
    fn default() -> Self {
        Self { connect_timeout_ms: 10_000, request_bytes_max: 32 << 20, silence_ms_max: 6_000 }
    }
}

/// The proxy's own login, which every session gets.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The login for SASL DIGEST-MD5.
    pub sasl: Option<sasl::Login>,
    /// Logins for the `digest` scheme, each as `user:password`.
    pub digests: Vec<SecretString>,
}

/// Something that the caller of a relay must do, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Connect to a server. The relay has no server at this point.
    Dial {
        /// Whether this is the first attempt for a new client or for a move.
        is_first: bool,
    },
    /// Drop the connection to the server, or stop dialing it.
    HangUp {
        /// How long all connections should prefer other servers.
        avoid_ms: u64,
    },
    /// Keep the connection to a silent or distant server open, while the relay dials the others.
    SetAside {
        /// How long all connections should prefer other servers. It is 0 for a distant server.
        avoid_ms: u64,
    },
    /// Drop any other server connection, and use the one that was set aside again.
    Return,
    /// Report that the session has moved to the server that was dialed last. Drop a connection
    /// that was set aside.
    Moved {
        /// How long the client's requests waited.
        took_ms: u64,
        /// Whether the previous server has crashed or was silent.
        is_after_crash: bool,
    },
    /// Write the remaining output, and close both connections. No action follows.
    Close(Close),
}

/// The end of a client's connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Close {
    /// The kind of cause.
    pub reason: Reason,
    /// The cause, for the log.
    pub why: String,
}

/// Why a client's connection ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The client closed its connection or its session, or got the answer to a four-letter word.
    Client,
    /// Neither side has moved a byte for too long.
    Idle,
    /// A frame is malformed or too large.
    Malformed,
    /// The proxy has as many connections as it may have.
    TooManyConnections,
    /// No server took the session in time.
    NoServer,
    /// The servers refused a login.
    LoginRefused,
    /// The session has expired.
    Expired,
    /// The server's connection ended without a `GoAway`, and the session could not move.
    ServerLost,
    /// The server is Apache ZooKeeper, or a zab-server that cannot move sessions.
    UnsupportedServer,
    /// The client has logged in in a way that the proxy cannot repeat.
    ClientLogin,
    /// Only the old server knows the session.
    LocalSession,
    /// The session has too many watches to move.
    TooManyWatches,
    /// The new server lacks some of the changes during the move.
    MissedEvents,
    /// The new server gave the session another timeout or password, which the client must learn. Or
    /// the client has resumed the session elsewhere.
    SessionChanged,
}

impl Reason {
    /// All reasons.
    pub const ALL: [Self; 14] = [
        Self::Client,
        Self::Idle,
        Self::Malformed,
        Self::TooManyConnections,
        Self::NoServer,
        Self::LoginRefused,
        Self::Expired,
        Self::ServerLost,
        Self::UnsupportedServer,
        Self::ClientLogin,
        Self::LocalSession,
        Self::TooManyWatches,
        Self::MissedEvents,
        Self::SessionChanged,
    ];

    /// Returns the name in logs and metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Idle => "idle",
            Self::Malformed => "malformed",
            Self::TooManyConnections => "too_many_connections",
            Self::NoServer => "no_server",
            Self::LoginRefused => "login_refused",
            Self::Expired => "expired",
            Self::ServerLost => "server_lost",
            Self::UnsupportedServer => "unsupported_server",
            Self::ClientLogin => "client_login",
            Self::LocalSession => "local_session",
            Self::TooManyWatches => "too_many_watches",
            Self::MissedEvents => "missed_events",
            Self::SessionChanged => "session_changed",
        }
    }

    /// Adds the cause for the log.
    pub fn because(self, why: impl Into<String>) -> Close {
        Close { reason: self, why: why.into() }
    }
}

impl From<Obstacle> for Close {
    fn from(obstacle: Obstacle) -> Self {
        match obstacle {
            Obstacle::LocalSession => Reason::LocalSession
                .because("a local or read-only session cannot move; turn off localSessionsEnabled"),
            Obstacle::TooManyWatches => {
                Reason::TooManyWatches.because("the session has too many watches to move")
            }
            Obstacle::MissedEvents => Reason::MissedEvents
                .because("the new server no longer has all changes since the move began"),
        }
    }
}

impl From<jute::DecodeError> for Close {
    fn from(error: jute::DecodeError) -> Self {
        Reason::Malformed.because(error.to_string())
    }
}

impl From<jute::frame::FrameError> for Close {
    fn from(error: jute::frame::FrameError) -> Self {
        Reason::Malformed.because(error.to_string())
    }
}
