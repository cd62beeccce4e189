//! The messages with which `zab proxy` moves a session from one zab-server to another.
//!
//! ```text
//! proxy → old server   auth ip REQUEST      the response repeats REQUEST
//! old server → proxy   Watches …, GoAway    when the server gives up the connection
//! proxy → new server   connect, Trailer     the leader checks its condition
//! proxy → new server   auth ip REQUEST
//! proxy → new server   Watches …, GoAway    unchanged
//! new server → proxy   the missed events, then Restored
//! ```
//!
//! A server that crashes or goes silent sends no `GoAway`. After [`REQUEST_2`], it therefore keeps
//! reporting each change of the watches, and its [`Progress`]. The proxy builds the last messages
//! from those.
//!
//! A server sends a [`Message`] after a reply header with [`XID`]. A proxy sends one after a
//! request header with [`XID`] and [`OP`].

use bytes::BytesMut;

use crate::codec::{Decode, DecodeError, Encode, Reader};
use crate::record::{numbers, record};

/// The xid of every [`Message`]. ZooKeeper's reserved xids end at -8.
pub const XID: i32 = -64;

/// The opcode of a [`Message`] to a server. Neither ZooKeeper nor ClickHouse Keeper uses it.
pub const OP: i32 = 6400;

/// The credentials of the `auth` request with which a connection asks for these messages. Its
/// scheme is `ip`, which every server accepts before a login, and whose credentials it ignores.
pub const REQUEST: &[u8] = b"zab-proxy/1";

/// Like [`REQUEST`], which follows it. Only a server that knows [`Condition`] repeats it.
pub const REQUEST_2: &[u8] = b"zab-proxy/2";

/// The timeout in the connect response if a [`Condition`] does not hold.
pub const OUTDATED_TIMEOUT_MS: i32 = -1;

/// The session id in that response if the current leader has executed a later write of the session.
/// Any other refusal has 0.
pub const EXECUTED_SESSION_ID: i64 = -1;

/// The zxid in the reply header of a [`GoAway`] after which the session may come back. It is 0 in a
/// rebalance.
pub const MAY_RETURN_ZXID: i64 = -1;

/// The highest [`Condition::attempt`]. A move ends long before it has made as many.
const ATTEMPT_MAX: i32 = 255;

/// The most watches that move with one session, in bytes. A server lists them without yielding.
pub const WATCH_BYTES_MAX: usize = 16 << 20;

numbers! {
    /// The kind of a [`Watch`].
    WatchType is "a kind of watch" {
        /// A one-shot watch of `getData` or `exists`.
        Data = 0,
        /// A one-shot watch of `getChildren`.
        Child = 1,
        /// A persistent watch.
        Persistent = 2,
        /// A persistent recursive watch.
        PersistentRecursive = 3,
        /// A one-shot watch of Keeper's list with Stats or data. A server does not list it before
        /// `GoAway`, because not every release knows it.
        ChildData = 4,
    }
}

record! {
    /// A watch that a connection has set.
    Watch<'a> { kind: WatchType, path: &'a str }
}

record! {
    /// The last message of a connection. The server has executed no request that it has not
    /// answered.
    #[derive(Copy)]
    GoAway {
        /// The connection got the events of all transactions up to this one, and of no later one.
        zxid: i64,
        /// Whether the client has tried to read ClickHouse Keeper's feature flags.
        asked_for_keeper: bool,
        /// Whether the client got those flags, and expects Keeper's responses.
        uses_keeper: bool,
    }
}

record! {
    /// What the leader checks before it lets a proxy resume a session.
    #[derive(Copy)]
    Condition {
        /// The session has no later transaction, except those of this move's earlier attempts.
        after: i64,
        /// The number of earlier attempts. A server that was paused may pass one on much later.
        attempt: i32,
        /// Whether the leader must refuse unless it knows all those transactions. That is so
        /// without a `GoAway`, when an unanswered write may have been executed.
        is_strict: bool,
    }
}

record! {
    /// What follows [`OP`] at the end of a proxy's connect request, where other servers ignore it.
    #[derive(Copy)]
    Trailer {
        /// What the leader checks.
        condition: Condition,
        /// Replaces the request's zxid. With a strict condition that is [`i64::MAX`], so that a
        /// server that ignores the condition refuses the session.
        last_zxid_seen: i64,
        /// Whether the server will need the changes after [`Condition::after`].
        has_watches: bool,
    }
}

