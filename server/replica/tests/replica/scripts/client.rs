//! A scripted client: its session, connection and outstanding requests.

use std::collections::VecDeque;

use bytes::BytesMut;
use jute::password::session_password as derived_password;
use jute::request::ConnectRequest;
use jute::response::ConnectResponse;
use jute::{Decode, Encode, OpCode, Reader, Trailing};
use replica::ConnectionId;
use zab::ServerId;

use super::wire;

/// The server's end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) server: ServerId,
    pub(crate) shard: usize,
    pub(crate) connection: ConnectionId,
}

/// What a client needs to resume its session.
#[derive(Clone, Debug)]
struct Session {
    id: i64,
    password: Vec<u8>,
}

/// The password that a client sends to resume a session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Password {
    #[default]
    Own,
    Bad,
    Derived,
}

/// A scripted client.
#[derive(Clone, Debug, Default)]
pub(crate) struct Client {
    pub(crate) endpoint: Option<Endpoint>,
    session: Option<Session>,
    /// The highest zxid that the client has received.
    seen: i64,
    last_xid: i32,
    password: Password,
    pub(crate) allows_read_only: bool,
    outstanding: VecDeque<(i32, OpCode)>,
    is_connected: bool,
    /// The requests that are encoded but not sent yet.
    pub(crate) unsent: BytesMut,
    /// The received bytes that do not form a complete frame yet.
    input: BytesMut,
}

impl Client {
    /// Starts a new connection, which resumes the client's session or creates one. A bad password
    /// simulates an attacker that knows the session id.
    pub(crate) fn connect(&mut self, endpoint: Endpoint, timeout_ms: i32, password: Password) {
        let bad = [7; 16];
        let derived = derived_password(self.session.as_ref().map_or(0, |it| it.id));
        self.endpoint = Some(endpoint);
        self.password = password;
        self.is_connected = false;
        self.outstanding.clear();
        self.input.clear();
        self.unsent.clear();
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.seen,
            timeout_ms,
            session_id: self.session.as_ref().map_or(0, |it| it.id),
            password: match password {
                Password::Own => self.session.as_ref().map(|it| it.password.as_slice()),
                Password::Bad => Some(&bad),
                Password::Derived => Some(&derived),
            },
            read_only: Trailing(Some(self.allows_read_only)),
        };
        jute::frame::write(&mut self.unsent, |out| request.encode(out));
    }

    /// Forgets the session, so that the next connection creates a new one.
    pub(crate) fn forget_session(&mut self) {
        self.session = None;
    }

    /// Takes over the session of `other`, which represents an older connection of the same client.
    pub(crate) fn adopt(&mut self, other: &Self) {
        (self.session, self.seen) = (other.session.clone(), other.seen);
    }

    /// Restarts the xids from 1, as some clients do on each connection.
    pub(crate) fn reset_xid(&mut self) {
        self.last_xid = 0;
    }

    /// Adds a request to the next batch that is sent.
    pub(crate) fn request(&mut self, words: &[&str], watch: wire::Watch) -> Result<(), String> {
        if words[0] == "set-watches" {
            wire::set_watches(self.seen, &words[1..], &mut self.unsent);
            return Ok(());
        }
        let xid = if words[0] == "ping" {
            jute::request::xid::PING
        } else {
            self.last_xid += 1;
            self.last_xid
        };
        let op = wire::request(xid, words, watch, &mut self.unsent)?;
        if op != OpCode::Ping {
            self.outstanding.push_back((xid, op));
        }
        Ok(())
    }

    /// Decodes bytes from the server. Returns one transcript line per frame.
    pub(crate) fn receive(&mut self, bytes: &[u8]) -> Vec<String> {
        self.input.extend_from_slice(bytes);
        let mut lines = Vec::new();
        while let Some(frame) = jute::frame::take(&mut self.input, 1 << 20).unwrap() {
            lines.push(if self.is_connected {
                self.on_response(&frame)
            } else {
                self.on_connect_response(&frame)
            });
        }
        lines
    }

    fn on_connect_response(&mut self, frame: &[u8]) -> String {
        self.is_connected = true;
        let response = ConnectResponse::decode(&mut Reader::new(frame)).unwrap();
        if response.timeout_ms == 0 {
            if self.password == Password::Own {
                self.session = None;
            }
            return "session expired".to_owned();
        }
        let password = response.password.unwrap_or_default().to_vec();
        let is_derived = password == derived_password(response.session_id);
        let secret = if is_derived { "" } else { ", secret password" };
        let is_known = self.session.as_ref().is_some_and(|it| it.id == response.session_id);
        self.session = Some(Session { id: response.session_id, password });
        let (id, timeout_ms) = (wire::session(response.session_id), response.timeout_ms);
        let again = if is_known { " again" } else { "" };
        let mode = if response.read_only.0 == Some(true) { ", read-only" } else { "" };
        format!("session {id}{again}, timeout {timeout_ms} ms{mode}{secret}")
    }

    fn on_response(&mut self, frame: &[u8]) -> String {
        let asked = &mut self.outstanding;
        // Responses must arrive in request order, whatever happens to the servers.
        let (header, text) = wire::describe_response(frame, |xid| {
            let (asked, op) = asked.pop_front()?;
            assert_eq!(asked, xid, "response out of order");
            Some(op)
        });
        // The response to `auth` has zxid 0, as in Apache ZooKeeper.
        assert!(header.zxid <= 0 || header.zxid >= self.seen, "a client saw its zxid decrease");
        self.seen = self.seen.max(header.zxid);
        format!("{} {text}", wire::zxid(header.zxid))
    }
}
