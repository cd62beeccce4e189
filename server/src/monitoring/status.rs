//! A snapshot of the server's state for monitoring. No server logic depends on it.
//!
//! The monitor builds a [`ServerStatus`] for each request. The HTTP endpoints and the four-letter
//! words format it.

mod clients;
mod digests;
mod failovers;
mod replication;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::certificates::TlsStatus;
use api::digests::DigestStatus;
use api::standby::StandbyStatus;
use api::status::VolumeStatus;
use membership::Members;
use replica::PasswordMode;
use replica::shard::{Counters, OperationLatencies};
use serde::Serialize;
use store::EnsembleId;
use store::volume::Incarnation;
use tree::QuotaTotals;
use zab::{Epochs, FailoverCounts, LearnerStatus, MemberStatus, Membership, Phase, ServerId, Zxid};

pub use self::clients::{ClientActivity, Namespaces};
pub(crate) use self::digests::digest_status;
pub(crate) use self::failovers::FailoverTracker;
pub use self::failovers::{Failover, FailoverCause};
pub use self::replication::{LinkQueue, Replication};
use crate::config::identity::WaitReason;
use crate::runtime::disk_space::DiskSpace;
use crate::runtime::liveness::Stall;
use crate::runtime::timing::{RequestLatency, Summary, Timing};

/// Everything that the HTTP endpoints and four-letter words report.
#[derive(Clone, Debug)]
pub struct ServerStatus {
    /// The id of this server, or 0 if standalone.
    pub server: ServerId,
    /// The server's role.
    pub role: Role,
    /// The protocol phase, which is `Broadcast` if standalone.
    pub phase: Phase,
    /// The leader, which may be this server. `None` if no leader is known or the server is
    /// standalone.
    pub leader: Option<ServerId>,
    /// The id of the ensemble, once it is known.
    pub ensemble: Option<EnsembleId>,
    /// The incarnation of this member's data, once it is loaded.
    pub incarnation: Option<Incarnation>,
    /// The doubt about the volume, until the server has synchronized or the operator has ended it.
    pub volume: Option<VolumeStatus>,
    /// The reason why the server waits at startup and does not use its data, if it does.
    pub wait_reason: Option<WaitReason>,
    /// The state of a standby, or `None` on any other server.
    pub standby: Option<StandbyStatus>,
    /// How the tree compares with those of other servers.
    pub digests: DigestStatus,
    /// Whether the server is serving clients.
    pub serving: Serving,
    /// When the server entered the state that the headline of the status page names.
    pub state_since: Instant,
    /// The accepted and current epochs.
    pub epochs: Epochs,
    /// The last zxid in the log.
    pub last_logged: Zxid,
    /// The last zxid on stable storage.
    pub last_durable: Zxid,
    /// Whether a committed transaction has waited for the disk for `syncLimit`.
    pub is_disk_behind: bool,
    /// The last zxid applied.
    pub last_applied: Zxid,
    /// The current configuration, or `None` if standalone.
    pub members: Option<Members>,
    /// The connected learners, if this server is the leader.
    pub learners: Vec<LearnerStatus>,
    /// The learners that have not timed out, if this server is a leader that hears a quorum.
    pub live_learners: Option<Vec<ServerId>>,
    /// The number of elections that this process has taken part in.
    pub elections: u64,
    /// The duration of the last completed election in milliseconds.
    pub election_ms: u64,
    /// The current failure timeout in milliseconds, or 0 until the data is loaded.
    pub failure_timeout_ms: u64,
    /// The decisions of the failure detection.
    pub failovers: FailoverCounts,
    /// The age of the lease, or 0 if the server needs none.
    pub lease_age: Duration,
    /// The number of times that the lease has expired.
    pub leases_expired: u64,
    /// The time since the process started.
    pub uptime: Duration,
    /// The estimated fraction of the snapshot and log that is loaded. It is 1 only when loading is
    /// complete.
    pub recovery_progress: f64,
    /// The component that has gone longest without progress.
    pub longest_stall: Stall,
    /// The event-loop stalls of each shard's thread. The first thread is the core's.
    pub stalls: Vec<Timing>,
    /// The statistics of the data tree.
    pub tree: TreeStatus,
    /// The statistics of the client connections.
    pub traffic: Traffic,
    /// The statistics of the log and snapshots.
    pub storage: StorageStatus,
    /// The space on the volumes of the data and the log.
    pub disks: Vec<DiskSpace>,
    /// The statistics of transactions.
    pub transactions: Transactions,
    /// The statistics of elections, synchronization and the broadcast of transactions.
    pub replication: Replication,
    /// The memory budgets and their use.
    pub memory: MemoryStatus,
    /// The statistics of admin commands.
    pub admin: AdminCounters,
    /// The certificates in use.
    pub tls: TlsStatus,
    /// How new sessions get their passwords.
    pub session_passwords: PasswordMode,
}

