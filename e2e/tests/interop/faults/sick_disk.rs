//! Each of three disks is fast, slow or hung, while a link breaks, a follower restarts or the
//! leader does. zab-server must do about as well as Apache ZooKeeper.
//!
//! `SICK_CELLS=text,text` runs only the cells whose names contain one of those texts.
//! `SICK_BASELINE=path` adds a column for another zab-server. That binary must be linked
//! dynamically, which the released ones are not.

mod fixture;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use e2e::local::server::{Kind, Program, binary};

use Disk::{Fast, Hung, Slow, Slower};
use fixture::{Fixture, Outcome, PAUSE_MAX};

/// The number of ensembles of each program. They mostly wait for their disks.
const ENSEMBLES: usize = 5;

/// How long the disks are sick before the event.
const SICK_BEFORE: Duration = Duration::from_millis(1_500);

/// This outlasts `syncLimit` and the tick that checks it, after which a leader disconnects a hung
/// follower.
const WATCHED: Duration = Duration::from_secs(13);

/// By how much a pause may exceed that of Apache ZooKeeper.
const TOLERANCE: Duration = Duration::from_secs(1);

/// The syncs in a row that an election can take. There are two each for the log, the promises of
/// the leader and of a follower, the epoch, the history, a session's resumption and its write.
const ELECTION_SYNCS: u32 = 14;

/// Those of them that Apache ZooKeeper may not need. It syncs no directory after an epoch file,
/// and its election may end with a faster leader.
const ADDITIONAL_SYNCS: u32 = 6;

/// The syncs with which a returning follower removes its uncommitted writes. Three truncate the
/// log, and three start its next file. Apache ZooKeeper truncates without a sync.
const TRUNCATION_SYNCS: u32 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Disk {
    Fast,
    Slow,
    Slower,
    Hung,
}

