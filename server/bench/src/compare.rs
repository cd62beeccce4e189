//! Compares zab-server with Apache ZooKeeper by alternating the same loads on the same machine and
//! disk.
//!
//! A standalone server is pinned to the first CPU and the load generator to the last. An ensemble
//! of three shares all CPUs with the generator. All contenders of a table run at the same time, but
//! only one is under load. A run is repeated if other activity on the machine disturbed it.

pub mod plan;

pub mod bare_sync;

pub mod results;

pub mod summary;

use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use anyhow::Result;

use crate::cpu;
use crate::load::{self, Target};
use crate::process::{Kind, Options, Servers, Transport, delete_directory};
use crate::report::Outcome;
use crate::workload::Operation;
use plan::Row;
use results::{Cell, RowResult, Run, Throughput};

/// A run is disturbed if CPU steal time exceeds this share of the machine.
const STEAL_LIMIT: f64 = 0.05;

/// A run is disturbed if other processes use more than this share of the machine.
const FOREIGN_LIMIT: f64 = 0.10;

/// The pause before each run. Background work from the previous run, such as a snapshot, either
/// finishes or shows up as a disturbance.
const PAUSE_BETWEEN_RUNS: Duration = Duration::from_millis(100);

/// The maximum number of repeats in a whole comparison. It bounds the duration on a busy machine.
const REPEATS_MAX: usize = 2;

/// The heap of the JVM for large values. Apache ZooKeeper keeps its last 500 writes in memory.
const LARGE_VALUES_HEAP_MIB: u32 = 3 << 10;

/// The parameters of a comparison.
#[derive(Clone, Debug)]
pub struct Comparison {
    /// The contenders in the standalone table.
    pub one: Vec<Kind>,
    /// The contenders in the three-server table.
    pub three: Vec<Kind>,
    /// The contenders in the table with the requests of applications.
    pub applications: Vec<Kind>,
    /// The transports to measure. Each has its own rows and server processes.
    pub transports: Vec<Transport>,
    /// The number of runs for each contender in a row.
    pub rounds: usize,
    /// The measured duration of each run.
    pub measured: Duration,
    /// The duration of the load that warms up a JVM after its start.
    pub java_warm_up: Duration,
    /// The maximum number of times that a disturbed run is repeated.
    pub repeats: usize,
    /// If set, only rows whose name contains this text are run.
    pub only: Option<String>,
    /// The parent directory of the servers' data directories.
    pub directory: PathBuf,
}

impl Comparison {
    /// Runs the comparison and prints progress to standard error.
    pub fn run(&self) -> Result<Throughput> {
        let mut results = Throughput {
            rounds: self.rounds,
            seconds: self.measured.as_secs_f64(),
            java_warm_up_seconds: self.java_warm_up.as_secs_f64(),
            ..Throughput::default()
        };
        let mut repeats = REPEATS_MAX;
        let repeats_left = &mut repeats;
        let split = cpu::Split::new()?;
        let pinned = Options { prefix: split.server_prefix(), ..Options::default() };
        for &transport in &self.transports {
            let options = Options { transport, ..pinned.clone() };
            let rows = plan::one_server(transport);
            results.one.extend(self.table(&self.one, 1, &options, rows, repeats_left)?);
        }
        if self.transports.contains(&Transport::Plaintext) {
            let options = Options { heap_mib: Some(LARGE_VALUES_HEAP_MIB), ..pinned };
            let rows = plan::applications();
            results.applications =
                self.table(&self.applications, 1, &options, rows, repeats_left)?;
        }
        drop(split);
        for &transport in &self.transports {
            let has_quorum_tls = transport == Transport::Tls;
            let rows = if has_quorum_tls { plan::quorum_tls() } else { plan::three_servers() };
            let options = Options { has_quorum_tls, ..Options::default() };
            results.three.extend(self.table(&self.three, 3, &options, rows, repeats_left)?);
        }
        Ok(results)
    }

