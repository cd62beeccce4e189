//! Runs one seed through its phases: safety, minority faults, liveness, convergence, and a final
//! comparison with the model.

use std::panic::{AssertUnwindSafe, catch_unwind};

use replica::SessionId;
use testkit::Random;
use zab::MemberStatus;

use crate::check::name;
use crate::client::Client;
use crate::client::ProxyCounts;
use crate::coverage::{Coverage, RunProperty};
use crate::feature::Feature;
use crate::host::Process;
use crate::options::Options;
use crate::profile::{MS, SECOND};
use crate::trace::{Time, Violation};
use crate::tree_damage::is_damaged;
use crate::two_ensembles;
use crate::world::{Phase, World};

/// The time within which an ensemble must serve and commit after all faults end. It exceeds the
/// longest pause in the protocol, which is one minute between election attempts.
const RECOVERY_US_MAX: Time = 90 * SECOND;

/// The time within which a majority must serve and commit while a minority has persistent faults.
const MINORITY_FAULTS_US_MAX: Time = 60 * SECOND;

/// The time within which all servers must converge after the recovery.
const SETTLING_US_MAX: Time = 20 * SECOND;

/// Seeds that differ by a multiple of this value have the same servers, clients and fault classes,
/// but different random events.
pub(crate) const SIBLING_SEED_STRIDE: u64 = 1_000_000_000_000;

/// One seed in this many has a burst of writes instead of faults.
const BURST_EVERY: u64 = 12;

/// One seed in this many has two ensembles.
const TWO_ENSEMBLES_EVERY: u64 = 12;

/// The statistics of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of events.
    pub steps: u64,
    /// The virtual time, in microseconds.
    pub virtual_us: u64,
    /// The number of committed transactions.
    pub committed: u64,
    /// The number of responses that clients received.
    pub responses: u64,
    /// What the proxies have done.
    pub proxies: ProxyCounts,
    /// The number of injected faults.
    pub faults: u64,
    /// The number of servers that are out of service at the end, because their tree is wrong.
    pub wrong_servers: u64,
    /// The number of starts that failed because of the disk's content.
    pub refused_starts: u64,
    /// The number of times that a disk lost its newest write in a way that recovery cannot detect.
    pub undetectable_losses: u64,
    /// The time that the ensemble took to recover after the faults ended, in microseconds.
    pub recovery_us: u64,
    /// A hash of all events. It is the same in every run of a seed.
    pub trace_hash: u64,
    /// The cases that the run exercised.
    pub coverage: Coverage,
}

/// Runs one seed.
///
/// # Errors
/// The first violated invariant. A panic in the production code counts as a violation.
pub fn run(seed: u64, options: Options) -> Result<Summary, Violation> {
    // A client that counts all znodes would notice the additional one in a damaged tree.
    let without = options.without.or(options.damages_tree.then_some(Feature::Depth));
    let options = Options { without, ..options };
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let random = |seed: u64| Random::new(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ 0x5eed);
        if options.has_two_ensembles || (seed % TWO_ENSEMBLES_EVERY == 2 && options.is_plain()) {
            let (committed, faults, coverage) = two_ensembles::run(random(seed), options)?;
            return Ok(Summary { committed, faults, coverage, ..Summary::default() });
        }
        let (recovery_us, world) = if seed % BURST_EVERY == 1 && options.is_plain() {
            let mut world = World::without_faults(random(seed), options);
            world.run_burst();
            (heal_and_verify(&mut world), world)
        } else {
            let mut world = World::new(random(seed % SIBLING_SEED_STRIDE), random(!seed), options);
            if world.profile.zone_delay_us > 0 {
                world.check.coverage.on_run(RunProperty::Zones);
            }
            (run_phases(&mut world), world)
        };
        match world.check.violation() {
            Some(violation) => Err(violation.clone()),
            None => Ok(summary(&world, recovery_us)),
        }
    }));
    outcome.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let message = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        let message = message.unwrap_or_else(|| "a panic without a message".to_owned());
        Err(Violation { check: "Assertion", message, at_us: 0 })
    })
}

fn summary(world: &World, recovery_us: Time) -> Summary {
    let mut proxies = ProxyCounts::default();
    world.clients.iter().flat_map(|it| &it.proxy).for_each(|it| proxies += it.counts);
    let processes = world.hosts.iter().filter_map(|it| it.process.as_ref());
    Summary {
        wrong_servers: processes.filter(|it| it.core.replica().is_out_of_service()).count() as u64,
        steps: world.steps,
        virtual_us: world.now,
        committed: world.check.committed_len() as u64,
        responses: world.responses,
        proxies,
        faults: world.faults,
        refused_starts: world.refused_starts,
        undetectable_losses: world.undetectable_losses,
        recovery_us,
        trace_hash: world.trace.hash(),
        coverage: world.check.coverage.clone(),
    }
}