/// Replaces the entries of all namespaces with one that has their sum.
fn merge_all<T: Default>(by_namespace: &mut BTreeMap<String, T>, add: impl Fn(&mut T, &T)) {
    for value in std::mem::take(by_namespace).values() {
        add(by_namespace.entry("all".to_owned()).or_default(), value);
    }
}

impl ServerStatus {
    /// Removes the names of the top-level znodes, and keeps the totals of their statistics.
    pub fn merge_namespaces(&mut self) {
        merge_all(&mut self.traffic.activity.reads.0, Summary::merge);
        merge_all(&mut self.replication.writes.0, Summary::merge);
        merge_all(&mut self.tree.quotas, QuotaTotals::merge);
        merge_all(&mut self.transactions.refused_by_quota, |sum, count| *sum += count);
    }

    /// Returns the voters of the current configuration in order of id. A standalone server has
    /// none.
    pub fn voters(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.members.iter().flat_map(Members::voters)
    }

    /// Returns the version of the current configuration.
    #[must_use]
    pub fn config_version(&self) -> Zxid {
        self.members.as_ref().map_or(Zxid::ZERO, Members::version)
    }

    /// Returns the znode count as Apache ZooKeeper reports it. It stores the root under two names
    /// and counts both, and the members of a mixed ensemble must report the same number.
    #[must_use]
    pub fn znode_count(&self) -> u64 {
        self.tree.znodes + 1
    }

    /// Returns the data size as Apache ZooKeeper reports it, with one byte for the root's second
    /// name.
    #[must_use]
    pub fn approximate_data_size(&self) -> u64 {
        self.tree.data_bytes + 1
    }

    /// Returns the name of the role, or `read-only`.
    #[must_use]
    pub fn server_state(&self) -> &'static str {
        if self.serving == Serving::ReadOnly { "read-only" } else { self.role.name() }
    }

    /// Returns the role and phase in the wording of Apache ZooKeeper.
    #[must_use]
    pub fn peer_state(&self) -> String {
        let doing = match self.role {
            Role::Leader => "leading",
            Role::Observer => "observing",
            Role::Follower => "following",
            Role::Looking | Role::Standalone => return "looking".to_owned(),
        };
        let phase = match self.phase {
            Phase::Election => "election",
            Phase::Discovery => "discovery",
            Phase::Synchronization => "synchronization",
            Phase::Broadcast => "broadcast",
        };
        format!("{doing} - {phase}")
    }
}

/// The role of a server, as in the `Mode:` line of Apache ZooKeeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// The server has no leader.
    Looking,
    /// The server is the leader.
    Leader,
    /// The server is a voting follower.
    Follower,
    /// The server is a non-voting observer.
    Observer,
    /// The server is configured without an ensemble.
    Standalone,
}

impl Role {
    /// Returns the role of an ensemble member with the given status.
    #[must_use]
    pub fn of(member_status: MemberStatus) -> Self {
        match member_status {
            MemberStatus::Looking => Self::Looking,
            MemberStatus::Leading { .. } => Self::Leader,
            MemberStatus::Following { membership: Membership::Voter, .. } => Self::Follower,
            MemberStatus::Following { membership: Membership::Observer, .. } => Self::Observer,
        }
    }

