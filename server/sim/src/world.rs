//! The simulated world: an event queue, a virtual clock that jumps from event to event, and all
//! hosts and clients.
//!
//! The world contains no protocol logic. It executes the outputs of the production code as the
//! server's I/O layer does, except that it may delay, reorder or drop them.

mod early_commit_bugs;

mod bug_injection;
mod failure_timeouts;
mod holding;
mod mixed;
mod passwords;
mod snapshots;
mod wrong_trees;

mod servers;

mod standby;

mod reconfiguration;

mod bursts;
mod clients;
mod core;
mod damage;
mod links;
mod proxies;
mod shards;
mod volumes;

mod pods;

mod faults;
mod minority_faults;
mod scripted;

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use membership::{ReconfigRules, TextCodec};
use replica::{LocalSessions, Mode};
use testkit::Random;
use zab::{
    Configuration, ConfigurationCodec as _, Configurations, FixedMembership, Joiners, Membership,
    ServerId,
};

use crate::check::Check;
use crate::client::{Client, ClientEvent};
use crate::coverage::RunProperty;
use crate::feature::Feature;
use crate::host::{Clock, Host, HostEvent, Pod, empty_disk};
use crate::injected_bugs::InjectedBug;
use crate::members::{ModelMember, ModelMembers, QUORUM_PORT};
use crate::network::Network;
use crate::options::Options;
use crate::profile::{Fault, Profile};
use crate::server_features;
use crate::shards::ShardProfile;
use crate::standby::{STANDBY_HOSTS, Standby};
use crate::trace::{Time, Trace};
use crate::tree_damage::WrongTrees;

/// The seed of all hash tables. It affects no output.
const HASH_SEED: u64 = 7;

/// Separates the shards' random stream from the other streams of a seed.
const SHARD_SEED_SALT: u64 = 0x5a4d;

/// Separates the random stream of the optional features from the other streams of a seed.
const FEATURE_SEED_SALT: u64 = 0xfea7;

/// The wall-clock time at the start of a run, in milliseconds since 1970.
const WALL_MS: i64 = 1_700_000_000_000;

/// The factor by which a slow disk is slower.
const SLOW_DISK_FACTOR: u64 = 100;

/// The minimum number of the clients' largest values that a queue between servers can hold.
const FRAMES_PER_QUEUE_MIN: usize = 4;

/// An event in the simulation.
#[derive(Debug)]
pub(crate) enum Event {
    /// An event of a process. It is dropped if the process has ended.
    Host { host: usize, incarnation: u32, event: HostEvent },
    /// A host starts its process.
    Start { host: usize, incarnation: u32 },
    /// A paused host resumes.
    Resume { host: usize, incarnation: u32 },
    /// A dial reaches the other host.
    Dial { connection: usize },
    /// A segment reaches one end of a link.
    Packet { connection: usize, side: usize },
    /// The channel to one end of a link can transmit again.
    LineFree { connection: usize, side: usize },
    /// One end of a link times out, unless the cause is over.
    LinkTimeout { connection: usize, side: usize, reason: TimeoutReason },
    /// An election message arrives at the lower (0) or higher (1) host of a pair.
    Election { pair: (usize, usize), side: usize, generation: u32 },
    /// A pair of hosts dials its election connection again.
    ElectionDial { pair: (usize, usize) },
    /// The election connection of a pair times out, unless the cut has healed.
    ElectionTimeout { pair: (usize, usize), generation: u32 },
    /// The cuts that are due heal.
    Heal,
    /// A full volume has free space again.
    DiskFreed { host: usize },
    /// The next fault is injected.
    Fault,
    /// The operator of a standby takes its next step.
    Operator,
    /// An event of a client.
    Client { client: usize, attempt: u32, event: ClientEvent },
}

/// The reason why one end of a link times out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeoutReason {
    /// The network between the hosts is cut.
    Cut,
    /// The other end is gone, or the link was reset.
    Gone,
    /// Injected bug: a snapshot transfer takes too long.
    SlowSnapshot,
}

#[derive(Debug)]
struct Scheduled {
    at: Time,
    sequence: u64,
    /// Boxed, because events are large and the heap moves its entries often.
    event: Box<Event>,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.sequence == other.sequence
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.sequence).cmp(&(other.at, other.sequence))
    }
}

