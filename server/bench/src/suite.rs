//! Runs the parts of the benchmark. A failed measurement is recorded, and the others still run.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use e2e::machine::Machine;
use serde::Serialize;
use testkit::pki::Curve;

use crate::clickhouse_tree;
use crate::compare::Comparison;
use crate::parts::failover::{self, Fault};
use crate::parts::memory::{self, Item};
use crate::parts::tool::Unavailable;
use crate::parts::zones::{self, Layout};
use crate::parts::{
    clickhouse, etcd, fan_out, find, java_client, join, keeper, large_tree, limit, proxy,
    reconnect, restart,
};
use crate::process::{Kind, delete_directory};
use crate::results::{ByServer, Missing, Part, PartRun, Results};

/// The sizes of the parts other than throughput.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Sizes")]
pub struct Sizes {
    /// Number of trials of each fault, reconnect, restart, join and memory figure.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    trials: u8,
    /// Comma-separated faults of the failover part.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "stopped,killed,hung,freezes,killed-behind-proxy,hung-behind-proxy"
    )]
    faults: Vec<Fault>,
    /// Comma-separated numbers of voters across zones.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "three,five")]
    layouts: Vec<Layout>,
    /// Comma-separated round trips between the zones, in ms.
    #[arg(long, value_delimiter = ',', default_value = "1,2,30")]
    round_trips: Vec<u32>,
    /// Number of znodes for memory, restart, join and find. 0 skips those measurements.
    #[arg(long, default_value_t = 1_000_000)]
    znodes: u32,
    /// Number of idle sessions for memory. 0 skips that measurement.
    #[arg(long, default_value_t = 18_000)]
    idle_sessions: u32,
    /// Number of watches for memory. Less than 100 skips those measurements.
    #[arg(long, default_value_t = 1_000_000)]
    watches: u32,
    /// Seconds for which zab-server is idle before its memory is read. It returns free memory to
    /// the system every 10 s.
    #[arg(long, default_value_t = 11)]
    memory_wait: u64,
    /// Number of sessions that watch one znode.
    #[arg(long, default_value_t = 4_000)]
    watchers: u32,
    /// Comma-separated numbers of TLS clients that reconnect within a second. The first is also
    /// measured with P-384 certificates.
    #[arg(long, value_delimiter = ',', default_value = "2000,8000")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    reconnecting: Vec<u32>,
    /// Number of znodes of the large tree. The small tree has a tenth of them.
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    large_znodes: u32,
    /// Comma-separated sizes of the tree like ClickHouse's. Keeper and the commands get the first.
    #[arg(long, value_delimiter = ',', default_value = "1500000,15000000")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    clickhouse_znodes: Vec<u32>,
    /// A load of large-tree takes at least four times this many seconds.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    long_seconds: u64,
    /// Number of requests of each load on etcd.
    #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u32).range(1..))]
    etcd_requests: u32,
}

/// The parameters of the benchmark.
#[derive(Clone, Debug)]
pub struct Suite {
    /// The zab-server binary.
    pub server: PathBuf,
    /// The zab binary.
    pub cli: PathBuf,
    /// The servers with default settings.
    pub kinds: Vec<Kind>,
    /// All servers, with both configurations of Apache ZooKeeper.
    pub all_kinds: Vec<Kind>,
    /// The servers, with only the tuned Apache ZooKeeper unless that is skipped.
    pub tuned_kinds: Vec<Kind>,
    /// The throughput part. Its directory is the parent of all data directories.
    pub comparison: Comparison,
    /// The sizes of the other parts.
    pub sizes: Sizes,
}

type MissingByName = BTreeMap<String, Missing>;

impl Suite {
    /// Runs `part`, and replaces what it measured in `results`. Progress goes to standard error.
    pub fn run(&self, part: Part, machine: &Machine, results: &mut Results) {
        let start = Instant::now();
        self.measure(part, results);
        let seconds = start.elapsed().as_secs_f64();
        eprintln!("{part:?} took {seconds:.0} s");
        let (version, java) = (machine.zab_server.clone(), machine.java.clone());
        results.parts.insert(part, PartRun { version, java, seconds });
    }

