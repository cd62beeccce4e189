//! Connections between servers: dialing, sending, breaking and healing.

use driver::{ElectionPeer, ElectionQueue, EnsembleIdCheck};
use replica::{Input, LeaseUpdate, PeerMessage};
use store::EnsembleId;
use zab::{LinkId, Notification, ServerId};

use super::servers::StopKind;
use super::{Event, TimeoutReason, World};
use crate::check::name;
use crate::host::HostEvent;
use crate::network::{Channel, Connection, ElectionChannel, LinkEnd, Segment, Transmission, pair};
use crate::profile::{MS, SECOND};
use crate::trace::Time;

/// The range of the delay from a link's writer to the core, in microseconds.
const WRITER_US: (Time, Time) = (20, 200);

/// Quorum links.
impl World {
    /// Returns how long an idle connection lasts before it times out.
    fn link_timeout_us(&self) -> Time {
        self.profile.tick_ms * self.profile.sync_limit_ticks * MS
    }

    pub(super) fn far_end(&self, host: usize, link: LinkId) -> Option<usize> {
        let (connection, side) = *self.hosts[host].process.as_ref()?.links.get(&link)?;
        Some(self.network.connections[connection].ends[1 - side].host)
    }

    fn new_channels(&self, links: [LinkId; 2]) -> [Channel; 2] {
        [0, 1].map(|side| Channel::new(side, links, self.shards.link_queue_bytes_max))
    }

    /// Dials `leader`. The dial fails unless `has_address` is true or a configuration lists the
    /// leader.
    pub(super) fn dial(&mut self, host: usize, link: LinkId, leader: usize, has_address: bool) {
        let connection = self.network.connections.len();
        let incarnation = self.hosts[host].incarnation;
        let dialer = LinkEnd { host, incarnation, link, is_open: true };
        let (host_there, incarnation) = (leader, self.hosts[leader].incarnation);
        // The acceptor assigns its link id when it accepts.
        let acceptor = LinkEnd { host: host_there, incarnation, link: LinkId(0), is_open: false };
        let channels = self.new_channels([link, acceptor.link]);
        self.network.connections.push(Connection { ends: [dialer, acceptor], channels });
        let mut is_known = has_address;
        if let Some(process) = &mut self.hosts[host].process {
            process.links.insert(link, (connection, 0));
            let id = ServerId(leader as u64 + 1);
            is_known |= process.core.replica().configurations().is_member(id);
        }
        let at = self.after(self.profile.delay_us);
        let unknown = Event::LinkTimeout { connection, side: 0, reason: TimeoutReason::Gone };
        self.schedule(at, if is_known { Event::Dial { connection } } else { unknown });
    }

    pub(super) fn dialed(&mut self, connection: usize) {
        let [dialer, acceptor] = &self.network.connections[connection].ends;
        let (from, to) = (dialer.host, acceptor.host);
        if !dialer.is_open {
            return;
        }
        let is_cut = self.network.is_cut_either_way(from, to);
        if is_cut || self.hosts[to].process.is_none() {
            // A stopped host refuses the connection immediately. Across a cut, the dial times out.
            let at = self.after(if is_cut { (100 * MS, SECOND) } else { self.profile.delay_us });
            let reason = TimeoutReason::Gone;
            return self.schedule(at, Event::LinkTimeout { connection, side: 0, reason });
        }
        let incarnation = self.hosts[to].incarnation;
        let Some(process) = &mut self.hosts[to].process else { return };
        let link = LinkId(process.links_accepted);
        process.links_accepted += 1;
        process.links.insert(link, (connection, 1));
        let dialed = self.network.connections[connection].ends[0].link;
        let channels = self.new_channels([dialed, link]);
        let it = &mut self.network.connections[connection];
        (it.ends[1], it.channels) =
            (LinkEnd { host: to, incarnation, link, is_open: true }, channels);
        self.trace.line(self.now, || format!("{} is connected to {}", name(from), name(to)));
        self.schedule_host(self.now, to, HostEvent::Input(Input::LinkAccepted { link }));
        let delay = self.random.within(self.profile.delay_us);
        // `LinkDialed` must arrive before any data from the acceptor.
        let channel = &mut self.network.connections[connection].channels[0];
        let at = channel.arrival(self.now, delay);
        channel.scheduled -= 1;
        self.schedule_host(at, from, HostEvent::Input(Input::LinkDialed { link: dialed }));
    }