fn run_phases(world: &mut World) -> Time {
    world.run_until(world.profile.safety_us);
    if world.check.violation().is_some() {
        return 0;
    }
    if world.has_minority_faults() && !run_minority_faults(world) {
        return 0;
    }
    heal_and_verify(world)
}

/// Ends all faults, and checks that the ensemble recovers and converges to the model. Returns the
/// time that the recovery took.
pub(crate) fn heal_and_verify(world: &mut World) -> Time {
    let healed_at = world.now;
    world.heal_everything();
    let recovered = run_while(world, RECOVERY_US_MAX, |world| !has_recovered(world));
    if !recovered {
        let message =
            format!("no recovery after {} s: {}", RECOVERY_US_MAX / SECOND, describe_state(world));
        world.check.fail("Liveness", message);
        return 0;
    }
    let recovery_us = world.now - healed_at;
    // With short epochs the recovery does not wait for administrators, so give them time for one
    // reconfiguration here.
    run_while(world, SETTLING_US_MAX, |world| {
        world.profile.administrators > 0
            && !world.is_promoted()
            && world.check.coverage.runs(RunProperty::Reconfigured) == 0
    });
    world.phase = Phase::Quiet;
    if !run_while(world, SETTLING_US_MAX, |world| !has_settled(world)) {
        let message = format!("the servers did not converge: {}", describe_state(world));
        world.check.fail("Convergence", message);
    }
    let timeout_us = world.profile.session_timeout_ms.unsigned_abs() as u64 * MS;
    // Closing sessions may exhaust a short epoch, and the next leader restarts the remaining
    // timeouts.
    let leaders = if world.profile.has_short_epochs() { 2 } else { 1 };
    let expiry_us = leaders * (timeout_us + 4 * world.profile.tick_ms * MS + 5 * SECOND);
    let is_open = |world: &World| dead_session(world).is_some() || !has_settled(world);
    if !run_while(world, expiry_us, is_open)
        && let Some(session) = dead_session(world)
    {
        let message = format!("session {session} has no client but does not expire");
        world.check.fail("SessionExpiry", message);
    }
    await_cleanup(world, expiry_us);
    if world.check.violation().is_none() {
        read_back(world);
        world.check.check_audit_log();
    }
    recovery_us
}

/// Waits until the servers have dropped the abandoned local sessions, and the reaper has deleted
/// everything that is due.
fn await_cleanup(world: &mut World, expiry_us: Time) {
    if !run_while(world, expiry_us, has_abandoned_local_session) {
        world.check.fail("LocalSessions", "a local session has no client but does not expire");
    }
    let is_open = |world: &World| due_znode(world).is_some() || !has_settled(world);
    if !run_while(world, SETTLING_US_MAX, is_open)
        && let Some(path) = due_znode(world).map(str::to_owned)
    {
        world.check.fail("ReaperLiveness", format!("{path} is due but is not deleted"));
    }
}

/// Whether the servers have more local sessions than the clients.
fn has_abandoned_local_session(world: &World) -> bool {
    let processes = world.hosts.iter().filter_map(|it| it.process.as_ref());
    let kept: u64 = processes.map(|it| it.core.replica().local_sessions()).sum();
    let sessions = world.clients.iter().filter_map(|client| client.session);
    kept > sessions.filter(|(id, _)| world.check.model.is_local(*id)).count() as u64
}

/// Returns a container or a TTL znode that is due on the leader's clock.
fn due_znode(world: &World) -> Option<&str> {
    let leads = |it: &Process| matches!(it.member_status, MemberStatus::Leading { .. });
    let leader = world.hosts.iter().find(|it| it.process.as_ref().is_some_and(leads))?;
    world.check.model.due_znode(leader.clock.wall_ms(world.now))
}

/// Runs the minority-fault phase. Returns whether the majority stayed available.
fn run_minority_faults(world: &mut World) -> bool {
    if !world.begin_minority_faults() {
        return true;
    }
    let is_available =
        run_while(world, MINORITY_FAULTS_US_MAX, |world| !all_clients_committed(world));
    if !is_available {
        let message = format!(
            "the majority is unavailable after {} s: {}",
            MINORITY_FAULTS_US_MAX / SECOND,
            describe_state(world)
        );
        world.check.fail("Availability", message);
    }
    is_available
}

/// Whether every client has had a write acknowledged in this phase.
fn all_clients_committed(world: &World) -> bool {
    world.clients.iter().all(|client| client.acknowledged_since_heal > 0)
}