    fn measure(&self, part: Part, results: &mut Results) {
        let (sizes, rounds, missing) = (&self.sizes, self.comparison.rounds, &mut results.missing);
        let Comparison { measured, java_warm_up, .. } = self.comparison;
        // These clients continue the warm-up.
        let warm_up = java_warm_up / 2;
        let long = Duration::from_secs(sizes.long_seconds);
        let zab = Kind::Zab(self.server.clone());
        match part {
            Part::Failover => self.failover(results),
            Part::Memory => self.memory(results),
            Part::Restart | Part::Join | Part::Find if sizes.znodes == 0 => {}
            Part::Join => {
                self.each("Join", &self.kinds, &mut results.join, missing, |kind, path| {
                    join::measure(
                        kind,
                        path,
                        sizes.znodes,
                        measured,
                        java_warm_up,
                        sizes.trials.into(),
                    )
                });
            }
            Part::Restart => {
                self.each("Restart", &self.kinds, &mut results.restart, missing, |kind, path| {
                    // Apache ZooKeeper would take a minute to write the files.
                    let writer = if kind.is_java() { &zab } else { kind };
                    restart::measure(kind, writer, path, sizes.znodes, self.sizes.trials.into())
                });
            }
            Part::Reconnect => self.reconnect(results),
            Part::FanOut => {
                self.each("Fan-out", &self.kinds, &mut results.fan_out, missing, |kind, path| {
                    fan_out::measure(kind, path, sizes.watchers)
                });
            }
            Part::Throughput => {
                let measured = record("Throughput", self.comparison.run(), missing);
                measured.into_iter().for_each(|rows| results.throughput.merge(rows));
            }
            Part::Keeper => {
                // No JVM takes part, so shorter runs are enough.
                let comparison = Comparison { measured: measured / 2, ..self.comparison.clone() };
                let rows = self.in_directory("Keeper", |path| keeper::measure(&comparison, path));
                results.keeper = record("Keeper", rows, missing);
            }
            Part::Zones => self.zones(results),
            Part::Limit => {
                // No JVM takes part, and only rates count, so shorter runs are enough.
                let measure = |path: &Path| limit::measure(&zab, path, rounds, measured / 2);
                results.limit = record("Limit", self.in_directory("Limit", measure), missing);
            }
            Part::Etcd => {
                let measure = |path: &Path| etcd::measure(path, sizes.etcd_requests);
                results.etcd = record("etcd", self.in_directory("etcd", measure), missing);
            }
            Part::JavaClient => {
                let runs = self.in_directory("Java client", |path| {
                    java_client::measure(&self.tuned_kinds, path, rounds, measured, java_warm_up)
                });
                results.java_client = record("Java client", runs, missing).unwrap_or_default();
            }
            Part::Proxy => self.proxy(&zab, results),
            Part::Find => self.find(&zab, results),
            Part::LargeTree => self.large_tree(&zab, warm_up, 4 * long, results),
            Part::Clickhouse => {
                let measure = |path: &Path| self.clickhouse(&zab, path, results);
                let measured = self.in_directory("ClickHouse", measure);
                record("ClickHouse", measured, &mut results.missing);
            }
        }
    }

    fn clickhouse(&self, zab: &Kind, parent: &Path, results: &mut Results) -> Result<()> {
        let Sizes { clickhouse_znodes, trials, memory_wait, .. } = &self.sizes;
        let mut trees = Vec::new();
        for wanted in clickhouse_znodes {
            let path = parent.join(wanted.to_string());
            let znodes = clickhouse_tree::write_snapshot(*wanted, &path)?;
            trees.push((path, znodes));
        }
        let trees = Vec::from_iter(trees.iter().map(|(path, znodes)| (path.as_path(), *znodes)));
        let missing = &mut results.missing;
        self.each("ClickHouse", &self.kinds, &mut results.clickhouse, missing, |kind, path| {
            // A JVM takes minutes to load the larger tree.
            let trials = if kind.is_java() { 1 } else { usize::from(*trials) };
            let measure = |tree: &(&Path, u32)| {
                let directory = path.join(tree.1.to_string());
                clickhouse::measure(
                    kind,
                    &directory,
                    *tree,
                    trials,
                    Duration::from_secs(*memory_wait),
                )
            };
            trees.iter().map(measure).collect()
        });
        let name = "ClickHouse, Keeper";
        let starts = self.in_directory(name, |path| {
            clickhouse::measure_keeper(path, clickhouse_znodes[0], usize::from(*trials))
        });
        let starts =
            record(name, starts, missing).map(|starts| (keeper::NAME.to_owned(), vec![starts]));
        results.clickhouse.extend(starts);
        let tools = |path: &Path| clickhouse::measure_tools(zab, &self.cli, path, trees[0]);
        results.tools = self.in_directory("Commands", tools)?;
        Ok(())
    }