    /// Calls `push` to queue data on a link, if the link still exists, and starts transmitting.
    pub(super) fn send_on(&mut self, host: usize, link: LinkId, push: impl FnOnce(&mut Channel)) {
        let Some(process) = &self.hosts[host].process else { return };
        let Some((connection, side)) = process.links.get(&link).copied() else { return };
        let queue = |world: &mut Self| {
            let channel = &mut world.network.connections[connection].channels[1 - side];
            (channel.queue.has_overflowed(), channel.queue.bytes())
        };
        let (was_over, _) = queue(self);
        push(&mut self.network.connections[connection].channels[1 - side]);
        self.write(connection, 1 - side);
        let (is_over, bytes) = queue(self);
        if is_over && !was_over {
            self.trace.line(self.now, || {
                format!("{}: {bytes} queued bytes overflow link {}", name(host), link.0)
            });
            self.check.coverage.on_fault(&"LinkOverflows");
            let reason = TimeoutReason::Gone;
            self.schedule(self.now, Event::LinkTimeout { connection, side, reason });
        }
    }

    /// Transmits queued data to one end of a link until the channel is busy, cut or empty.
    pub(super) fn write(&mut self, connection: usize, side: usize) {
        loop {
            let it = &mut self.network.connections[connection];
            let (from, to) = (it.ends[1 - side].host, it.ends[side].host);
            if it.channels[side].is_busy || self.network.is_cut(from, to) {
                return;
            }
            let bandwidth =
                self.network.bandwidth(from, to, self.now, self.profile.link_bytes_per_ms);
            let channel = &mut self.network.connections[connection].channels[side];
            let link = channel.sender;
            match channel.take_next(bandwidth) {
                None => return,
                Some(Transmission::Flushed) => {
                    self.notify_sender(connection, side, Input::Flushed { link })
                }
                Some(Transmission::Segment { segment, is_snapshot }) => {
                    let takes_us = segment.takes_us(bandwidth);
                    channel.in_flight.push_back(segment);
                    channel.is_busy = takes_us > 0;
                    let delay =
                        takes_us + self.random.within(self.profile.delay_between_us(from, to));
                    let at = channel.arrival(self.now, delay);
                    self.schedule(at, Event::Packet { connection, side });
                    if takes_us > 0 {
                        self.schedule(self.now + takes_us, Event::LineFree { connection, side });
                    }
                    if is_snapshot {
                        self.notify_sender(connection, side, Input::LinkProgress { link });
                    }
                }
            }
        }
    }

    /// Injected bug: makes the receiver time out unless the snapshot arrives quickly.
    pub(super) fn schedule_snapshot_timeout(&mut self, host: usize, link: LinkId) {
        let links = self.hosts[host].process.as_ref().map(|it| &it.links);
        let Some((connection, side)) = links.and_then(|it| it.get(&link)).copied() else { return };
        let (side, reason) = (1 - side, TimeoutReason::SlowSnapshot);
        // No transfer takes this long on a link with unlimited bandwidth.
        let timeout_us = self.profile.delay_us.1 + self.profile.zone_delay_us + MS;
        self.schedule(self.now + timeout_us, Event::LinkTimeout { connection, side, reason });
    }

    pub(super) fn line_free(&mut self, connection: usize, side: usize) {
        self.network.connections[connection].channels[side].is_busy = false;
        self.write(connection, side);
    }

    /// Sends `input` from a channel's writer to the core of the same server.
    fn notify_sender(&mut self, connection: usize, side: usize, input: Input) {
        let sender = &self.network.connections[connection].ends[1 - side];
        let (host, incarnation) = (sender.host, sender.incarnation);
        if sender.is_open {
            let at = self.after(WRITER_US);
            let event = HostEvent::Input(input);
            self.schedule(at, Event::Host { host, incarnation, event });
        }
    }

    pub(super) fn packet(&mut self, connection: usize, side: usize) {
        let it = &mut self.network.connections[connection];
        it.channels[side].scheduled -= 1;
        let (from, to) = (it.ends[1 - side].host, it.ends[side].host);
        if self.network.is_cut(from, to) {
            return;
        }
        let receiver = EnsembleIdCheck::new(self.ensemble_id(to));
        let it = &mut self.network.connections[connection];
        let Some(segment) = it.channels[side].in_flight.pop_front() else { return };
        let end = &it.ends[side];
        let (host, incarnation) = (end.host, end.incarnation);
        if !end.is_open || self.hosts[host].incarnation != incarnation {
            return;
        }
        let Segment::Bytes(bytes) = segment else { return self.down(connection, side) };
        let channel = &mut it.channels[side];
        match channel.arrive(&bytes, receiver) {
            Ok(inputs) => {
                self.pass_snapshot_parts(connection, side);
                for input in inputs {
                    let event = match input {
                        Input::Message { message: PeerMessage::Snapshot { .. }, .. } => {
                            let channel = &mut self.network.connections[connection].channels[side];
                            let node = channel
                                .snapshots
                                .pop_front()
                                .expect("a received snapshot must have been sent");
                            HostEvent::Snapshot { input, node }
                        }
                        input => HostEvent::Input(input),
                    };
                    self.host_event(host, incarnation, event);
                }
            }
            Err(reason) => self
                .check
                .fail("Wire", format!("{} received an invalid packet: {reason}", name(host))),
        }
    }

