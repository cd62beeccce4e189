//! The connect handshake.

use std::collections::BTreeMap;

use bytes::Bytes;
use jute::keeper::XID_64_VERSION;
use jute::moves::{EXECUTED_SESSION_ID, OUTDATED_TIMEOUT_MS, Trailer};
use jute::request::ConnectRequest;
use jute::response::ConnectResponse;
use jute::{Decode, DecodeError, Encode, OpCode, Reader, Trailing};
use tree::DataTree;
use zab::Zxid;

use crate::io::Input;
use crate::request::{Connect, ConnectionId, SessionId};
use crate::shard::Shard;
use crate::shard::connection::{ConnectFormat, ConnectKind, Connection, ConnectionState};
use crate::shard::io::ProtocolError;
use crate::shard::state::ShardState;

/// A connect request waits if its client has seen at most this many more transactions. It is the
/// size of a leader's proposal window.
const AHEAD_TRANSACTIONS_MAX: i64 = 10_000;

/// How long it waits at least. A commit is late by at most one round trip between the servers.
const AHEAD_WAIT_US: u64 = 200_000;

/// Decodes a connect request. That of a proxy has the client's true zxid in its trailer.
fn decode_connect(frame: &[u8]) -> Result<(ConnectRequest<'_>, Option<Trailer>), DecodeError> {
    let reader = &mut Reader::new(frame);
    let mut request = ConnectRequest::decode(reader)?;
    let trailer = Trailer::parse(reader.rest());
    request.last_zxid_seen = trailer.map_or(request.last_zxid_seen, |it| it.last_zxid_seen);
    Ok((request, trailer))
}

impl ShardState {
    /// Whether a connect request should wait for a transaction that its client has seen. Its
    /// previous server may have committed that before this one, even if this one leads.
    pub(in crate::shard) fn awaits_transaction(
        &mut self,
        tree: &DataTree,
        id: ConnectionId,
        frame: &[u8],
    ) -> bool {
        let Ok((request, _)) = decode_connect(frame) else { return false };
        // The tree reaches a new epoch only with its first transaction.
        let epoch_start = Zxid(request.last_zxid_seen).epoch().start();
        let ahead = request.last_zxid_seen.saturating_sub(tree.last_zxid().max(epoch_start.0));
        // The renewals of the lease wake the connection, even if nothing is committed.
        let has_leader = self.core.is_serving()
            && !self.core.is_holding()
            && !self.core.is_read_only()
            && self.lease.current.is_some();
        if !has_leader || !(1..=AHEAD_TRANSACTIONS_MAX).contains(&ahead) {
            return false;
        }
        let since = self.ahead_since.entry(id).or_insert(self.now);
        self.now.0.saturating_sub(since.0) < AHEAD_WAIT_US
    }

    /// Handles the connect request.
    pub(in crate::shard) fn handshake(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        frame: &Bytes,
    ) -> Result<(), ProtocolError> {
        let (request, trailer) = decode_connect(frame)?;
        self.counters.handshakes += 1;
        self.counters.resumes += u64::from(request.session_id != 0);
        connection.last_active = self.now;
        let session = SessionId(request.session_id);
        let kind = if session == SessionId(0) { ConnectKind::Create } else { ConnectKind::Resume };
        let needs_leader = request.read_only != Trailing(Some(true));
        let core = &self.core;
        if !core.is_serving() || core.is_holding() || (core.is_read_only() && needs_leader) {
            // This is not a client error, and the client tries the next server. Logging each client
            // would flood the log.
            self.close(connection);
            return Ok(());
        }
        if request.last_zxid_seen > tree.last_zxid() {
            self.sample_handshake(connection, kind, true);
            let (seen, here) = (request.last_zxid_seen, tree.last_zxid());
            return Err(ProtocolError(format!(
                "client has seen zxid {seen:#x}, but this server is only at {here:#x}; the client \
                 must try another server"
            )));
        }
        // A granted move would end the session's previous connection, and then fail.
        if let Some(Trailer { condition, has_watches: true, .. }) = trailer
            && condition.is_strict
            && self.proxies.recent.after(condition.after).is_none()
        {
            self.close(connection);
            return Ok(());
        }
        let connect_format = match request.read_only {
            Trailing(Some(_)) => ConnectFormat::WithReadOnly,
            Trailing(None) => ConnectFormat::WithoutReadOnly,
        };
        connection.state = ConnectionState::Handshaking(kind, connect_format);
        let connect = Connect {
            timeout_ms: request.timeout_ms,
            session,
            password: Bytes::copy_from_slice(request.password.unwrap_or_default()),
            has_seen_zxid: request.last_zxid_seen > 0,
            condition: trailer.map(|it| it.condition),
        };
        self.outbox.send(Input::Connect { client: self.client(connection), connect });
        Ok(())
    }

