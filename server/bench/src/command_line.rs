//! The command line of `zab-bench`.

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bench::backup::{self, BackupBench};
use bench::compare::Comparison;
use bench::cpu;
use bench::load::{self, Target};
use bench::page;
use bench::parts::fill;
use bench::process::{Kind, Transport};
use bench::report::Outcome;
use bench::results::{Part, Results};
use bench::smoke;
use bench::suite::{Sizes, Suite};
use bench::watchers::Watchers;
use bench::workload::{Mix, Pace, PathShape, Workload};
use clap::{Args, Parser, Subcommand, ValueEnum};
use e2e::machine::Machine;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::de::DeserializeOwned;

/// Load generator for ZooKeeper servers. Measures throughput, latency and CPU time per operation.
#[derive(Parser)]
#[command(version)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a load against servers that are already running.
    Load {
        #[command(flatten)]
        target: TargetOptions,
        #[command(flatten)]
        workload: WorkloadOptions,
        /// Use the znodes of `fill` or of an earlier load, instead of creating or resetting them.
        #[arg(long)]
        existing_keys: bool,
    },
    /// Create znodes with values of 100 bytes in batches, for `load --existing-keys`.
    Fill {
        /// Address of a running server that has no znode /bench.
        #[arg(long, default_value = "127.0.0.1:2181")]
        server: SocketAddr,
        /// Number of znodes.
        #[arg(long)]
        keys: u32,
    },
    /// Write the snapshot of a tree like ClickHouse's, for a standalone server.
    Snapshot {
        /// The server's dataDir.
        directory: PathBuf,
        /// Number of znodes. It is rounded up to a multiple of 10,000.
        #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
        znodes: u32,
    },
    /// Hold sessions with watches on a running server, and resume them after each restart.
    Watch(Watchers),
    /// Compare zab-server with Apache ZooKeeper: failover, memory, restart and throughput.
    Compare(Box<CompareOptions>),
    /// Write the report and its plots from saved results.
    Render {
        /// The file that `compare --json` wrote. A backup.json beside it is rendered too.
        #[arg(long, default_value = "docs/benchmarks/results.json")]
        json: PathBuf,
        /// Write the Markdown report to this file instead of standard output.
        #[arg(long)]
        output: Option<PathBuf>,
        /// Also replace the claims and the table of figures in this README.
        #[arg(long)]
        readme: Option<PathBuf>,
    },
    /// Measure the writes at risk, the latency during a backup, and the time to restore.
    Backup(BackupOptions),
    /// Count the instructions of a pipelined request by stage, with Valgrind.
    Profile {
        /// Path of the zab-server binary. It needs the line tables of the release profile.
        #[arg(long, default_value = "target/release/zab-server")]
        server: PathBuf,
        /// Directory for the servers' data and callgrind's files.
        #[arg(long, default_value = "target/bench/profile")]
        directory: PathBuf,
    },
    /// Run a few seconds of mixed loads against one zab-server and check the results.
    Smoke {
        /// Path of the zab-server binary.
        #[arg(long, default_value = "target/release/zab-server")]
        server: PathBuf,
        /// Directory for the server's data. Its contents are deleted first.
        #[arg(long, default_value = "target/bench/smoke")]
        directory: PathBuf,
    },
}

#[derive(Args)]
struct CompareOptions {
    /// Path of the zab-server binary.
    #[arg(long, default_value = "target/release/zab-server")]
    server: PathBuf,
    /// Path of the zab binary, for the parts proxy, find and clickhouse.
    #[arg(long, default_value = "target/release-quick/zab")]
    cli: PathBuf,
    /// An earlier zab-server binary. It runs every part too, and its figures are printed.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// Comma-separated parts to run (default: all but find, or throughput with --only).
    #[arg(long, value_enum, value_delimiter = ',')]
    parts: Vec<Part>,
    /// Number of runs for each load and server. The loads whose tail latency varies most get two
    /// more for each run after the first.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Measured duration of each run, in seconds.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// JVM warm-up load before the throughput rows, in seconds (default: 15, or 5 with fewer than
    /// three rounds).
    #[arg(long)]
    java_warm_up: Option<f64>,
    /// Maximum number of repeats of a run that steal time or other processes disturbed.
    #[arg(long, default_value_t = 2)]
    repeats: usize,
    /// Run only the throughput rows whose name contains this text.
    #[arg(long)]
    only: Option<String>,
    /// Comma-separated servers and throughput rows to skip.
    #[arg(long, value_enum, value_delimiter = ',')]
    without: Vec<Without>,
    /// Directory for the servers' data, on the disk to measure. Data from earlier runs is deleted.
    #[arg(long, default_value = "target/bench")]
    directory: PathBuf,
    /// Write the Markdown report to this file instead of standard output. The plots go into the
    /// directory of the same name without the extension.
    #[arg(long)]
    output: Option<PathBuf>,
    /// Save the results in this file after each part. With --parts or --only, they are merged into
    /// the results that it holds.
    #[arg(long)]
    json: Option<PathBuf>,
    #[command(flatten)]
    sizes: Sizes,
}

