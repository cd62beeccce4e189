//! The metrics that Apache ZooKeeper does not have, and the standard process metrics.

use zab::{Membership, ServerId};

use super::series::Kind::{Counter, Gauge, Histogram};
use super::series::{Samples, Scope, Series, by_label, info, one, optional, zero};
use crate::config::identity::WaitReason;
use crate::monitoring::status::{ServerStatus, Serving, build};
use crate::runtime::timing::Timing;

/// The help text of a released metric whose limit no longer exists.
const REMOVED_LIMIT: &str = "Always 0: the server has no such limit.";

/// The metrics about the identity and the role of the server. The operator reads them.
pub(super) const STATE: &[Series] = &[
    Series::new("zab_build_info", Gauge, "Version and commit of this binary. Always 1.", |_, _| {
        info(&[build::VERSION, build::REVISION])
    })
    .labels(&["version", "revision"]),
    Series::new(
        "zab_role",
        Gauge,
        "Role of this server: leader, follower, observer, looking or standalone. Always 1.",
        |it, _| info(&[it.role.name()]),
    )
    .labels(&["role"]),
    Series::new(
        "zab_serving",
        Gauge,
        "Whether this server is serving reads and writes (1 or 0).",
        |it, _| one(it.serving == Serving::Yes),
    ),
    Series::new(
        "zab_read_only",
        Gauge,
        "Whether this server has no leader and serves only reads (1 or 0).",
        |it, _| one(it.serving == Serving::ReadOnly),
    ),
    Series::new(
        "zab_server_id",
        Gauge,
        "ID of this server (myid), or 0 if standalone.",
        |it, _| one(it.server.0),
    ),
    Series::new(
        "zab_leader_id",
        Gauge,
        "ID of the current leader, or 0 if none is known.",
        |it, _| one(it.leader.map_or(0, |leader| leader.0)),
    ),
    Series::new(
        "zab_epoch",
        Gauge,
        "Latest epoch whose history this server has adopted (currentEpoch).",
        |it, _| one(it.epochs.current.0),
    ),
    Series::new(
        "zab_accepted_epoch",
        Gauge,
        "Latest epoch that this server has accepted (acceptedEpoch).",
        |it, _| one(it.epochs.accepted.0),
    ),
    Series::new("zab_committed_epoch", Gauge, "Epoch of the last applied transaction.", |it, _| {
        one(it.last_applied.epoch().0)
    }),
    Series::new(
        "zab_committed_index",
        Gauge,
        "Counter of the last applied transaction within its epoch.",
        |it, _| one(it.last_applied.counter()),
    ),
    Series::new(
        "zab_config_version",
        Gauge,
        "Version of the current membership configuration.",
        |it, _| one(it.config_version().0),
    ),
    Series::new(
        "zab_recovery_progress_ratio",
        Gauge,
        "Estimated fraction of the snapshot and log loaded at startup. It is 1 only when \
         loading is complete.",
        |it, _| one(it.recovery_progress),
    ),
    Series::new(
        "zab_ensemble_info",
        Gauge,
        "ID of the ensemble that this server belongs to, once it is known. Always 1.",
        |it, _| by_label(it.ensemble.map(|id| (id, true))),
    )
    .labels(&["id"]),
    Series::new(
        "zab_hold_info",
        Gauge,
        "Reason why this server waits at startup and neither uses its data nor joins the \
         ensemble. Always 1; absent if it does not wait.",
        |it, _| it.wait_reason.map(wait_info).unwrap_or_default(),
    )
    .labels(&["reason", "owner"]),
];

