//! Collects one measurement of each resource per round, and finds the resources whose use grows.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testkit::Random;

/// The fewest rounds that give each third of a run a meaningful quartile.
pub(crate) const ROUNDS_MIN: usize = 9;

/// Returns the duration and the random numbers that the environment asks for.
pub(crate) fn settings() -> Result<(Duration, Random)> {
    let number = |name: &str| -> Result<u64> {
        let text = std::env::var(name).unwrap_or_default();
        text.parse().with_context(|| format!("{name} is {text:?}; expected a whole number"))
    };
    Ok((Duration::from_secs(60 * number("SOAK_MINUTES")?), Random::new(number("SOAK_SEED")?)))
}

/// Something that a process can use more and more of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Resource {
    /// The resident memory without [`Self::LargeBuffers`].
    Memory,
    LargeBuffers,
    Descriptors,
    Threads,
    Disk,
    Latency,
    MetricSeries,
    Objects,
}

impl Resource {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory (MiB)",
            Self::LargeBuffers => "large buffers (MiB)",
            Self::Descriptors => "file descriptors",
            Self::Threads => "threads",
            Self::Disk => "disk use (MiB)",
            Self::Latency => "latency (ms)",
            Self::MetricSeries => "metric series",
            Self::Objects => "Kubernetes objects",
        }
    }

    /// Returns the highest value that is no growth from `before`.
    fn limit(self, before: f64) -> f64 {
        match self {
            // The allocator keeps free pages for some seconds.
            Self::Memory => before * 1.1 + 1.0,
            // The allocator keeps more or fewer free blocks, depending on the recent faults.
            Self::LargeBuffers => before * 1.5 + 1.0,
            // The number of connections depends on a server's role.
            Self::Descriptors => before + 6.0,
            Self::Threads => before + 1.0,
            // The log grows and is purged in steps. The archive has about 1 MiB, the writes of the
            // last minutes, so its size follows the throughput.
            Self::Disk => before * 1.25 + 1.0,
            // Other work on the machine changes it.
            Self::Latency => before * 1.5,
            // A label value of the operator's own counters can appear late, such as a rare result.
            Self::MetricSeries => before * 1.1,
            Self::Objects => before,
        }
    }
}

/// A resource that grew, and the name of its user.
pub(crate) type Growth = (Resource, String);

/// The measurements, by resource and by the name of its user.
#[derive(Debug, Default)]
pub(crate) struct Trends(BTreeMap<(Resource, String), Vec<f64>>);

impl Trends {
    pub(crate) fn add(&mut self, resource: Resource, name: &str, value: f64) {
        self.0.entry((resource, name.to_owned())).or_default().push(value);
    }

    /// Measures the memory, the file descriptors and the threads of a process. The descriptors of
    /// its `clients` do not count.
    pub(crate) fn add_process(&mut self, name: &str, id: u32, clients: usize) -> Result<()> {
        let status = fs::read_to_string(format!("/proc/{id}/status"))?;
        let field = |key: &str| -> Result<f64> {
            let line = status.lines().find_map(|line| line.strip_prefix(key));
            let number = line.and_then(|line| line.split_whitespace().next());
            Ok(number.with_context(|| format!("{name} has exited"))?.parse()?)
        };
        let descriptors = fs::read_dir(format!("/proc/{id}/fd"))?.count();
        self.add(Resource::Descriptors, name, descriptors.saturating_sub(clients) as f64);
        let (large, other) = crate::memory::resident_mib(id)?;
        self.add(Resource::Memory, name, other + field("VmSwap:")? / 1024.0);
        self.add(Resource::LargeBuffers, name, large);
        self.add(Resource::Threads, name, field("Threads:")?);
        Ok(())
    }

    /// Returns the table of all resources, and those that grew.
    ///
    /// The first third of a run is the warm-up, in which caches and logs fill. The last third is
    /// compared with the second. A leak raises even the low values, while faults and other work
    /// raise only some, so each third is represented by its lower quartile.
    pub(crate) fn judge(&self) -> Result<(String, Vec<Growth>)> {
        let mut table =
            format!("{:<34}{:>10}{:>10}{:>10}{:>10}\n", "", "1st third", "2nd", "3rd", "limit");
        let mut growing = Vec::new();
        for ((resource, name), values) in &self.0 {
            ensure!(values.len() >= ROUNDS_MIN, "{name} has only {} measurements", values.len());
            let [first, second, third] = [0, 1, 2].map(|part| {
                let mut part =
                    values[part * values.len() / 3..(part + 1) * values.len() / 3].to_vec();
                part.sort_by(f64::total_cmp);
                part[part.len() / 4]
            });
            let (label, limit) = (format!("{}, {name}", resource.name()), resource.limit(second));
            let mark = if third > limit { "  GROWS" } else { "" };
            writeln!(
                table,
                "{label:<34}{first:>10.1}{second:>10.1}{third:>10.1}{limit:>10.1}{mark}"
            )?;
            growing.extend((third > limit).then(|| (*resource, name.clone())));
        }
        Ok((table, growing))
    }

    /// Prints the table, and returns the resources that grew.
    pub(crate) fn report(&self) -> Result<Vec<Growth>> {
        let (table, growing) = self.judge()?;
        println!("\n{table}");
        Ok(growing)
    }
}

#[test]
fn steady_growth_is_found_but_neither_a_warm_up_nor_spikes() {
    let grows = |resource, value: fn(f64) -> f64| {
        let mut trends = Trends::default();
        (0..90).for_each(|round| trends.add(resource, "x", value(f64::from(round))));
        trends.judge().unwrap().1 == [(resource, "x".to_owned())]
    };
    for resource in [Resource::Memory, Resource::Descriptors, Resource::Disk, Resource::Latency] {
        assert!(grows(resource, |round| 10.0 + round), "{resource:?}");
        assert!(!grows(resource, |round| 10.0 + round.min(30.0)), "{resource:?}");
        assert!(!grows(resource, |round| if round % 3.0 == 0.0 { round * 9.0 } else { 9.0 }));
    }
}
