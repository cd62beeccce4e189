//! A model of the source of a standby, and of the servers while they follow it.

use std::collections::{BTreeMap, BTreeSet};

use api::standby::Reachability;
use planner::crd::standby::StandbyState;
use planner::model::quorum::{ServerId, majority};
use planner::observed::standby_report::{History, StandbyReport};

/// The epoch of the source's leader.
pub(crate) const SOURCE_EPOCH: i64 = 7;
/// The seconds that a server needs to sync after it has found the source's leader.
const SYNC_SECONDS: i64 = 2;

/// The source, and what the servers of the standby have stored about it.
#[derive(Clone, Debug)]
pub(crate) struct SimulatedSource {
    /// How each voter responds, in the order of their ids, which start at 1.
    pub(crate) voters: Vec<Reachability>,
    /// Whether the source admits only servers that mount a password.
    pub(crate) needs_password: bool,
    /// Whether the first voter has a weight with which it is a quorum alone.
    pub(crate) is_weighted: bool,
    /// The last write that the source has committed.
    pub(crate) committed: u64,
    /// The pods whose servers receive no further writes.
    pub(crate) lagging: BTreeSet<String>,
    /// The attempt for which each pod's volume was detached.
    pub(crate) detached: BTreeMap<String, u32>,
    /// Whether a server has started as the first voter.
    pub(crate) is_replaced: bool,
    /// The processes that run as servers of a standby, by pod name.
    pub(crate) followers: BTreeMap<String, Follower>,
}

/// A server process of a standby.
#[derive(Clone, Debug)]
pub(crate) struct Follower {
    pub(crate) id: ServerId,
    /// The pod's copy of the dynamic configuration file.
    pub(crate) file: String,
    /// Whether the kubelet was told to refresh that copy.
    pub(crate) is_refresh_due: bool,
    pub(crate) has_password: bool,
    pub(crate) never_syncs: bool,
    /// When the server last found the leader, and when it last received a write.
    pub(crate) joined: Option<i64>,
    pub(crate) updated: Option<i64>,
}

impl Default for SimulatedSource {
    fn default() -> Self {
        Self {
            voters: vec![Reachability::Answers; 3],
            needs_password: false,
            is_weighted: false,
            committed: 0,
            lagging: BTreeSet::new(),
            detached: BTreeMap::new(),
            is_replaced: false,
            followers: BTreeMap::new(),
        }
    }
}

/// Returns the number after `word=` in the line `# operator:` of `file`.
pub(crate) fn attempt(file: &str, word: &str) -> Option<u32> {
    let mut words = file.split_once("# operator:")?.1.split_whitespace();
    words.find_map(|it| it.strip_prefix(word)?.strip_prefix('=')?.parse().ok())
}

impl Follower {
    /// Returns the id and the address of each voter in the server's file.
    fn voters(&self) -> impl Iterator<Item = (usize, String)> {
        self.file.lines().filter_map(|line| {
            let (id, rest) = line.strip_prefix("server.")?.split_once('=')?;
            let (host, _) = rest.strip_suffix(":participant")?.split_once(':')?;
            Some((id.parse().ok()?, format!("{host}:3888")))
        })
    }

    /// Whether the file names the source, whose hosts start with `zk-`.
    fn knows_source(&self) -> bool {
        self.voters().all(|(_, address)| address.starts_with("zk-"))
    }
}

impl SimulatedSource {
    /// Whether a quorum of the source is running.
    pub(crate) fn has_quorum(&self) -> bool {
        if self.is_weighted {
            return self.voters[0] == Reachability::Answers;
        }
        let running = self.voters.iter().filter(|it| **it == Reachability::Answers).count();
        running >= majority(self.voters.len())
    }

    /// Simulates one second. Returns the pods whose servers now have the last committed write.
    pub(crate) fn tick(&mut self, now: i64) -> Vec<String> {
        let has_quorum = self.has_quorum();
        self.committed += u64::from(has_quorum);
        let mut current = Vec::new();
        for (pod, follower) in &mut self.followers {
            if let Some(attempt) = attempt(&follower.file, "detach") {
                self.detached.insert(pod.clone(), attempt);
            } else if attempt(&follower.file, "follow") > self.detached.get(pod).copied() {
                self.detached.remove(pod);
            }
            let is_admitted = follower.has_password || !self.needs_password;
            let is_able = follower.knows_source() && !follower.never_syncs;
            let is_linked =
                has_quorum && is_admitted && is_able && !self.detached.contains_key(pod);
            follower.joined = follower.joined.or(Some(now)).filter(|_| is_linked);
            let is_synced = follower.joined.is_some_and(|at| now - at >= SYNC_SECONDS);
            if is_synced && !self.lagging.contains(pod) {
                follower.updated = Some(now);
                current.push(pod.clone());
            }
        }
        current
    }

    /// Returns the state of the server in `pod`, if it runs as a server of a standby.
    pub(crate) fn state(&self, pod: &str, now: i64) -> Option<StandbyState> {
        Some(match self.followers.get(pod)?.joined {
            _ if self.detached.contains_key(pod) => StandbyState::Detached,
            Some(at) if now - at >= SYNC_SECONDS => StandbyState::Following,
            Some(_) => StandbyState::Syncing,
            None => StandbyState::Searching,
        })
    }

    /// Returns the report of the server in `pod`, whose last write is `last`.
    pub(crate) fn report(&self, pod: &str, last: Option<i64>, now: i64) -> Option<StandbyReport> {
        let (follower, state) = (self.followers.get(pod)?, self.state(pod, now)?);
        let detached = self.detached.get(pod).copied();
        let response = |(id, address): (usize, String)| {
            let known = self.voters.get(id - 1).filter(|_| follower.knows_source());
            (address, known.copied().unwrap_or(Reachability::Unresolved))
        };
        let is_refused = self.has_quorum() && self.needs_password && !follower.has_password;
        let listed = follower.voters().count();
        let unlisted = (1..).zip(&self.voters).skip(listed).map(|(id, _)| ServerId(id));
        let reported = (1..).zip(&self.voters).map(|(id, _)| ServerId(id));
        let history = |last| History { epoch: SOURCE_EPOCH, zxid: SOURCE_EPOCH << 32 | last };
        Some(StandbyReport {
            state,
            attempt: detached.or(attempt(&follower.file, "follow")).unwrap_or(0),
            history: last.filter(|_| detached.is_some()).map(history),
            accepted_epoch: last.map_or(0, |_| SOURCE_EPOCH),
            lag_ms: follower.updated.map(|at| (now - at) * 1000),
            error: is_refused.then(|| "the source requires SASL".to_owned()),
            source: follower.voters().map(response).collect(),
            source_voters: reported.filter(|_| last.is_some()).collect(),
            // A real server remembers this until it restarts, which the operator must not need.
            has_unequal_votes: self.is_weighted && state == StandbyState::Following,
            unlisted_voters: unlisted.filter(|_| last.is_some()).collect(),
        })
    }
}