/// The metrics of a standby. Other servers do not have them.
pub(super) const STANDBY: &[Series] = &[
    Series::new(
        "zab_standby_info",
        Gauge,
        "Phase of this standby: loading, searching, syncing, following or detached. Always 1; \
         absent if not a standby.",
        |it, _| by_label(it.standby.iter().map(|standby| (standby.phase.name(), true))),
    )
    .labels(&["phase"]),
    Series::new(
        "zab_standby_lag_seconds",
        Gauge,
        "Age of the source's newest write when this standby applied it. It grows while the \
         source's leader is silent. Absent until the first synchronization.",
        |it, _| optional(it.standby.as_ref().and_then(|it| Some(it.lag_ms? as f64 / 1000.0))),
    ),
    Series::new(
        "zab_standby_source_voter_info",
        Gauge,
        "State of a source's voter: unknown, answers, refuses, unresolved or silent. Always 1.",
        |it, _| {
            let voters = it.standby.iter().flat_map(|standby| &standby.source);
            voters.flat_map(|voter| info(&[&voter.id.to_string(), voter.state.name()])).collect()
        },
    )
    .labels(&["id", "state"]),
];

/// The metrics about replication and storage.
pub(super) const REPLICATION: &[Series] = &[
    Series::new(
        "zab_voter_synced",
        Gauge,
        "Whether the voter is connected, has acknowledged NEWLEADER in this epoch, and has a disk \
         that is less than syncLimit behind (1 or 0).",
        |it, _| by_label(it.voters().map(|id| (id, voter_is_synced(it, id)))),
    )
    .labels(&["id"])
    .on(Scope::Leader),
    Series::new(
        "zab_voter_lag_transactions",
        Gauge,
        "Transactions proposed by the leader and not yet acknowledged by the voter. Absent \
         while the voter is disconnected.",
        |it, _| by_label(it.voters().filter_map(|id| Some((id, voter_lag(it, id)?)))),
    )
    .labels(&["id"])
    .on(Scope::Leader),
    Series::new(
        "zab_peer_round_trip_seconds",
        Gauge,
        "Latest round trip from the leader to each learner, or from a learner to its leader, \
         including the wait behind other packets. Absent under an Apache ZooKeeper leader.",
        |it, _| {
            by_label(it.replication.round_trips.iter().map(|(id, took)| (id, took.as_secs_f64())))
        },
    )
    .labels(&["id"]),
    Series::new(
        "zab_elections_total",
        Counter,
        "Leader elections that this process has taken part in.",
        |it, _| one(it.elections),
    ),
    Series::new(
        "zab_election_duration_seconds",
        Gauge,
        "Duration of the last leader election.",
        |it, _| one(it.election_ms as f64 / 1000.0),
    ),
    Series::new(
        "zab_failure_timeout_seconds",
        Gauge,
        "Current failure timeout: zab.failureTimeoutMs or more, or syncLimit if that key is 0.",
        |it, _| one(it.failure_timeout_ms as f64 / 1000.0),
    )
    .on(Scope::EnsembleMembers),
    Series::new(
        "zab_connections_held_total",
        Counter,
        "Client connections that were kept open when the server lost its leader.",
        |it, _| one(it.traffic.counters.held),
    )
    .on(Scope::EnsembleMembers),
    Series::new(
        "zab_held_connections_resumed_total",
        Counter,
        "Held connections that were served again under the next leader.",
        |it, _| one(it.traffic.counters.resumed),
    )
    .on(Scope::EnsembleMembers),
    Series::new(
        "zab_held_connections_closed_total",
        Counter,
        "Held connections that the server or the client closed instead.",
        |it, _| one(it.traffic.counters.closed_in_hold),
    )
    .on(Scope::EnsembleMembers),
    Series::new(
        "zab_connections_closed_without_lease_total",
        Counter,
        "Client connections that were closed because no leader with a quorum had confirmed this \
         server for at least half of their session timeout.",
        |it, _| one(it.traffic.counters.closed_without_lease),
    )
    .on(Scope::EnsembleMembers),
    Series::new(
        "zab_lease_age_seconds",
        Gauge,
        "Age of this server's lease, or 0 if it needs none. A session gets no responses while \
         this exceeds a third of its timeout.",
        |it, _| one(it.lease_age.as_secs_f64()),
    )
    .on(Scope::EnsembleMembers),
    Series::new(
        "zab_lease_expirations_total",
        Counter,
        "Times that this server's lease became too old for a session with a timeout of 4 s.",
        |it, _| one(it.leases_expired),
    )
    .on(Scope::EnsembleMembers),
    Series::new(
        "zab_leader_suspicions_total",
        Counter,
        "Times that this server did not hear from its leader within the failure timeout.",
        |it, _| one(it.failovers.suspected),
    )
    .on(Scope::EnsembleMembers),
    Series::new(
        "zab_failovers_total",
        Counter,
        "Times that this server left its leader or stepped down before syncLimit, by cause: \
         leader_silent, disk_stalled or superseded.",
        |it, _| {
            by_label([
                ("leader_silent", it.failovers.abandoned),
                ("disk_stalled", it.failovers.disk_stalled),
                ("superseded", it.failovers.superseded),
            ])
        },
    )
    .labels(&["cause"])
    .on(Scope::EnsembleMembers),
    Series::new("zab_proposals_total", Counter, "Transactions proposed as leader.", |it, _| {
        one(it.transactions.proposed)
    }),
    Series::new("zab_transactions_total", Counter, "Transactions applied.", |it, _| {
        one(it.transactions.applied)
    }),
    Series::new(
        "zab_containers_reaped_total",
        Counter,
        "Empty containers that this server deleted as leader.",
        |it, _| one(it.transactions.containers_reaped),
    ),
    Series::new(
        "zab_ttl_znodes_reaped_total",
        Counter,
        "Expired TTL znodes that this server deleted as leader.",
        |it, _| one(it.transactions.ttl_znodes_reaped),
    ),
    Series::new("zab_client_sent_bytes_total", Counter, "Bytes sent to clients.", |it, _| {
        one(it.traffic.bytes_sent)
    }),
    Series::new(
        "zab_log_bytes_total",
        Counter,
        "Bytes appended to the transaction log.",
        |it, _| one(it.storage.log_bytes),
    ),
    Series::new(
        "zab_snapshot_failures_total",
        Counter,
        "Snapshots that failed to be written. The transaction log keeps their data.",
        |it, _| one(it.storage.snapshot_failures),
    ),
    Series::new(
        "zab_disk_free_bytes",
        Gauge,
        "Bytes that the server can still write to the volume of a directory: data (dataDir) or \
         log (dataLogDir).",
        |it, _| by_label(it.disks.iter().map(|disk| (disk.directory, disk.free_bytes))),
    )
    .labels(&["directory"]),
    Series::new(
        "zab_disk_size_bytes",
        Gauge,
        "Size of the volume of a directory: data (dataDir) or log (dataLogDir).",
        |it, _| by_label(it.disks.iter().map(|disk| (disk.directory, disk.size_bytes))),
    )
    .labels(&["directory"]),
];

