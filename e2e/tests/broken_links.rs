//! Apache ZooKeeper's servers and ours in one ensemble whose links break: all come back when the
//! links are whole again.
//!
//! Each story starts an ensemble, lets one member lead, and has it bear one fault after the other
//! under load. After each one every member must serve again soon, one of them lead, and a write
//! through each must be done; in the end nothing that was acknowledged may be missing, and no
//! server may have ended by itself.
//!
//! The short ones are those that were seen to go wrong. `cargo test --test broken_links --
//! --ignored` tells all.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode, Watch};
use e2e::clients::Clients;
use e2e::ensemble::Ensemble;
use e2e::links::Link::{self, Refusing, Silent};
use e2e::server::Kind::{self, Java, Zab};
use e2e::wait::wait_briefly_for;
use e2e::workload::{self, Outcome, Plan};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// How long a fault lasts: longer than a leader of these ensembles waits for a silent follower
/// (syncLimit, 5 s), short of the second longest pause of a Java server that looks (it has asked
/// after 0.2, 0.6, 1.4, 3.0 and 6.2 s).
const LASTING: [Duration; 2] = [Duration::from_millis(2700), Duration::from_millis(5500)];

/// Every member should serve again within this. Each recovery is printed against it.
const GOAL: Duration = Duration::from_secs(10);

/// On a machine that does other things as well it may take longer; what is broken takes minutes, or
/// for ever.
const PATIENCE: Duration = Duration::from_secs(30);

/// How long a server may take to start and be in step: a JVM on such a machine was seen to take
/// half a minute before it said its first word.
const STARTING: Duration = Duration::from_secs(90);

/// What is done to an ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// The link from one member to another.
    One(u8, u8, Link),
    /// All links of a member.
    All(u8, Link),
    /// A member dies and is started again.
    Kill(u8),
    /// A member stops as asked to and is started again.
    Stop(u8),
    /// A member stands still (SIGSTOP) with all its connections open, and goes on.
    Pause(u8),
}

/// A java member was out for minutes: the leader of ours announced itself so often that it never
/// asked the third one.
#[test]
fn a_java_follower_comes_back_to_our_leader() {
    let faults = [Fault::All(1, Refusing), Fault::All(1, Silent), Fault::All(3, Refusing)];
    tell("java-zab-java", &[Java, Zab, Java], 2, &LASTING[..1], &faults);
}

#[test]
fn our_follower_comes_back_to_a_java_leader() {
    let faults = [Fault::All(1, Refusing), Fault::One(3, 1, Silent), Fault::One(1, 3, Refusing)];
    tell("zab-java-java", &[Zab, Java, Java], 3, &LASTING[..1], &faults);
}

/// An ensemble of three of every mixture, each member leading: every fault of every link, and of
/// every member.
#[test]
#[ignore = "takes an hour"]
fn three_of_any_mixture_bear_every_fault() {
    for kinds in mixtures() {
        for leader in 1..=3 {
            let name = format!("three-{kinds:?}-{leader}").replace([' ', '[', ']', ','], "");
            tell(&name, &kinds, leader, &LASTING, &all_faults(3));
        }
    }
}

/// One of the above, named in `BROKEN_LINKS` as its kinds and its leader: `jzj2`. With
/// `FAULT=Pause` it bears that kind alone.
#[test]
#[ignore = "one story of the long form"]
fn one_mixture_bears_every_fault() {
    let name = std::env::var("BROKEN_LINKS").expect("BROKEN_LINKS=jzj2");
    let kinds: Vec<_> = name.chars().filter_map(kind_of).collect();
    let leader = name.chars().find_map(|c| c.to_digit(10)).expect("the leader's id");
    let mut faults = all_faults(u8::try_from(kinds.len()).unwrap());
    let only = std::env::var("FAULT").unwrap_or_default();
    faults.retain(|fault| format!("{fault:?}").starts_with(&only));
    assert!(!faults.is_empty(), "there is no fault {only}");
    tell(&name, &kinds, u8::try_from(leader).unwrap(), &LASTING, &faults);
}

