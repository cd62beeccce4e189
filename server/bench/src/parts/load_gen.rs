//! Runs `load_gen`, the load generator of Apache ZooKeeper's C client.
//!
//! It creates, sets, reads and deletes the children of one znode in an endless cycle, and logs the
//! start of each phase. It has one session, and sends all requests of a phase without waiting.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use e2e::local::process;
use serde::{Deserialize, Serialize};

use super::tool::{self, Unavailable, output_of};
use super::warm;
use crate::cpu::{self, CpuShares, CpuTimes};
use crate::process::Kind;
use crate::statistics::median;

/// The number of requests in each phase. With more, a JVM would not finish a cycle to warm up.
pub const CHILDREN: u32 = 2_000;

/// The name of each phase, and the message that starts it.
pub const PHASES: [(&str, &str); 4] = [
    ("create", "Creating children"),
    ("set", "Starting the write cycle"),
    ("read", "Starting the read cycle"),
    ("delete", "Starting the delete cycle"),
];

/// The results of one server.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LoadGen {
    /// The number of measured cycles.
    pub cycles: usize,
    /// The median throughput of each phase, in operations per second.
    pub rates: [f64; PHASES.len()],
    /// The CPU time of the server per operation, in µs.
    pub cpu_us: f64,
    /// The CPU use of the tool and of the server.
    pub cpu: CpuShares,
}

/// The time at which a phase started, and the CPU times of the tool and of the server.
type Start = (Instant, [CpuTimes; 2]);

/// Runs the tool for `duration`. The first half of its cycles is not measured. A JVM is first
/// warmed up for `warm_up`.
pub fn measure(
    kind: &Kind,
    directory: &Path,
    duration: Duration,
    warm_up: Duration,
) -> Result<LoadGen> {
    output_of(Command::new(tool::script()).arg("load_gen"))
        .context(Unavailable("`e2e/tool` failed to unpack Debian's package `zookeeper-bin`"))?;
    let split = cpu::Split::new()?;
    let servers = warm::start(kind, directory, &split, warm_up)?;
    let target = servers.target();
    let mut command = process::command(tool::script());
    command.arg("load_gen");
    command.args([&target.servers[0].to_string(), "/load_gen", &CHILDREN.to_string()]);
    let mut child = command.stdin(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    let log = BufReader::new(child.stderr.take().context("load_gen has no standard error")?);
    let (mut starts, mut first_error) = (Vec::new(), None);
    let processes = [child.id(), target.processes[0]];
    thread::scope(|scope| {
        scope.spawn(|| {
            thread::sleep(duration);
            child.kill()
        });
        for line in log.lines().map_while(Result::ok) {
            if line.contains(PHASES[starts.len() % PHASES.len()].1) {
                starts.push((Instant::now(), processes.map(|id| CpuTimes::now(&[id]))));
            } else if line.contains("ZOO_ERROR") {
                first_error.get_or_insert(line);
            }
        }
    });
    child.wait()?;
    ensure!(first_error.is_none(), "load_gen reported: {}", first_error.unwrap_or_default());
    let starts = starts.into_iter().map(|(at, [tool, server])| Ok((at, [tool?, server?])));
    summarize(&starts.collect::<Result<Vec<_>>>()?)
}

/// Reduces the start of each phase to the figures of the later half of the complete cycles.
fn summarize(starts: &[Start]) -> Result<LoadGen> {
    let complete = starts.len().saturating_sub(1) / PHASES.len();
    ensure!(complete > 0, "load_gen completed no cycle");
    let starts = &starts[complete / 2 * PHASES.len()..=complete * PHASES.len()];
    let phases = starts.len() - 1;
    let rates = std::array::from_fn(|phase| {
        let spans = starts.windows(2).skip(phase).step_by(PHASES.len());
        let rates = spans.map(|span| f64::from(CHILDREN) / (span[1].0 - span[0].0).as_secs_f64());
        median(&rates.collect::<Vec<_>>())
    });
    let ((began, before), (ended, after)) = (starts[0], starts[phases]);
    let used_us = [0, 1].map(|index| after[index].since(&before[index]).servers_ns as f64 / 1e3);
    let [client, server] = used_us.map(|us| us / 1e6 / (ended - began).as_secs_f64());
    let cpu_us = used_us[1] / (phases as f64 * f64::from(CHILDREN));
    Ok(LoadGen { cycles: phases / PHASES.len(), rates, cpu_us, cpu: CpuShares { client, server } })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warm_up_and_the_incomplete_cycle_are_not_counted() {
        let start = Instant::now();
        let seconds = [0, 50, 100, 150, 200, 201, 203, 207, 212, 300];
        let starts = seconds.map(|at| (start + Duration::from_secs(at), [CpuTimes::default(); 2]));
        let summary = summarize(&starts).unwrap();
        assert_eq!((summary.cycles, summary.rates), (1, [2_000.0, 1_000.0, 500.0, 400.0]));
        assert!(summarize(&starts[..4]).is_err());
    }
}
