//! Derives the parameters of a run from its seed: the ensemble size, the timing and the faults.
//!
//! Each seed enables each class of faults independently (swarm testing). Some bugs appear only if a
//! particular fault does *not* occur for long enough.

use testkit::Random;

use crate::trace::Time;

pub(crate) const MS: Time = 1_000;
pub(crate) const SECOND: Time = 1_000_000;

/// A class of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A process is killed. Its disk is unaffected.
    Kill,
    /// A host loses power, and with it unsynced data.
    PowerCut,
    /// Several or all hosts lose power at once.
    PowerCutMany,
    /// A host loses power during one of its next disk operations.
    PowerCutInDisk,
    /// A process is killed during one of its next disk operations.
    KillInDisk,
    /// A sync fails.
    DiskError,
    /// Syncs are slow for a while.
    SlowDisk,
    /// A host is paused for a while.
    Pause,
    /// Two hosts cannot reach each other for a while.
    Cut,
    /// Traffic from one host to another is blocked for a while, in that direction only.
    OneWayCut,
    /// One host is partitioned from all others for a while.
    Isolate,
    /// A connection between two servers is reset.
    ResetLink,
    /// A client loses its connection.
    ResetClient,
    /// A server is asked to hand off leadership and stop.
    HandOff,
    /// A disk is replaced with an empty one. In a pod, it may also be replaced with an old copy.
    Wipe,
    /// Two servers restart with each other's data volumes, log volumes, or both.
    SwappedVolumes,
    /// A volume is almost full for a while.
    FullDisk,
    /// A durable bit, byte or sector is corrupted.
    BitRot,
    /// A sector becomes unreadable.
    ReadError,
    /// A write goes to the wrong place on the disk, and its sync succeeds.
    MisdirectedWrite,
    /// The wall clock jumps forward or back, or resets when the process restarts.
    ClockSet,
    /// A connection between two servers breaks, and only one end notices.
    HalfOpenLink,
    /// A client's machine vanishes without closing its connection.
    LostClient,
    /// The traffic from one host to some or all others is throttled for a while.
    SlowLink,
    /// The log's disk completes no write for a while. The host may lose power meanwhile.
    StalledDisk,
}

impl Fault {
    /// All classes of faults.
    pub(crate) const ALL: [Self; 25] = [
        Self::Kill,
        Self::PowerCut,
        Self::PowerCutMany,
        Self::PowerCutInDisk,
        Self::KillInDisk,
        Self::DiskError,
        Self::SlowDisk,
        Self::Pause,
        Self::Cut,
        Self::OneWayCut,
        Self::Isolate,
        Self::ResetLink,
        Self::ResetClient,
        Self::HandOff,
        Self::Wipe,
        Self::SwappedVolumes,
        Self::FullDisk,
        Self::BitRot,
        Self::ReadError,
        Self::MisdirectedWrite,
        Self::ClockSet,
        Self::HalfOpenLink,
        Self::LostClient,
        Self::SlowLink,
        Self::StalledDisk,
    ];
}

/// Two megabits per second, in bytes per millisecond.
const SLOW_LINK: u64 = 250;

/// The parameters of one run.
#[derive(Clone, Debug)]
pub struct Profile {
    /// The initial number of voters.
    pub voters: u64,
    /// The initial number of observers.
    pub observers: u64,
    /// The number of additional servers that may join.
    pub joiners: u64,
    /// The number of clients that reconfigure the ensemble. With 0, the membership is fixed.
    pub administrators: usize,
    /// Whether the initial configuration and reconfigurations may use groups and weights.
    pub has_groups: bool,
    /// The number of servers, counted from the first, that request the per-link order that an
    /// Apache ZooKeeper learner needs.
    pub ordered_by_link: usize,
    /// Whether the run has a single standalone server.
    pub is_standalone: bool,
    /// The `tickTime`, in milliseconds.
    pub tick_ms: u64,
    /// The `initLimit`.
    pub init_limit_ticks: u64,
    /// The `syncLimit`.
    pub sync_limit_ticks: u64,
    /// How long an election waits for a better vote, in milliseconds.
    pub finalize_wait_ms: u64,
    /// The `zab.failureTimeoutMs` of all servers. Random runs replace it with their own.
    pub failure_timeout_ms: u64,
    /// The bytes of history that a server keeps in memory.
    pub history_bytes_max: usize,
    /// The number of transactions between snapshots.
    pub snapshot_txns: u32,
    /// The number of transactions that exhausts the zxids of an epoch.
    pub epoch_length_max: u32,
    /// The size of a log file.
    pub segment_bytes: u64,
    /// The range of the one-way network delay, in microseconds.
    pub delay_us: (Time, Time),
    /// The further one-way delay between servers in different zones, in microseconds. Host *i* is
    /// in zone *i* modulo 3, so five voters are 2+2+1.
    pub zone_delay_us: Time,
    /// The bandwidth of a link between servers. `None` is unlimited.
    pub link_bytes_per_ms: Option<u64>,
    /// The range of the duration of a disk sync, in microseconds.
    pub sync_us: (Time, Time),
    /// The number of ordinary clients.
    pub clients: usize,
    /// The maximum number of requests that a client pipelines.
    pub pipeline_max: u64,
    /// The range of a client's pause between batches, in microseconds.
    pub think_us: (Time, Time),
    /// The session timeout that clients request, in milliseconds.
    pub session_timeout_ms: i32,
    /// The duration of the safety phase, in microseconds.
    pub safety_us: Time,
    /// The average time between faults, in microseconds.
    pub fault_every_us: Time,
    /// The range of the duration of a host or link outage, in microseconds.
    pub outage_us: (Time, Time),
    /// The enabled classes of faults.
    pub faults: Vec<Fault>,
    /// Whether the run has a phase in which a minority keeps persistent faults.
    pub has_minority_faults: bool,
}

