//! The headline of the page: whether this server works, why not, and since when.

use std::time::{Duration, Instant};

use api::standby::StandbyPhase;
use serde::Serialize;
use zab::{Phase, ServerId};

use super::members::{Level, unconnected_voters};
use crate::monitoring::metrics::voter_is_synced;
use crate::monitoring::status::{Role, ServerStatus, Serving};

/// The shortest stall that is shown. A busy disk causes shorter ones.
const STALL_MIN: Duration = Duration::from_secs(3);

/// The titles that [`StateTimer`] treats specially.
const STARTING: &str = "Starting";
const STALLED: &str = "Stalled";

/// The most important fact about the server.
#[derive(Debug, Serialize)]
pub(super) struct Condition {
    level: Level,
    title: &'static str,
    detail: String,
}

impl Condition {
    pub(super) fn of(status: &ServerStatus) -> Self {
        let (level, title, detail) = match &status.serving {
            Serving::Yes => serving(status),
            Serving::ReadOnly => {
                let effect = "This server has no leader and serves only reads, which may be stale.";
                (Level::Bad, "No quorum", format!("{effect}{}", missing_connections(status)))
            }
            Serving::No(reason) => not_serving(status, reason),
        };
        Self { level, title, detail }
    }
}

/// Remembers when the title of the [`Condition`] last changed.
#[derive(Debug)]
pub(crate) struct StateTimer {
    title: &'static str,
    /// The number of completed periods without a leader. It reveals one that began and ended
    /// between two observations.
    interruptions: u64,
    since: Instant,
}

impl StateTimer {
    /// Creates the timer of a server that began to load its data at `started`.
    pub(crate) fn new(started: Instant) -> Self {
        Self { title: STARTING, interruptions: 0, since: started }
    }

    /// Observes the status at `now`, and returns when its state began.
    pub(crate) fn observe(&mut self, status: &ServerStatus, now: Instant) -> Instant {
        let title = Condition::of(status).title;
        let interruptions = status.replication.unavailable.count();
        if (title, interruptions) != (self.title, self.interruptions) {
            let age = if title == STALLED { status.longest_stall.duration } else { Duration::ZERO };
            *self = Self { title, interruptions, since: now.checked_sub(age).unwrap_or(now) };
        }
        self.since
    }
}

fn serving(status: &ServerStatus) -> (Level, &'static str, String) {
    let stall = &status.longest_stall;
    if stall.duration >= STALL_MIN {
        let (what, seconds) = (&stall.what, stall.duration.as_secs());
        return (Level::Warning, STALLED, format!("Requests may wait: {what} for {seconds} s."));
    }
    let (is_complete, detail) = match (status.role, status.leader) {
        (Role::Leader, _) => {
            let voters = status.voters().count();
            let synced = status.voters().filter(|id| voter_is_synced(status, *id)).count();
            (synced == voters, format!("This server leads. Voters in sync: {synced} of {voters}."))
        }
        (_, Some(leader)) if status.standby.is_some() => return following_source(status, leader),
        (role, Some(leader)) => {
            let verb = if role == Role::Observer { "observes" } else { "follows" };
            let missing = missing_connections(status);
            let limit = "Only the leader knows whether the other voters work.";
            (missing.is_empty(), format!("This server {verb} server {leader}.{missing} {limit}"))
        }
        (_, None) => (true, "This server is standalone, so its data has no replica.".to_owned()),
    };
    if is_complete {
        (Level::Good, "Serving", detail)
    } else {
        (Level::Warning, "Degraded", detail)
    }
}

fn following_source(status: &ServerStatus, leader: ServerId) -> (Level, &'static str, String) {
    let lag_ms = status.standby.as_ref().and_then(|it| it.lag_ms).unwrap_or_default();
    let missing = missing_connections(status);
    let level = if missing.is_empty() { Level::Good } else { Level::Warning };
    let state = format!("This server follows server {leader} of its source, {lag_ms} ms behind.");
    (level, "Standby", state + &missing)
}

