//! Reads the CPU time of the servers, the load generator and the whole machine, and the other
//! counters of a process. It also sets CPU affinity.

use std::fs;

use anyhow::{Context, Result};
use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// A snapshot of cumulative CPU times. Only the difference between two snapshots is meaningful.
#[derive(Clone, Copy, Debug, Default)]
pub struct CpuTimes {
    servers_ns: u64,
    generator_ns: u64,
    machine: MachineTicks,
}

/// The totals over all CPUs from the first line of `/proc/stat`, in clock ticks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct MachineTicks {
    busy: u64,
    stolen: u64,
    all: u64,
}

/// The CPU use during an interval.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CpuUse {
    /// The user and system time of all server threads, in ns.
    pub servers_ns: u64,
    /// The CPU time of the load generator thread, in ns.
    pub generator_ns: u64,
    /// The share of the machine's CPU time that the hypervisor stole, from 0 to 1.
    pub steal: f64,
    /// The share of the machine's CPU time that other processes used, from 0 to 1.
    pub foreign: f64,
}

/// The shares of one CPU that a client and a server used, each from 0 to 1.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the field names are self-explanatory")]
pub struct CpuShares {
    pub client: f64,
    pub server: f64,
}

impl CpuTimes {
    /// Takes a snapshot. `servers` are process ids. The load generator thread must be the caller.
    pub fn now(servers: &[u32]) -> Result<Self> {
        let tick_ns = tick_ns();
        let mut servers_ns = 0;
        for id in servers {
            let stat = read(&format!("/proc/{id}/stat"))?;
            let ticks = process_ticks(&stat)
                .with_context(|| format!("/proc/{id}/stat: expected 52 fields, found `{stat}`"))?;
            servers_ns += ticks * tick_ns;
        }
        let stat = read("/proc/stat")?;
        let machine = machine_ticks(&stat)
            .with_context(|| format!("/proc/stat: expected a `cpu` line, found `{stat}`"))?;
        let generator = clock_gettime(ClockId::ThreadCPUTime);
        let generator_ns = u64::try_from(
            i128::from(generator.tv_sec) * 1_000_000_000 + i128::from(generator.tv_nsec),
        )
        .context("the thread's CPU clock is negative")?;
        Ok(Self { servers_ns, generator_ns, machine })
    }

    /// Returns the CPU use since `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> CpuUse {
        let servers_ns = self.servers_ns.saturating_sub(earlier.servers_ns);
        let generator_ns = self.generator_ns.saturating_sub(earlier.generator_ns);
        let ticks = |of: fn(&MachineTicks) -> u64| of(&self.machine) - of(&earlier.machine);
        let all_ns = (ticks(|ticks| ticks.all) * tick_ns()).max(1) as f64;
        let busy_ns = ticks(|ticks| ticks.busy) * tick_ns();
        let foreign_ns = busy_ns.saturating_sub(servers_ns + generator_ns);
        CpuUse {
            servers_ns,
            generator_ns,
            steal: (ticks(|ticks| ticks.stolen) * tick_ns()) as f64 / all_ns,
            foreign: foreign_ns as f64 / all_ns,
        }
    }
}

/// Pins the calling thread to `cpu`. Threads and processes that it starts later inherit this.
pub fn pin_to(cpu: usize) -> Result<()> {
    let mut set = CpuSet::new();
    set.set(cpu);
    sched_setaffinity(None, &set).with_context(|| format!("failed to pin the thread to CPU {cpu}"))
}

/// Gives a server and the load generator a CPU each. The calling thread is pinned to the last CPU
/// until this is dropped.
#[derive(Debug)]
pub struct Split {
    cpus: Vec<usize>,
}

impl Split {
    /// Pins the calling thread.
    pub fn new() -> Result<Self> {
        let cpus = allowed()?;
        pin_to(*cpus.last().context("the CPU affinity mask is empty")?)?;
        Ok(Self { cpus })
    }

    /// Returns the CPU for the server.
    #[must_use]
    pub fn server_cpu(&self) -> usize {
        self.cpus[0]
    }

    /// Returns the command prefix that pins a server to its CPU.
    #[must_use]
    pub fn server_prefix(&self) -> Vec<String> {
        vec!["taskset".to_owned(), "-c".to_owned(), self.server_cpu().to_string()]
    }
}

impl Drop for Split {
    fn drop(&mut self) {
        // The kernel accepted this mask before.
        let _ = spread_over(&self.cpus);
    }
}