impl Disk {
    /// A slow sync outlasts the failure timeout.
    fn sync_time(self) -> Duration {
        Duration::from_millis(match self {
            Fast => 0,
            Slow => 700,
            Slower => 2_000,
            Hung => 3_600_000,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    /// The connections between the leader and the first follower are reset.
    Link,
    /// The first follower is killed and started.
    Restart,
    /// The first follower is killed before the disks get sick, and started afterwards.
    Return,
    /// The leader is killed and started.
    Election,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cell {
    event: Event,
    /// The disks of the leader and of its followers. The last one has the higher id, so it wins a
    /// tie in an election.
    disks: [Disk; 3],
}

impl Cell {
    fn name(self) -> String {
        let [leader, first, second] = self.disks;
        format!("{:?} {leader:?} {first:?} {second:?}", self.event)
    }

    fn has_majority(self) -> bool {
        self.disks.iter().filter(|disk| **disk == Hung).count() < 2
    }

    /// Whether the first follower can return while the other two have not synced what it may have
    /// committed early.
    fn may_step_down(self) -> bool {
        let [leader, first, second] = self.disks;
        let returns = self.event == Event::Link || (self.event == Event::Restart && first != Hung);
        returns && (leader != Fast || second != Fast)
    }

    /// Whether the writes wait for a server that starts on a slow disk. That takes dozens of syncs.
    fn needs_slow_start(self) -> bool {
        let restarted = match self.event {
            Event::Link => return false,
            Event::Restart | Event::Return => self.disks[1],
            Event::Election => self.disks[0],
        };
        restarted == Slow && self.disks.contains(&Hung)
    }

    /// Whether the writes wait for a follower that truncates its log on a slow disk.
    fn needs_slow_truncation(self) -> bool {
        self.event == Event::Link && self.disks[1] == Slow && self.disks.contains(&Hung)
    }

    /// Returns what explains the pause, if that is long, and whether the outcome is acceptable.
    fn judge(self, outcome: Outcome, apache: Outcome) -> (&'static str, bool) {
        if self.needs_slow_start() {
            return ("slow start", outcome.pause < PAUSE_MAX);
        }
        let working = self.disks.into_iter().filter(|disk| *disk != Hung);
        let sync = working.max().unwrap_or(Fast).sync_time();
        let pause_max = apache.pause + TOLERANCE;
        let (cause, elections_max, allowance) = if self.may_step_down() && outcome.elections > 0 {
            ("step-down", 1, TOLERANCE + ELECTION_SYNCS * sync)
        } else if self.needs_slow_truncation() && outcome.pause > pause_max {
            ("slow truncation", 0, TRUNCATION_SYNCS * sync)
        } else if self.event != Event::Election {
            ("", 0, Duration::ZERO)
        } else if outcome.pause > pause_max {
            ("slow election", 1, ADDITIONAL_SYNCS * sync)
        } else {
            ("", 1, Duration::ZERO)
        };
        (cause, outcome.elections <= elections_max && outcome.pause <= pause_max + allowance)
    }

    fn run(self, fixture: &mut Fixture) -> Result<Option<Outcome>> {
        let servers = fixture.recover()?;
        let [leader, first, _] = servers;
        if self.event == Event::Return {
            fixture.kill(first)?;
            thread::sleep(SICK_BEFORE);
        }
        for (id, disk) in servers.into_iter().zip(self.disks) {
            fixture.set_sync_time(id, disk.sync_time())?;
        }
        thread::sleep(SICK_BEFORE);
        match self.event {
            Event::Link => fixture.break_link(first, leader),
            Event::Return => fixture.start_server(first)?,
            Event::Restart | Event::Election => {
                let id = if self.event == Event::Restart { first } else { leader };
                fixture.kill(id)?;
                fixture.start_server(id)?;
            }
        }
        let outcome = if self.has_majority() {
            Some(fixture.measure(WATCHED))
        } else {
            thread::sleep(WATCHED);
            None
        };
        fixture.recover()?;
        Ok(outcome)
    }
}

fn cells() -> Vec<Cell> {
    let mut cells = vec![
        Cell { event: Event::Link, disks: [Fast, Slow, Slower] },
        Cell { event: Event::Return, disks: [Fast, Fast, Hung] },
    ];
    for event in [Event::Link, Event::Restart, Event::Election] {
        for number in 0..27 {
            let disks = [9, 3, 1].map(|divisor| [Fast, Slow, Hung][number / divisor % 3]);
            cells.push(Cell { event, disks });
        }
    }
    let wanted = std::env::var("SICK_CELLS").unwrap_or_default();
    cells.retain(|cell| wanted.split(',').any(|text| cell.name().contains(text)));
    cells
}

/// Runs `cells` on several ensembles side by side. Returns the outcomes of those with a majority.
fn run_all(name: &str, program: &Program, cells: &[Cell]) -> Result<BTreeMap<Cell, Outcome>> {
    let waiting = Mutex::new(cells.iter());
    let next = || waiting.lock().unwrap().next().copied();
    let run_some = |mut fixture: Fixture| -> Result<Vec<(Cell, Outcome)>> {
        let mut outcomes = Vec::new();
        while let Some(cell) = next() {
            let outcome = cell.run(&mut fixture).with_context(|| format!("{name}: {cell:?}"))?;
            println!("{name}: {}: {outcome:.1?}", cell.name());
            outcomes.extend(outcome.map(|outcome| (cell, outcome)));
        }
        fixture.finish()?;
        Ok(outcomes)
    };
    // The ensembles start one at a time and before any cell, because starts need much CPU.
    let start = |number| Fixture::start(&format!("sick-{name}-{number}"), program);
    let fixtures: Result<Vec<_>> = (0..ENSEMBLES.min(cells.len())).map(start).collect();
    let fixtures = fixtures.with_context(|| format!("{name}: an ensemble did not start"))?;
    thread::scope(|scope| {
        let spawn = |fixture| scope.spawn(move || run_some(fixture));
        let threads = Vec::from_iter(fixtures.into_iter().map(spawn));
        let mut all = BTreeMap::new();
        for thread in threads {
            all.extend(thread.join().unwrap()?);
        }
        Ok(all)
    })
}

fn text(outcome: Option<&Outcome>) -> String {
    let format = |it: &Outcome| format!("{}; {:.1} s", it.elections, it.pause.as_secs_f64());
    outcome.map(format).unwrap_or_default()
}

#[test]
#[ignore = "takes about ten minutes; run by `make test-long`"]
fn sick_disks_cause_at_most_one_election_and_about_the_pause_of_zookeeper() -> Result<()> {
    let cells = cells();
    let compared = Vec::from_iter(cells.iter().copied().filter(|cell| cell.has_majority()));
    let run_baseline = || match std::env::var_os("SICK_BASELINE") {
        Some(path) => run_all("baseline", &Program::Zab(path.into()), &compared),
        None => Ok(BTreeMap::new()),
    };
    let (current, baseline) = thread::scope(|scope| {
        let baseline = scope.spawn(run_baseline);
        anyhow::Ok((run_all("zab", &Program::Zab(binary()?), &cells)?, baseline.join().unwrap()?))
    })?;
    // The JVMs run afterwards, because their starts would delay the other servers.
    let apache = run_all("apache", &Program::of(Kind::Java)?, &compared)?;

    println!("| Event and disks | zab-server | Baseline | Apache ZooKeeper | Result |");
    let mut failed = Vec::new();
    for (cell, outcome) in &current {
        let (cause, is_right) = cell.judge(*outcome, apache[cell]);
        let result = if is_right { cause } else { "FAILED" };
        let figures = [&current, &baseline, &apache].map(|all| text(all.get(cell))).join(" | ");
        println!("| {} | {figures} | {result} |", cell.name());
        failed.extend((!is_right).then(|| cell.name()));
    }
    ensure!(
        failed.is_empty(),
        "these cells have too many elections or too long a pause: {failed:?}"
    );
    Ok(())
}
