//! Mixed ensembles of zab-server and Apache ZooKeeper recover from network and process faults.
//!
//! Each test starts an ensemble, makes a chosen member the leader, and injects one fault at a time
//! under write load. After each fault, every member must soon serve under one leader and accept a
//! write. At the end, no acknowledged write may be missing and no server may have exited.
//!
//! The tests that are not ignored cover regressions. `make network-faults` runs the exhaustive
//! ones.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode, Watch};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::links::Link::{self, Refusing, Silent};
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::wait::poll_for;
use e2e::workload::{self, Outcome, Plan};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The fault durations. The second exceeds `syncLimit` (5 s), after which a leader drops a silent
/// follower. Both end shortly before a looking Apache ZooKeeper server resends its vote, which it
/// does after 0.2, 0.6, 1.4, 3.0 and 6.2 s.
const FAULT_DURATIONS: [Duration; 2] = [Duration::from_millis(2700), Duration::from_millis(5500)];

/// The target recovery time. Each recovery is compared with it in the output, but exceeding it does
/// not fail the test.
const RECOVERY_GOAL: Duration = Duration::from_secs(10);

/// The recovery time after which the test fails. It allows for a busy machine, and real bugs delay
/// recovery for minutes or forever.
const TIMEOUT: Duration = Duration::from_secs(30);

/// How long a server may take to start and sync. On a busy machine, a JVM can take 30 s to log its
/// first line.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(90);

/// The number of ensembles that an exhaustive test runs concurrently. They spend most of their time
/// waiting.
const CONCURRENT_ENSEMBLES: usize = 4;

/// A fault that is injected and then healed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// Breaks the link from the first member to the second.
    One(u8, u8, Link),
    /// Breaks all links of one member.
    All(u8, Link),
    /// Partitions two members from the others. The links within each side stay healthy.
    Apart([u8; 2], Link),
    /// Kills a member with SIGKILL and restarts it.
    Kill(u8),
    /// Stops a member with SIGTERM and restarts it.
    Stop(u8),
    /// Pauses a member with SIGSTOP, which leaves its connections open, and resumes it.
    Pause(u8),
}

/// The recovery time after a fault.
type Recovery = (Duration, Fault);

/// Regression test: a zab-server leader announced itself so often that an Apache ZooKeeper member
/// never queried the third member, and could not rejoin for minutes.
#[test]
fn java_follower_rejoins_zab_leader() {
    let faults = [Fault::All(1, Refusing), Fault::All(1, Silent), Fault::All(3, Refusing)];
    run(&[Java, Zab, Java], 2, &FAULT_DURATIONS[..1], &faults);
}

#[test]
fn zab_follower_rejoins_java_leader() {
    let faults = [Fault::All(1, Refusing), Fault::One(3, 1, Silent), Fault::One(1, 3, Refusing)];
    run(&[Zab, Java, Java], 3, &FAULT_DURATIONS[..1], &faults);
}

/// Injects every link fault and process fault into every mixed ensemble of three, with each member
/// as the leader.
#[test]
#[ignore = "takes 15 minutes; run by `make test-long`"]
fn three_mixed_members_recover_from_every_fault() {
    let mixtures = mixtures();
    run_all(mixtures.iter().flat_map(|kinds| [1, 2, 3].map(|leader| (&kinds[..], leader))));
}

/// Injects every fault into one ensemble, for debugging. `BROKEN_LINKS` selects the implementations
/// and the leader, and defaults to `jzj2`. `FAULT=Pause` selects one kind of fault.
#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn selected_mixture_recovers_from_every_fault() {
    let name = std::env::var("BROKEN_LINKS").unwrap_or_else(|_| "jzj2".to_owned());
    let kinds: Vec<_> = name.chars().filter_map(kind_of).collect();
    let leader =
        name.chars().find_map(|c| c.to_digit(10)).expect("BROKEN_LINKS ends with the leader's id");
    let mut faults = all_faults(u8::try_from(kinds.len()).unwrap());
    let only = std::env::var("FAULT").unwrap_or_default();
    faults.retain(|fault| format!("{fault:?}").starts_with(&only));
    assert!(!faults.is_empty(), "FAULT={only} matches no fault");
    run(&kinds, u8::try_from(leader).unwrap(), &FAULT_DURATIONS, &faults);
}

