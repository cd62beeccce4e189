//! What a process remembers of a resource from pass to pass: since when it has seen things as they
//! are, and how far the ensemble had committed. A process that forgets it waits a little longer,
//! and compares with what the status recorded at the latest restart instead.
//!
//! Times are those of this process alone. Kubelets, API servers and operators have clocks of their
//! own, and what one of them notes says nothing on another.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::crd::status::Position;
use crate::desired::Desired;
use crate::inventory::Ready;
use crate::quorum::{ServerId, majority};
use crate::quorum_view::{self, Led};
use crate::server::Server;
use crate::timers::Timers;
use crate::troubles::Troubles;

/// How long samples may disagree before those that come and go are left out of account.
const RESTLESS: Duration = Duration::from_mins(1);

/// What is remembered of one resource.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Memory {
    /// UID of the resource: another one of the same name is another ensemble.
    of: String,
    /// The latest sample of who leads whom, and since when samples have been equal to it.
    agreed: Option<(Led, Duration)>,
    /// When samples had last agreed for long enough, or another leader came.
    settled_at: Duration,
    /// Since when each voter has been in step with this leader in all samples.
    in_step: BTreeMap<ServerId, Duration>,
    /// How far the leader had committed in the latest sample that had agreed for long enough.
    committed: Option<Position>,
    /// The servers, each with its pod.
    seen: BTreeMap<ServerId, Seen>,
    /// What is the matter with pods, of members or not.
    pub(crate) troubles: Troubles,
    /// How long each wait and error has made no progress.
    pub(crate) timers: Timers,
    /// How the leader failed the latest request, if it did.
    pub(crate) leader_refusal: LeaderRefusal,
}

/// How the leader failed a request of the operator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LeaderRefusal {
    /// It did not.
    #[default]
    None,
    /// It rejected the password of `super`.
    Password,
    /// It refused for another reason, or did not answer.
    Other,
}

/// A server as it was seen last.
#[derive(Clone, Debug, PartialEq)]
struct Seen {
    pod: Option<String>,
    pod_since: Duration,
    stage: Option<(bool, Ready)>,
    /// The revision that a pod is to be made of, while there is none.
    awaits: Option<String>,
    stage_since: Duration,
}

/// What the past says about a sample.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Past {
    /// How long the samples up to this one have agreed about who leads whom, or about `steady`.
    pub agreed_for: Duration,
    /// The sample without those that come and go, if samples have not agreed for long because of
    /// them, and a majority has been in step all the time.
    pub steady: Option<Led>,
    /// How far the ensemble had committed in the latest earlier sample that was believed.
    pub committed: Option<Position>,
    /// How long each server has been seen as it is.
    pub ages: BTreeMap<ServerId, Age>,
}

/// How long a server has been seen as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Age {
    /// With the pod that it has, or without one.
    pub pod: Duration,
    /// With that pod as ready, as unready or as terminating as it is; or without one, while it was
    /// to get one of the same revision.
    pub stage: Duration,
}

impl Memory {
    /// Takes in a sample; says what the earlier ones said, and what to remember. `uptime` is the
    /// time since any fixed moment in the life of this process.
    pub fn take_in(
        &self,
        desired: &Desired,
        servers: &[Server],
        led: Option<&Led>,
        uptime: Duration,
    ) -> (Past, Self) {
        if self.of != desired.uid {
            let fresh = Self { of: desired.uid.clone(), ..Self::default() };
            return fresh.take_in(desired, servers, led, uptime);
        }
        let seen: BTreeMap<ServerId, Seen> =
            servers.iter().map(|server| (server.member.id, self.see(server, uptime))).collect();
        let age = |seen: &Seen| Age {
            pod: uptime.saturating_sub(seen.pod_since),
            stage: uptime.saturating_sub(seen.stage_since),
        };
        let ages = seen.iter().map(|(id, seen)| (*id, age(seen))).collect();
        let Some(led) = led else {
            let past = Past { committed: self.committed, ages, ..Past::default() };
            let in_step = BTreeMap::new();
            return (past, Self { agreed: None, in_step, seen, ..self.clone() });
        };
        let since = match &self.agreed {
            // The sample names the pods by UID, so it agrees with none of other pods.
            Some((before, since)) if before == led => *since,
            _ => uptime,
        };
        let agreed_for = uptime.saturating_sub(since);
        let in_step = self.in_step(led, &seen, uptime);
        let is_settled = agreed_for >= desired.agreement();
        let is_new = in_step.get(&led.leader) == Some(&uptime);
        let settled_at = if is_settled || is_new { uptime } else { self.settled_at };
        let steady = || steady(led, servers, &in_step, uptime.saturating_sub(desired.agreement()));
        let steady = (uptime.saturating_sub(settled_at) >= RESTLESS).then(steady).flatten();
        let agreed_for = if steady.is_some() { desired.agreement() } else { agreed_for };
        let past = Past { agreed_for, steady, committed: self.committed, ages };
        let next = Self {
            settled_at,
            in_step,
            agreed: Some((led.clone(), since)),
            committed: match is_settled {
                true => quorum_view::committed(servers, led),
                false => self.committed,
            },
            seen,
            ..self.clone()
        };
        (past, next)
    }

    /// Since when the voters have been in step, each with the pod that it has.
    fn in_step(
        &self,
        led: &Led,
        seen: &BTreeMap<ServerId, Seen>,
        uptime: Duration,
    ) -> BTreeMap<ServerId, Duration> {
        let of = |led: &Led| (led.leader, led.epoch, led.version);
        let is_same = self.agreed.as_ref().is_some_and(|(before, _)| of(before) == of(led));
        let since = |id: &ServerId| {
            let before = self.in_step.get(id).filter(|_| is_same).copied();
            let pod_since = seen.get(id).map_or(uptime, |seen| seen.pod_since);
            (*id, before.map_or(uptime, |since| since.max(pod_since)))
        };
        led.synced.iter().map(since).collect()
    }

    fn see(&self, server: &Server, uptime: Duration) -> Seen {
        let pod = server.pod.as_ref().map(|pod| pod.uid.clone());
        let stage = server.pod.as_ref().map(|pod| (pod.terminating, pod.ready));
        let same_pod = self.seen.get(&server.member.id).filter(|seen| seen.pod == pod);
        let awaits = server.awaits.clone();
        let same_stage = same_pod.filter(|seen| seen.stage == stage && seen.awaits == awaits);
        Seen {
            pod,
            pod_since: same_pod.map_or(uptime, |seen| seen.pod_since),
            stage,
            awaits,
            stage_since: same_stage.map_or(uptime, |seen| seen.stage_since),
        }
    }
}

/// `led` with those alone that have been `in_step` since then, if they are a majority.
fn steady(
    led: &Led,
    servers: &[Server],
    in_step: &BTreeMap<ServerId, Duration>,
    then: Duration,
) -> Option<Led> {
    let is_steady = |id: &ServerId| in_step.get(id).is_some_and(|since| *since <= then);
    let synced: BTreeSet<ServerId> = led.synced.iter().copied().filter(is_steady).collect();
    let pods = servers.iter().filter(|server| synced.contains(&server.member.id));
    let pods = pods.filter_map(|server| Some(server.pod.as_ref()?.uid.clone())).collect();
    (synced.len() >= majority(led.voters.len()) && synced.contains(&led.leader)).then(|| Led {
        synced,
        pods,
        ..led.clone()
    })
}