    /// Returns the name used in four-letter words and HTTP responses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Looking => "looking",
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::Standalone => "standalone",
        }
    }
}

/// Whether the server is serving clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Serving {
    /// The server is serving. It has a leader or is standalone.
    Yes,
    /// The server has no leader and serves only reads, which may be stale. Probes and the operator
    /// treat it as not serving.
    ReadOnly,
    /// The server is not serving. The reason is printed after "not serving: ".
    No(String),
}

/// The statistics of the data tree.
#[derive(Clone, Debug, Default)]
pub struct TreeStatus {
    /// The version and the data of the znode through which the operators of all sites coordinate.
    pub sites: Option<(i32, String)>,
    /// The number of znodes, including those under `/zookeeper`.
    pub znodes: u64,
    /// The number of ephemeral znodes.
    pub ephemerals: u64,
    /// The TTL znodes that were created and deleted.
    pub ttl_changes: tree::TtlChanges,
    /// The total size of paths and data in bytes.
    pub data_bytes: u64,
    /// The highest sequence counter of any znode.
    pub sequence_counter_max: u64,
    /// The size of the largest value, or 0 below 512 KiB.
    pub value_bytes_max: u64,
    /// The size of the largest child list, or 0 below 512 KiB.
    pub child_list_bytes_max: u64,
    /// The number of live sessions.
    pub sessions: u64,
    /// The number of local sessions of this server.
    pub local_sessions: u64,
    /// The quotas and their usage, by namespace.
    pub quotas: BTreeMap<String, QuotaTotals>,
    /// The number of watches set by clients of this server.
    pub watches: u64,
}

/// The statistics of client connections since startup, summed over all shards.
#[derive(Clone, Debug, Default)]
pub struct Traffic {
    /// The sum of the shards' counters.
    pub counters: Counters,
    /// The number of connections rejected by a limit.
    pub connections_rejected: u64,
    /// The number of bytes received.
    pub bytes_received: u64,
    /// The sizes of reads, responses and watch events.
    pub activity: ClientActivity,
    /// The number of bytes sent.
    pub bytes_sent: u64,
    /// The number of connections that a client closed without closing its session.
    pub dropped: u64,
    /// The number of connections closed because no connect request arrived in time.
    pub sessionless_expired: u64,
    /// The time from the arrival of a request to its response.
    pub latency: RequestLatency,
    /// That time by operation.
    pub operations: OperationLatencies,
    /// The number of connections closed because they were idle for too long.
    pub idle_closed: u64,
    /// The number of sessions that this server expired as leader.
    pub sessions_expired: u64,
    /// The number of TLS handshakes that failed or timed out.
    pub failed_handshakes: u64,
    /// The number of TLS handshakes that lost their slot to a newer connection.
    pub evicted_handshakes: u64,
    /// The number of plaintext connections from a loopback address.
    pub plaintext_local: u64,
    /// The number of plaintext connections from any other address.
    pub plaintext_remote: u64,
}

impl Traffic {
    /// Returns the number of failed authentications, including those by certificate.
    #[must_use]
    pub fn auth_failures(&self) -> u64 {
        self.counters.auth_failed + self.failed_handshakes
    }
}

/// The statistics of the log and snapshots since startup.
#[derive(Clone, Debug, Default)]
pub struct StorageStatus {
    /// The durations of log syncs.
    pub fsync: Timing,
    /// The durations of snapshot writes.
    pub snapshot: Timing,
    /// The number of snapshots that failed to be written.
    pub snapshot_failures: u64,
    /// The number of bytes appended to the log.
    pub log_bytes: u64,
    /// How the data was loaded.
    pub startup: StartupSummaries,
}

/// How the data was loaded at startup.
#[derive(Clone, Copy, Debug, Default)]
pub struct Startup {
    /// The time to open the store.
    pub total: Duration,
    /// The time to load the snapshot.
    pub snapshot: Duration,
    /// The time to replay the log.
    pub replay: Duration,
    /// The number of transactions replayed.
    pub transactions: u64,
}