#[test]
#[ignore = "takes 15 minutes; run by `make test-long`"]
fn five_mixed_members_recover_from_every_fault() {
    let more_java = &[Java, Zab, Java, Zab, Java][..];
    let more_zab = &[Zab, Java, Zab, Java, Zab][..];
    run_all([(more_java, 2), (more_java, 5), (more_zab, 4), (more_zab, 5)].into_iter());
}

fn kind_of(letter: char) -> Option<Kind> {
    match letter {
        'j' => Some(Java),
        'z' => Some(Zab),
        _ => None,
    }
}

/// Returns the name of a case in the format of `BROKEN_LINKS`.
fn name_of(kinds: &[Kind], leader: u8) -> String {
    let letters = kinds.iter().map(|kind| if *kind == Java { 'j' } else { 'z' });
    format!("{}{leader}", letters.collect::<String>())
}

/// Returns all ensembles of three that contain both implementations.
fn mixtures() -> Vec<[Kind; 3]> {
    let kind = |bits: usize, at: usize| if bits >> at & 1 == 0 { Java } else { Zab };
    (1..7).map(|bits| [0, 1, 2].map(|at| kind(bits, at))).collect()
}

fn all_faults(members: u8) -> Vec<Fault> {
    let mut faults = Vec::new();
    for id in 1..=members {
        for link in [Refusing, Silent] {
            faults.push(Fault::All(id, link));
            let others = (1..=members).filter(|other| *other != id);
            faults.extend(others.map(|other| Fault::One(id, other, link)));
            // With three members, this partition equals `All` for the third member.
            if members > 3 {
                faults.extend((1..id).map(|other| Fault::Apart([other, id], link)));
            }
        }
        faults.extend([Fault::Kill(id), Fault::Stop(id), Fault::Pause(id)]);
    }
    faults
}

/// Injects every fault into each case. A case is the implementations of the members and the id of
/// the leader.
fn run_all<'a>(cases: impl Iterator<Item = (&'a [Kind], u8)> + Send) {
    let cases = Mutex::new(cases);
    let recoveries = Mutex::new(Vec::new());
    let next = || cases.lock().unwrap().next();
    std::thread::scope(|scope| {
        for _ in 0..CONCURRENT_ENSEMBLES {
            scope.spawn(|| {
                while let Some((kinds, leader)) = next() {
                    let faults = all_faults(u8::try_from(kinds.len()).unwrap());
                    let fixture = run(kinds, leader, &FAULT_DURATIONS, &faults);
                    recoveries.lock().unwrap().extend(fixture);
                }
            });
        }
    });
    eprintln!("total: {}", summary(recoveries.into_inner().unwrap()));
}

fn summary(mut recoveries: Vec<Recovery>) -> String {
    recoveries.sort_by_key(|(took, _)| *took);
    let count = recoveries.len();
    let in_time = recoveries.partition_point(|(took, _)| *took <= RECOVERY_GOAL);
    let ((median, _), (slowest, fault)) = (recoveries[count / 2], recoveries[count - 1]);
    format!(
        "{in_time} of {count} recovered within {RECOVERY_GOAL:?}, median {median:.1?}, slowest \
         {slowest:.1?} after {fault:?}"
    )
}