#[test]
#[ignore = "takes half an hour"]
fn five_of_both_kinds_bear_every_fault() {
    for (kinds, leaders) in
        [([Java, Zab, Java, Zab, Java], [2, 5]), ([Zab, Java, Zab, Java, Zab], [4, 5])]
    {
        for leader in leaders {
            let name = format!("five-{kinds:?}-{leader}").replace([' ', '[', ']', ','], "");
            tell(&name, &kinds, leader, &LASTING[..1], &all_faults(5));
        }
    }
}

fn kind_of(letter: char) -> Option<Kind> {
    match letter {
        'j' => Some(Java),
        'z' => Some(Zab),
        _ => None,
    }
}

/// All ensembles of three that have both kinds.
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
        }
        faults.extend([Fault::Kill(id), Fault::Stop(id), Fault::Pause(id)]);
    }
    faults
}

/// A story that fails panics while its servers are still there: their logs are shown, and their
/// folders kept.
fn tell(name: &str, kinds: &[Kind], leader: u8, lasting: &[Duration], faults: &[Fault]) {
    eprintln!("{name}: {kinds:?}, member {leader} leads");
    let mut told = Told::new(name, kinds).expect("folders and ports");
    told.story(leader, lasting, faults).expect("the story");
}

struct Told {
    clients: Clients,
    ensemble: Ensemble,
    start: Instant,
    writes: u32,
}

/// Somebody writes meanwhile.
struct Load {
    stop: watch::Sender<bool>,
    outcome: JoinHandle<client::Result<anyhow::Result<Outcome>>>,
}

impl Told {
    fn new(name: &str, kinds: &[Kind]) -> Result<Self> {
        let (clients, ensemble) = (Clients::new()?, Ensemble::with_links(name, kinds)?);
        Ok(Self { clients, ensemble, start: Instant::now(), writes: 0 })
    }

    fn note(&self, what: &str) {
        eprintln!("[{:6.1} s] {what}", self.start.elapsed().as_secs_f64());
    }

    fn story(&mut self, leader: u8, lasting: &[Duration], faults: &[Fault]) -> Result<()> {
        let ids: Vec<_> = self.ensemble.ids().collect();
        for id in &ids {
            self.ensemble.start(*id)?;
        }
        self.ensemble.wait_until_serving(&ids)?;
        self.make_lead(leader, &ids)?;
        let load = self.load(&ids)?;
        let mut slowest = (Duration::ZERO, None);
        let mut late = 0;
        for fault in faults {
            for lasting in lasting {
                self.make_lead(leader, &ids)?;
                let took = self.bear(*fault, *lasting, &ids).with_context(|| {
                    format!("{fault:?} for {lasting:?} while member {leader} leads")
                })?;
                late += u32::from(took > GOAL);
                if took > slowest.0 {
                    slowest = (took, Some(*fault));
                }
                // What a single link does to an ensemble does not depend on how long it lasts.
                if !matches!(fault, Fault::All(..) | Fault::Pause(_)) {
                    break;
                }
            }
        }
        self.note(&format!("{late} took longer than {GOAL:?}; the slowest: {slowest:?}"));
        self.nothing_is_lost(load, &ids)
    }

    /// Waits until it has begun: it gives up if it cannot.
    fn load(&self, ids: &[u8]) -> Result<Load> {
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
        wait_briefly_for(PATIENCE, "the load to begin", || {
            let root = self.clients.wait(client.exists("/load", Watch::No))?;
            Ok(root.filter(|root| root.num_children >= 2))
        })?;
        self.clients.wait(client.close())?;
        Ok(Load { stop, outcome })
    }

