//! A simulated ensemble: servers, clients, the links between servers, and the clock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::BytesMut;
use driver::Wait;
use membership::{Members, ReconfigRules, TextCodec};
use replica::{Config, Input, Mode, Now, PeerMessage, PeerTask};
use tree::snapshot::{FeedStatus, Progress, TreeReader, TreeWriter};
use tree::{DataTree, FrozenTree};
use zab::{
    Configurations, EPOCH_LENGTH_MAX, FixedMembership, Joiners, LinkId, Millis, Notification,
    ServerId, Zxid,
};

use super::client::{Client, Endpoint, Password};
use super::server::{Effects, Server};
use super::transcript::{message_text, report_text, status_text};
use super::wire;

/// The tick length in milliseconds. Session timeouts range from 2 to 20 ticks.
const TICK_MS: u64 = 1000;

/// The number of steps after which an ensemble that is still busy counts as livelocked.
const STEPS_MAX: usize = 100_000;

/// One end of a link.
type End = (ServerId, LinkId);

enum Packet {
    Message(PeerMessage),
    Tree { to: Zxid, bytes: BytesMut },
    Down,
}

/// The servers, clients and network of one script.
pub(crate) struct Ensemble {
    now: Millis,
    pub(crate) servers: BTreeMap<ServerId, Server>,
    clients: BTreeMap<String, Client>,
    /// The transcript lines of the current command.
    pub(crate) transcript: Vec<String>,
    notifications: BTreeMap<(ServerId, ServerId), VecDeque<Notification>>,
    dials: VecDeque<(End, ServerId)>,
    far_ends: BTreeMap<End, End>,
    packets: BTreeMap<End, VecDeque<Packet>>,
    /// The link ends that wait for a flush to complete.
    flushes: VecDeque<End>,
    /// The partitioned pairs of servers. Packets between them are delayed until the partition
    /// heals.
    cuts: BTreeSet<(ServerId, ServerId)>,
    /// Whether PING packets are lost.
    pub(crate) drops_pings: bool,
}

fn pair(a: ServerId, b: ServerId) -> (ServerId, ServerId) {
    (a.min(b), a.max(b))
}

/// The parameters of a script's ensemble.
pub(crate) struct Setup {
    pub(crate) mode: Mode,
    pub(crate) voters: u64,
    pub(crate) observers: u64,
    pub(crate) shards: usize,
    pub(crate) history_bytes: usize,
    pub(crate) sessions: usize,
    pub(crate) chunk_operations: usize,
    pub(crate) proposed_bytes: usize,
    pub(crate) snapshot_txns: u32,
    pub(crate) snapshot_bytes: u64,
    pub(crate) failure_timeout_ms: u64,
    pub(crate) capabilities: zab::Capabilities,
    /// The number of extra servers that are not members yet. If there are any, reconfiguration is
    /// enabled.
    pub(crate) joiners: u64,
    pub(crate) features: replica::Features,
}

impl Ensemble {
    /// Creates stopped servers with ids from 1, voters first.
    pub(crate) fn new(setup: &Setup) -> Self {
        let count = setup.voters + setup.observers;
        let role = |id| if id <= setup.voters { "participant" } else { "observer" };
        let lines: Vec<_> = (1..=count).map(|id| wire::line(&id.to_string(), role(id))).collect();
        let members = Members::read(lines.join("\n").as_bytes()).unwrap().configuration();
        let may_change = setup.joiners > 0;
        let server = |id| {
            let zab = zab::Config {
                id,
                configured_ids: members.ensemble.members().map(|(id, _)| id).collect(),
                configurations: Configurations::new(members.clone()),
                codec: if may_change { &TextCodec } else { &FixedMembership },
                joiners: if may_change { Joiners::Accepted } else { Joiners::Refused },
                tick_ms: TICK_MS,
                init_limit_ticks: 10,
                sync_limit_ticks: 5,
                finalize_wait_ms: 50,
                failure_timeout_ms: setup.failure_timeout_ms,
                capabilities: setup.capabilities,
                history_bytes_max: setup.history_bytes,
                epoch_length_max: EPOCH_LENGTH_MAX,
            };
            let config = Config {
                zab,
                mode: setup.mode,
                reconfig: may_change.then_some(ReconfigRules { voters_min: 1, addresses_max: 1 }),
                session_timeout_ms_min: 2000,
                session_timeout_ms_max: 20_000,
                superuser: None,
                sessions_max: setup.sessions,
                request_bytes_max: 1 << 25,
                chunk_operations: setup.chunk_operations,
                proposed_bytes_max: setup.proposed_bytes,
                snapshot_txns: setup.snapshot_txns,
                snapshot_bytes: setup.snapshot_bytes,
                snapshot_gap_ms_min: 0,
                features: setup.features.clone(),
            };
            (id, Server::new(config, setup.shards))
        };
        Self {
            now: Millis(0),
            servers: (1..=count + setup.joiners).map(|id| server(ServerId(id))).collect(),
            clients: BTreeMap::new(),
            transcript: Vec::new(),
            notifications: BTreeMap::new(),
            dials: VecDeque::new(),
            far_ends: BTreeMap::new(),
            packets: BTreeMap::new(),
            flushes: VecDeque::new(),
            cuts: BTreeSet::new(),
            drops_pings: false,
        }
    }

