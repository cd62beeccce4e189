//! The table of all metrics. It drives `/metrics`, `mntr` and `docs/reference/metrics.md`.

use super::series::Series;
use super::{digests, own, zookeeper_clients, zookeeper_operations, zookeeper_replication};

/// The metrics about one topic, with the heading of their section in the reference.
pub(super) type Group = (&'static str, &'static [Series]);

/// The metrics that only `/metrics` has.
pub(super) const OWN: &[Group] = &[
    ("State", own::STATE),
    ("Replication and storage", own::REPLICATION),
    ("Digests", digests::DIGESTS),
    ("Standby", own::STANDBY),
    ("Latency", own::LATENCY),
    ("Memory and limits", own::LIMITS),
    ("Security", own::SECURITY),
    ("Process", own::PROCESS),
];

/// The metrics of Apache ZooKeeper, which `mntr` has too.
pub(super) const ZOOKEEPER: &[Group] = &[
    ("Data and sessions", zookeeper_clients::DATA),
    ("Clients", zookeeper_clients::CLIENTS),
    ("TLS and authentication", zookeeper_clients::SECURITY),
    ("Elections and learners", zookeeper_replication::ENSEMBLE),
    ("Proposals and commits", zookeeper_replication::BROADCAST),
    ("Log and snapshots", zookeeper_replication::STORAGE),
    ("Uptime and files", zookeeper_clients::PROCESS),
    // These come last, because agents read only the start of `mntr`.
    ("Operations", zookeeper_operations::OPERATIONS),
];

/// Returns all metrics of `groups`.
pub(super) fn rows(groups: &'static [Group]) -> impl Iterator<Item = &'static Series> {
    groups.iter().flat_map(|(_, series)| *series)
}