#[derive(Args)]
struct BackupOptions {
    /// Path of the zab-server binary.
    #[arg(long, default_value = "target/release/zab-server")]
    server: PathBuf,
    /// Path of the zab binary.
    #[arg(long, default_value = "target/release/zab")]
    cli: PathBuf,
    /// Number of znodes.
    #[arg(long, default_value_t = 1_000_000)]
    znodes: u32,
    /// Number of runs of each load, and of restores.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Measured duration of each load, in seconds.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// How long the archiver is watched, in seconds. It must exceed the archiver's interval.
    #[arg(long, default_value_t = 65.0)]
    watch: f64,
    /// Skip Apache ZooKeeper.
    #[arg(long)]
    without_java: bool,
    /// Directory for the data and the store, on the disk to measure. Its contents are deleted.
    #[arg(long, default_value = "target/bench/backup")]
    directory: PathBuf,
    /// Replace the section about backups in this Markdown file, instead of printing it.
    #[arg(long)]
    output: Option<PathBuf>,
    /// Also write the raw results to this file.
    #[arg(long)]
    json: Option<PathBuf>,
}

/// Servers or throughput rows that can be skipped.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Without {
    /// zab-server.
    Zab,
    /// Apache ZooKeeper.
    Java,
    /// Apache ZooKeeper with tuned settings.
    Tuned,
    /// The standalone rows.
    One,
    /// The three-server rows.
    Three,
    /// The rows without TLS.
    Plaintext,
    /// The rows with TLS.
    Tls,
}