/// Runs one case. A failure panics while the fixture is alive, so that the server logs are printed
/// and the directories are kept.
fn run(kinds: &[Kind], leader: u8, duration: &[Duration], faults: &[Fault]) -> Vec<Recovery> {
    let name = name_of(kinds, leader);
    let mut fixture = Fixture::new(&name, kinds).expect("failed to create the fixture");
    fixture.log(&format!("{kinds:?}, member {leader} leads"));
    fixture.run_faults(leader, duration, faults).expect(&name)
}

struct Fixture {
    name: String,
    clients: Clients,
    ensemble: Ensemble,
    start: Instant,
    writes: u32,
}

/// The write workload that runs during the faults.
struct Load {
    stop: watch::Sender<bool>,
    outcome: JoinHandle<client::Result<anyhow::Result<Outcome>>>,
}

impl Fixture {
    fn new(name: &str, kinds: &[Kind]) -> Result<Self> {
        let (clients, ensemble) = (Clients::new()?, Ensemble::with_links(name, kinds)?);
        Ok(Self { name: name.to_owned(), clients, ensemble, start: Instant::now(), writes: 0 })
    }

    fn log(&self, what: &str) {
        eprintln!("[{} {:6.1} s] {what}", self.name, self.start.elapsed().as_secs_f64());
    }

    fn run_faults(
        &mut self,
        leader: u8,
        duration: &[Duration],
        faults: &[Fault],
    ) -> Result<Vec<Recovery>> {
        let ids: Vec<_> = self.ensemble.ids().collect();
        for id in &ids {
            self.ensemble.start(*id)?;
        }
        self.ensemble.wait_until_serving(&ids)?;
        self.make_leader(leader, &ids)?;
        let load = self.start_load(&ids)?;
        let mut recoveries = Vec::new();
        for fault in faults {
            for duration in duration {
                self.make_leader(leader, &ids)?;
                let took = self.inject_and_recover(*fault, *duration, &ids).with_context(|| {
                    format!("{fault:?} for {duration:?} while member {leader} leads")
                })?;
                recoveries.push((took, *fault));
                // For the other faults the effect does not depend on the duration, so one is
                // enough.
                if !matches!(fault, Fault::All(..) | Fault::Apart(..) | Fault::Pause(_)) {
                    break;
                }
            }
        }
        self.log(&summary(recoveries.clone()));
        self.ensure_nothing_lost(load, &ids)?;
        Ok(recoveries)
    }

    /// Starts the workload and waits until it has created its znodes. A fault before that could
    /// abort it.
    fn start_load(&self, ids: &[u8]) -> Result<Load> {
        let plan = Plan {
            servers: self.ensemble.addresses(ids),
            root: "/load".to_owned(),
            sessions: 2,
            writes_per_second: 2,
            session_timeout_ms: 10_000,
        };
        let (stop, stopped) = watch::channel(false);
        let outcome = self.clients.start(async { Ok(workload::run(plan, stopped).await) });
        let (client, _events) = self.clients.connect(&self.ensemble.addresses(ids))?;
        poll_for(TIMEOUT, "the workload to start", || {
            let root = self.clients.wait(client.exists("/load", Watch::No))?;
            Ok(root.filter(|root| root.num_children >= 2))
        })?;
        self.clients.wait(client.close())?;
        Ok(Load { stop, outcome })
    }

    /// Makes `leader` the leader. The highest id wins among equal logs, so this avoids a tie: some
    /// members miss a write, and the others are stopped during the election.
    fn make_leader(&mut self, leader: u8, ids: &[u8]) -> Result<()> {
        if self.ensemble.wait_until_healthy(ids, STARTUP_TIMEOUT)? == leader {
            return Ok(());
        }
        let others = without(ids, &[leader]);
        let (with_it, behind) = others.split_at(ids.len() / 2);
        for id in behind {
            self.ensemble.terminate(*id)?;
        }
        self.ensemble.wait_until_healthy(&without(ids, behind), STARTUP_TIMEOUT)?;
        self.write_through(leader)?;
        for id in with_it {
            self.ensemble.terminate(*id)?;
        }
        for id in behind {
            self.ensemble.start(*id)?;
        }
        let leads = self.ensemble.wait_until_healthy(&without(ids, with_it), STARTUP_TIMEOUT)?;
        ensure!(leads == leader, "member {leads} leads instead of {leader}");
        for id in with_it {
            self.ensemble.start(*id)?;
        }
        self.ensemble.wait_until_healthy(ids, STARTUP_TIMEOUT)?;
        Ok(())
    }

