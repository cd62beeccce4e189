//! Drives the simulated clients and their end of each connection.

use bytes::{Buf, Bytes, BytesMut};
use jute::response::ConnectResponse;
use jute::{Decode, OpCode, Trailing, frame};
use replica::SessionId;

use super::servers::StopKind;
use super::{Event, Phase, World};
use crate::check::{ResponseEffect, name};
use crate::client::{ClientEvent, ClientRequest, State, USERS};
use crate::feature::Feature;
use crate::host::HostEvent;
use crate::injected_bugs::InjectedBug;
use crate::profile::{MS, SECOND};
use crate::trace::Time;

/// The largest frame that a client accepts.
const FRAME_BYTES_MAX: usize = 4 << 20;

/// The number of responses after which clients slow down. Otherwise a few very fast runs would take
/// most of the total time, and a longer run finds less than another seed.
const FAST_RESPONSES_MAX: u64 = 2_000;
/// The range of a client's pause between batches after it has slowed down.
const SLOW_THINK_US: (Time, Time) = (50 * MS, 500 * MS);

/// Traffic from servers to clients.
impl World {
    /// Closes the client connections of a process that has ended.
    pub(super) fn clients_of_stopped(&mut self, host: usize, end: StopKind) {
        for client in 0..self.clients.len() {
            if let Some(silent) = self.clients[client].proxy.as_ref().and_then(|it| it.silent)
                && silent.host == host
            {
                self.send_on_silent_link(client, silent.link, ClientEvent::Closed);
            }
            let it = &self.clients[client];
            if it.host == host && it.state != State::Disconnected {
                let attempt = it.link();
                let at = match end {
                    StopKind::Killed => self.after(self.profile.delay_us),
                    StopKind::PowerCut => self.after((MS, SECOND)),
                };
                let at = at.max(self.clients[client].from_server_at);
                self.clients[client].from_server_at = at;
                let event = ClientEvent::Closed;
                self.schedule(at, Event::Client { client, attempt, event });
            }
        }
    }

    pub(super) fn send_to_client(&mut self, client: usize, attempt: u32, event: ClientEvent) {
        if self.clients[client].link() != attempt {
            return self.send_on_silent_link(client, attempt, event);
        }
        let at = self.after(self.profile.delay_us);
        let it = &mut self.clients[client];
        it.from_server_at = it.from_server_at.max(at);
        let at = it.from_server_at;
        self.schedule(at, Event::Client { client, attempt, event });
    }
}

/// Client behaviour.
impl World {
    pub(super) fn client_event(&mut self, client: usize, attempt: u32, event: ClientEvent) {
        if self.clients[client].proxy.as_ref().is_some_and(|proxy| proxy.link == attempt) {
            return self.proxy_event(client, &event);
        }
        if self.clients[client].proxy.as_ref().is_some_and(|proxy| proxy.is_silent_link(attempt)) {
            return self.silent_link_event(client, &event);
        }
        if self.clients[client].attempt != attempt {
            return;
        }
        match event {
            ClientEvent::Wake => self.client_wakes(client),
            ClientEvent::Bytes(bytes) => self.client_receives(client, &bytes),
            ClientEvent::Closed => self.client_disconnects(client),
            ClientEvent::Watchdog => self.client_checks_timeout(client),
        }
    }

    fn client_wakes(&mut self, client: usize) {
        match self.clients[client].state {
            State::Disconnected => self.client_dials(client),
            State::Connecting => {}
            State::Ready => {
                let it = &mut self.clients[client];
                let is_quiet = self.phase == Phase::Quiet;
                // Like the Java client, keep looking for a server that has a leader.
                if it.is_read_only && it.random.one_in(4) {
                    return self.client_hangs_up(client);
                }
                if it.profile.moves > 0 && it.random.one_in(it.profile.moves) && !is_quiet {
                    return self.client_moves(client);
                }
                if it.sent.is_empty() && !is_quiet {
                    self.client_sends_batch(client);
                }
                self.client_thinks(client);
            }
        }
    }

    fn client_thinks(&mut self, client: usize) {
        let is_timed = self.clients[client].profile.pinned_to.is_some();
        let is_fast = is_timed || self.responses < FAST_RESPONSES_MAX;
        self.client_sleeps(client, if is_fast { self.profile.think_us } else { SLOW_THINK_US });
    }