    /// Records the role and log position of each running server.
    pub(crate) fn record_status(&mut self) {
        let processes = self.servers.iter().filter_map(|(id, it)| Some((id, it.process.as_ref()?)));
        let lines = processes.map(|(id, it)| {
            let status = it.core.replica().status();
            let (last, durable) = (status.last_logged, status.last_durable);
            let role = status_text(status.member_status);
            format!("s{id} {role} last={last} durable={durable}")
        });
        self.transcript.extend(lines);
    }

    fn record(&mut self, line: String) {
        self.transcript.push(line);
    }

    fn now(&self) -> Now {
        Now { monotonic: self.now, wall_ms: self.now.0.cast_signed() }
    }

    pub(crate) fn server(&mut self, id: ServerId) -> Result<&mut Server, String> {
        self.servers.get_mut(&id).ok_or(format!("no server {id}"))
    }
}

/// Server events.
impl Ensemble {
    pub(crate) fn start(&mut self, id: ServerId) -> Result<(), String> {
        let now = self.now();
        self.server(id)?.start(now);
        self.settle(id);
        Ok(())
    }

    /// Simulates a power failure. All peers and clients see their connections close.
    pub(crate) fn crash(&mut self, id: ServerId) -> Result<(), String> {
        self.server(id)?.crash();
        self.dials.retain(|((dialer, _), _)| *dialer != id);
        self.notifications.retain(|(from, to), _| *from != id && *to != id);
        let ends: Vec<End> = self.far_ends.keys().filter(|end| end.0 == id).copied().collect();
        for end in ends {
            self.hang_up(end);
        }
        let clients = self.clients.iter();
        let there =
            clients.filter(|(_, it)| it.endpoint.is_some_and(|endpoint| endpoint.server == id));
        let names: Vec<String> = there.map(|(name, _)| name.clone()).collect();
        for name in names {
            self.lose(&name);
        }
        Ok(())
    }

    /// Passes an input to a server's core.
    pub(crate) fn handle(&mut self, id: ServerId, input: Input) {
        let now = self.now();
        let Some(process) = self.servers.get_mut(&id).and_then(|it| it.process.as_mut()) else {
            return;
        };
        let effects = process.handle(now, input);
        self.execute(id, effects);
    }

    fn settle(&mut self, id: ServerId) {
        let process = self.servers.get_mut(&id).and_then(|it| it.process.as_mut());
        if let Some(effects) = process.map(super::server::Process::settle) {
            self.execute(id, effects);
        }
    }

    fn execute(&mut self, id: ServerId, effects: Effects) {
        let Effects { peers, reports, log_lines } = effects;
        for line in log_lines {
            self.record(format!("s{id} {line}"));
        }
        for report in reports {
            self.record(format!("s{id} {}", report_text(report)));
        }
        for task in peers {
            self.peer_task(id, task);
        }
    }