/// An epoch length that most runs exceed several times.
const SHORT_EPOCH: u32 = 200;

impl Profile {
    /// Draws the profile of a seed.
    pub(crate) fn draw(random: &mut Random) -> Self {
        let voters = random.pick(&[1, 3, 3, 3, 3, 3, 5, 5]);
        let is_standalone = voters == 1 && random.one_in(2);
        let observers = if is_standalone { 0 } else { random.pick(&[0, 0, 1, 1, 1, 2]) };
        let administrators = if is_standalone { 0 } else { random.pick(&[1, 1, 2, 3]) };
        let joiners = if administrators == 0 { 0 } else { random.pick(&[0, 1, 2, 4]) };
        let mut faults: Vec<Fault> = Fault::ALL.into_iter().filter(|_| random.one_in(2)).collect();
        if is_standalone {
            let applies = |fault: &Fault| {
                !matches!(fault, Fault::Wipe | Fault::SwappedVolumes | Fault::HandOff)
            };
            faults.retain(applies);
        }
        let link_bytes_per_ms = random.pick(&[None, None, Some(20_000), Some(SLOW_LINK)]);
        // Keep the history small on a slow link. A DIFF that takes longer than `initLimit` to send
        // would never synchronize a learner.
        let history_bytes_max = match link_bytes_per_ms {
            Some(SLOW_LINK) => random.pick(&[0, 600, 4_000]),
            _ => random.pick(&[0, 600, 4_000, 1 << 20]),
        };
        Self {
            voters,
            observers,
            joiners,
            administrators,
            is_standalone,
            tick_ms: random.pick(&[100, 200, 500]),
            init_limit_ticks: random.pick(&[5, 10]),
            sync_limit_ticks: random.pick(&[2, 5]),
            finalize_wait_ms: 200,
            failure_timeout_ms: 0,
            history_bytes_max,
            snapshot_txns: random.pick(&[4, 20, 100, 1_000_000]),
            segment_bytes: random.pick(&[2 << 10, 8 << 10, 32 << 10]),
            delay_us: random.pick(&[(50, 200), (100, 2 * MS), (MS, 30 * MS)]),
            link_bytes_per_ms,
            sync_us: random.pick(&[(100, 400), (200, 5 * MS), (MS, 40 * MS)]),
            clients: random.within((1, 5)) as usize,
            pipeline_max: random.pick(&[1, 4, 10]),
            think_us: random.pick(&[(0, 20 * MS), (10 * MS, 200 * MS)]),
            session_timeout_ms: random.pick(&[2_000, 6_000]),
            safety_us: random.within((5, 20)) * SECOND,
            fault_every_us: random.pick(&[150 * MS, 400 * MS, 1500 * MS]),
            outage_us: random.pick(&[(5 * MS, 500 * MS), (100 * MS, 3 * SECOND)]),
            faults,
            has_minority_faults: random.one_in(2),
            epoch_length_max: if random.one_in(8) { SHORT_EPOCH } else { zab::EPOCH_LENGTH_MAX },
            has_groups: !is_standalone && random.one_in(3),
            ordered_by_link: random.pick(&[0, 0, 0, 1, 2]),
            zone_delay_us: random.pick(&[0, 0, MS, 15 * MS]),
        }
    }

    /// Returns the profile of an ensemble in one region, with the operator's default timeouts, one
    /// client per voter and no random faults.
    pub(crate) fn typical(voters: usize) -> Self {
        Self {
            voters: voters as u64,
            observers: 0,
            joiners: 0,
            administrators: 0,
            has_groups: false,
            ordered_by_link: 0,
            is_standalone: false,
            tick_ms: 2_000,
            init_limit_ticks: 10,
            sync_limit_ticks: 5,
            finalize_wait_ms: 50,
            failure_timeout_ms: 500,
            history_bytes_max: 1 << 20,
            snapshot_txns: 1_000_000,
            epoch_length_max: zab::EPOCH_LENGTH_MAX,
            segment_bytes: 32 << 10,
            delay_us: (100, 2 * MS),
            zone_delay_us: 0,
            link_bytes_per_ms: None,
            sync_us: (200, 5 * MS),
            clients: voters,
            pipeline_max: 1,
            think_us: (20 * MS, 100 * MS),
            session_timeout_ms: 4_000,
            safety_us: 0,
            fault_every_us: SECOND,
            outage_us: (SECOND, SECOND),
            faults: Vec::new(),
            has_minority_faults: false,
        }
    }

    /// Returns the range of the one-way delay between two servers, in microseconds.
    pub(crate) fn delay_between_us(&self, from: usize, to: usize) -> (Time, Time) {
        let further_us = if from % 3 == to % 3 { 0 } else { self.zone_delay_us };
        (self.delay_us.0 + further_us, self.delay_us.1 + further_us)
    }

    /// Whether leaders exhaust the zxids of their epochs.
    pub(crate) fn has_short_epochs(&self) -> bool {
        self.epoch_length_max == SHORT_EPOCH
    }

    /// Returns the maximum size of a value. Sending it takes at most a quarter of a tick, so that
    /// it does not delay pings into a timeout.
    pub(crate) fn value_bytes_max(&self) -> u64 {
        self.link_bytes_per_ms.map_or(u64::MAX, |bytes| bytes * self.tick_ms / 4)
    }
}
