//! The statistics that a shard reports for monitoring.
//!
//! The submodules have the latency histograms, and the totals of sizes and counts.

pub(super) mod latency;
pub(super) mod tally;

use std::net::IpAddr;
use std::ops::Add;

use jute::OpCode;

use self::tally::Tally;
use super::io::Micros;
use crate::request::{ConnectionId, SessionId};

/// A snapshot of the statistics of one shard, or their sum over several shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// The number of frames received, including pings.
    pub received: u64,
    /// The number of frames sent: responses and watch events.
    pub sent: u64,
    /// The number of open connections.
    pub connections: u64,
    /// The number of connect requests received.
    pub handshakes: u64,
    /// The number of connect requests that asked to resume a session.
    pub resumes: u64,
    /// The number of times that a connection was held through an election.
    pub held: u64,
    /// The number of those times after which the connection was served again.
    pub resumed: u64,
    /// The number of those times in which the connection was closed, by either side.
    pub closed_in_hold: u64,
    /// The number of connections that were closed because no lease arrived in time.
    pub closed_without_lease: u64,
    /// The number of watches that are set.
    pub watches: u64,
    /// The approximate memory of the watches, in bytes.
    pub watch_bytes: u64,
    /// The memory reserved for large requests that are arriving, in bytes.
    pub upload_bytes: u64,
    /// The number of connections closed because all connections together held too much memory.
    pub closed_for_memory: u64,
    /// The number of pending requests, which wait for the core or behind a request that does.
    pub outstanding: u64,
    /// The size of the pending requests in bytes.
    pub outstanding_bytes: u64,
    /// The memory retained by unsent output at the last check, in bytes.
    pub unsent_bytes: u64,
    /// The number of times that received input had to wait because a limit was reached.
    pub throttled: u64,
    /// The number of reads rejected because the response would have been too large.
    pub responses_refused: u64,
    /// The number of `auth` requests rejected because the connection had too many identities.
    pub identities_refused: u64,
    /// The number of failed authentications, and of connections that `enforce.auth` refused.
    pub auth_failed: u64,
}

impl Add for Counters {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            received: self.received + other.received,
            sent: self.sent + other.sent,
            connections: self.connections + other.connections,
            handshakes: self.handshakes + other.handshakes,
            resumes: self.resumes + other.resumes,
            held: self.held + other.held,
            resumed: self.resumed + other.resumed,
            closed_in_hold: self.closed_in_hold + other.closed_in_hold,
            closed_without_lease: self.closed_without_lease + other.closed_without_lease,
            watches: self.watches + other.watches,
            watch_bytes: self.watch_bytes + other.watch_bytes,
            upload_bytes: self.upload_bytes + other.upload_bytes,
            closed_for_memory: self.closed_for_memory + other.closed_for_memory,
            outstanding: self.outstanding + other.outstanding,
            outstanding_bytes: self.outstanding_bytes + other.outstanding_bytes,
            unsent_bytes: self.unsent_bytes + other.unsent_bytes,
            throttled: self.throttled + other.throttled,
            responses_refused: self.responses_refused + other.responses_refused,
            identities_refused: self.identities_refused + other.identities_refused,
            auth_failed: self.auth_failed + other.auth_failed,
        }
    }
}

/// The memory that one connection holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionMemory {
    /// The memory of its watches.
    pub watch_bytes: usize,
    /// The memory that its unsent responses and events retain.
    pub output_bytes: usize,
    /// The size of its input that is not processed yet.
    pub input_bytes: usize,
}

impl ConnectionMemory {
    pub(super) fn total(&self) -> usize {
        self.watch_bytes + self.output_bytes + self.input_bytes
    }
}

/// A connection that was closed because it held the most memory when the budget was exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClosedForMemory {
    /// The client's address.
    pub address: IpAddr,
    /// The session, or 0 before the handshake.
    pub session: SessionId,
    /// The memory that the connection used.
    pub memory: ConnectionMemory,
    /// The memory that all connections were allowed to hold.
    pub budget_bytes: usize,
}

/// The traffic of one connection since it opened or was reset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnectionTraffic {
    /// The number of frames received.
    pub received: u64,
    /// The number of frames sent.
    pub sent: u64,
    /// The operation that was answered last.
    pub last_op: Option<OpCode>,
    /// The last xid that was answered, ignoring the negative ones that the protocol reserves.
    pub last_xid: Option<i32>,
    /// The time of the last response.
    pub last_response: Micros,
    /// The times from the arrival of a request to its response, in microseconds. A read that is
    /// answered on arrival counts as 0.
    pub latency_us: Tally,
}

impl ConnectionTraffic {
    /// Records the response to a request that arrived at `arrived`.
    #[inline]
    pub(super) fn record(&mut self, op: Option<OpCode>, xid: i32, arrived: Micros, now: Micros) {
        (self.last_op, self.last_response) = (op, now);
        if xid >= 0 {
            self.last_xid = Some(xid);
        }
        self.latency_us.add(now.0.saturating_sub(arrived.0));
    }
}

/// The statistics of one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionCounters {
    /// The id of the connection.
    pub connection: ConnectionId,
    /// The session, once it is established.
    pub session: Option<SessionId>,
    /// The number of pending requests, which wait for the core or behind a request that does.
    pub outstanding: u64,
    /// The highest zxid sent in a response.
    pub last_zxid: i64,
    /// The time at which the client was last active, or 0 before it has sent anything.
    pub last_active: Micros,
    /// The frames and latencies of the connection.
    pub traffic: ConnectionTraffic,
}

/// A position in the watches of a shard. The default is the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchCursor {
    pub(super) connection: ConnectionId,
    /// The first position in [`tree::WatchTable::watches_from`] that is not listed yet.
    pub(super) position: u64,
}

/// Watched paths with their sessions, and the start of the next page unless this is the last.
pub type WatchPage = (Vec<(SessionId, Box<str>)>, Option<WatchCursor>);