    fn peer_task(&mut self, id: ServerId, task: PeerTask) {
        match task {
            // All servers are reachable in this network.
            PeerTask::SetMembers { .. } => {}
            PeerTask::Notify { to, notification } => {
                if !self.cuts.contains(&pair(id, to)) {
                    self.notifications.entry((id, to)).or_default().push_back(*notification);
                }
            }
            // Updates may be lost, and only the simulator delivers them.
            PeerTask::UpdateLease { .. } => {}
            PeerTask::Dial { link, leader, .. } => self.dials.push_back(((id, link), leader)),
            PeerTask::Send { message: PeerMessage::Zab(zab::Message::Ping { .. }), .. }
                if self.drops_pings => {}
            // Scripts deliver one packet at a time.
            PeerTask::Send { link, message: PeerMessage::Zab(run @ zab::Message::Run(_)) } => {
                for packet in run.into_packets() {
                    self.send((id, link), Packet::Message(PeerMessage::Zab(packet)));
                }
            }
            PeerTask::Send { link, message } => {
                if let Some(text) = message_text(&message) {
                    let to = self.far_ends.get(&(id, link)).map_or(0, |far| far.0.0);
                    self.record(format!("s{id} → s{to} {text}"));
                }
                self.send((id, link), Packet::Message(message));
            }
            PeerTask::SendSnapshot { link, to, tree, .. } => {
                let other = self.far_ends.get(&(id, link)).map_or(0, |far| far.0.0);
                self.record(format!("s{id} → s{other} SNAP {to}"));
                self.send((id, link), Packet::Tree { to, bytes: tree_to_bytes(*tree) });
            }
            PeerTask::Flush { link } => self.flushes.push_back((id, link)),
            PeerTask::Close { link, reason } => {
                let other = self.far_ends.get(&(id, link)).map_or(0, |far| far.0.0);
                self.record(format!("s{id} ✗ s{other} {reason}"));
                self.hang_up((id, link));
            }
        }
    }

    fn send(&mut self, from: End, packet: Packet) {
        if let Some(far) = self.far_ends.get(&from) {
            self.packets.entry(*far).or_default().push_back(packet);
        }
    }

    /// Closes one end of a link. The other end notices after it has received everything sent
    /// before.
    fn hang_up(&mut self, end: End) {
        self.packets.remove(&end);
        if let Some(far) = self.far_ends.remove(&end) {
            self.packets.entry(far).or_default().push_back(Packet::Down);
        }
        self.dials.retain(|(dialer, _)| *dialer != end);
    }

    pub(crate) fn cut(&mut self, a: ServerId, b: ServerId) {
        self.cuts.insert(pair(a, b));
        self.notifications.retain(|(from, to), _| pair(*from, *to) != pair(a, b));
    }

    pub(crate) fn heal(&mut self) {
        self.cuts.clear();
    }

    /// Breaks the links between two servers and notifies both.
    pub(crate) fn reset(&mut self, a: ServerId, b: ServerId) {
        let between = self.far_ends.iter().filter(|(end, far)| pair(end.0, far.0) == pair(a, b));
        let ends: Vec<End> = between.map(|(end, _)| *end).collect();
        for end in ends {
            self.far_ends.remove(&end);
            self.packets.insert(end, VecDeque::from([Packet::Down]));
        }
    }

    fn connect(&mut self, end: End, leader: ServerId) {
        let (id, link) = end;
        let is_cut = self.cuts.contains(&pair(id, leader));
        let process = self.servers.get_mut(&leader).and_then(|it| it.process.as_mut());
        let Some(process) = process.filter(|_| !is_cut) else {
            return self.handle(id, Input::LinkDown { link });
        };
        let far = (leader, process.accept());
        self.far_ends.insert(end, far);
        self.far_ends.insert(far, end);
        self.handle(leader, Input::LinkAccepted { link: far.1 });
        self.handle(id, Input::LinkDialed { link });
    }

    fn receive(&mut self, end: End) {
        let (id, link) = end;
        match self.packets.get_mut(&end).and_then(VecDeque::pop_front) {
            None => {}
            Some(Packet::Message(message)) => self.handle(id, Input::Message { link, message }),
            Some(Packet::Tree { to, bytes }) => {
                let tree = Box::new(tree_from_bytes(&bytes, to));
                let message = PeerMessage::Snapshot { to, tree };
                self.handle(id, Input::Message { link, message });
            }
            Some(Packet::Down) => {
                self.packets.remove(&end);
                self.far_ends.remove(&end);
                self.handle(id, Input::LinkDown { link });
            }
        }
    }