    fn write_connect_response(
        &mut self,
        connection: &mut Connection,
        session: SessionId,
        timeout_ms: i32,
        password: &[u8],
    ) {
        let response = ConnectResponse {
            protocol_version: if connection.has_long_xids { XID_64_VERSION } else { 0 },
            timeout_ms,
            session_id: session.0,
            password: Some(password),
            read_only: Trailing(match connection.state {
                ConnectionState::Handshaking(_, ConnectFormat::WithReadOnly) => {
                    Some(self.core.is_read_only())
                }
                _ => None,
            }),
        };
        connection.output.frame(|body| response.encode(body.out));
        self.count_sent(connection, 1);
        self.wake(connection);
    }
}

impl Shard {
    /// Completes the handshake after the core has established the session.
    pub(in crate::shard) fn on_established(
        &mut self,
        id: ConnectionId,
        session: SessionId,
        timeout_ms: i32,
        password: &[u8],
    ) {
        let Some((connection, kind)) = handshaking(&mut self.connections, id) else {
            return;
        };
        debug_assert!(connection.session.is_none(), "a connection has one session");
        debug_assert!(connection.pending.is_empty(), "no request precedes the handshake");
        self.state.write_connect_response(connection, session, timeout_ms, password);
        let (arrived, now) = (connection.last_active, self.state.now);
        // Creating a session is a write, and resuming one is not.
        if kind == ConnectKind::Create {
            let waited_us = now.0.saturating_sub(arrived.0);
            self.state.latency.add_write(waited_us);
            self.state.latency.record(Some(OpCode::CreateSession), waited_us);
        }
        connection.state = ConnectionState::Ready;
        connection.traffic.record(Some(OpCode::CreateSession), 0, arrived, now);
        connection.session = Some(session);
        self.state.sample_handshake(connection, kind, false);
        // The client's own timeout starts now, however long the handshake took.
        connection.last_active = now;
        if connection.is_admitted {
            self.state.outbox.touch(connection);
        } else {
            self.state.outbox.touch_with_login_state(connection);
        }
        connection.timeout_ms = timeout_ms.try_into().ok();
        self.state.close_if_drained(connection);
        // The client reconnected before its old connection was detected as closed.
        if let Some(old) = self.sessions.insert(session, id)
            && old != id
        {
            self.close(old);
        }
    }

    /// Refuses a proxy's move whose condition does not hold.
    pub(in crate::shard) fn on_outdated(&mut self, id: ConnectionId, is_executed: bool) {
        let session = SessionId(if is_executed { EXECUTED_SESSION_ID } else { 0 });
        self.on_refused(id, session, OUTDATED_TIMEOUT_MS);
    }

    /// Closes a connection whose handshake the core refused.
    ///
    /// An attempt to resume a session gets an all-zero response first, which means that the session
    /// has expired. An attempt to create a session gets no response, so that the client retries:
    /// zeros would make it give up permanently. Only a proxy gets other values than zeros.
    pub(in crate::shard) fn on_refused(
        &mut self,
        id: ConnectionId,
        session: SessionId,
        timeout_ms: i32,
    ) {
        let Some((connection, kind)) = handshaking(&mut self.connections, id) else {
            return;
        };
        self.state.sample_handshake(connection, kind, true);
        if kind == ConnectKind::Resume {
            self.state.write_connect_response(connection, session, timeout_ms, &[0; 16]);
        }
        self.state.close(connection);
    }
}

/// Returns the connection if it is still waiting for the result of its handshake.
fn handshaking(
    connections: &mut BTreeMap<ConnectionId, Box<Connection>>,
    id: ConnectionId,
) -> Option<(&mut Connection, ConnectKind)> {
    let connection = connections.get_mut(&id)?.as_mut();
    let ConnectionState::Handshaking(kind, _) = connection.state else { return None };
    Some((connection, kind))
}