    /// All servers start from the snapshots of `writer`, which creates the znodes fastest.
    fn large_tree(
        &self,
        writer: &Kind,
        warm_up: Duration,
        shortest: Duration,
        results: &mut Results,
    ) {
        let (name, large) = ("Large tree", self.sizes.large_znodes);
        let (into, missing) = (&mut results.large_tree, &mut results.missing);
        let created = self.in_directory(name, |parent| {
            let create = |znodes| large_tree::create(writer, parent, znodes);
            let trees = [create(large.div_ceil(10))?, create(large)?];
            self.each(name, &self.tuned_kinds, into, missing, |kind, path| {
                let runs =
                    trees.iter().map(|it| large_tree::measure(kind, path, it, warm_up, shortest));
                runs.collect::<Result<Vec<_>>>()
            });
            Ok(trees)
        });
        record(name, created, missing);
    }

    fn zones(&self, results: &mut Results) {
        let Comparison { rounds, measured, java_warm_up, .. } = self.comparison;
        let plan = zones::Plan {
            kinds: &self.tuned_kinds,
            round_trips_ms: &self.sizes.round_trips,
            rounds,
            measured,
            java_warm_up,
        };
        for &layout in &self.sizes.layouts {
            results.zones.remove(&layout);
            let name = format!("Zones with {}", layout.name());
            let settings = self.in_directory(&name, |path| zones::measure(&plan, layout, path));
            let settings = record(&name, settings, &mut results.missing);
            results.zones.extend(settings.map(|settings| (layout, settings)));
        }
    }

    fn reconnect(&self, results: &mut Results) {
        let Sizes { reconnecting, trials, .. } = &self.sizes;
        let measure = |kind: &Kind, path: &Path| {
            let warm_up = self.comparison.java_warm_up;
            let with = |curve, counts| {
                reconnect::measure(kind, path, curve, counts, (*trials).into(), warm_up)
            };
            Ok([with(Curve::P256, reconnecting)?, with(Curve::P384, &reconnecting[..1])?].concat())
        };
        let into = &mut results.reconnect;
        self.each("Reconnect", &self.tuned_kinds, into, &mut results.missing, measure);
    }

    fn proxy(&self, zab: &Kind, results: &mut Results) {
        let Comparison { rounds, measured, .. } = self.comparison;
        let rounds = self
            .in_directory("Proxy", |path| proxy::measure(zab, &self.cli, path, rounds, measured));
        results.proxy = record("Proxy", rounds, &mut results.missing).unwrap_or_default();
    }

    fn find(&self, zab: &Kind, results: &mut Results) {
        let Comparison { rounds, measured, .. } = self.comparison;
        let searches = self.in_directory("Find", |path| {
            find::measure(zab, &self.cli, path, self.sizes.znodes, rounds, measured)
        });
        results.find = record("Find", searches, &mut results.missing).unwrap_or_default();
    }

    fn failover(&self, results: &mut Results) {
        for &fault in &self.sizes.faults {
            let into = results.failover.entry(fault).or_default();
            let kinds = if fault.depends_on_timers() { &self.all_kinds } else { &self.kinds };
            let is_wanted = |kind: &&Kind| !fault.has_proxy() || !matches!(kind, Kind::Java { .. });
            let kinds = Vec::from_iter(kinds.iter().filter(is_wanted).cloned());
            self.each(fault.name(), &kinds, into, &mut results.missing, |kind, directory| {
                failover::measure(kind, directory, fault, self.sizes.trials.into())
            });
        }
    }