    pub(super) fn client_sleeps(&mut self, client: usize, pause: (Time, Time)) {
        let at = self.after(pause);
        let attempt = self.clients[client].attempt;
        self.schedule(at, Event::Client { client, attempt, event: ClientEvent::Wake });
    }

    fn client_dials(&mut self, client: usize) {
        let hosts = self.client_hosts();
        let mut host = hosts.start + self.random.below(hosts.len() as u64) as usize;
        let timeout_ms = self.profile.session_timeout_ms;
        let it = &mut self.clients[client];
        let model = &self.check.model;
        // Only its own server can resume a local session.
        if it.session.is_some_and(|(id, _)| model.is_local(id)) && it.random.one_in(2) {
            host = it.host;
        }
        let host = it.profile.pinned_to.unwrap_or(host);
        it.begin_attempt(host, self.now);
        it.resumes_global_session = it.session.is_some_and(|(id, _)| !model.is_local(id));
        let attempt = it.attempt;
        let mut bytes = BytesMut::new();
        let seen =
            if self.injected_bug == Some(InjectedBug::LastZxidForgotten) { 0 } else { it.seen };
        let requested_ms =
            if self.injected_bug == Some(InjectedBug::TimeoutIgnored) { 1_500 } else { timeout_ms };
        let allows_read_only = it.profile.allows_read_only
            || self.injected_bug == Some(InjectedBug::ReadOnlyForEveryone);
        it.connect_frame(requested_ms, seen, allows_read_only, &mut bytes);
        let session = it.session.map_or(0, |(id, _)| id);
        if it.proxy.is_some() {
            self.proxy_accepts(client);
            self.proxy_receives(client, &bytes);
            return self.client_watchdog(client);
        }
        self.trace.line(self.now, || {
            format!("client {client} dials {} for session {session:#x}", name(host))
        });
        if self.hosts[host].process.is_none() {
            return self.send_to_client(client, attempt, ClientEvent::Closed);
        }
        self.send_to_server(client, HostEvent::Accept { client, attempt });
        self.send_to_server(client, HostEvent::Bytes { client, attempt, bytes: bytes.freeze() });
        self.client_watchdog(client);
    }

    /// Moves a live session to a new connection, on the same or another server. The old connection
    /// is closed immediately, later or never.
    fn client_moves(&mut self, client: usize) {
        let it = &self.clients[client];
        let (host, attempt) = (it.host, it.link());
        let incarnation = self.hosts[host].incarnation;
        let closed_at = match self.random.below(3) {
            0 => Some(self.after(self.profile.delay_us)),
            1 => Some(self.after((MS, 3 * SECOND))),
            _ => None,
        };
        if let Some(at) = closed_at {
            let event = HostEvent::Disconnected { client, attempt };
            self.schedule(at, Event::Host { host, incarnation, event });
        }
        self.trace.line(self.now, || format!("client {client} leaves {}", name(host)));
        self.client_dials(client);
        if self.random.one_in(4) {
            // Dial again without waiting for the handshake response.
            self.client_dials(client);
        }
    }

    pub(super) fn send_to_server(&mut self, client: usize, event: HostEvent) {
        let at = self.after(self.profile.delay_us);
        let it = &mut self.clients[client];
        it.to_server_at = it.to_server_at.max(at);
        let (at, host) = (it.to_server_at, it.host);
        self.schedule_host(at, host, event);
    }

    fn client_sends_batch(&mut self, client: usize) {
        let it = &mut self.clients[client];
        // The later phases wait for a write of every client.
        it.profile.mostly_syncs &= self.phase == Phase::Safety;
        let count = it.random.within((1, self.profile.pipeline_max));
        let mut bytes = BytesMut::new();
        if it.profile.user.is_some() && !it.profile.administers && it.random.one_in(60) {
            let user = it.random.below(USERS.len() as u64) as usize;
            it.authenticate(&USERS[user], &mut bytes);
        }
        for _ in 0..count {
            let request = self.draw_request(client);
            let it = &mut self.clients[client];
            // Requests after `closeSession` must have no effect. Sometimes send more anyway.
            let is_last = request.op == OpCode::CloseSession
                && (it.random.one_in(2) || !it.can(Feature::CloseInPipeline));
            self.client_queues_request(client, request, &mut bytes);
            if is_last {
                break;
            }
        }
        self.client_sends(client, bytes.freeze());
    }