    /// Completes the current disk operation of a server.
    pub(crate) fn sync(&mut self, id: ServerId) {
        let process = self.servers.get_mut(&id).and_then(|it| it.process.as_mut());
        if let Some(input) = process.and_then(super::server::Process::sync) {
            self.handle(id, input);
        }
    }

    /// Delivers up to `count` queued core outputs to a shard.
    pub(crate) fn deliver_to_shard(&mut self, id: ServerId, shard: usize, count: usize) {
        if let Some(process) = self.servers.get_mut(&id).and_then(|it| it.process.as_mut()) {
            process.deliver_to_shard(shard, count);
            self.settle_shard(id, shard);
        }
    }
}

/// Client events.
impl Ensemble {
    pub(crate) fn client(&mut self, name: &str) -> &mut Client {
        self.clients.entry(name.to_owned()).or_default()
    }

    /// Makes a client take over the session of another.
    pub(crate) fn adopt(&mut self, name: &str, other: &str) {
        let other = self.client(other).clone();
        self.client(name).adopt(&other);
    }

    /// Connects a client to a shard of a server.
    pub(crate) fn connect_client(
        &mut self,
        name: &str,
        (server, shard): (ServerId, usize),
        timeout_ms: i32,
        password: Password,
    ) -> Result<(), String> {
        self.disconnect(name);
        let process = self.server(server)?.process.as_mut();
        let connection = process.ok_or(format!("server {server} is not running"))?.open(shard);
        self.client(name).connect(Endpoint { server, shard, connection }, timeout_ms, password);
        self.flush(name);
        Ok(())
    }

    /// Drops the client's connection without closing its session.
    pub(crate) fn disconnect(&mut self, name: &str) {
        if let Some(Endpoint { server, shard, connection }) = self.client(name).endpoint.take() {
            if let Some(process) = self.servers.get_mut(&server).and_then(|it| it.process.as_mut())
            {
                process.closed(shard, connection);
            }
            self.settle_shard(server, shard);
        }
    }

    /// Delivers all buffered requests of a client at once.
    pub(crate) fn flush(&mut self, name: &str) {
        let client = self.client(name);
        let bytes = client.unsent.split();
        if let Some(Endpoint { server, shard, connection }) = client.endpoint {
            if let Some(process) = self.servers.get_mut(&server).and_then(|it| it.process.as_mut())
            {
                process.receive(shard, connection, &bytes);
            }
            self.run_slice(server, shard, connection);
            self.settle_shard(server, shard);
        }
    }

    fn run_slice(&mut self, id: ServerId, shard: usize, connection: replica::ConnectionId) {
        let Some(process) = self.servers.get_mut(&id).and_then(|it| it.process.as_mut()) else {
            return;
        };
        let mut output = BytesMut::new();
        let flow = process.run_slice(self.now, shard, connection, &mut output);
        let endpoint = Endpoint { server: id, shard, connection };
        let client = self.clients.iter().find(|(_, it)| it.endpoint == Some(endpoint));
        let Some(name) = client.map(|(name, _)| name.clone()) else {
            return;
        };
        for line in self.client(&name).receive(&output) {
            self.record(format!("{name} ← {line}"));
        }
        match flow {
            Ok(Wait::Readable | Wait::Writable | Wait::Core) => {}
            Ok(Wait::Yield) => self.run_slice(id, shard, connection),
            Ok(Wait::Close) => self.end_connection(&name, endpoint),
            Err(error) => {
                self.record(format!("s{id}: {}", error.0));
                self.end_connection(&name, endpoint);
            }
        }
    }

    fn end_connection(&mut self, name: &str, endpoint: Endpoint) {
        let process = self.servers.get_mut(&endpoint.server).and_then(|it| it.process.as_mut());
        if let Some(process) = process {
            process.closed(endpoint.shard, endpoint.connection);
        }
        self.lose(name);
    }

    fn lose(&mut self, name: &str) {
        self.client(name).endpoint = None;
        self.record(format!("{name} ✗"));
    }

    /// Runs the shard's woken connections, then passes its inputs to the core.
    fn settle_shard(&mut self, id: ServerId, shard: usize) {
        loop {
            let Some(process) = self.servers.get_mut(&id).and_then(|it| it.process.as_mut()) else {
                return;
            };
            let woken = process.take_woken(shard);
            if woken.is_empty() {
                for input in process.take_for_core(shard) {
                    self.handle(id, input);
                }
                return;
            }
            for connection in woken {
                self.run_slice(id, shard, connection);
            }
        }
    }
}

