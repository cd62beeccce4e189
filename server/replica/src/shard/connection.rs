//! The state of one client connection: its lifecycle, identities, pending requests and output.
//!
//! The submodules have its pending requests, and its position in a `setWatches` request.

pub(super) mod set_watches;

pub(super) mod pending;

use std::net::IpAddr;
use std::num::NonZeroI32;
use std::sync::Arc;

use jute::moves::GoAway;
use jute::{OpCode, OwnedId};
use tree::WatcherId;

use self::pending::{Pending, PendingQueue, Responder};
use self::set_watches::SetWatchesCursor;
use super::io::{ConnectionStatus, Micros};
use super::limits::permits::Permits;
use super::limits::window::Window;
use super::limits::{IDENTITY_BYTES_MAX, Limits, Load};
use super::stats::ConnectionTraffic;
use crate::buffers::output_buffer::OutputBuffer;
use crate::reads::KeeperUse;
use crate::request::{AuthIds, ConnectionId, SessionId};

/// The lifecycle of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectionState {
    /// The connect request has not arrived yet.
    New,
    /// The core is creating or validating the session. No input is read meanwhile.
    Handshaking(ConnectKind, ConnectFormat),
    /// The connection has a session.
    Ready,
    /// The connection closes once its output is written. No more input is read.
    Closing,
}

/// What a connect request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectKind {
    /// A new session.
    Create,
    /// An existing session.
    Resume,
}

/// The format of the connect response. Older clients do not know its final read-only byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectFormat {
    /// The response ends with the read-only byte.
    WithReadOnly,
    /// The response omits the read-only byte.
    WithoutReadOnly,
}

/// Converts the size of a buffer to the type that [`Connection`] stores. A frame is below 2 GiB.
pub(super) fn buffer_bytes(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

/// Returns the id of a connection in the watch table.
pub(super) fn watcher(id: ConnectionId) -> WatcherId {
    WatcherId(id.0)
}

/// A client connection. Its size is the largest part of the memory of an idle session.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(super) id: ConnectionId,
    pub(super) address: IpAddr,
    pub(super) state: ConnectionState,
    /// The session, once it is established.
    pub(super) session: Option<SessionId>,
    pub(super) auth: AuthIds,
    /// With `skipACL`, the identities that reads use in place of `auth`. They are never forwarded,
    /// because the leader checks writes according to its own setting.
    pub(super) skip_acl_ids: Option<AuthIds>,
    /// The encoded size of `auth`, which is sent with each write.
    pub(super) auth_bytes: u16,
    /// Whether `auth` satisfies `enforce.auth`. Until it does, the client may only authenticate.
    pub(super) is_admitted: bool,
    /// Whether a notice has named this connection, with its current `auth`, as a writer.
    pub(super) is_known_writer: bool,
    pub(super) keeper: KeeperUse,
    /// Whether the client uses 64-bit xids, which the shard translates.
    pub(super) has_long_xids: bool,
    /// The SASL exchange in progress.
    pub(super) sasl: Option<Box<sasl::Exchange>>,
    pub(super) pending: PendingQueue,
    pub(super) window: Option<Box<Window>>,
    pub(super) permits: Permits,
    /// The size of the input that the last `receive` call left unprocessed.
    pub(super) input_bytes: u32,
    /// The size of the buffers that the caller keeps for the connection's TLS records.
    pub(super) transport_bytes: u32,
    /// The progress of the first pending request, if it is a large `setWatches`.
    pub(super) set_watches: Option<Box<SetWatchesCursor>>,
    pub(super) output: OutputBuffer,
    /// The size of the unwritten output up to the end of its last response.
    pub(super) response_bytes: u32,
    /// Whether the client has shut down its side, or has ever [timed out](Self::has_timed_out). It
    /// may then have moved its session to another server.
    pub(super) may_be_left: bool,
    /// Whether the client has sent a ping, and the latest one after about a third of its session
    /// timeout at most, as the usual clients do.
    pub(super) pings_in_time: bool,
    /// The number of consecutive timer calls that saw the client waiting, since the last frame was
    /// sent to it.
    pub(super) waiting_calls: u16,
    /// Whether a heartbeat was sent during the current wait.
    pub(super) gets_heartbeats: bool,
    /// The session timeout in milliseconds, once the session is established.
    pub(super) timeout_ms: Option<NonZeroI32>,
    /// Whether the connection was active since the last report to the core.
    pub(super) touched: bool,
    /// Whether the connection is in the shard's list of woken connections.
    pub(super) woken: bool,
    pub(super) traffic: ConnectionTraffic,
    /// The time at which the client was last active.
    pub(super) last_active: Micros,
    /// The highest zxid sent in a response. It must never decrease, because a client remembers the
    /// last zxid that it received and reconnects only to a server that has reached it.
    pub(super) last_sent_zxid: i64,
}

