//! Runs clients behind `zab proxy`, and makes the servers give up or lose connections often.
//!
//! A client does not learn of a move, so the usual checks apply across it: each write takes effect
//! once and in order, and each watch gets exactly the events of the model.

use bytes::Bytes;
use jute::moves::{self, Message};
use jute::request::RequestHeader;
use jute::{Decode as _, Encode as _, frame};
use relay::{Action, Credentials, Relay, Settings};
use replica::{Input, LocalSessions};

use super::{Event, Phase, World};
use crate::check::name;
use crate::client::{ClientEvent, Proxy, SilentLink};
use crate::host::HostEvent;
use crate::injected_bugs::InjectedBug;
use crate::profile::MS;
use crate::trace::Time;

/// Replaces the proxy's default, which is as long as the longest session timeout of a run.
const SILENCE_MS_MAX: u64 = 600;

impl World {
    /// Puts a proxy before most clients.
    pub(super) fn add_proxies(&mut self) {
        self.check.model.has_proxies = true;
        for (index, client) in self.clients.iter_mut().enumerate() {
            client.proxy = (!client.random.one_in(4)).then(|| Proxy::new(index));
        }
    }

    /// Drains a server that has handed off, if the run has proxies. Returns the time that it gets.
    pub(super) fn drain_for_proxies(&mut self, host: usize) -> Time {
        if self.clients.iter().all(|client| client.proxy.is_none()) {
            return 0;
        }
        let at = self.after((0, 300 * MS));
        self.schedule_host(at, host, HostEvent::Input(Input::Drain));
        self.random.within((0, 1000 * MS))
    }

    /// Makes each shard give up one connection, as `zab rebalance` does.
    pub(super) fn shed(&mut self, host: usize) {
        for shard in 0..self.shards.count {
            let Some(process) = &mut self.hosts[host].process else { return };
            process.shards[shard].driver.inspect(|shard, _| shard.shed(1, true));
            self.settle(host, shard);
        }
    }

    /// Starts a client's new connection to its proxy.
    pub(super) fn proxy_accepts(&mut self, client: usize) {
        self.proxy_forgets(client);
        if let Some(proxy) = &mut self.clients[client].proxy {
            let settings = Settings { silence_ms_max: SILENCE_MS_MAX, ..Settings::default() };
            proxy.relay = Some(Relay::new(self.now / MS, settings));
            (proxy.is_cut_off, proxy.has_returned, proxy.has_moved) = (false, false, false);
        }
    }

    /// Drops the state of a client's connection, without telling the server.
    pub(super) fn proxy_forgets(&mut self, client: usize) {
        if let Some(proxy) = &mut self.clients[client].proxy {
            (proxy.relay, proxy.silent) = (None, None);
            proxy.next_link();
            proxy.tried.clear();
        }
    }

    pub(super) fn proxy_receives(&mut self, client: usize, bytes: &[u8]) {
        // Few connections last long enough for an upgrade, so those are reset more often.
        let reset_odds = if self.has_upgraded(client) { 2 } else { 16 };
        if self.phase == Phase::Safety && self.random.one_in(reset_odds) {
            self.reset_server_connection(client);
        }
        if self.phase == Phase::Safety && self.random.one_in(16) {
            self.stall_server_connection(client);
        }
        self.run_relay(client, |relay, now_ms| relay.on_client_input(now_ms, bytes));
        // The move starts while these requests are in flight.
        if self.phase == Phase::Safety && self.random.one_in(12) {
            let at = self.after(self.profile.delay_us) + self.random.below(2 * MS);
            self.schedule_host(at, self.clients[client].host, HostEvent::Shed);
        }
    }

    /// Whether the session has become global on its proxy's current server connection.
    fn has_upgraded(&self, client: usize) -> bool {
        let (it, model) = (&self.clients[client], &self.check.model);
        model.features.local_sessions == LocalSessions::Upgradable
            && !it.resumes_global_session
            && it.session.is_some_and(|(id, _)| !model.is_local(id))
            && it.proxy.as_ref().is_some_and(|proxy| !proxy.has_moved)
    }

    /// Soon ends a server connection for the proxy alone. To the proxy that is a crash, but the
    /// server still executes the requests that reach it, perhaps after the session has moved.
    fn reset_server_connection(&mut self, client: usize) {
        let at = self.now + self.random.below(4 * self.profile.delay_us.1 + 1);
        let delayed_until = self.now + self.random.pick(&[0, 0, 5 * MS, 300 * MS]);
        let it = &mut self.clients[client];
        it.to_server_at = it.to_server_at.max(delayed_until);
        let attempt = it.link();
        self.schedule(at, Event::Client { client, attempt, event: ClientEvent::Closed });
    }