    /// Runs `rows` on servers that are running already, and need no warm-up. Each has its name.
    #[must_use]
    pub fn run_on(
        &self,
        title: &str,
        targets: &[(&'static str, Target)],
        rows: Vec<Row>,
    ) -> Vec<RowResult> {
        let contenders = Vec::from_iter(targets.iter().map(|(name, target)| Contender {
            name,
            is_java: false,
            target: Ok(target.clone()),
            has_keys: std::cell::Cell::new(false),
        }));
        let mut repeats_left = REPEATS_MAX;
        let rows = rows.into_iter().filter(|row| self.is_wanted(row));
        rows.map(|row| self.row(title, &row, &contenders, &mut repeats_left)).collect()
    }

    fn is_wanted(&self, row: &Row) -> bool {
        self.only.as_ref().is_none_or(|only| row.name.contains(only))
    }

    /// Runs `rows` on `count` servers of each kind. Their data is deleted unless a run failed.
    fn table(
        &self,
        kinds: &[Kind],
        count: u8,
        options: &Options,
        mut rows: Vec<Row>,
        repeats_left: &mut usize,
    ) -> Result<Vec<RowResult>> {
        rows.retain(|row| self.is_wanted(row));
        if kinds.is_empty() || rows.is_empty() {
            return Ok(Vec::new());
        }
        let title = if count == 1 { "one server" } else { "three servers" };
        let directory = self.directory.join("throughput");
        let mut running = Vec::new();
        let mut contenders = Vec::new();
        for kind in kinds {
            eprintln!("{title}: starting {}", kind.name());
            let name = format!("{count}-{}", kind.name().replace(' ', "-").to_lowercase());
            let servers = Servers::start(kind, count, &directory.join(name), options);
            if let Err(error) = &servers {
                eprintln!("{title}: failed to start {}: {error:#}", kind.name());
            }
            let target = servers.as_ref().map(Servers::target);
            contenders.push(Contender {
                name: kind.name(),
                is_java: kind.is_java(),
                target: target.map_err(|error| format!("failed to start: {error:#}")),
                has_keys: std::cell::Cell::new(false),
            });
            running.extend(servers);
        }
        for contender in contenders.iter().filter(|one| one.is_java) {
            eprintln!("{title}: warming up {}", contender.name);
            contender.warm_up(&plan::warm_up(), self.java_warm_up);
        }
        let results =
            Vec::from_iter(rows.iter().map(|row| self.row(title, row, &contenders, repeats_left)));
        drop(running);
        if !results.iter().any(RowResult::has_failure) {
            delete_directory(&directory)?;
        }
        Ok(results)
    }

    /// Runs all rounds of one row, alternating between the contenders. The first round is the trial
    /// of Apache ZooKeeper's configurations, and only the better one continues.
    fn row(
        &self,
        title: &str,
        row: &Row,
        contenders: &[Contender],
        repeats_left: &mut usize,
    ) -> RowResult {
        let mut result = RowResult {
            name: row.name.clone(),
            measures_rate: row.measures_rate(),
            cells: contenders.iter().map(Contender::cell).collect(),
            bare_syncs: Vec::new(),
        };
        contenders.iter().for_each(|contender| contender.prepare(row, self.measured));
        let is_tail_row = plan::TAIL_ROWS.contains(&row.name.as_str());
        let rounds = if is_tail_row { plan::tail_rounds(self.rounds) } else { self.rounds };
        let mut java = None::<String>;
        for round in 1..=rounds {
            for (contender, cell) in contenders.iter().zip(&mut result.cells) {
                let has_lost = java.as_ref().is_some_and(|best| *best != cell.contender);
                if cell.failure.is_some() || (contender.is_java && has_lost) {
                    continue;
                }
                let run = self.run_undisturbed(contender, row, repeats_left);
                let shown = match &run {
                    Ok(run) => summary::one_line(run),
                    Err(failure) => format!("failed: {failure}"),
                };
                eprintln!(
                    "{title}: {} round {round}/{rounds} {:<10} {shown}",
                    row.name, cell.contender
                );
                match run {
                    Ok(run) => cell.runs.push(run),
                    Err(failure) => cell.failure = Some(failure),
                }
            }
            java = summary::best_java(&result).map(|(name, _)| name.to_owned());
            if row.name == plan::OPEN_LOOP_ROW {
                let sync = bare_sync::measure(&self.directory, self.measured);
                eprintln!("{title}: bare sync: {sync:.0?}");
                result.bare_syncs.extend(sync);
            }
        }
        result
    }

    fn run_undisturbed(
        &self,
        contender: &Contender,
        row: &Row,
        repeats_left: &mut usize,
    ) -> Result<Run, String> {
        let mut repeats = 0;
        loop {
            thread::sleep(PAUSE_BETWEEN_RUNS);
            let outcome = contender.run(row, self.measured)?;
            let disturbed = outcome.cpu.steal > STEAL_LIMIT || outcome.cpu.foreign > FOREIGN_LIMIT;
            if !disturbed || repeats == self.repeats || *repeats_left == 0 {
                return Ok(Run { outcome, disturbed });
            }
            repeats += 1;
            *repeats_left -= 1;
            eprintln!("  the run was disturbed, repeating it: {}", summary::cpu_line(&outcome.cpu));
        }
    }
}

struct Contender {
    name: &'static str,
    is_java: bool,
    target: Result<Target, String>,
    /// Most rows use the same keys. Resetting them would take Apache ZooKeeper longer than a run.
    has_keys: std::cell::Cell<bool>,
}

impl Contender {
    fn cell(&self) -> Cell {
        Cell {
            contender: self.name.to_owned(),
            runs: Vec::new(),
            failure: self.target.as_ref().err().cloned(),
        }
    }

    /// Makes the next run create the keys of `row` if it has its own. A JVM then compiles the code
    /// for the row's requests, if the first warm-up did not send such requests.
    fn prepare(&self, row: &Row, warm_up: Duration) {
        if !row.has_usual_keys() {
            self.has_keys.set(false);
        }
        if self.is_java && plan::applications().iter().any(|other| other.name == row.name) {
            self.warm_up(row, warm_up);
        }
    }

    fn warm_up(&self, row: &Row, duration: Duration) {
        if let Ok(target) = &self.target {
            // A failure here will recur in the measured run, which reports it.
            let _ = cpu::with_compilers_here(&target.processes, || self.run(row, duration));
        }
    }

    fn run(&self, row: &Row, measured: Duration) -> Result<Outcome, String> {
        let target = self.target.as_ref().map_err(Clone::clone)?;
        let run = if self.has_keys.get() { load::run_on_existing_keys } else { load::run };
        let outcome = run(&row.workload(measured), target);
        let mut outcome = outcome.map_err(|error| format!("{error:#}"))?;
        let reads = outcome.kinds.iter().find(|kind| kind.operation == Operation::Get);
        if let Some(reads) = reads.filter(|_| row.name == plan::READERS_ROW) {
            outcome.latency = reads.latency;
        }
        self.has_keys.set(true);
        match outcome.failure() {
            Some(failure) => Err(failure),
            None => Ok(outcome),
        }
    }
}