    fn draw_request(&mut self, client: usize) -> ClientRequest {
        let it = &mut self.clients[client];
        if it.profile.administers {
            return self.draw_change(client);
        }
        // A leader that is cut off answers no `sync`, so a client that sends them at random is
        // nearly always waiting by the time that leader is replaced.
        if it.profile.mostly_syncs && client.is_multiple_of(2) && !it.is_read_only {
            let host = it.host;
            return ClientRequest::sync_or_read(self.check.is_deposed(host) || self.leader_lags());
        }
        it.draw(client)
    }

    /// Whether a follower has acknowledged a write that its leader has not committed yet.
    fn leader_lags(&self) -> bool {
        let leaders = (0..self.hosts.len()).filter(|host| self.check.leads(*host).is_some());
        let mut processes = leaders.filter_map(|host| self.hosts[host].process.as_ref());
        processes.any(|it| it.core.replica().status().last_delivered.0 < self.acknowledged)
    }

    /// Appends a request to `bytes`. A write is also recorded in the model, which checks its
    /// transaction later.
    pub(super) fn client_queues_request(
        &mut self,
        client: usize,
        request: ClientRequest,
        bytes: &mut BytesMut,
    ) {
        self.trace.line(self.now, || {
            format!(
                "client {client} sends {}: {:?}",
                request.op,
                request.body.slice(..request.body.len().min(80))
            )
        });
        let wire = self.alter_client_request(request.clone());
        let it = &mut self.clients[client];
        let session = it.session.map(|(id, _)| id).unwrap_or_default();
        if let Some((xid, write)) = it.encode_request(request, &wire, self.acknowledged, bytes) {
            self.check.model.on_request(session, xid, write);
        }
    }

    pub(super) fn client_sends(&mut self, client: usize, bytes: Bytes) {
        if self.clients[client].proxy.is_some() {
            return self.proxy_receives(client, &bytes);
        }
        let attempt = self.clients[client].attempt;
        self.send_to_server(client, HostEvent::Bytes { client, attempt, bytes });
    }

    fn client_watchdog(&mut self, client: usize) {
        let attempt = self.clients[client].attempt;
        let at = self.now + self.profile.session_timeout_ms.unsigned_abs() as u64 * MS / 4;
        self.schedule(at, Event::Client { client, attempt, event: ClientEvent::Watchdog });
    }

    /// Sends a ping, or disconnects if the server has been silent for too long.
    fn client_checks_timeout(&mut self, client: usize) {
        let it = &mut self.clients[client];
        if it.state == State::Disconnected {
            return;
        }
        if it.has_timed_out(self.now, self.profile.session_timeout_ms) {
            return self.client_hangs_up(client);
        }
        if it.state == State::Ready {
            let mut bytes = BytesMut::new();
            let ping = ClientRequest::bare(OpCode::Ping);
            it.encode_request(ping.clone(), &ping, 0, &mut bytes);
            self.client_sends(client, bytes.freeze());
        }
        self.client_watchdog(client);
    }

    /// Closes a connection from the client's side.
    pub(super) fn client_hangs_up(&mut self, client: usize) {
        let attempt = self.clients[client].attempt;
        match self.clients[client].proxy {
            Some(_) => self.run_relay(client, relay::Relay::on_client_closed),
            None => self.send_to_server(client, HostEvent::Disconnected { client, attempt }),
        }
        self.client_disconnects(client);
    }

    /// Simulates the loss of a client's machine. The client restarts elsewhere without its session.
    pub(super) fn client_is_lost(&mut self, client: usize) {
        self.trace.line(self.now, || format!("client {client} is lost"));
        let it = &mut self.clients[client];
        let (host, attempt) = (it.host, it.link());
        if let (Some((session, _)), Some(process)) = (it.session, &mut self.hosts[host].process) {
            process.bug_state.lost_clients.push((client, attempt, SessionId(session)));
        }
        self.clients[client].forget_session();
        self.client_disconnects(client);
    }

    fn client_disconnects(&mut self, client: usize) {
        self.check_disconnect(client);
        self.proxy_forgets(client);
        let it = &mut self.clients[client];
        it.attempt += 1;
        it.state = State::Disconnected;
        // Only a client without a session can use a read-only server.
        if it.profile.allows_read_only && it.random.one_in(4) {
            it.forget_session();
        }
        if it.sent.iter().any(|sent| sent.op == OpCode::Reconfig) {
            // The outcome of the reconfig is unknown until the session ends, so abandon the
            // session.
            it.forget_session();
        }
        it.forget_connection();
        self.client_sleeps(client, (MS, 200 * MS));
    }