/// Time and scheduling.
impl Ensemble {
    /// Runs all possible steps in a fixed order, without advancing the clock.
    pub(crate) fn stabilize(&mut self) {
        for _ in 0..STEPS_MAX {
            if !self.step() {
                return;
            }
        }
        panic!("the ensemble did not stabilize: {:#?}", self.transcript);
    }

    fn step(&mut self) -> bool {
        let is_open = |it: &Self, a, b| !it.cuts.contains(&pair(a, b));
        let shard_with_input =
            self.servers.iter().find_map(|(id, it)| Some((*id, it.shard_with_input()?)));
        if let Some((id, shard)) = shard_with_input {
            self.deliver_to_shard(id, shard, usize::MAX);
            return true;
        }
        let notification_queue = self
            .notifications
            .iter()
            .find(|((from, to), queue)| !queue.is_empty() && is_open(self, *from, *to));
        if let Some((from, to)) = notification_queue.map(|(between, _)| *between) {
            let queue = self.notifications.get_mut(&(from, to));
            if let Some(notification) = queue.and_then(VecDeque::pop_front) {
                self.handle(to, Input::Notification { from, notification });
            }
            return true;
        }
        if let Some((end, leader)) = self.dials.pop_front() {
            self.connect(end, leader);
            return true;
        }
        let packet = self.packets.iter().find(|(end, queue)| {
            let far = self.far_ends.get(end);
            !queue.is_empty() && far.is_none_or(|far| is_open(self, end.0, far.0))
        });
        if let Some(end) = packet.map(|(end, _)| *end) {
            self.receive(end);
            return true;
        }
        if let Some((id, link)) = self.flushes.pop_front() {
            self.handle(id, Input::Flushed { link });
            return true;
        }
        if let Some(id) = self.servers.iter().find(|(_, it)| it.disk_is_busy()).map(|(id, _)| *id) {
            self.sync(id);
            return true;
        }
        false
    }

    /// Advances the clock and runs all steps that become due.
    pub(crate) fn run(&mut self, duration_ms: u64) {
        let end = self.now.plus(duration_ms);
        let mut report_at = self.now.plus(TICK_MS / 4);
        self.stabilize();
        loop {
            let processes = self.servers.values().filter_map(|it| it.process.as_ref());
            let wake_at = processes.filter_map(super::server::Process::wake_at).min();
            let next = wake_at.unwrap_or(report_at).min(report_at);
            if next > end {
                self.now = end;
                return;
            }
            self.now = self.now.max(next);
            if self.now >= report_at {
                report_at = self.now.plus(TICK_MS / 4);
                self.run_shard_timers();
            }
            self.tick();
            self.stabilize();
        }
    }

    fn run_shard_timers(&mut self) {
        let ids: Vec<ServerId> = self.servers.keys().copied().collect();
        for id in ids {
            let process = self.servers.get_mut(&id).and_then(|it| it.process.as_mut());
            let touched = process.map(super::server::Process::run_shard_timers).unwrap_or_default();
            for (shard, input) in touched.into_iter().enumerate() {
                input.into_iter().for_each(|input| self.handle(id, input));
                self.settle_shard(id, shard);
            }
        }
    }

    fn tick(&mut self) {
        let now = self.now;
        let is_due = |(id, it): (&ServerId, &Server)| {
            let at = it.process.as_ref()?.wake_at()?;
            (at <= now).then_some(*id)
        };
        let due: Vec<ServerId> = self.servers.iter().filter_map(is_due).collect();
        for id in due {
            self.handle(id, Input::Tick);
        }
    }
}

fn tree_to_bytes(tree: FrozenTree) -> BytesMut {
    let mut writer = TreeWriter::new(tree);
    let mut bytes = BytesMut::new();
    while writer.next_chunk(bytes.len() + 512, &mut bytes) == Progress::More {}
    bytes
}

fn tree_from_bytes(bytes: &[u8], to: Zxid) -> DataTree {
    let mut reader = TreeReader::new(0);
    match reader.feed(bytes).unwrap() {
        FeedStatus::Done { .. } => reader.finish(to.0).unwrap(),
        _ => panic!("the snapshot is incomplete"),
    }
}