impl Connection {
    /// Creates a connection. `address` becomes its first identity, with the scheme `ip`. It is
    /// shared with `other` if that connection has no further identity and the same address.
    pub(super) fn new(id: ConnectionId, address: IpAddr, other: Option<&Self>) -> Self {
        let own = [tree::acl::address_id(address)];
        let shared = other.map(|other| &other.auth).filter(|auth| auth[..] == own);
        let auth = shared.cloned().unwrap_or_else(|| Arc::from(own));
        Self {
            id,
            address,
            state: ConnectionState::New,
            session: None,
            auth_bytes: encoded_size(&auth),
            auth,
            skip_acl_ids: None,
            is_admitted: false,
            is_known_writer: false,
            keeper: KeeperUse::None,
            has_long_xids: false,
            sasl: None,
            pending: PendingQueue::default(),
            window: None,
            permits: Permits::default(),
            input_bytes: 0,
            transport_bytes: 0,
            set_watches: None,
            output: OutputBuffer::default(),
            response_bytes: 0,
            may_be_left: false,
            pings_in_time: false,
            waiting_calls: 0,
            gets_heartbeats: false,
            timeout_ms: None,
            touched: false,
            woken: false,
            traffic: ConnectionTraffic::default(),
            last_active: Micros::default(),
            last_sent_zxid: 0,
        }
    }

    /// Returns the session timeout in milliseconds, or 0 without a session.
    pub(super) fn session_timeout_ms(&self) -> u64 {
        self.timeout_ms.map_or(0, |it| it.get().unsigned_abs().into())
    }

    /// Whether the time from `since` to `now` exceeds `parts` / `whole` of the session timeout.
    pub(super) fn exceeds(&self, since: Micros, now: Micros, parts: u64, whole: u64) -> bool {
        let elapsed_us = now.0.saturating_sub(since.0);
        self.timeout_ms.is_some() && whole * elapsed_us > parts * 1000 * self.session_timeout_ms()
    }

    /// Whether the connection has been idle for two thirds of its session timeout, after which
    /// clients give it up.
    pub(super) fn has_timed_out(&self, now: Micros) -> bool {
        self.exceeds(self.last_active, now, 2, 3)
    }

    /// Whether the client is ClickHouse, and expects Keeper's form of a `multiRead`.
    pub(super) fn is_clickhouse(&self) -> bool {
        self.keeper == KeeperUse::Served
    }

    /// Returns what a proxy tells the next server, after the events up to `zxid`.
    pub(super) fn go_away(&self, zxid: i64) -> GoAway {
        GoAway {
            zxid,
            asked_for_keeper: self.keeper != KeeperUse::None,
            uses_keeper: self.is_clickhouse(),
        }
    }

    /// Whether the client has closed its session.
    pub(super) fn has_closed_session(&self) -> bool {
        self.traffic.last_op == Some(OpCode::CloseSession)
    }

    /// Returns the identities that reads are checked with.
    pub(super) fn read_ids(&self) -> &AuthIds {
        self.skip_acl_ids.as_ref().unwrap_or(&self.auth)
    }

    /// Returns the session and the [`read_ids`](Self::read_ids).
    pub(super) fn session_and_ids(&self) -> (SessionId, &AuthIds) {
        (self.session.unwrap_or_default(), self.read_ids())
    }