/// The phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Faults are injected, and the invariants must hold.
    Safety,
    /// A minority has persistent faults, and the majority must make progress.
    MinorityFaults,
    /// All faults are over, and the ensemble must recover.
    Liveness,
    /// Clients send no more requests, and the servers must converge.
    Quiet,
}

/// The complete state of one run.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) now: Time,
    pub(crate) steps: u64,
    sequence: u64,
    queue: BinaryHeap<Reverse<Scheduled>>,
    random: Random,
    pub(crate) profile: Profile,
    shards: ShardProfile,
    /// The shards' separate random stream, which [`Shards`] explains.
    shard_random: Random,
    injected_bug: Option<InjectedBug>,
    /// The feature that this run disables.
    without: Option<Feature>,
    /// Whether some servers run without `reconfigEnabled`.
    mixes_reconfig: bool,
    /// Whether some servers need derived session passwords.
    mixes_passwords: bool,
    /// Whether some servers start with another failure timeout than the others.
    mixes_failure_timeouts: bool,
    /// Whether the servers run in pods, and check their volumes.
    pub(crate) has_pods: bool,
    /// Whether an operator answers those checks after the safety phase.
    answers_volume_checks: bool,
    /// Whether no connection may be closed, because the run has no fault.
    is_without_faults: bool,
    /// Whether learners write a leader's snapshot while it arrives.
    writes_arriving_snapshots: bool,
    standby: Option<Standby>,
    pub(crate) wrong_trees: WrongTrees,
    pub(crate) trace: Trace,
    network: Network,
    pub(crate) hosts: Vec<Host>,
    pub(crate) clients: Vec<Client>,
    pub(crate) check: Check,
    pub(crate) phase: Phase,
    /// The zxid of the newest write that was acknowledged to any client.
    acknowledged: i64,
    /// The number of responses and events that clients received.
    pub(crate) responses: u64,
    /// The number of injected faults.
    pub(crate) faults: u64,
    /// The number of starts that failed because of the disk's content.
    pub(crate) refused_starts: u64,
    pub(crate) undetectable_losses: u64,
}

impl World {
    /// Creates a world. `random` determines its profile, and `event_random` the events in it.
    pub(crate) fn new(mut random: Random, event_random: Random, options: Options) -> Self {
        let Options { injected_bug, without, mixes_reconfig, .. } = options;
        let mut shard_random = Random::new(random.clone().number() ^ SHARD_SEED_SALT);
        let shards = ShardProfile::draw(&mut shard_random, without);
        let mut feature_random = Random::new(random.clone().number() ^ FEATURE_SEED_SALT);
        let features = match injected_bug {
            Some(injected_bug) => server_features::needed_by(injected_bug),
            None => server_features::draw(&mut feature_random),
        };
        let profile = draw_profile(&mut random, options, &features);
        let mut world = Self::build(profile, shards, options, random, event_random);
        world.shard_random = shard_random;
        world.trace.line(0, || format!("{:?} {:?} {features:?}", world.profile, world.shards));
        world.enable(features, &mut feature_random);
        world.check.model.mixes_reconfig = mixes_reconfig;
        if options.runs_proxies() {
            world.add_proxies();
        }
        world.choose_wrong_host(options);
        world.begin();
        world
    }