    /// Reports to one end that its link is down.
    fn down(&mut self, connection: usize, side: usize) {
        let end = &mut self.network.connections[connection].ends[side];
        if !std::mem::replace(&mut end.is_open, false) {
            return;
        }
        let (host, link, incarnation) = (end.host, end.link, end.incarnation);
        let it = &mut self.hosts[host];
        if let Some(process) = it.process.as_mut().filter(|_| it.incarnation == incarnation) {
            process.links.remove(&link);
        }
        self.trace.line(self.now, || format!("{}: link {} is down", name(host), link.0));
        self.host_event(host, incarnation, HostEvent::Input(Input::LinkDown { link }));
    }

    /// Closes a link for the core. The other end sees the close after the data that was sent.
    pub(super) fn close(&mut self, host: usize, link: LinkId, reason: &str) {
        let Some(process) = &mut self.hosts[host].process else { return };
        let Some((connection, side)) = process.links.remove(&link) else { return };
        self.trace.line(self.now, || format!("{} closes link {}: {reason}", name(host), link.0));
        self.check.on_link_closed(host, link);
        let it = &mut self.network.connections[connection];
        it.ends[side].is_open = false;
        it.channels[1 - side].end();
        self.write(connection, 1 - side);
    }

    pub(super) fn link_timeout(&mut self, connection: usize, side: usize, reason: TimeoutReason) {
        let it = &mut self.network.connections[connection];
        let (a, b) = (it.ends[0].host, it.ends[1].host);
        let is_over = match reason {
            TimeoutReason::Cut => !self.network.is_cut_either_way(a, b),
            TimeoutReason::SlowSnapshot => it.channels[side].snapshots.is_empty(),
            TimeoutReason::Gone => false,
        };
        if is_over || !self.network.connections[connection].ends[side].is_open {
            return;
        }
        self.network.connections[connection].channels[side].in_flight.clear();
        self.down(connection, side);
        self.hang_up(connection, side);
    }

    /// Aborts one end of a link. Its unsent data is lost, and the other end sees the close.
    fn hang_up(&mut self, connection: usize, side: usize) {
        let channel = &mut self.network.connections[connection].channels[1 - side];
        channel.abandon();
        channel.end();
        self.write(connection, 1 - side);
    }

    /// Resets a link. The data in flight is lost, and each end notices after its own delay.
    pub(super) fn reset_link(&mut self, connection: usize) {
        for side in 0..2 {
            self.network.connections[connection].channels[side].break_off();
            let at = self.after((0, 20 * MS));
            self.schedule(at, Event::LinkTimeout { connection, side, reason: TimeoutReason::Gone });
        }
    }

    /// Takes down one end of a link without notifying the other, whose data is dropped from then
    /// on.
    pub(super) fn make_half_open(&mut self, connection: usize) {
        let [dialer, acceptor] = &self.network.connections[connection].ends;
        if dialer.is_open && acceptor.is_open {
            let side = self.below(2);
            self.down(connection, side);
        }
    }

    /// Returns the links of a process whose other end is gone without notice.
    pub(super) fn half_open_links(&self, host: usize) -> Vec<LinkId> {
        let links = self.hosts[host].process.iter().flat_map(|process| &process.links);
        let is_half_open = |(connection, side): (usize, usize)| {
            let connection = &self.network.connections[connection];
            !connection.ends[1 - side].is_open && connection.channels[side].is_empty()
        };
        links.filter(|(_, end)| is_half_open(**end)).map(|(link, _)| *link).collect()
    }

    /// Breaks the connections of a process that has ended.
    pub(super) fn links_of_stopped(&mut self, host: usize, end: StopKind) {
        for connection in self.network.open_links() {
            for side in 0..2 {
                let it = &mut self.network.connections[connection].ends[side];
                if it.host != host || !it.is_open {
                    continue;
                }
                it.is_open = false;
                match end {
                    StopKind::Killed => self.hang_up(connection, side),
                    StopKind::PowerCut => {
                        self.network.connections[connection].channels[1 - side].abandon();
                        let at = self.now + self.random.below(self.link_timeout_us());
                        let (side, reason) = (1 - side, TimeoutReason::Gone);
                        self.schedule(at, Event::LinkTimeout { connection, side, reason });
                    }
                }
            }
        }
        self.election_host_stopped(host);
    }