/// The histograms of durations, and the event-loop stalls.
pub(super) const LATENCY: &[Series] = &[
    Series::new(
        "zab_request_duration_seconds",
        Histogram,
        "Time from the arrival of a client request to its response.",
        |it, _| one(it.traffic.latency.all().histogram()),
    ),
    Series::new(
        "zab_operation_duration_seconds",
        Histogram,
        "Time from the arrival of a client request to its response, by operation. An operation \
         appears with its first request.",
        |it, _| by_label(it.traffic.operations.used()),
    )
    .labels(&["operation"]),
    Series::new(
        "zab_fsync_duration_seconds",
        Histogram,
        "Duration of transaction log syncs.",
        |it, _| one(it.storage.fsync.histogram()),
    ),
    Series::new(
        "zab_snapshot_duration_seconds",
        Histogram,
        "Duration of snapshot writes.",
        |it, _| one(it.storage.snapshot.histogram()),
    ),
    Series::new(
        "zab_core_held_seconds",
        Histogram,
        "Event-loop stalls of 2 ms or more on the core thread, during which no peer messages \
         are processed.",
        |it, _| optional(it.stalls.first().map(Timing::histogram)),
    ),
    Series::new(
        "zab_longest_round_seconds",
        Gauge,
        "Longest event-loop stall of each shard thread since startup, or 0 if below 2 ms. Shard \
         0 is the core thread.",
        |it, _| by_label(it.stalls.iter().map(|stalls| stalls.longest().as_secs_f64()).enumerate()),
    )
    .labels(&["shard"]),
];