    /// Delays what a server sends to the proxy, and in half of the cases also what it receives.
    fn stall_server_connection(&mut self, client: usize) {
        // A relay gives up no sooner than after twice the silence that has started its move.
        let (until, is_both) = (self.after((500 * MS, 2_500 * MS)), self.random.one_in(2));
        let it = &mut self.clients[client];
        it.from_server_at = it.from_server_at.max(until);
        it.to_server_at = it.to_server_at.max(if is_both { until } else { 0 });
    }

    /// Sends to a proxy if it has set the connection `attempt` aside.
    pub(super) fn send_on_silent_link(&mut self, client: usize, attempt: u32, event: ClientEvent) {
        let at = self.now + self.profile.delay_us.1;
        if let Some(Proxy { silent: Some(silent), .. }) = &mut self.clients[client].proxy
            && silent.link == attempt
        {
            silent.from_server_at = silent.from_server_at.max(at);
            let at = silent.from_server_at;
            self.schedule(at, Event::Client { client, attempt, event });
        }
    }

    pub(super) fn silent_link_event(&mut self, client: usize, event: &ClientEvent) {
        self.run_relay(client, |relay, now_ms| match event {
            ClientEvent::Bytes(bytes) => relay.on_silent_server_input(now_ms, bytes),
            ClientEvent::Closed => relay.on_silent_server_closed(),
            ClientEvent::Wake | ClientEvent::Watchdog => {}
        });
    }

    /// Handles an event of a proxy's server connection, or its timer.
    pub(super) fn proxy_event(&mut self, client: usize, event: &ClientEvent) {
        let proxy = self.proxy(client);
        proxy.has_lost_server |= matches!(event, ClientEvent::Closed);
        proxy.has_returned &= matches!(event, ClientEvent::Watchdog);
        let is_waiting = proxy.has_returned && proxy.relay.is_some();
        // No server is nearer here, so the session goes to any other one.
        let has_nearer = self.phase == Phase::Safety && self.random.one_in(2);
        self.run_relay(client, |relay, now_ms| match event {
            ClientEvent::Bytes(bytes) => {
                relay.on_server_input(now_ms, bytes);
                relay.move_nearer(now_ms, || has_nearer.then_some(()));
            }
            ClientEvent::Closed => relay.on_server_closed(now_ms, "the connection has ended"),
            ClientEvent::Wake => {
                relay.on_server_connected(now_ms, &Credentials::default(), [0; 16])
            }
            ClientEvent::Watchdog => relay.on_timer(now_ms),
        });
        let proxy = self.proxy(client);
        proxy.counts.overdue += u64::from(is_waiting && proxy.relay.is_none());
    }

    /// Reports something to the state machine, and executes what it decides.
    pub(super) fn run_relay(&mut self, client: usize, step: impl FnOnce(&mut Relay, u64)) {
        let Some(mut relay) = self.proxy(client).relay.take() else { return };
        let (now, attempt) = (self.now, self.clients[client].attempt);
        step(&mut relay, now / MS);
        let bytes = Bytes::copy_from_slice(relay.client_output());
        if !bytes.is_empty() {
            relay.on_client_written(now / MS, bytes.len());
            self.schedule(now, Event::Client { client, attempt, event: ClientEvent::Bytes(bytes) });
        }
        while let Some(action) = relay.next_action() {
            self.trace.line(now, || format!("the proxy of client {client}: {action:?}"));
            match action {
                Action::Dial { is_first } => self.proxy_dials(client, is_first),
                Action::HangUp { avoid_ms } => {
                    let host = self.clients[client].host;
                    self.proxy(client).servers.avoid(now / MS, host, avoid_ms);
                    self.proxy_hangs_up(client);
                }
                Action::SetAside { .. } => self.proxy_sets_aside(client),
                Action::Return => self.proxy_returns(client),
                Action::Moved { is_after_crash, .. } => {
                    self.proxy_has_moved(client, is_after_crash)
                }
                Action::Close(close) => {
                    if close.reason == relay::Reason::Malformed {
                        self.check.fail("Wire", close.why);
                    }
                    self.proxy_drops_silent_link(client);
                    self.proxy_hangs_up(client);
                    let event = ClientEvent::Closed;
                    return self.schedule(now, Event::Client { client, attempt, event });
                }
            }
        }
        let (attempt, bytes) =
            (self.proxy(client).link, Bytes::copy_from_slice(relay.server_output()));
        if !bytes.is_empty() {
            relay.on_server_written(bytes.len());
            let bytes = self.alter_handover(client, bytes);
            self.send_to_server(client, HostEvent::Bytes { client, attempt, bytes });
        }
        let (at, proxy) = (relay.wake_at_ms() * MS, self.proxy(client));
        proxy.relay = Some(relay);
        if proxy.timer_at <= now || at < proxy.timer_at {
            proxy.timer_at = at;
            self.schedule(at, Event::Client { client, attempt, event: ClientEvent::Watchdog });
        }
    }