    /// Blocks all traffic from one host to another until the time `until`. No connection fails, so
    /// only the servers' own timeouts can detect it.
    pub(crate) fn drop_packets(&mut self, from: usize, to: usize, until: Time) {
        self.trace.line(self.now, || format!("{} cannot reach {}", name(from), name(to)));
        self.network.cut(from, to, until);
        self.schedule(until, Event::Heal);
    }

    /// Like [`Self::drop_packets`], but the connections between the hosts may also fail.
    pub(crate) fn cut(&mut self, from: usize, to: usize, until: Time) {
        self.drop_packets(from, to, until);
        for connection in self.network.links_between(from, to) {
            for side in 0..2 {
                // An end that has nothing to send may never notice the cut.
                if self.random.one_in(4) {
                    continue;
                }
                let at = self.now + self.random.below(2 * self.link_timeout_us());
                let reason = TimeoutReason::Cut;
                self.schedule(at, Event::LinkTimeout { connection, side, reason });
            }
        }
        let pair = pair(from, to);
        let generation = self.network.pairs[&pair].generation;
        let at = self.now + self.random.below(SECOND);
        self.schedule(at, Event::ElectionTimeout { pair, generation });
    }

    /// Heals the cuts that are due and resumes the blocked traffic.
    pub(super) fn heal_due(&mut self) {
        for (from, to) in self.network.heal(self.now) {
            self.trace.line(self.now, || format!("{} can reach {} again", name(from), name(to)));
            for connection in 0..self.network.connections.len() {
                for side in 0..2 {
                    let it = &self.network.connections[connection];
                    if it.ends[side].host != to || it.ends[1 - side].host != from {
                        continue;
                    }
                    let channel = &it.channels[side];
                    for _ in channel.scheduled..channel.in_flight.len() {
                        let delay = self.random.within(self.profile.delay_us);
                        let channel = &mut self.network.connections[connection].channels[side];
                        let at = channel.arrival(self.now, delay);
                        self.schedule(at, Event::Packet { connection, side });
                    }
                    self.write(connection, side);
                }
            }
            self.election_healed(from, to);
        }
    }

    /// Heals all cuts.
    pub(super) fn heal_all(&mut self) {
        self.network.end_cuts_at(self.now);
        self.heal_due();
    }
}

/// Election connections.
impl World {
    pub(super) fn notify(&mut self, from: usize, to: usize, notification: Notification) {
        self.trace.line(self.now, || {
            let Notification { state, vote, round, .. } = &notification;
            let vote = format!("{}:{}:s{}", vote.epoch, vote.zxid, vote.leader);
            format!("{} ⇢ {}: {state:?} {vote} round {round}", name(from), name(to))
        });
        let (key, side) = (pair(from, to), usize::from(to > from));
        let is_writer_late = self.random.one_in(8);
        let Some(pair) = self.network.pairs.get_mut(&key) else { return };
        let channel = &mut pair.channels[side];
        channel.queue.push(notification);
        if !pair.is_connected {
            return self.dial_pair(key, (0, 20 * MS));
        }
        // Sometimes delay the write, so that a newer notification can replace this one.
        if !is_writer_late || channel.in_flight.is_empty() {
            self.write_election(key, side);
        }
    }

    pub(super) fn update_lease(&mut self, from: usize, to: usize, update: LeaseUpdate) {
        let key = pair(from, to);
        let side = usize::from(to > from);
        if let Some(pair) = self.network.pairs.get_mut(&key).filter(|it| it.is_connected) {
            pair.channels[side].queue.push_lease(update);
            self.write_election(key, side);
        }
    }

    /// Returns the ensemble id of a host. A joiner, or a host that lost its disk, has none until a
    /// leader has synchronized it.
    pub(super) fn ensemble_id(&self, host: usize) -> Option<EnsembleId> {
        (!self.check.servers[host].is_untrusted).then_some(EnsembleId(1))
    }