record! {
    /// The state of a connection after all output so far. It holds until the next response, event
    /// or change of a watch.
    #[derive(Copy)]
    Progress {
        /// What the server would say if it gave up the connection.
        go_away: GoAway,
        /// Up to this zxid, the session has not moved, and each of its writes has its response.
        answered: i64,
    }
}

impl Trailer {
    /// Reads the bytes that follow a connect request.
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        Self::decode(&mut Reader::new(bytes.strip_prefix(&OP.to_be_bytes())?)).ok()
    }
}

impl Condition {
    /// Returns the xid of the transaction that records the move.
    #[must_use]
    pub fn xid(self) -> i32 {
        XID - self.attempt.clamp(0, ATTEMPT_MAX)
    }

    /// Returns the attempt that a transaction with this xid records, if any.
    #[must_use]
    pub fn attempt_of(xid: i32) -> Option<i32> {
        (XID - ATTEMPT_MAX..=XID).contains(&xid).then(|| XID - xid)
    }
}

numbers! {
    /// The reason why a session cannot move.
    Obstacle is "an obstacle to a move" {
        /// Only the old server knows the session.
        LocalSession = 0,
        /// The watches exceed [`WATCH_BYTES_MAX`].
        TooManyWatches = 1,
        /// The new server does not have all changes after [`GoAway::zxid`].
        MissedEvents = 2,
    }
}

numbers! {
    /// The number with which a [`Message`] starts.
    MessageType is "a message of a move" {
        /// [`Message::Watches`].
        Watches = 0,
        /// [`Message::GoAway`].
        GoAway = 1,
        /// [`Message::Restored`].
        Restored = 2,
        /// [`Message::Refused`].
        Refused = 3,
        /// [`Message::Members`].
        Members = 4,
        /// [`Message::WatchChanged`].
        WatchChanged = 5,
        /// [`Message::Progress`].
        Progress = 6,
        /// [`Message::Closing`].
        Closing = 7,
        /// [`Message::Alive`].
        Alive = 8,
    }
}

/// A message between a proxy and a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<'a> {
    /// Some of the connection's watches.
    Watches(Vec<Watch<'a>>),
    /// The end of the old connection, which follows all of its watches.
    GoAway(GoAway),
    /// The new server has set the watches, and has sent the events that they missed.
    Restored,
    /// The session cannot move, and the server closes the connection.
    Refused(Obstacle),
    /// The text of `/zookeeper/config`. After [`REQUEST_2`], a server sends it when it changes.
    Members(&'a [u8]),
    /// A watch was set (true), or has fired or was removed (false).
    WatchChanged(Watch<'a>, bool),
    /// The server could give up the connection at this point of its output.
    Progress(Progress),
    /// The server closes the connection on purpose, so the proxy must not move its session. A
    /// server that is cut off closes its connections without this message.
    Closing,
    /// The server is running, and says so again within this many milliseconds.
    Alive(i64),
}

impl Encode for Message<'_> {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Watches(watches) => {
                MessageType::Watches.encode(out);
                watches.encode(out);
            }
            Self::GoAway(go_away) => {
                MessageType::GoAway.encode(out);
                go_away.encode(out);
            }
            Self::Restored => MessageType::Restored.encode(out),
            Self::Refused(obstacle) => {
                MessageType::Refused.encode(out);
                obstacle.encode(out);
            }
            Self::Members(text) => {
                MessageType::Members.encode(out);
                text.encode(out);
            }
            Self::WatchChanged(watch, is_set) => {
                MessageType::WatchChanged.encode(out);
                watch.encode(out);
                is_set.encode(out);
            }
            Self::Progress(progress) => {
                MessageType::Progress.encode(out);
                progress.encode(out);
            }
            Self::Closing => MessageType::Closing.encode(out),
            Self::Alive(interval_ms) => {
                MessageType::Alive.encode(out);
                interval_ms.encode(out);
            }
        }
    }
}

impl<'a> Decode<'a> for Message<'a> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(match MessageType::decode(reader)? {
            MessageType::Watches => Self::Watches(Decode::decode(reader)?),
            MessageType::GoAway => Self::GoAway(Decode::decode(reader)?),
            MessageType::Restored => Self::Restored,
            MessageType::Refused => Self::Refused(Decode::decode(reader)?),
            MessageType::Members => Self::Members(reader.buffer()?.unwrap_or_default()),
            MessageType::WatchChanged => {
                Self::WatchChanged(Decode::decode(reader)?, Decode::decode(reader)?)
            }
            MessageType::Progress => Self::Progress(Decode::decode(reader)?),
            MessageType::Closing => Self::Closing,
            MessageType::Alive => Self::Alive(Decode::decode(reader)?),
        })
    }
}