    /// Injects `fault` for `duration`, heals it, and returns the recovery time.
    fn inject_and_recover(
        &mut self,
        fault: Fault,
        duration: Duration,
        ids: &[u8],
    ) -> Result<Duration> {
        let links = self.ensemble.links();
        match fault {
            Fault::One(from, to, link) => links.set(from, to, link),
            Fault::All(id, link) => links.set_between(&[id], link),
            Fault::Apart(some, link) => links.set_between(&some, link),
            Fault::Kill(id) => self.ensemble.kill(id)?,
            Fault::Stop(id) => self.ensemble.terminate(id)?,
            Fault::Pause(id) => self.ensemble.running(id)?.pause()?,
        }
        std::thread::sleep(duration);
        match fault {
            Fault::One(..) | Fault::All(..) | Fault::Apart(..) => self.ensemble.links().heal(),
            Fault::Kill(id) | Fault::Stop(id) => self.ensemble.start(id)?,
            Fault::Pause(id) => self.ensemble.running(id)?.resume()?,
        }
        let healed = Instant::now();
        let timeout = match fault {
            Fault::One(..) | Fault::All(..) | Fault::Apart(..) | Fault::Pause(_) => TIMEOUT,
            Fault::Kill(_) | Fault::Stop(_) => STARTUP_TIMEOUT,
        };
        let leader = self.ensemble.wait_until_healthy(ids, timeout)?;
        for id in ids {
            self.write_through(*id)?;
        }
        let took = healed.elapsed();
        let verdict = if took > RECOVERY_GOAL { "BEYOND" } else { "within" };
        self.log(&format!(
            "{fault:?} for {duration:.1?}: {took:.1?}, {verdict} {RECOVERY_GOAL:?}, member \
             {leader} leads"
        ));
        for id in ids {
            self.ensemble.ensure_running(*id)?;
        }
        Ok(took)
    }

    fn write_through(&mut self, id: u8) -> Result<()> {
        self.writes += 1;
        let path = format!("/write-{}", self.writes);
        // The member may still be following the previous leader.
        let write = || self.try_write(id, &path).map(Some);
        e2e::wait::poll_for(TIMEOUT, &format!("a write through member {id}"), write)
    }

    fn try_write(&self, id: u8, path: &str) -> Result<()> {
        let (client, _events) = self.clients.connect(&self.ensemble.address(id))?;
        let path = format!("{path}-");
        let mode = CreateMode::PersistentSequential;
        self.clients.wait(client.create(&path, b"", &[Acl::OPEN], mode))?;
        self.clients.wait(client.close())
    }

    fn ensure_nothing_lost(&self, load: Load, ids: &[u8]) -> Result<()> {
        load.stop.send_replace(true);
        poll_for(4 * TIMEOUT, "the workload to verify its writes", || {
            Ok(load.outcome.is_finished().then_some(()))
        })?;
        let outcome = self
            .clients
            .wait(async { load.outcome.await.expect("the workload does not panic") })?;
        let outcome = outcome.context("the workload failed")?;
        self.log(&format!("{outcome:?}"));
        ensure!(outcome.lost == 0, "acknowledged writes were lost");
        ensure!(outcome.acknowledged > 0, "no write was acknowledged");
        self.ensemble.ensure_same_tree(&self.clients, ids)
    }
}

fn without(ids: &[u8], others: &[u8]) -> Vec<u8> {
    ids.iter().copied().filter(|id| !others.contains(id)).collect()
}