    /// Lets this member lead. Among equals the highest id does, so there must be no equals: some
    /// miss a write, and the others are not there when it is elected.
    fn make_lead(&mut self, leader: u8, ids: &[u8]) -> Result<()> {
        if self.ensemble.wait_until_whole(ids, STARTING)? == leader {
            return Ok(());
        }
        let others = without(ids, &[leader]);
        let (with_it, behind) = others.split_at(ids.len() / 2);
        for id in behind {
            self.ensemble.terminate(*id)?;
        }
        self.ensemble.wait_until_whole(&without(ids, behind), STARTING)?;
        self.write_through(leader)?;
        for id in with_it {
            self.ensemble.terminate(*id)?;
        }
        for id in behind {
            self.ensemble.start(*id)?;
        }
        let leads = self.ensemble.wait_until_whole(&without(ids, with_it), STARTING)?;
        ensure!(leads == leader, "member {leads} leads instead of {leader}");
        for id in with_it {
            self.ensemble.start(*id)?;
        }
        self.ensemble.wait_until_whole(ids, STARTING)?;
        Ok(())
    }

    /// Says how long it took until all was well again.
    fn bear(&mut self, fault: Fault, lasting: Duration, ids: &[u8]) -> Result<Duration> {
        let links = self.ensemble.links();
        match fault {
            Fault::One(from, to, link) => links.set(from, to, link),
            Fault::All(id, link) => links.set_all_of(id, link),
            Fault::Kill(id) => self.ensemble.kill(id)?,
            Fault::Stop(id) => self.ensemble.terminate(id)?,
            Fault::Pause(id) => self.ensemble.running(id)?.pause()?,
        }
        std::thread::sleep(lasting);
        match fault {
            Fault::One(..) | Fault::All(..) => self.ensemble.links().heal(),
            Fault::Kill(id) | Fault::Stop(id) => self.ensemble.start(id)?,
            Fault::Pause(id) => self.ensemble.running(id)?.resume()?,
        }
        let healed = Instant::now();
        let patience = match fault {
            Fault::One(..) | Fault::All(..) | Fault::Pause(_) => PATIENCE,
            Fault::Kill(_) | Fault::Stop(_) => STARTING,
        };
        let leader = self.ensemble.wait_until_whole(ids, patience)?;
        for id in ids {
            self.write_through(*id)?;
        }
        let took = healed.elapsed();
        let verdict = if took > GOAL { "BEYOND" } else { "within" };
        self.note(&format!(
            "{fault:?} for {lasting:.1?}: {took:.1?}, {verdict} {GOAL:?}, member {leader} leads"
        ));
        for id in ids {
            self.ensemble.ensure_runs(*id)?;
        }
        Ok(took)
    }

    fn write_through(&mut self, id: u8) -> Result<()> {
        self.writes += 1;
        let path = format!("/write-{}", self.writes);
        let deadline = Instant::now() + PATIENCE;
        loop {
            let written = self.try_write(id, &path);
            match written {
                Err(error) if Instant::now() > deadline => {
                    return Err(error).with_context(|| format!("write through member {id}"));
                }
                // It may have served a leader that is gone.
                Err(_) => std::thread::sleep(Duration::from_millis(50)),
                Ok(()) => return Ok(()),
            }
        }
    }

    fn try_write(&self, id: u8, path: &str) -> Result<()> {
        let (client, _events) = self.clients.connect(&self.ensemble.address(id))?;
        let path = format!("{path}-");
        let mode = CreateMode::PersistentSequential;
        self.clients.wait(client.create(&path, b"", &[Acl::OPEN], mode))?;
        self.clients.wait(client.close())
    }

    fn nothing_is_lost(&self, load: Load, ids: &[u8]) -> Result<()> {
        load.stop.send_replace(true);
        wait_briefly_for(4 * PATIENCE, "the load to read all back", || {
            Ok(load.outcome.is_finished().then_some(()))
        })?;
        let outcome =
            self.clients.wait(async { load.outcome.await.expect("it does not panic") })?;
        let outcome = outcome.context("the load")?;
        self.note(&format!("{outcome:?}"));
        ensure!(outcome.lost == 0, "acknowledged writes are lost");
        ensure!(outcome.acknowledged > 0, "nothing was acknowledged");
        self.ensemble.ensure_same_tree(&self.clients, ids)
    }
}

fn without(ids: &[u8], others: &[u8]) -> Vec<u8> {
    ids.iter().copied().filter(|id| !others.contains(id)).collect()
}