    /// Whether the next frame may be consumed, given the pending requests of the whole server.
    /// If not, the connection's next response makes the driver try again.
    pub(super) fn may_receive(&self, limits: &Limits, server_load: Load) -> bool {
        match self.state {
            ConnectionState::New | ConnectionState::Ready => {
                let may_wait = self.pending.is_empty()
                    || self.pending.load().is_below(self.pending_max(limits, server_load))
                        && server_load.is_below(limits.pending_per_server)
                        && !self.pending.is_blocked();
                may_wait && self.output.len() < limits.output_bytes_max && !self.permits.is_queued
            }
            ConnectionState::Handshaking(..) | ConnectionState::Closing => false,
        }
    }

    /// Returns the limit on the pending requests. The window applies only while half of the
    /// server's bytes are free, which leaves those to the other connections.
    fn pending_max(&self, limits: &Limits, server_load: Load) -> Load {
        let fixed = limits.pending_per_connection;
        match &self.window {
            Some(window) if server_load.bytes < limits.pending_per_server.bytes / 2 => {
                Load { bytes: fixed.bytes.max(window.bytes_max), ..fixed }
            }
            _ => fixed,
        }
    }

    /// Whether the server is not reading the connection for a reason that the client cannot change.
    pub(super) fn is_throttled(&self, limits: &Limits, server_load: Load) -> bool {
        let has_capacity = self.output.len() < limits.output_bytes_max;
        self.state == ConnectionState::Ready
            && has_capacity
            && !self.may_receive(limits, server_load)
    }

    /// Returns the connection's status, given the pending requests of the whole server.
    pub(super) fn status(
        &self,
        limits: &Limits,
        server_load: Load,
        is_proxy: bool,
    ) -> ConnectionStatus {
        ConnectionStatus {
            is_closing: self.state == ConnectionState::Closing,
            has_output: self.output.is_ready(),
            has_response: self.response_bytes > 0,
            has_runnable_reads: self.has_runnable_reads(),
            may_receive: self.may_receive(limits, server_load),
            gets_heartbeats: self.gets_heartbeats,
            is_proxy,
            timeout_ms: self.timeout_ms.map(NonZeroI32::get),
        }
    }

    /// Whether the first pending request is a read that does not depend on the core.
    pub(super) fn has_runnable_reads(&self) -> bool {
        matches!(self.pending.first(), Some(Pending::Read { responder: Responder::Shard, .. }))
    }

    /// Adds authenticated identities. Returns false and adds none if they would exceed
    /// [`IDENTITY_BYTES_MAX`].
    pub(super) fn add_identities(&mut self, ids: Vec<OwnedId>) -> bool {
        let mut all = self.auth.to_vec();
        all.extend(ids.into_iter().filter(|id| !self.auth.contains(id)));
        let bytes = encoded_size(&all);
        let fits = usize::from(bytes) <= IDENTITY_BYTES_MAX;
        if fits {
            (self.auth, self.auth_bytes, self.is_known_writer) = (all.into(), bytes, false);
        }
        fits
    }
}

/// Returns the encoded size of `ids` in bytes, or `u16::MAX` if it is larger.
fn encoded_size(ids: &[OwnedId]) -> u16 {
    let bytes: usize = ids.iter().map(|id| 8 + id.scheme.len() + id.id.len()).sum();
    u16::try_from(bytes).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The allocator rounds any larger size up to 384 bytes or more.
    #[test]
    fn connection_is_small() {
        assert!(size_of::<Connection>() <= 312, "{} bytes", size_of::<Connection>());
    }

    #[test]
    fn identities_are_shared_only_while_they_are_equal() {
        let open = |last, other: Option<&Connection>| {
            Connection::new(ConnectionId(0), IpAddr::from([10, 0, 0, last]), other)
        };
        let mut first = open(1, None);
        let second = open(1, Some(&first));
        assert!(Arc::ptr_eq(&first.auth, &second.auth));
        assert_eq!(open(2, Some(&first)).auth[0].id, "10.0.0.2");
        assert!(first.add_identities(vec![OwnedId { scheme: "sasl".into(), id: "a".into() }]));
        assert_eq!((second.auth.len(), open(1, Some(&first)).auth.len()), (1, 1));
    }
}