    /// Runs all measurements at once. They spend most of their time waiting, and none is timed.
    fn memory(&self, results: &mut Results) {
        let sizes = &self.sizes;
        let watches = sizes.watches - sizes.watches % memory::WATCHING_SESSIONS;
        let counts = [
            (Item::Znode, sizes.znodes),
            (Item::Session, sizes.idle_sessions),
            (Item::OwnWatch, watches),
            (Item::SharedWatch, watches),
        ];
        let wait = Duration::from_secs(sizes.memory_wait);
        // The sessions of two servers would exceed a common limit of file descriptors.
        let descriptors = Mutex::new(());
        let measure = |kind: &Kind, item: Item, count| {
            let _guard = (item == Item::Session).then(|| descriptors.lock());
            let measure = |path: &Path| memory::measure(kind, path, item, count, wait);
            let trial = |_| self.in_directory(&label(item.name(), kind), measure);
            // Unlike resident memory, the live heap of a JVM does not depend on an allocator.
            let trials = if kind.is_java() { 1 } else { sizes.trials };
            (0..trials).map(trial).collect::<Result<_>>().map(memory::medians)
        };
        thread::scope(|scope| {
            let mut running = Vec::new();
            for kind in &self.kinds {
                for (item, count) in counts.into_iter().filter(|&(_, count)| count > 0) {
                    running.push((kind, item, scope.spawn(move || measure(kind, item, count))));
                }
            }
            for (kind, item, thread) in running {
                let result = thread.join().expect("a measurement does not panic");
                let into = results.memory.entry(item).or_default();
                store(item.name(), kind, result, into, &mut results.missing);
            }
        });
    }

    /// Measures one server after the other.
    fn each<T: Serialize>(
        &self,
        name: &str,
        kinds: &[Kind],
        into: &mut ByServer<T>,
        missing: &mut MissingByName,
        measure: impl Fn(&Kind, &Path) -> Result<T>,
    ) {
        for kind in kinds {
            let result = self.in_directory(&label(name, kind), |path| measure(kind, path));
            store(name, kind, result, into, missing);
        }
    }

    /// Runs `measure` in a new directory, and prints its result. After an error, the directory is
    /// kept for its logs.
    fn in_directory<T: Serialize>(
        &self,
        label: &str,
        measure: impl FnOnce(&Path) -> Result<T>,
    ) -> Result<T> {
        let name = label.to_lowercase().replace(|it: char| !it.is_alphanumeric(), "-");
        let directory = self.comparison.directory.join(name);
        delete_directory(&directory)?;
        let result = measure(&directory)?;
        eprintln!("{label}: {}", serde_json::to_string(&result)?);
        delete_directory(&directory)?;
        Ok(result)
    }
}

fn label(name: &str, kind: &Kind) -> String {
    format!("{name}, {}", kind.name())
}

/// Replaces the earlier result of `kind`. After an error, it has none.
fn store<T>(
    name: &str,
    kind: &Kind,
    result: Result<T>,
    into: &mut ByServer<T>,
    missing: &mut MissingByName,
) {
    match record(&label(name, kind), result, missing) {
        Some(value) => into.insert(kind.name().to_owned(), value),
        None => into.remove(kind.name()),
    };
}

/// Returns the value of `result`, or records why it has none.
fn record<T>(label: &str, result: Result<T>, missing: &mut MissingByName) -> Option<T> {
    missing.remove(label);
    let on_error = |error: anyhow::Error| {
        let is_failure = error.downcast_ref::<Unavailable>().is_none();
        eprintln!("{label}: {}: {error:#}", if is_failure { "FAILED" } else { "skipped" });
        let reason = if is_failure { format!("{error:#}") } else { error.to_string() };
        missing.insert(label.to_owned(), Missing { is_failure, reason });
    };
    result.map_err(on_error).ok()
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn newer_result_replaces_a_figure_or_a_failure_of_the_same_server() {
        let (java, mut missing) = (Kind::Java { tuned: false }, MissingByName::new());
        let mut into = ByServer::from([("zab".to_owned(), 1), ("Java".to_owned(), 2)]);
        store("Restart", &java, Err(anyhow!("it exited")), &mut into, &mut missing);
        assert_eq!(into, ByServer::from([("zab".to_owned(), 1)]));
        assert!(missing["Restart, Java"].is_failure);
        store("Restart", &java, Ok(3), &mut into, &mut missing);
        assert_eq!((into["zab"], into["Java"], missing.len()), (1, 3, 0));
    }

    #[test]
    fn missing_tool_is_not_a_failure() {
        let mut missing = MissingByName::new();
        let error = anyhow!("no such file").context(Unavailable("it needs Go"));
        assert_eq!(record::<()>("etcd", Err(error), &mut missing), None);
        assert_eq!((missing["etcd"].is_failure, &*missing["etcd"].reason), (false, "it needs Go"));
    }
}