/// Runs while `condition` holds, for at most `time`. Returns false on a timeout.
fn run_while(world: &mut World, time: Time, condition: impl Fn(&World) -> bool) -> bool {
    let end = world.now + time;
    while world.check.violation().is_none() && condition(world) {
        if world.now >= end {
            return false;
        }
        world.run_until(world.now + 50 * MS);
    }
    true
}

/// Whether one server leads, all others follow it, every client has completed a write, and every
/// administrator has completed a reconfiguration.
fn has_recovered(world: &World) -> bool {
    let mut leaders = 0;
    for (host, it) in world.hosts.iter().enumerate() {
        match it.process.as_ref().map(|process| process.member_status) {
            Some(MemberStatus::Leading { .. }) => leaders += 1,
            Some(MemberStatus::Following { .. }) => {}
            None if world.is_retired(host) => {}
            Some(MemberStatus::Looking) if awaits_epoch(world, host) => {}
            Some(MemberStatus::Looking) | None => return false,
        }
    }
    let has_reconfigured =
        |client: &Client| !client.profile.administers || client.changes_since_heal > 0;
    // Each new leader restarts all session timeouts, so no session expires if epochs are shorter
    // than the timeout. An administrator that lost the response to a reconfig then waits forever
    // for its old session to end.
    let may_wait = world.profile.has_short_epochs() || world.is_promoted();
    leaders == 1
        && !world.awaits_promotion()
        && !world.awaits_digest()
        && all_clients_committed(world)
        && (may_wait || world.clients.iter().all(has_reconfigured))
}

/// Whether an observer or a removed server has accepted a later epoch than the leader's. It cannot
/// follow until a later epoch starts, because a leader steps down only for a voter.
fn awaits_epoch(world: &World, host: usize) -> bool {
    let epochs = world.hosts.iter().filter_map(|it| match it.process.as_ref()?.member_status {
        MemberStatus::Leading { epoch } => Some(epoch),
        _ => None,
    });
    world.check.members.voters().all(|voter| voter != host)
        && epochs.max().is_some_and(|epoch| world.check.servers[host].disk.epochs.accepted > epoch)
}

/// Whether all requests have responses and every server has all committed transactions, in memory
/// and on disk.
fn has_settled(world: &World) -> bool {
    let committed = world.check.committed();
    let has_all = |host: usize| {
        let server = &world.check.servers[host];
        server.in_tree() == committed && server.disk.floor == committed
    };
    let mut hosts = 0..world.hosts.len();
    world.clients.iter().all(|client| client.sent.is_empty())
        && hosts.all(|host| has_all(host) || world.is_retired(host) || awaits_epoch(world, host))
}

/// Returns a live session that has no client.
fn dead_session(world: &World) -> Option<SessionId> {
    let sessions = world.clients.iter().filter_map(|client| client.session);
    world.check.dead_session(&sessions.map(|(id, _)| id).collect())
}

fn describe_state(world: &World) -> String {
    let mut parts = Vec::new();
    for (host, it) in world.hosts.iter().enumerate() {
        let part = match &it.process {
            None => "is down".to_owned(),
            Some(process) => {
                let status = process.core.replica().status();
                let (last, committed) = (status.last_logged, status.last_delivered);
                format!(
                    "{:?} in {:?}, logged {last}, delivered {committed}",
                    process.member_status, status.phase
                )
            }
        };
        parts.push(format!("{} {part}", name(host)));
    }
    for (number, client) in world.clients.iter().enumerate() {
        let (sent, acknowledged) = (client.sent.len(), client.acknowledged_since_heal);
        parts.push(format!(
            "client {number} {:?}, {sent} pending, {acknowledged} acknowledged",
            client.state
        ));
    }
    parts.join("; ")
}

/// FinalState: every server's tree equals the model, znode by znode, and would survive a power
/// loss.
fn read_back(world: &mut World) {
    let mut hosts = Vec::from_iter(0..world.hosts.len());
    hosts.retain(|host| !world.is_retired(*host) && !awaits_epoch(world, *host));
    world.check_wrong_servers(&hosts);
    for host in hosts {
        if let Some(message) = difference(world, host) {
            world.check.fail("FinalState", message);
        }
        world.check_image(host);
    }
}

fn difference(world: &World, host: usize) -> Option<String> {
    let process = world.hosts[host].process.as_ref()?;
    let tree = process.tree.read();
    if is_damaged(&tree) && world.check.model.damaged_hosts.contains(&host) {
        return None;
    }
    let message = world.check.model.difference(&tree)?;
    Some(format!("{} has {message}", name(host)))
}
