//! The messages about leases. The module `lease` has the rules.

use bytes::Bytes;
use zab::{Epoch, Millis};

/// Identifies a request for a lease, and its grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseId {
    /// The learner's name for its link to the leader. No other link of any process has this name.
    pub link_name: i64,
    /// The number of the request on that link, from 1.
    pub number: u64,
}

/// The state of a link's lease, as the election connection carries it.
///
/// The leader sends its last grant, and the learner responds with its pending request. An update
/// replaces all earlier ones, so it may be lost or repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseUpdate {
    /// The leader's epoch.
    pub epoch: Epoch,
    /// The grant or the request. The number is 0 before the first grant.
    pub id: LeaseId,
    /// When the leader sent its update. The learner's response has the same time, which confirms
    /// that the learner still followed then.
    pub sent_at: Millis,
    /// The payload that the grant or the request has on the link.
    pub payload: Bytes,
}

/// A server's permission to answer its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The start of the lease.
    pub since: Millis,
    /// For how long the leader may be silent without being replaced.
    pub tolerated_silence_ms: u64,
}