    fn client_receives(&mut self, client: usize, bytes: &[u8]) {
        let it = &mut self.clients[client];
        if it.has_timed_out(self.now, self.profile.session_timeout_ms) {
            return self.client_hangs_up(client);
        }
        it.last_received_at = self.now;
        it.input.extend_from_slice(bytes);
        let attempt = it.attempt;
        loop {
            let it = &mut self.clients[client];
            if it.attempt != attempt {
                return;
            }
            match frame::take(&mut it.input, FRAME_BYTES_MAX) {
                Ok(Some(payload)) if it.state == State::Connecting => {
                    self.client_connected(client, &payload);
                }
                Ok(Some(payload)) => self.client_receives_frame(client, payload.chunk()),
                Ok(None) => return,
                Err(error) => return self.check.fail("Wire", error.to_string()),
            }
        }
    }

    fn client_connected(&mut self, client: usize, payload: &[u8]) {
        let response = match ConnectResponse::decode_all(payload) {
            Ok(response) => response,
            Err(error) => return self.check.fail("Wire", error.to_string()),
        };
        let it = &mut self.clients[client];
        if response.timeout_ms <= 0 {
            if let Some((session, _)) = it.session {
                self.check.on_refused(client, it, session);
            }
            it.forget_session();
            return self.client_disconnects(client);
        }
        let password = response.password.and_then(|it| it.try_into().ok()).unwrap_or_default();
        let session = (response.session_id, password);
        // Only a server that needs derived passwords changes the password of a session.
        let may_change = self.check.has_needed_derived;
        if it.session.is_some_and(|old| old.0 != session.0 || (old != session && !may_change)) {
            return self.check.fail(
                "SessionResumed",
                format!("client {client} reconnected to a different session"),
            );
        }
        it.is_read_only = response.read_only == Trailing(Some(true));
        if it.is_read_only {
            self.check.on_read_only_session(client, it);
        }
        let is_new = it.session.replace(session).is_none();
        it.state = State::Ready;
        if response.timeout_ms != self.profile.session_timeout_ms {
            let message =
                format!("client {client} was granted a timeout of {} ms", response.timeout_ms);
            self.check.fail("SessionTimeout", message);
        }
        let mut bytes = BytesMut::new();
        if let Some(user) = it.profile.user.clone() {
            it.authenticate(&user, &mut bytes);
        }
        if it.watches.has_suspended() {
            let request = it.set_watches_request();
            self.client_queues_request(client, request, &mut bytes);
        }
        if !bytes.is_empty() {
            self.client_sends(client, bytes.freeze());
        }
        self.try_wrong_password(session);
        let it = &mut self.clients[client];
        if is_new && it.profile.moves > 0 && it.random.one_in(3) {
            // Move the session before its first request.
            return self.client_moves(client);
        }
        self.client_thinks(client);
    }
}

impl World {
    fn client_receives_frame(&mut self, client: usize, payload: &[u8]) {
        let it = &mut self.clients[client];
        if self.injected_bug == Some(InjectedBug::AnswersSwapped) && it.sent.len() > 1 {
            if let Some(delayed) = it.delayed.take() {
                self.client_checks_response(client, payload);
                return self.client_checks_response(client, &delayed);
            }
            if self.responses.is_multiple_of(50) {
                it.delayed = Some(Bytes::copy_from_slice(payload));
                return;
            }
        }
        let altered = self.alter_response(self.clients[client].sent.front(), payload);
        self.client_checks_response(client, altered.as_deref().unwrap_or(payload));
    }

    fn client_checks_response(&mut self, client: usize, payload: &[u8]) {
        self.trace.line(self.now, || {
            let text = String::from_utf8_lossy(&payload[..payload.len().min(80)])
                .escape_debug()
                .to_string();
            format!("client {client} receives {text}")
        });
        let effect = self.check.on_response(client, &mut self.clients[client], payload);
        self.responses += 1;
        match effect {
            ResponseEffect::Acknowledged { zxid } => {
                self.acknowledged = self.acknowledged.max(zxid);
                if self.phase != Phase::Safety {
                    self.clients[client].acknowledged_since_heal += 1;
                }
            }
            ResponseEffect::Closed | ResponseEffect::Expired => {
                self.clients[client].forget_session();
                self.client_hangs_up(client);
            }
            ResponseEffect::Other => {}
        }
    }
}
