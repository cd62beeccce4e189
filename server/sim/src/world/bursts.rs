//! A run without faults, in which bursts of writes fill links with limited bandwidth.
//!
//! Each server has a client that writes and one that only reads. A burst delays its links for
//! longer than a lease or a session lasts, but not for `syncLimit`.

use bytes::BytesMut;
use jute::OpCode;
use jute::request::SetDataRequest;
use testkit::Random;

use super::World;
use crate::check::name;
use crate::client::{Client, ClientRequest, State, is_write};
use crate::options::Options;
use crate::profile::{MS, Profile, SECOND};
use crate::server_features::HOLD_MS;
use crate::trace::Time;

/// The bandwidth of a limited link. Only the time of a transfer matters, and few bytes keep the run
/// fast.
const BYTES_PER_MS: u64 = 50;

/// The size of a value, which takes as long as 500 kB at 100 Mbit/s.
const VALUE_BYTES: usize = 2_000;

/// The range of the time that a burst needs on a limited link.
const BURST_US: (Time, Time) = (3 * SECOND, 7 * SECOND);

/// The time in which the servers elect a leader and the clients connect.
const STARTUP_US: Time = 3 * SECOND;

impl World {
    /// Creates a typical ensemble with its writers and readers.
    pub(crate) fn without_faults(mut random: Random, options: Options) -> Self {
        let profile = Profile {
            observers: random.below(2),
            session_timeout_ms: random.pick(&[4_000, 6_000]),
            failure_timeout_ms: random.pick(&[0, 500, 500, 5_000]),
            think_us: (100 * MS, 500 * MS),
            ..Profile::typical(random.pick(&[3, 5]))
        };
        let mut world = Self::scripted(profile, random.fork(), options);
        for host in 0..world.hosts.len() {
            world.hosts[host].config.features.hold_ms = HOLD_MS;
            let mut reader = Client::pinned(random.fork(), host);
            reader.profile.only_reads = true;
            world.clients.push(reader);
            world.client_sleeps(world.clients.len() - 1, (0, SECOND));
        }
        world
    }

    /// Limits all links or those of one server, and runs a burst through any server.
    pub(crate) fn run_burst(&mut self) {
        self.run_until(STARTUP_US);
        self.is_without_faults = true;
        let burst_us = self.random.within(BURST_US);
        let end = self.now + burst_us + 4 * SECOND;
        let hosts = self.hosts.len();
        let only = self.random.one_in(2).then(|| self.below(hosts));
        for (from, to) in (0..hosts * hosts).map(|it| (it / hosts, it % hosts)) {
            if only.is_none_or(|host| host == from || host == to) {
                self.network.slow_down(from, to, end, BYTES_PER_MS);
            }
        }
        let writer = self.below(hosts);
        assert_eq!(self.clients[writer].state, State::Ready, "the ensemble has started");
        let write = SetDataRequest { path: "/".into(), data: Some(&[0; VALUE_BYTES]), version: -1 };
        let mut bytes = BytesMut::new();
        while (bytes.len() as u64) < burst_us / MS * BYTES_PER_MS {
            let request = ClientRequest::new(OpCode::SetData, &write);
            self.client_queues_request(writer, request, &mut bytes);
        }
        self.client_sends(writer, bytes.freeze());
        self.run_until(end);
        // The last phases wait for a write of every client.
        self.clients.iter_mut().for_each(|client| client.profile.only_reads = false);
    }

    /// ClosedWithoutFault: no connection is closed in a run without a fault. A client whose write
    /// waits behind the burst may time out by itself, as it would on Apache ZooKeeper.
    pub(super) fn check_disconnect(&mut self, client: usize) {
        let it = &self.clients[client];
        let has_given_up = it.has_timed_out(self.now, self.profile.session_timeout_ms)
            && it.sent.iter().any(|sent| is_write(sent.op));
        if self.is_without_faults && it.state == State::Ready && !has_given_up {
            let message = format!("client {client} loses its connection to {}", name(it.host));
            self.check.fail("ClosedWithoutFault", message);
        }
    }
}