    /// Creates the hosts and the clients of `profile`, without starting them.
    fn build(
        mut profile: Profile,
        mut shards: ShardProfile,
        options: Options,
        mut random: Random,
        event_random: Random,
    ) -> Self {
        let Options { injected_bug, without, mixes_reconfig, show, .. } = options;
        shards.limits.tick_ms = profile.tick_ms;
        profile.history_bytes_max =
            driver::history_bytes_max(profile.history_bytes_max, shards.link_queue_bytes_max);
        shards.limits.is_standalone = profile.is_standalone;
        let members = initial_members(&profile, &mut random.fork());
        let count = profile.voters + profile.observers + profile.joiners;
        let standby = options.runs_standby().then(|| Standby::new(count as usize, &members));
        let ids = 1..=count + standby.as_ref().map_or(0, |_| STANDBY_HOSTS);
        let mut host = |id| new_host(id, &members, &profile, &shards, &mut random);
        let hosts: Vec<_> = ids.map(|id| host(ServerId(id))).collect();
        let clients = new_clients(&profile, without, &mut random);
        // As in production, a link queue must hold several of the largest frames.
        let longest = clients.iter().map(Client::value_bytes_max).max().unwrap_or(0);
        shards.link_queue_bytes_max =
            shards.link_queue_bytes_max.max(FRAMES_PER_QUEUE_MIN * longest);
        Self {
            now: 0,
            steps: 0,
            sequence: 0,
            queue: BinaryHeap::new(),
            network: Network::new(hosts.len()),
            check: Check::new(
                hosts.len(),
                members,
                profile.is_standalone,
                shards.limits.frame_bytes_max,
            ),
            random: event_random,
            profile,
            shards,
            shard_random: Random::new(SHARD_SEED_SALT),
            injected_bug,
            without,
            mixes_reconfig,
            mixes_passwords: false,
            mixes_failure_timeouts: false,
            is_without_faults: false,
            writes_arriving_snapshots: false,
            has_pods: options.runs_pods(),
            answers_volume_checks: false,
            standby,
            wrong_trees: WrongTrees::default(),
            trace: Trace::new(show),
            hosts,
            clients,
            phase: Phase::Safety,
            acknowledged: 0,
            responses: 0,
            faults: 0,
            refused_starts: 0,
            undetectable_losses: 0,
        }
    }

    /// Gives the optional features to the servers, the ordinary clients and the model.
    fn enable(&mut self, mut features: replica::Features, random: &mut Random) {
        if self.profile.is_standalone {
            features.hold_ms = 0;
        }
        if self.injected_bug == Some(InjectedBug::HeldWithoutBound) {
            self.shards.limits.tick_ms = 0;
        }
        for host in &mut self.hosts {
            host.config.features = server_features::altered(features.clone(), self.injected_bug);
        }
        for client in self.clients.iter_mut().filter(|it| !it.profile.administers) {
            client.profile.use_features(&features, random);
            let of_five = self.injected_bug.map_or(1, InjectedBug::syncing_clients_of_five);
            client.profile.mostly_syncs = of_five > 0 && random.below(5) < of_five;
        }
        self.mixes_passwords = self.injected_bug.is_none() && random.one_in(4);
        if self.injected_bug.is_none() {
            self.draw_failure_timeouts(random);
        }
        self.draw_pods(random);
        self.draw_snapshots(random);
        self.check.model.features = features;
    }

    fn begin(&mut self) {
        let run = if self.profile.is_standalone {
            RunProperty::Standalone
        } else {
            RunProperty::Ensemble
        };
        self.check.coverage.on_run(run);
        for host in 0..self.hosts.len() {
            let at = self.random.below(50_000);
            self.schedule(at, Event::Start { host, incarnation: 0 });
        }
        for client in 0..self.clients.len() {
            let at = self.random.below(500_000);
            self.schedule(at, Event::Client { client, attempt: 0, event: ClientEvent::Wake });
        }
        let at = self.random.below(2 * self.profile.fault_every_us);
        self.schedule(at, Event::Fault);
        if self.standby.is_some() {
            self.check.model.has_standby = true;
            self.check.source_hosts = self.source_hosts();
            self.schedule(0, Event::Operator);
        }
    }

    fn schedule(&mut self, at: Time, event: Event) {
        self.sequence += 1;
        let scheduled =
            Scheduled { at: at.max(self.now), sequence: self.sequence, event: Box::new(event) };
        self.queue.push(Reverse(scheduled));
    }

    /// Schedules an event for the current process of a host.
    fn schedule_host(&mut self, at: Time, host: usize, event: HostEvent) {
        let incarnation = self.hosts[host].incarnation;
        self.schedule(at, Event::Host { host, incarnation, event });
    }

    fn after(&mut self, delay: (Time, Time)) -> Time {
        self.now + self.random.within(delay)
    }

    /// Runs until `end` or until the first violation.
    pub(crate) fn run_until(&mut self, end: Time) {
        while self.check.violation().is_none() {
            match self.queue.peek() {
                Some(Reverse(next)) if next.at <= end => self.step(),
                _ => {
                    self.now = end;
                    return;
                }
            }
        }
    }