/// The metrics about memory and limits.
pub(super) const LIMITS: &[Series] = &[
    Series::new(
        "zab_sequence_number_max",
        Gauge,
        "Highest sequence counter of any znode. Sequential creates fail when it is 2147483647.",
        |it, _| one(it.tree.sequence_counter_max),
    ),
    Series::new(
        "zab_value_bytes_max",
        Gauge,
        "Size of the largest value of a znode, or 0 if none has 512 KiB.",
        |it, _| one(it.tree.value_bytes_max),
    ),
    Series::new(
        "zab_child_list_bytes_max",
        Gauge,
        "Size of the largest list of children in a response, or 0 if none has 512 KiB.",
        |it, _| one(it.tree.child_list_bytes_max),
    ),
    Series::new(
        "zab_memory_limit_bytes",
        Gauge,
        "Memory from which the budgets are derived.",
        |it, _| one(it.memory.limit),
    ),
    Series::new("zab_memory_budget_bytes", Gauge, "Size of each memory budget.", |it, _| {
        by_label(it.memory.budgets.clone())
    })
    .labels(&["budget"]),
    Series::new(
        "zab_memory_used_bytes",
        Gauge,
        "Use of each memory budget that is metered.",
        |it, _| by_label(it.memory.used.clone()),
    )
    .labels(&["budget"]),
    Series::new(
        "zab_memory_writes_refused_total",
        Counter,
        "Writes that this server rejected as leader because the tree had reached its budget.",
        |it, _| one(it.memory.writes_refused),
    ),
    Series::new(
        "zab_memory_connections_closed_total",
        Counter,
        "Client connections closed because a memory budget was exhausted.",
        |it, _| one(it.memory.connections_closed),
    ),
    Series::new(
        "zab_memory_old_values_bytes",
        Gauge,
        "Memory of old values, names and indexes that a snapshot keeps or that is not freed yet.",
        |it, _| one(it.memory.old_versions),
    ),
    Series::new(
        "zab_memory_write_delays_total",
        Counter,
        "Times that writes were delayed because old values had used up the free memory.",
        |it, _| one(it.memory.write_delays),
    ),
    Series::new(
        "zab_outstanding_bytes",
        Gauge,
        "Bytes of client requests that are waiting for a commit or are queued behind such a \
         request.",
        |it, _| one(it.traffic.counters.outstanding_bytes),
    ),
    Series::new(
        "zab_unread_bytes",
        Gauge,
        "Bytes of memory retained by responses and watch events that clients have not read yet.",
        |it, _| one(it.traffic.counters.unsent_bytes),
    ),
    Series::new(
        "zab_requests_held_back_total",
        Counter,
        "Times that a client connection was throttled because too many requests were in flight.",
        |it, _| one(it.traffic.counters.throttled),
    ),
    Series::new(
        "zab_sessions_refused_total",
        Counter,
        "New sessions rejected by this server as leader because the session limit was reached.",
        |it, _| one(it.transactions.sessions_refused),
    ),
    Series::new(
        "zab_answers_refused_total",
        Counter,
        "Reads rejected because the response would have been too large.",
        |it, _| one(it.traffic.counters.responses_refused),
    ),
    Series::new(
        "zab_identities_refused_total",
        Counter,
        "Authentication requests rejected because the connection had too many identities.",
        |it, _| one(it.traffic.counters.identities_refused),
    ),
    Series::new(
        "zab_unread_answers_closed_total",
        Counter,
        "The older name of zab_memory_connections_closed_total.",
        |it, _| one(it.memory.connections_closed),
    ),
    Series::new(
        "zab_silent_connections_closed_total",
        Counter,
        "Client connections closed because they were idle for too long.",
        |it, _| one(it.traffic.idle_closed),
    ),
    Series::new(
        "zab_links_overflowed_total",
        Counter,
        "Connections to other servers closed because their send queue exceeded \
         zab.linkQueueBytes.",
        |it, _| one(it.transactions.links_overflowed),
    ),
    Series::new("zab_creates_refused_total", Counter, REMOVED_LIMIT, zero),
    Series::new("zab_watches_refused_total", Counter, REMOVED_LIMIT, zero),
    Series::new("zab_unread_events_closed_total", Counter, REMOVED_LIMIT, zero),
    Series::new("zab_costly_watchers_closed_total", Counter, REMOVED_LIMIT, zero),
    Series::new("zab_long_frames_closed_total", Counter, REMOVED_LIMIT, zero),
];