#[derive(Args)]
struct TargetOptions {
    /// Comma-separated list of servers (host:port). Sessions are spread over them.
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1:2181")]
    servers: Vec<String>,
    /// Comma-separated process ids of the servers, for measuring their CPU time.
    #[arg(long, value_delimiter = ',')]
    processes: Vec<u32>,
    /// Pin the load generator to this CPU.
    #[arg(long)]
    cpu: Option<usize>,
    /// Do not read back acknowledged writes after the run.
    #[arg(long)]
    no_read_back: bool,
    /// Print the Unix time, the rate and the latency after each second, to standard error.
    #[arg(long)]
    each_second: bool,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
struct WorkloadOptions {
    /// Operation mix: `get`, `90/10` (reads/writes) or `get=80,create=10,delete=10`. The operations
    /// are get, exists, children, set, create, delete, sync and multi.
    #[arg(long, default_value = "get")]
    mix: Mix,
    /// Number of sessions, each with its own connection.
    #[arg(long, default_value_t = 64)]
    sessions: usize,
    /// Number of requests in flight per session (closed loop).
    #[arg(long, default_value_t = 16)]
    outstanding: usize,
    /// Send this many requests per second regardless of replies (open loop). Latency is measured
    /// from each request's scheduled send time.
    #[arg(long, conflicts_with = "outstanding")]
    rate: Option<u32>,
    /// Size of the values, in bytes.
    #[arg(long, default_value_t = 100)]
    value: usize,
    /// Number of znodes that are read and written.
    #[arg(long, default_value_t = 10_000)]
    keys: u32,
    /// Shape of the znode paths.
    #[arg(long, value_enum, default_value = "short")]
    paths: PathShape,
    /// Duration of the unmeasured warm-up, in seconds.
    #[arg(long, default_value_t = 1.0)]
    warm_up: f64,
    /// Duration of the measurement, in seconds.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
}

/// Converts the value of the option `name` from seconds to a duration.
fn seconds(name: &str, value: f64) -> Result<Duration> {
    Duration::try_from_secs_f64(value)
        .with_context(|| format!("{name}: {value} is not a valid number of seconds"))
}

impl WorkloadOptions {
    fn workload(self) -> Result<Workload> {
        Ok(Workload {
            mix: self.mix,
            sessions: self.sessions,
            pace: match self.rate {
                Some(rate) => Pace::PerSecond(rate),
                None => Pace::Outstanding(self.outstanding),
            },
            value_bytes: self.value,
            keys: self.keys,
            paths: self.paths,
            warm_up: seconds("--warm-up", self.warm_up)?,
            measured: seconds("--seconds", self.seconds)?,
        })
    }
}

pub(crate) fn main() -> ExitCode {
    match execute(CommandLine::parse().command) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("zab-bench: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn execute(command: Command) -> Result<ExitCode> {
    match command {
        Command::Load { target, workload, existing_keys } => {
            if let Some(cpu) = target.cpu {
                cpu::pin_to(cpu)?;
            }
            let json = target.json;
            let run = if existing_keys { load::run_on_existing_keys } else { load::run };
            print(&run(&workload.workload()?, &target.target()?)?, json)
        }
        Command::Fill { server, keys } => fill::tree(server, keys).map(|()| ExitCode::SUCCESS),
        Command::Snapshot { directory, znodes } => {
            bench::clickhouse_tree::write_snapshot(znodes, &directory).map(|_| ExitCode::SUCCESS)
        }
        Command::Watch(watchers) => {
            raise_descriptor_limit()?;
            watchers.run().map(|()| ExitCode::SUCCESS)
        }
        Command::Compare(options) => options.compare(),
        Command::Render { json, output, readme } => {
            let results = read_results(&json)?;
            let backup = json.with_file_name("backup.json");
            if let Some(page) = output.as_deref().filter(|_| backup.exists()) {
                write_backup_section(&read_results(&backup)?, page)?;
            }
            if let Some(path) = readme {
                write(&path, &page::readme_with_figures(&read(&path)?, &results)?)?;
            }
            write_page(&results, output.as_deref())
        }
        Command::Backup(options) => options.measure(),
        Command::Profile { server, directory } => {
            print!("{}", bench::profile::run(&server, &directory)?);
            Ok(ExitCode::SUCCESS)
        }
        Command::Smoke { server, directory } => {
            smoke::run(&server, &directory)?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

impl CompareOptions {
    fn compare(self) -> Result<ExitCode> {
        let suite = self.suite()?;
        let parts = match (&self.parts[..], &self.only) {
            ([], None) => &Part::DEFAULT[..],
            ([], Some(_)) => &[Part::Throughput],
            (parts, _) => parts,
        };
        let is_partial = !self.parts.is_empty() || self.only.is_some();
        let mut results = match &self.json {
            Some(path) if is_partial && path.exists() => read_results(path)?,
            _ => Results::default(),
        };
        std::fs::create_dir_all(&self.directory)
            .with_context(|| format!("failed to create {}", self.directory.display()))?;
        let machine = Machine::detect(&self.directory)?;
        // A run of other parts must not give its versions to the figures that it keeps.
        if parts.contains(&Part::Throughput) || !results.parts.contains_key(&Part::Throughput) {
            results.machine = machine.clone();
        }
        raise_descriptor_limit()?;
        for &part in parts {
            suite.run(part, &machine, &mut results);
            if let Some(path) = &self.json {
                write(path, &results.to_json()?)?;
            }
        }
        // The page shows the rounded figures, so that `render` gives the same page.
        let results: Results = serde_json::from_str(&results.to_json()?)?;
        if self.baseline.is_some() {
            eprint!("{}", page::change_from_baseline(&results.throughput));
            eprint!("{}", page::zones_beside_baseline(&results));
        }
        write_page(&results, self.output.as_deref())
    }

    fn suite(&self) -> Result<Suite> {
        ensure!(self.rounds > 0, "--rounds: expected at least 1");
        let with = |part| !self.without.contains(&part);
        let mut kinds = Vec::new();
        if with(Without::Zab) {
            kinds.push(Kind::Zab(self.server.clone()));
        }
        kinds.extend(self.baseline.clone().map(Kind::Baseline));
        let (mut all_kinds, mut tuned_kinds) = (kinds.clone(), kinds.clone());
        if with(Without::Java) {
            // Download the jars first, so that a failure shows before the long run.
            e2e::local::java::jars()?;
            kinds.push(Kind::Java { tuned: false });
            tuned_kinds.push(Kind::Java { tuned: with(Without::Tuned) });
            all_kinds.clone_from(&kinds);
            all_kinds.extend(with(Without::Tuned).then_some(Kind::Java { tuned: true }));
        }
        let none = Vec::new;
        let warm_up = if self.rounds < 3 { 5.0 } else { 15.0 };
        let comparison = Comparison {
            one: if with(Without::One) { all_kinds.clone() } else { none() },
            three: if with(Without::Three) { tuned_kinds.clone() } else { none() },
            applications: if with(Without::One) { tuned_kinds.clone() } else { none() },
            transports: [
                (Without::Plaintext, Transport::Plaintext),
                (Without::Tls, Transport::Tls),
            ]
            .into_iter()
            .filter_map(|(part, transport)| with(part).then_some(transport))
            .collect(),
            rounds: self.rounds,
            measured: seconds("--seconds", self.seconds)?,
            java_warm_up: seconds("--java-warm-up", self.java_warm_up.unwrap_or(warm_up))?,
            repeats: self.repeats,
            only: self.only.clone(),
            directory: self.directory.clone(),
        };
        let (server, sizes) = (self.server.clone(), self.sizes.clone());
        Ok(Suite {
            server,
            cli: self.cli.clone(),
            kinds,
            all_kinds,
            tuned_kinds,
            comparison,
            sizes,
        })
    }
}

/// Each of thousands of sessions needs a file descriptor.
fn raise_descriptor_limit() -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    Ok(setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?)
}

fn read_results<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let text = std::fs::read_to_string(path)
        .with_context(|| format!("failed to read {}", path.display()))?;
    serde_json::from_str(&text).with_context(|| format!("failed to parse {}", path.display()))
}

/// Writes the report and its plots, and keeps the sections that follow it. The exit code tells
/// whether a measurement failed.
fn write_page(results: &Results, output: Option<&Path>) -> Result<ExitCode> {
    if let Some(path) = output {
        let name = path.file_stem().context("--output: expected the name of a file")?;
        let page = page::render(results, &name.to_string_lossy())?;
        for (file, svg) in &page.plots {
            write(&path.with_file_name(file), svg)?;
        }
        let old = read(path)?;
        let [_, backups, other] = backup::markdown::split(&old);
        write(path, &[page.markdown.as_str(), backups, other].concat())?;
    } else {
        print!("{}", page::render(results, "benchmarks")?.markdown);
    }
    Ok(if results.has_failure() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

impl BackupOptions {
    fn measure(self) -> Result<ExitCode> {
        let bench = BackupBench {
            server: self.server,
            cli: self.cli,
            directory: self.directory,
            znodes: self.znodes,
            rounds: self.rounds,
            measured: seconds("--seconds", self.seconds)?,
            watched: seconds("--watch", self.watch)?,
            includes_java: !self.without_java,
        };
        let results = bench.run()?;
        if let Some(path) = &self.json {
            write(path, &(serde_json::to_string(&results)? + "\n"))?;
        }
        match &self.output {
            Some(page) => write_backup_section(&results, page)?,
            None => print!("{}", backup::markdown::section(&results)),
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn write_backup_section(results: &backup::Results, page: &Path) -> Result<()> {
    let section = backup::markdown::section(results);
    let old = read(page)?;
    let [comparison, _, other] = backup::markdown::split(&old);
    write(page, &[comparison, section.as_str(), other].concat())
}

/// Returns the text of a page, which is empty if the file does not exist.
fn read(path: &Path) -> Result<String> {
    match std::fs::read_to_string(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
        text => text.with_context(|| format!("failed to read {}", path.display())),
    }
}

fn write(path: &Path, text: &str) -> Result<()> {
    if let Some(directory) = path.parent() {
        std::fs::create_dir_all(directory)?;
    }
    std::fs::write(path, text).with_context(|| format!("failed to write {}", path.display()))?;
    eprintln!("wrote {}", path.display());
    Ok(())
}

impl TargetOptions {
    fn target(self) -> Result<Target> {
        let mut servers = Vec::new();
        for name in &self.servers {
            let mut addresses = name
                .to_socket_addrs()
                .with_context(|| format!("--servers: `{name}` is not host:port"))?;
            servers.push(
                addresses
                    .next()
                    .with_context(|| format!("--servers: `{name}` resolves to no address"))?,
            );
        }
        ensure!(!servers.is_empty(), "--servers: expected at least one server");
        Ok(Target {
            servers,
            secure: None,
            processes: self.processes,
            read_back: !self.no_read_back,
            prints_each_second: self.each_second,
            is_keeper: false,
        })
    }
}

fn print(outcome: &Outcome, json: bool) -> Result<ExitCode> {
    if json {
        println!("{}", serde_json::to_string_pretty(outcome)?);
    } else {
        println!("{outcome}");
    }
    Ok(match outcome.failure() {
        None => ExitCode::SUCCESS,
        Some(_) => ExitCode::FAILURE,
    })
}