    fn step(&mut self) {
        let Some(Reverse(Scheduled { at, event, .. })) = self.queue.pop() else {
            return;
        };
        self.now = at;
        self.check.now = at;
        self.steps += 1;
        self.trace.mix(&[at, kind(&event)]);
        match *event {
            Event::Host { host, incarnation, event } => self.host_event(host, incarnation, event),
            Event::Start { host, incarnation } => {
                if self.hosts[host].incarnation == incarnation {
                    self.start(host);
                }
            }
            Event::Resume { host, incarnation } => self.resume(host, incarnation),
            Event::Dial { connection } => self.dialed(connection),
            Event::Packet { connection, side } => self.packet(connection, side),
            Event::LineFree { connection, side } => self.line_free(connection, side),
            Event::LinkTimeout { connection, side, reason } => {
                self.link_timeout(connection, side, reason);
            }
            Event::Election { pair, side, generation } => self.election(pair, side, generation),
            Event::ElectionDial { pair } => self.election_dial(pair),
            Event::ElectionTimeout { pair, generation } => self.election_timeout(pair, generation),
            Event::Heal => self.heal_due(),
            Event::DiskFreed { host } => self.free_disk(host),
            Event::Fault => {
                self.damage_running_tree();
                self.fault();
            }
            Event::Operator => self.operate(),
            Event::Client { client, attempt, event } => self.client_event(client, attempt, event),
        }
    }
}

/// Draws a profile, and removes from it what the options and the features exclude.
fn draw_profile(random: &mut Random, options: Options, features: &replica::Features) -> Profile {
    let Options { injected_bug, without, without_faults, .. } = options;
    let mut profile = Profile::draw(random);
    // Leave a third of the profiles unbiased, to show that all other faults together do not expose
    // the bug.
    if let Some(injected_bug) = injected_bug
        && !random.clone().one_in(3)
    {
        injected_bug.favor(&mut profile);
    }
    if options.runs_pods() && !profile.is_standalone {
        profile.faults = vec![
            Fault::Wipe,
            Fault::Wipe,
            Fault::Kill,
            Fault::PowerCutMany,
            Fault::HandOff,
            Fault::Cut,
            Fault::Isolate,
        ];
    }
    profile.faults.retain(|fault| !without_faults.contains(fault));
    if without == Some(Feature::Bandwidth) {
        profile.link_bytes_per_ms = None;
        profile.faults.retain(|fault| *fault != Fault::SlowLink);
    }
    // Disabling observers disables joiners too, because a joiner first learns without a vote. An
    // administrator that lost a response waits until the log closes its session, which a local
    // session never does.
    if matches!(without, Some(Feature::Reconfigure | Feature::Observers))
        || features.local_sessions != LocalSessions::Disabled
    {
        (profile.administrators, profile.joiners) = (0, 0);
    }
    if without == Some(Feature::Observers) {
        profile.observers = 0;
    }
    profile.has_groups &= without != Some(Feature::Groups);
    // A promotion needs the volumes of all servers of the standby.
    if options.runs_standby() {
        (profile.is_standalone, profile.has_minority_faults) = (false, false);
        profile.faults.retain(|fault| *fault != Fault::SwappedVolumes);
    }
    profile
}

fn new_clients(profile: &Profile, without: Option<Feature>, random: &mut Random) -> Vec<Client> {
    let value_bytes_max = profile.value_bytes_max();
    let new_client = |_| Client::new(random.fork(), without, value_bytes_max);
    let mut clients: Vec<_> = (0..profile.clients).map(new_client).collect();
    let new_administrator = |_| Client::administrator(random.fork(), without);
    clients.extend((0..profile.administrators).map(new_administrator));
    clients
}

/// Returns the membership at the start of a run.
fn initial_members(profile: &Profile, random: &mut Random) -> ModelMembers {
    let member = |id| {
        let votes = id <= profile.voters;
        let membership = if votes { Membership::Voter } else { Membership::Observer };
        (id, ModelMember { membership, quorum_port: QUORUM_PORT })
    };
    let plain = ModelMembers::new((1..=profile.voters + profile.observers).map(member));
    let grouped = plain.clone().in_groups(random);
    if profile.has_groups && random.one_in(2) && grouped.is_majority(|_| true) {
        grouped
    } else {
        plain
    }
}

/// Returns the configuration that a configuration file with `members` yields.
fn static_configuration(members: &ModelMembers) -> Configuration {
    TextCodec
        .decode_text(&members.text(0).into())
        .expect("the model's configuration text must be valid")
}