    /// For an injected bug: drops the watches with which a proxy's output starts after a crash.
    fn alter_handover(&mut self, client: usize, mut bytes: Bytes) -> Bytes {
        let header = RequestHeader { xid: moves::XID, op: moves::OP }.to_bytes();
        while self.injected_bug == Some(InjectedBug::EventMissedAfterCrash)
            && self.proxy(client).has_lost_server
            && let Ok(Some(body)) = frame::peek(&bytes, usize::MAX)
            && body
                .strip_prefix(&header[..])
                .is_some_and(|it| matches!(Message::decode_all(it), Ok(Message::Watches(_))))
        {
            bytes = bytes.slice(size_of::<i32>() + body.len()..);
        }
        bytes
    }

    fn proxy(&mut self, client: usize) -> &mut Proxy {
        self.clients[client].proxy.as_mut().expect("the client has a proxy")
    }

    fn proxy_dials(&mut self, client: usize, is_first: bool) {
        let (now, hosts) = (self.now, Vec::from_iter(self.client_hosts()));
        let Proxy { servers, tried, link, .. } = self.proxy(client);
        if is_first {
            *tried = Vec::from_iter(tried.pop());
        }
        let (attempt, host) = (*link, servers.choose(now / MS, &hosts, tried).expect("a host"));
        let it = &mut self.clients[client];
        (it.host, it.to_server_at, it.from_server_at) = (host, now, now);
        self.trace.line(now, || format!("the proxy of client {client} dials {}", name(host)));
        if self.hosts[host].process.is_none() {
            return self.send_to_client(client, attempt, ClientEvent::Closed);
        }
        self.send_to_server(client, HostEvent::Accept { client, attempt });
        self.send_to_client(client, attempt, ClientEvent::Wake);
    }

    fn proxy_has_moved(&mut self, client: usize, is_after_crash: bool) {
        let was_silent = self.proxy_drops_silent_link(client);
        let has_upgraded = self.has_upgraded(client);
        let Proxy { counts, has_lost_server, is_cut_off, has_moved, .. } = self.proxy(client);
        counts.moves += 1;
        counts.voluntary += u64::from(was_silent && !is_after_crash);
        if is_after_crash {
            counts.after_crashes += 1;
            counts.from_silence += u64::from(was_silent);
            counts.from_cut_off += u64::from(*is_cut_off && !was_silent);
            counts.after_upgrades += u64::from(has_upgraded);
        }
        (*has_lost_server, *is_cut_off, *has_moved) = (false, false, true);
    }

    fn proxy_hangs_up(&mut self, client: usize) {
        let attempt = self.proxy(client).next_link();
        self.send_to_server(client, HostEvent::Disconnected { client, attempt });
    }

    fn proxy_sets_aside(&mut self, client: usize) {
        let (link, it) = (self.proxy(client).next_link(), &self.clients[client]);
        let (host, to_server_at, from_server_at) = (it.host, it.to_server_at, it.from_server_at);
        self.proxy(client).silent = Some(SilentLink { link, host, to_server_at, from_server_at });
    }

    fn proxy_returns(&mut self, client: usize) {
        self.proxy_hangs_up(client);
        let proxy = self.proxy(client);
        let silent = proxy.silent.take().expect("a connection was set aside");
        (proxy.link, proxy.has_returned) = (silent.link, true);
        proxy.counts.returns += 1;
        let it = &mut self.clients[client];
        (it.host, it.to_server_at, it.from_server_at) =
            (silent.host, silent.to_server_at, silent.from_server_at);
    }

    /// Closes the connection that is set aside, and returns whether there was one.
    fn proxy_drops_silent_link(&mut self, client: usize) -> bool {
        let Some(silent) = self.proxy(client).silent.take() else { return false };
        let event = HostEvent::Disconnected { client, attempt: silent.link };
        self.schedule_host(silent.to_server_at.max(self.now), silent.host, event);
        true
    }
}