    /// Sends the next queued notification in one direction of a pair.
    fn write_election(&mut self, key: (usize, usize), side: usize) {
        let ensemble = self.ensemble_id([key.0, key.1][1 - side]);
        let Some(pair) = self.network.pairs.get_mut(&key) else { return };
        let (generation, channel) = (pair.generation, &mut pair.channels[side]);
        if let Some(message) = channel.queue.take_next(EnsembleIdCheck::new(ensemble)) {
            channel.in_flight.push_back(message);
            let delay = self.random.within(self.profile.delay_between_us(key.0, key.1));
            let at = channel.arrival(self.now, delay);
            self.schedule(at, Event::Election { pair: key, side, generation });
        }
    }

    pub(super) fn election(&mut self, key: (usize, usize), side: usize, generation: u32) {
        let hosts = [key.0, key.1];
        let (from, to) = (hosts[1 - side], hosts[side]);
        let is_cut = self.network.is_cut(from, to);
        let Some(pair) = self.network.pairs.get_mut(&key) else { return };
        if pair.generation != generation {
            return;
        }
        let channel = &mut pair.channels[side];
        channel.scheduled -= 1;
        if is_cut {
            return;
        }
        let Some(message) = channel.in_flight.pop_front() else { return };
        self.write_election(key, side);
        let speaker =
            ElectionPeer { id: self.hosts[from].config.zab.id, is_address_verified: true };
        let mut inputs = Vec::new();
        let receiver_check = EnsembleIdCheck::new(self.ensemble_id(to));
        let taken = speaker.decode(receiver_check, &mut message.into(), &mut inputs);
        if let Err(reason) = taken {
            self.check
                .fail("Wire", format!("{} received an invalid notification: {reason}", name(to)));
        }
        let incarnation = self.hosts[to].incarnation;
        for input in inputs {
            self.host_event(to, incarnation, HostEvent::Input(input));
        }
    }

    fn dial_pair(&mut self, key: (usize, usize), delay: (Time, Time)) {
        let at = self.after(delay);
        let Some(pair) = self.network.pairs.get_mut(&key) else { return };
        if !pair.is_connected && !pair.is_dialing {
            pair.is_dialing = true;
            self.schedule(at, Event::ElectionDial { pair: key });
        }
    }

    pub(super) fn election_dial(&mut self, key: (usize, usize)) {
        let is_cut = self.network.is_cut_either_way(key.0, key.1);
        let both_run = self.hosts[key.0].process.is_some() && self.hosts[key.1].process.is_some();
        let Some(pair) = self.network.pairs.get_mut(&key) else { return };
        pair.is_dialing = false;
        if !both_run || pair.is_connected {
            return;
        }
        if is_cut {
            return self.dial_pair(key, (100 * MS, 2 * SECOND));
        }
        pair.is_connected = true;
        pair.generation += 1;
        for channel in &mut pair.channels {
            channel.break_off();
            channel.queue.resend_last();
        }
        (0..2).for_each(|side| self.write_election(key, side));
    }

    pub(super) fn election_timeout(&mut self, key: (usize, usize), generation: u32) {
        let is_cut = self.network.is_cut_either_way(key.0, key.1);
        let Some(pair) = self.network.pairs.get_mut(&key) else { return };
        if is_cut && pair.generation == generation && pair.is_connected {
            pair.is_connected = false;
            pair.generation += 1;
            self.dial_pair(key, (100 * MS, 2 * SECOND));
        }
    }

    fn election_healed(&mut self, from: usize, to: usize) {
        let key = pair(from, to);
        let side = usize::from(to > from);
        let delay = self.random.within(self.profile.delay_us);
        let now = self.now;
        let Some(pair) = self.network.pairs.get_mut(&key) else { return };
        if !pair.is_connected {
            return;
        }
        let (generation, channel) = (pair.generation, &mut pair.channels[side]);
        let waiting = channel.in_flight.len().saturating_sub(channel.scheduled);
        let arrivals: Vec<_> = (0..waiting).map(|_| channel.arrival(now, delay)).collect();
        for at in arrivals {
            self.schedule(at, Event::Election { pair: key, side, generation });
        }
    }

    pub(super) fn election_host_started(&mut self, host: usize) {
        for other in (0..self.hosts.len()).filter(|other| *other != host) {
            self.dial_pair(pair(host, other), (0, 50 * MS));
        }
    }

    fn election_host_stopped(&mut self, host: usize) {
        for (key, pair) in &mut self.network.pairs {
            if key.0 != host && key.1 != host {
                continue;
            }
            pair.is_connected = false;
            pair.generation += 1;
            pair.channels.iter_mut().for_each(ElectionChannel::break_off);
            // The stopped process loses its queued notification.
            let to_other = usize::from(key.0 == host);
            pair.channels[to_other].queue = ElectionQueue::default();
        }
    }
}