/// Returns the settings of a server of a typical ensemble of three.
pub(crate) fn typical_config(id: ServerId, random: &mut Random) -> replica::Config {
    let (profile, shards) = (Profile::typical(3), ShardProfile::draw(random, None));
    new_host(id, &initial_members(&profile, random), &profile, &shards, random).config
}

fn new_host(
    id: ServerId,
    members: &ModelMembers,
    profile: &Profile,
    shards: &ShardProfile,
    random: &mut Random,
) -> Host {
    let changes = profile.administrators > 0;
    let zab = zab::Config {
        id,
        configured_ids: static_configuration(members)
            .ensemble
            .members()
            .map(|(id, _)| id)
            .collect(),
        configurations: Configurations::new(static_configuration(members)),
        codec: if changes { &TextCodec } else { &FixedMembership },
        joiners: if changes { Joiners::Accepted } else { Joiners::Refused },
        tick_ms: profile.tick_ms,
        init_limit_ticks: profile.init_limit_ticks,
        sync_limit_ticks: profile.sync_limit_ticks,
        finalize_wait_ms: profile.finalize_wait_ms,
        failure_timeout_ms: profile.failure_timeout_ms,
        capabilities: zab::Capabilities::LEASES
            .union(zab::Capabilities::LEASE_UPDATES)
            .union(zab::Capabilities::CONDITIONS)
            .union(zab::Capabilities::COMPRESSED_SNAP)
            .union(zab::Capabilities::EARLY_COMMIT),
        history_bytes_max: profile.history_bytes_max,
        epoch_length_max: profile.epoch_length_max,
    };
    Host {
        config: replica::Config {
            zab,
            mode: if profile.is_standalone { Mode::Standalone } else { Mode::Ensemble },
            reconfig: changes.then_some(ReconfigRules { voters_min: 1, addresses_max: 1 }),
            session_timeout_ms_min: 1_000,
            session_timeout_ms_max: 20_000,
            superuser: None,
            sessions_max: 1_000_000,
            request_bytes_max: 1 << 25,
            chunk_operations: shards.chunk_operations,
            proposed_bytes_max: shards.proposed_bytes_max,
            snapshot_txns: profile.snapshot_txns,
            snapshot_bytes: 20_000,
            snapshot_gap_ms_min: 0,
            features: replica::Features::default(),
        },
        disk: empty_disk(id),
        misplaced: None,
        pod: Pod::default(),
        process: None,
        incarnation: 0,
        is_paused: false,
        inbox: std::collections::VecDeque::new(),
        // A joiner has no vote until it has been synchronized.
        is_bootstrapped: members.member(id.0 as usize - 1).is_none(),
        is_kept_down: false,
        waits_if_empty: false,
        has_persistent_fault: false,
        lacks_reconfig_key: false,
        media_fault: None,
        lost_unsynced: false,
        slow_until: 0,
        sync_us: None,
        stalled_until: 0,
        clock: Clock::new(WALL_MS + random.below(2_000).cast_signed() - 1_000),
    }
}

/// Returns a number that identifies an event in the trace hash.
fn kind(event: &Event) -> u64 {
    match event {
        Event::Host { host, incarnation, .. } => {
            (*host as u64) << 32 | u64::from(*incarnation) << 8 | 1
        }
        Event::Start { host, .. } => (*host as u64) << 8 | 2,
        Event::Resume { host, .. } => (*host as u64) << 8 | 3,
        Event::Dial { connection } => (*connection as u64) << 8 | 4,
        Event::Packet { connection, side } => ((*connection * 2 + side) as u64) << 8 | 5,
        Event::LineFree { connection, side } => ((*connection * 2 + side) as u64) << 8 | 14,
        Event::LinkTimeout { connection, side, .. } => ((*connection * 2 + side) as u64) << 8 | 6,
        Event::Election { pair, side, .. } => ((pair.0 * 64 + pair.1 * 2 + side) as u64) << 8 | 7,
        Event::ElectionDial { pair } => ((pair.0 * 64 + pair.1) as u64) << 8 | 8,
        Event::ElectionTimeout { pair, .. } => ((pair.0 * 64 + pair.1) as u64) << 8 | 9,
        Event::Heal => 10,
        Event::DiskFreed { host } => (*host as u64) << 8 | 13,
        Event::Fault => 11,
        Event::Operator => 15,
        Event::Client { client, attempt, .. } => {
            (*client as u64) << 40 | u64::from(*attempt) << 8 | 12
        }
    }
}
