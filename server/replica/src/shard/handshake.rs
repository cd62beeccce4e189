//! The connect handshake, and `auth` and `sasl` requests.

use std::collections::BTreeMap;

use bytes::Bytes;
use jute::request::{AuthPacket, ConnectRequest, SaslToken};
use jute::response::{ConnectResponse, ReplyHeader};
use jute::{Decode, Encode, ErrorCode, OpCode, Reader, Trailing};
use tree::DataTree;
use tree::acl::Superuser;

use super::Shard;
use super::connection::{ConnectFormat, Connection, ConnectionState};
use super::io::{ProtocolError, REQUEST_HEADER_BYTES};
use super::state::ShardState;
use crate::io::Input;
use crate::request::{Connect, ConnectionId, SessionId};

impl ShardState {
    /// Handles the connect request.
    pub(super) fn handshake(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        frame: &Bytes,
    ) -> Result<(), ProtocolError> {
        let request = ConnectRequest::decode(&mut Reader::new(frame))?;
        self.counters.handshakes += 1;
        self.counters.resumes += u64::from(request.session_id != 0);
        connection.last_active = self.now;
        let needs_leader = request.read_only != Trailing(Some(true));
        if !self.serving || (self.is_read_only && needs_leader) {
            // This is not a client error, and the client tries the next server. Logging each client
            // would flood the log.
            self.close(connection);
            return Ok(());
        }
        if request.last_zxid_seen > tree.last_zxid() {
            let (seen, here) = (request.last_zxid_seen, tree.last_zxid());
            return Err(ProtocolError(format!(
                "client has seen zxid {seen:#x}, but this server is only at {here:#x}; the client \
                 must try another server"
            )));
        }
        let session = SessionId(request.session_id);
        let connect_format = match request.read_only {
            Trailing(Some(_)) => ConnectFormat::WithReadOnly,
            Trailing(None) => ConnectFormat::WithoutReadOnly,
        };
        connection.state = ConnectionState::Handshaking(session, connect_format);
        let connect = Connect {
            timeout_ms: request.timeout_ms,
            session,
            password: Bytes::copy_from_slice(request.password.unwrap_or_default()),
        };
        self.for_core.push(Input::Connect { client: self.client(connection), connect });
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
            protocol_version: 0,
            timeout_ms,
            session_id: session.0,
            password: Some(password),
            read_only: Trailing(match connection.state {
                ConnectionState::Handshaking(_, ConnectFormat::WithReadOnly) => {
                    Some(self.is_read_only)
                }
                _ => None,
            }),
        };
        connection.output.frame(|body| response.encode(body.out));
        self.count_sent(connection, 1);
        self.wake(connection);
    }

    /// Handles an `auth` request. As in Apache ZooKeeper, it overtakes queued requests and affects
    /// the permissions of later ones. The response echoes the request's xid, because some clients
    /// send an ordinary xid.
    pub(super) fn authenticate(
        &mut self,
        connection: &mut Connection,
        xid: i32,
        frame: &Bytes,
    ) -> Result<(), ProtocolError> {
        connection.overtake(frame);
        let packet = AuthPacket::decode(&mut Reader::new(&frame[REQUEST_HEADER_BYTES..]))?;
        let err = match (packet.scheme.as_str(), packet.auth) {
            (Some("digest"), Some(credentials)) => {
                let super_digest = self.superuser.as_ref().and_then(Superuser::digest);
                let ids = tree::acl::authenticate_digest(credentials, super_digest);
                if connection.add_identities(ids) {
                    0
                } else {
                    self.counters.identities_refused += 1;
                    ErrorCode::AuthFailed.code()
                }
            }
            // The `ip` identity already comes from the socket, so this request has no effect.
            (Some("ip"), _) => 0,
            _ => ErrorCode::AuthFailed.code(),
        };
        connection.output.frame(|body| ReplyHeader { xid, zxid: 0, err }.encode(body.out));
        self.count_sent(connection, 1);
        if err != 0 {
            self.close(connection);
        }
        Ok(())
    }

    /// Handles a `sasl` request like Apache ZooKeeper without SASL configured: it sends an empty
    /// response, and the client continues without SASL. The request overtakes queued requests.
    pub(super) fn decline_sasl(
        &mut self,
        connection: &mut Connection,
        xid: i32,
        frame: &Bytes,
    ) -> Result<(), ProtocolError> {
        connection.overtake(frame);
        let request = SaslToken::decode(&mut Reader::new(&frame[REQUEST_HEADER_BYTES..]))?;
        if request.token.is_none() {
            return Err(ProtocolError("SaslToken.token: expected a value, found null".to_owned()));
        }
        connection.output.frame(|body| {
            ReplyHeader { xid, zxid: 0, err: 0 }.encode(body.out);
            SaslToken { token: None }.encode(body.out);
        });
        self.count_sent(connection, 1);
        Ok(())
    }
}

impl Shard {
    /// Completes the handshake after the core has established the session.
    pub(super) fn on_established(
        &mut self,
        id: ConnectionId,
        session: SessionId,
        timeout_ms: i32,
        password: &[u8],
    ) {
        let Some(connection) = handshaking(&mut self.connections, id) else {
            return;
        };
        self.state.write_connect_response(connection, session, timeout_ms, password);
        let (arrived, now) = (connection.last_active, self.state.now);
        // Creating a session is a write, and resuming one is not.
        if matches!(connection.state, ConnectionState::Handshaking(SessionId(0), _)) {
            self.state.write_latencies_us.push(now.0.saturating_sub(arrived.0));
        }
        connection.state = ConnectionState::Ready;
        connection.traffic.record(Some(OpCode::CreateSession), 0, arrived, now);
        connection.session = Some(session);
        connection.timeout_ms = Some(timeout_ms);
        self.state.close_if_drained(connection);
        // The client reconnected before its old connection was detected as closed.
        if let Some(old) = self.sessions.insert(session, id)
            && old != id
        {
            self.close(old);
        }
    }

    /// Closes a connection whose handshake the core refused.
    ///
    /// An attempt to resume a session gets an all-zero response first, which means that the session
    /// has expired. An attempt to create a session gets no response, so that the client retries:
    /// zeros would make it give up permanently.
    pub(super) fn on_refused(&mut self, id: ConnectionId) {
        let Some(connection) = handshaking(&mut self.connections, id) else {
            return;
        };
        if !matches!(connection.state, ConnectionState::Handshaking(SessionId(0), _)) {
            self.state.write_connect_response(connection, SessionId(0), 0, &[0; 16]);
        }
        self.state.close(connection);
    }
}

/// Returns the connection if it is still waiting for the result of its handshake.
fn handshaking(
    connections: &mut BTreeMap<ConnectionId, Connection>,
    id: ConnectionId,
) -> Option<&mut Connection> {
    connections
        .get_mut(&id)
        .filter(|connection| matches!(connection.state, ConnectionState::Handshaking(..)))
}