fn not_serving(status: &ServerStatus, reason: &str) -> (Level, &'static str, String) {
    let detail = format!("Clients cannot connect: {reason}.");
    if status.wait_reason.is_some() {
        (Level::Warning, "Waiting", detail)
    } else if status.standby.as_ref().is_some_and(|it| it.phase == StandbyPhase::Detached) {
        (Level::Warning, "Detached", detail)
    } else if status.recovery_progress < 1.0 {
        let percent = status.recovery_progress * 100.0;
        (Level::Warning, STARTING, format!("{detail} About {percent:.0} % is loaded."))
    } else if status.role == Role::Standalone {
        (Level::Warning, STARTING, "Clients cannot connect yet.".to_owned())
    } else if matches!(status.phase, Phase::Election | Phase::Discovery) {
        (Level::Bad, "No quorum", detail + &missing_connections(status))
    } else {
        (Level::Warning, "Synchronizing", detail)
    }
}

/// Returns a sentence with a leading space, or nothing if all voters are connected.
fn missing_connections(status: &ServerStatus) -> String {
    let mut missing = unconnected_voters(status);
    missing.retain(|id| status.leader != Some(*id));
    let ids = missing.iter().map(ServerId::to_string).collect::<Vec<_>>().join(", ");
    match missing.len() {
        0 => String::new(),
        1 => format!(" There is no connection to server {ids}."),
        _ => format!(" There is no connection to servers {ids}."),
    }
}

#[cfg(test)]
mod tests {
    use api::standby::StandbyStatus;

    use super::*;
    use crate::config::identity::WaitReason;
    use crate::monitoring::status::tests::{leader, looking};

    #[test]
    fn headline_names_the_most_important_fact() {
        let mut alone = looking();
        alone.replication.unconnected = Some(vec![ServerId(1), ServerId(2)]);
        let mut stalled = leader();
        stalled.longest_stall.duration = Duration::from_secs(4);
        let read_only = ServerStatus { serving: Serving::ReadOnly, ..looking() };
        let waiting = ServerStatus { wait_reason: Some(WaitReason::Fenced), ..looking() };
        let standby = |phase, status| {
            let standby = StandbyStatus { phase, lag_ms: Some(7), ..StandbyStatus::default() };
            ServerStatus { standby: Some(standby), ..status }
        };
        let observer = ServerStatus { role: Role::Observer, ..leader() };
        for (status, title, words) in [
            (standby(StandbyPhase::Following, observer), "Standby", "its source, 7 ms behind"),
            (standby(StandbyPhase::Detached, looking()), "Detached", "cannot connect"),
            (leader(), "Degraded", "in sync: 2 of 4"),
            (stalled, "Stalled", "event loop has been stalled for 4 s"),
            (alone, "No quorum", "in progress. There is no connection to servers 1, 2."),
            (read_only, "No quorum", "only reads"),
            (waiting, "Waiting", "cannot connect"),
            (ServerStatus { recovery_progress: 0.4, ..looking() }, "Starting", "40 %"),
            (
                ServerStatus { phase: Phase::Synchronization, ..looking() },
                "Synchronizing",
                "cannot",
            ),
            (ServerStatus { role: Role::Standalone, leader: None, ..leader() }, "Serving", "alone"),
        ] {
            let found = Condition::of(&status);
            assert!(found.title == title && found.detail.contains(words), "{title}: {found:?}");
        }
    }

    #[test]
    fn state_begins_with_a_new_title_or_after_an_unobserved_election() {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let mut reelected = leader();
        reelected.replication.unavailable.record(Duration::from_millis(200));
        let mut stalled = reelected.clone();
        stalled.longest_stall.duration = Duration::from_secs(4);
        let mut timer = StateTimer::new(start);
        for (second, status, since) in [
            (10, ServerStatus { recovery_progress: 0.4, ..looking() }, 0),
            (20, looking(), 20),
            (30, ServerStatus { phase: Phase::Discovery, ..looking() }, 20),
            (40, leader(), 40),
            (50, leader(), 40),
            (60, reelected.clone(), 60),
            (70, stalled, 66),
            (80, reelected, 80),
        ] {
            assert_eq!(timer.observe(&status, at(second)), at(since), "at {second} s");
        }
    }
}