/// Runs `warm_up` while the compiler threads of the JVMs `processes` use the caller's CPUs. On the
/// one saturated CPU of a server, they would need minutes to compile its code.
pub fn with_compilers_here<T>(processes: &[u32], warm_up: impl FnOnce() -> T) -> T {
    let here = sched_getaffinity(None).ok();
    let move_here = |thread: fs::DirEntry| {
        let name = fs::read_to_string(thread.path().join("comm")).ok()?;
        let id = Pid::from_raw(thread.file_name().to_str()?.parse().ok()?);
        let before = sched_getaffinity(id).ok().filter(|_| name.contains("Compiler"))?;
        sched_setaffinity(id, &here?).ok().map(|()| (id, before))
    };
    let threads = processes.iter().flat_map(|id| fs::read_dir(format!("/proc/{id}/task")));
    let moved: Vec<_> = threads.flatten().flatten().filter_map(move_here).collect();
    let result = warm_up();
    for (id, before) in moved {
        // The thread may have ended.
        let _ = sched_setaffinity(id, &before);
    }
    result
}

/// Returns the CPUs in the calling thread's affinity mask, in ascending order.
pub fn allowed() -> Result<Vec<usize>> {
    let set = sched_getaffinity(None)?;
    Ok((0..CpuSet::MAX_CPU).filter(|&cpu| set.is_set(cpu)).collect())
}

/// Sets the calling thread's affinity mask to `cpus`.
pub fn spread_over(cpus: &[usize]) -> Result<()> {
    let mut set = CpuSet::new();
    for &cpu in cpus {
        set.set(cpu);
    }
    sched_setaffinity(None, &set)
        .with_context(|| format!("failed to set the CPU affinity to {cpus:?}"))
}

/// Returns the bytes that a process has written to the disk, in whole pages.
pub(crate) fn written_bytes(id: u32) -> Result<u64> {
    process_figure(id, "io", "write_bytes:")
}

/// Returns the number after `name` in the process's `file` below `/proc`.
pub(crate) fn process_figure(id: u32, file: &str, name: &str) -> Result<u64> {
    let text = read(&format!("/proc/{id}/{file}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let figure = line.and_then(|line| line.split_whitespace().next());
    Ok(figure.context("the process has exited")?.parse()?)
}

fn read(path: &str) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("failed to read {path}"))
}

fn tick_ns() -> u64 {
    1_000_000_000 / rustix::param::clock_ticks_per_second()
}

/// Returns the CPU time of this process's children that have ended.
pub(crate) fn children_cpu() -> Result<std::time::Duration> {
    let ticks = ticks_at(&read("/proc/self/stat")?, 13).context("/proc/self/stat has no times")?;
    Ok(std::time::Duration::from_nanos(ticks * tick_ns()))
}

/// Returns utime + stime of a `/proc/<pid>/stat` line.
fn process_ticks(stat: &str) -> Option<u64> {
    ticks_at(stat, 11)
}

/// Adds the user and the system time that start at field `index` after the process name. That name
/// is in parentheses, and may contain any character.
fn ticks_at(stat: &str, index: usize) -> Option<u64> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut fields = fields.split_ascii_whitespace().skip(index);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(user + system)
}

/// Parses the `cpu` line, whose fields are user, nice, system, idle, iowait, irq, softirq and
/// steal.
fn machine_ticks(stat: &str) -> Option<MachineTicks> {
    let line = stat.lines().find(|line| line.starts_with("cpu "))?;
    let fields: Vec<u64> =
        line.split_ascii_whitespace().skip(1).map_while(|field| field.parse().ok()).collect();
    let &[user, nice, system, idle, wait, irq, softirq, stolen, ..] = &fields[..] else {
        return None;
    };
    let busy = user + nice + system;
    Some(MachineTicks { busy, stolen, all: busy + idle + wait + irq + softirq + stolen })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_ticks_are_parsed_after_any_process_name() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194560 1 2 3 4 150 50 9 9 20 0 14 0 5";
        assert_eq!(process_ticks(stat), Some(200));
        assert_eq!(process_ticks("7 (a) S 1"), None);
    }

    #[test]
    fn machine_ticks_are_split_into_busy_stolen_and_total() {
        let stat = "cpu  100 20 30 400 50 6 7 80 0 0\ncpu0 1 2 3 4 5 6 7 8 0 0\n";
        let expected = MachineTicks { busy: 150, stolen: 80, all: 693 };
        assert_eq!(machine_ticks(stat), Some(expected));
        assert_eq!(machine_ticks("cpu  1 2 3\n"), None);
    }

    #[test]
    fn own_thread_time_counts_as_generator_time() {
        let before = CpuTimes::now(&[]).unwrap();
        let until = std::time::Instant::now() + std::time::Duration::from_millis(50);
        while std::time::Instant::now() < until {
            std::hint::spin_loop();
        }
        let used = CpuTimes::now(&[std::process::id()]).unwrap().since(&before);
        assert!(used.generator_ns > 1_000_000, "{used:?}");
        assert!(used.steal <= 1.0 && used.foreign <= 1.0, "{used:?}");
    }
}