/// A [`Startup`] as summaries, which are empty until the data is loaded.
#[derive(Clone, Debug, Default)]
pub struct StartupSummaries {
    /// The time to open the store.
    pub total: Timing,
    /// The time to load the snapshot.
    pub snapshot: Timing,
    /// The time to replay the log.
    pub replay: Timing,
    /// The number of transactions replayed.
    pub transactions: Summary,
}

impl StartupSummaries {
    /// Adds the measurements of `startup`.
    pub fn record(&mut self, startup: Startup) {
        self.total.record(startup.total);
        self.snapshot.record(startup.snapshot);
        self.replay.record(startup.replay);
        self.transactions.record(Instant::now(), startup.transactions, 1);
    }
}

/// The memory budgets, their use, and what was refused to keep them.
#[derive(Clone, Debug, Default)]
pub struct MemoryStatus {
    /// The memory from which the budgets are derived, in bytes.
    pub limit: u64,
    /// The name and the bytes of each budget.
    pub budgets: Vec<(&'static str, u64)>,
    /// The name and the used bytes of each budget that is metered.
    pub used: Vec<(&'static str, u64)>,
    /// The number of writes that this server rejected as leader because the tree was full.
    pub writes_refused: u64,
    /// The number of client connections closed because a budget was exhausted.
    pub connections_closed: u64,
    /// The memory of the old versions of znodes, in bytes.
    pub old_versions: u64,
    /// The number of times that writes began to wait for a snapshot to release memory.
    pub write_delays: u64,
}

/// The statistics of admin commands since startup.
#[derive(Clone, Copy, Debug, Default)]
pub struct AdminCounters {
    /// The number of snapshot commands rejected by the rate limit.
    pub snapshot_rate_limited: u64,
    /// The number of restore commands rejected by the rate limit.
    pub restore_rate_limited: u64,
    /// The number of restore commands that failed.
    pub restore_errors: u64,
    /// The number of requests without TLS to an AdminServer that also offers it.
    pub plain_requests: u64,
}

/// The statistics of transactions since startup.
#[derive(Clone, Debug, Default)]
pub struct Transactions {
    /// The number of transactions that this server proposed as leader.
    pub proposed: u64,
    /// The number of transactions applied.
    pub applied: u64,
    /// The number of learners synchronized by DIFF.
    pub diffs_sent: u64,
    /// The number of learners synchronized by SNAP.
    pub snapshots_sent: u64,
    /// The number of sessions that this server rejected as leader.
    pub sessions_refused: u64,
    /// The number of writes that this server rejected as leader because of a hard quota, by
    /// namespace.
    pub refused_by_quota: BTreeMap<String, u64>,
    /// The number of empty containers that this server deleted as leader.
    pub containers_reaped: u64,
    /// The number of expired TTL znodes that this server deleted as leader.
    pub ttl_znodes_reaped: u64,
    /// The number of `sync` requests that wait on this leader.
    pub pending_syncs: u64,
    /// The number of times that the digest of the tree differed from that in a transaction.
    pub digest_mismatches: u64,
    /// The number of peer links closed because their send queue overflowed.
    pub links_overflowed: u64,
}

/// Returns `duration` in whole milliseconds.
#[must_use]
pub fn whole_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Build information of this binary.
pub mod build {
    /// The version of the package.
    pub const VERSION: &str = env!("CARGO_PKG_VERSION");

    /// The commit that the binary was built from, if `ZAB_REVISION` was set.
    pub const REVISION: &str = match option_env!("ZAB_REVISION") {
        Some(revision) => revision,
        None => "unknown",
    };

    /// The build time, if `ZAB_BUILD_DATE` was set (as `MM/DD/YYYY HH:MM UTC`).
    const DATE: &str = match option_env!("ZAB_BUILD_DATE") {
        Some(date) => date,
        None => "01/01/1970 00:00 UTC",
    };

    /// Returns the version line that ZooKeeper tools parse. It starts with the ZooKeeper release
    /// whose protocol is implemented, and has the date format that older monitoring tools expect.
    #[must_use]
    pub fn zookeeper_version() -> String {
        format!("3.9.5-zab-{VERSION}-{REVISION}, built on {DATE}")
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    const MEMBERS: &str = "server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888\n\
                           server.4=d:2888:3888";

    const FAILOVERS: FailoverCounts =
        FailoverCounts { suspected: 4, abandoned: 3, disk_stalled: 2, superseded: 1 };

    fn learner(id: u64, synced: bool, acked: Zxid) -> LearnerStatus {
        LearnerStatus { id: ServerId(id), membership: Membership::Voter, synced, acked }
    }

    /// Returns the status of a leader with three followers: one in sync, one synchronizing and one
    /// down.
    pub(crate) fn leader() -> ServerStatus {
        let mut latency = RequestLatency::default();
        latency.record_reads(Instant::now(), Duration::from_micros(400), 1);
        latency.record_updates(Instant::now(), [(9000, 1)]);
        let mut replication = Replication::default();
        replication.elections.record(Duration::from_millis(212));
        let mut fsync = Timing::default();
        fsync.record(Duration::from_micros(1500));
        let zxid = |counter| Zxid::new(zab::Epoch(2), counter);
        let what = "the core event loop has been stalled".to_owned();
        ServerStatus {
            server: ServerId(3),
            role: Role::Leader,
            phase: Phase::Broadcast,
            leader: Some(ServerId(3)),
            ensemble: Some(EnsembleId(0xe5)),
            serving: Serving::Yes,
            state_since: Instant::now(),
            epochs: Epochs { accepted: zab::Epoch(2), current: zab::Epoch(2) },
            last_logged: zxid(0x79),
            last_durable: zxid(0x78),
            is_disk_behind: false,
            last_applied: zxid(0x77),
            members: Members::read(MEMBERS.as_bytes()).ok(),
            learners: vec![learner(1, true, zxid(0x77)), learner(2, false, Zxid(7))],
            live_learners: Some(vec![ServerId(1), ServerId(2)]),
            elections: 1,
            election_ms: 212,
            failure_timeout_ms: 500,
            failovers: FAILOVERS,
            lease_age: Duration::from_millis(250),
            leases_expired: 0,
            uptime: Duration::from_millis(61_500),
            recovery_progress: 1.0,
            incarnation: Some(Incarnation(0x1c)),
            volume: None,
            wait_reason: None,
            standby: None,
            digests: DigestStatus::default(),
            stalls: vec![Timing::default()],
            longest_stall: Stall { what, duration: Duration::from_millis(3) },
            tree: TreeStatus {
                znodes: 6,
                ephemerals: 1,
                data_bytes: 321,
                sessions: 2,
                watches: 4,
                ..TreeStatus::default()
            },
            traffic: Traffic {
                counters: Counters {
                    connections: 1,
                    received: 20,
                    sent: 22,
                    outstanding: 3,
                    ..Counters::default()
                },
                latency,
                ..Traffic::default()
            },
            storage: StorageStatus { fsync, ..StorageStatus::default() },
            disks: vec![DiskSpace { directory: "data", free_bytes: 300, size_bytes: 1000 }],
            transactions: Transactions { proposed: 121, applied: 119, ..Transactions::default() },
            replication,
            memory: MemoryStatus::default(),
            admin: AdminCounters::default(),
            tls: TlsStatus::default(),
            session_passwords: PasswordMode::Derived(vec![ServerId(2)]),
        }
    }

    /// Returns the status of a server during an election.
    pub(crate) fn looking() -> ServerStatus {
        ServerStatus {
            role: Role::Looking,
            phase: Phase::Election,
            leader: None,
            serving: Serving::No("a leader election is in progress".to_owned()),
            learners: Vec::new(),
            live_learners: None,
            ..leader()
        }
    }
}