/// The standard process metrics.
pub(super) const PROCESS: &[Series] = &[
    Series::new("process_open_fds", Gauge, "Number of open file descriptors.", |_, process| {
        optional(process.open_files)
    }),
    Series::new(
        "process_max_fds",
        Gauge,
        "Maximum number of open file descriptors.",
        |_, process| optional(process.open_files_max),
    ),
    Series::new(
        "process_resident_memory_bytes",
        Gauge,
        "Resident memory size in bytes.",
        |_, process| optional(process.resident_bytes),
    ),
    Series::new(
        "process_virtual_memory_bytes",
        Gauge,
        "Virtual memory size in bytes.",
        |_, process| optional(process.virtual_bytes),
    ),
    Series::new(
        "process_cpu_seconds_total",
        Counter,
        "Total user and system CPU time in seconds.",
        |_, process| optional(process.cpu_seconds),
    ),
    Series::new(
        "process_start_time_seconds",
        Gauge,
        "Start time of the process since the Unix epoch in seconds.",
        |_, process| optional(process.start_seconds),
    ),
];

/// The metrics about certificates and session passwords.
pub(super) const SECURITY: &[Series] = &[
    Series::new(
        "zab_tls_certificate_expiry_timestamp_seconds",
        Gauge,
        "Unix time at which the certificate in use expires, by store: client or quorum.",
        |it, _| by_label(it.tls.stores().map(|(name, store)| (name, store.not_after))),
    )
    .labels(&["store"]),
    Series::new(
        "zab_tls_reload_failures_total",
        Counter,
        "Updates of a key store or trust store that were unusable and were not loaded.",
        |it, _| by_label(it.tls.stores().map(|(name, store)| (name, store.reload_failures))),
    )
    .labels(&["store"]),
    Series::new(
        "zab_session_passwords_secret",
        Gauge,
        "Whether new sessions get passwords that cannot be derived from the session id (1 or 0).",
        |it, _| one(it.session_passwords.is_secret()),
    ),
];

fn wait_info(reason: WaitReason) -> Samples {
    match reason {
        WaitReason::Fenced => info(&["fenced"]),
        WaitReason::Restored => info(&["restored"]),
        WaitReason::Standby(_) => info(&["standby"]),
        WaitReason::Misplaced(owner) => info(&["misplaced", &owner.to_string()]),
    }
}

/// Whether the voter has adopted the current epoch. The leader counts unless its own disk is so far
/// behind that it would disconnect a follower.
pub(crate) fn voter_is_synced(status: &ServerStatus, id: ServerId) -> bool {
    let is_synced = |it: &zab::LearnerStatus| it.id == id && it.synced;
    id == status.server && !status.is_disk_behind || status.learners.iter().any(is_synced)
}

/// Returns the number of proposals that the voter has not acknowledged, or `None` if it is
/// disconnected. A voter in an older epoch lacks at least all proposals of the current one.
pub(crate) fn voter_lag(status: &ServerStatus, id: ServerId) -> Option<u64> {
    let acked = if id == status.server {
        status.last_durable
    } else {
        let voter = |it: &&zab::LearnerStatus| it.id == id && it.membership == Membership::Voter;
        status.learners.iter().find(voter)?.acked
    };
    let proposed = status.last_logged;
    let known = if acked.epoch() == proposed.epoch() { acked.counter() } else { 0 };
    Some(u64::from(proposed.counter().saturating_sub(known)))
}
