//! Measures how long a client cannot write after a fault of the leader.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use e2e::local::links::Link;
use e2e::local::server::write_file;
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};

use super::tool::{Unavailable, output_of};
use super::writer::Writer;
use crate::process::{Kind, Options, Servers};

/// The time between two attempts to write. It is the resolution of a gap.
const WRITE_INTERVAL: Duration = Duration::from_millis(1);

/// How long the client writes before the first trial's fault.
const BEFORE_FAULT: Duration = Duration::from_secs(1);

/// Each trial's fault comes this much later, so that it meets another phase of the heartbeats.
const PHASE_STEP: Duration = Duration::from_millis(37);

/// How long a trial waits for an election while writes succeed. It exceeds `syncLimit`.
pub const WATCHED: Duration = Duration::from_secs(12);

/// The gap after which a trial fails.
const GAP_MAX: Duration = Duration::from_secs(20);

/// No trial of a fault starts after this time, because some take more than 10 s.
pub const BUDGET: Duration = Duration::from_secs(18);

/// A fault of the leader.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "camelCase")]
pub enum Fault {
    /// SIGSTOP.
    Hung,
    /// Its peer traffic is withheld without an error, in both directions.
    CutOff,
    /// Its syncs block.
    DiskStalled,
    /// Its syncs block, and the client is connected to it instead of a follower.
    OwnDiskStalled,
    /// SIGKILL.
    Killed,
}

impl Fault {
    /// Returns the name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Hung => "Leader hung",
            Self::CutOff => "Leader cut off",
            Self::DiskStalled => "Leader's disk stalled",
            Self::OwnDiskStalled => "Leader's disk stalled, for its own client",
            Self::Killed => "Leader killed",
        }
    }

    fn stalls_disk(self) -> bool {
        matches!(self, Self::DiskStalled | Self::OwnDiskStalled)
    }
}

/// How a trial ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum End {
    /// A write was committed in a new epoch.
    NewLeader,
    /// The old leader still committed writes after [`WATCHED`].
    SameLeader,
    /// The client was still waiting, so the gap is a lower bound.
    NoCommit,
}

/// The result of one fault.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Trial {
    /// The longest time without a commit from the fault on, in ms.
    pub gap_ms: f64,
    /// How the trial ended.
    pub end: End,
}

/// An acknowledged write.
#[derive(Clone, Copy, Debug)]
struct Commit {
    at: Instant,
    epoch: i64,
}

/// Runs up to `trials` trials, each with a new ensemble of three.
pub fn measure(kind: &Kind, directory: &Path, fault: Fault, trials: usize) -> Result<Vec<Trial>> {
    let prefix = if fault.stalls_disk() { stall_prefix(directory)? } else { Vec::new() };
    let options = Options { prefix, has_links: fault == Fault::CutOff, ..Options::default() };
    let start = Instant::now();
    let mut results = Vec::new();
    for number in 0..u32::try_from(trials)? {
        let servers = Servers::start(kind, 3, &directory.join("ensemble"), &options)?;
        let trial = trial(servers, directory, fault, BEFORE_FAULT + PHASE_STEP * number)?;
        results.push(trial);
        if trial.end != End::NewLeader || start.elapsed() > BUDGET {
            break;
        }
    }
    Ok(results)
}

/// Builds `stall_sync.c`, and returns the command prefix that loads it into a server.
fn stall_prefix(directory: &Path) -> Result<Vec<String>> {
    let source = write_file(directory, "stall_sync.c", include_str!("stall_sync.c"))?;
    let library = source.with_extension("so");
    output_of(Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &source]))
        .context(Unavailable("stalling a disk needs a C compiler"))?;
    Ok(vec![
        "env".to_owned(),
        format!("LD_PRELOAD={}", library.display()),
        format!("STALL_DIRECTORY={}", directory.canonicalize()?.display()),
    ])
}

fn trial(servers: Servers, directory: &Path, fault: Fault, delay: Duration) -> Result<Trial> {
    let leader = servers.leader()?;
    let mut followers = servers.target().servers;
    let leader_address = followers.remove(leader);
    let first = if fault == Fault::OwnDiskStalled { leader_address } else { followers[0] };
    let mut writer = Writer::connect(first, followers)?;
    let epoch = writer.write()?;
    let process_id = servers.members()[leader].process_id();
    let stall_flag = directory.join(process_id.to_string());
    let (sender, attempts) = mpsc::channel();
    // The closure owns the servers and the receiver. Dropping both ends the writer's thread.
    thread::scope(|scope| {
        let (servers, attempts) = (servers, attempts);
        scope.spawn(move || {
            let commit = |epoch| Commit { at: Instant::now(), epoch };
            while sender.send(writer.write().ok().map(commit)).is_ok() {
                thread::sleep(WRITE_INTERVAL);
            }
        });
        thread::sleep(delay);
        let is_undisturbed = attempts.try_iter().all(|it| it.is_some_and(|it| it.epoch == epoch));
        ensure!(is_undisturbed, "the ensemble lost its leader before the fault");
        let process = Pid::from_raw(process_id.try_into()?).context("invalid process id")?;
        let start = Instant::now();
        match fault {
            Fault::Hung => kill_process(process, Signal::STOP)?,
            Fault::Killed => kill_process(process, Signal::KILL)?,
            Fault::CutOff => {
                let links = servers.ensemble.links();
                links.set_between(&[u8::try_from(leader + 1)?], Link::Silent);
            }
            Fault::DiskStalled | Fault::OwnDiskStalled => fs::write(&stall_flag, "")?,
        }
        let trial = longest_gap(&attempts, Commit { at: start, epoch });
        if fault.stalls_disk() {
            let has_blocked = fs::metadata(&stall_flag)?.len() > 0;
            ensure!(has_blocked, "the leader called neither fsync nor fdatasync");
        }
        Ok(trial)
    })
}

/// Reads the writer's attempts until the trial ends. The longest gap counts and not the first,
/// because some writes can still commit after the fault.
fn longest_gap(attempts: &Receiver<Option<Commit>>, fault: Commit) -> Trial {
    let (mut last, mut longest) = (fault.at, Duration::ZERO);
    let end = loop {
        let left = (last + GAP_MAX).saturating_duration_since(Instant::now());
        match attempts.recv_timeout(left) {
            Ok(Some(commit)) => {
                longest = longest.max(commit.at.saturating_duration_since(last));
                last = last.max(commit.at);
                if commit.epoch > fault.epoch {
                    break End::NewLeader;
                }
                if last > fault.at + WATCHED {
                    break End::SameLeader;
                }
            }
            Ok(None) if !left.is_zero() => {}
            Ok(None) | Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                longest = longest.max(last.elapsed());
                break End::NoCommit;
            }
        }
    };
    Trial { gap_ms: longest.as_secs_f64() * 1e3, end }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the trial for commits of (ms after the fault, epoch). The fault is in epoch 1.
    fn trial_of(commits: &[(u64, i64)]) -> Trial {
        let (start, (sender, attempts)) = (Instant::now(), mpsc::channel());
        for &(ms, epoch) in commits {
            sender.send(None).unwrap();
            sender.send(Some(Commit { at: start + Duration::from_millis(ms), epoch })).unwrap();
        }
        drop(sender);
        longest_gap(&attempts, Commit { at: start, epoch: 1 })
    }

    #[test]
    fn gap_is_not_ended_by_a_commit_of_the_old_leader() {
        let trial = trial_of(&[(1, 1), (250, 1), (750, 2), (9_000, 2)]);
        assert_eq!(trial, Trial { gap_ms: 500.0, end: End::NewLeader });
    }

    #[test]
    fn trial_without_an_election_says_how_it_ended() {
        let trial = trial_of(&[(5_000, 1), (11_000, 1), (13_000, 1)]);
        assert_eq!(trial, Trial { gap_ms: 6_000.0, end: End::SameLeader });
        assert_eq!(trial_of(&[(1, 1)]).end, End::NoCommit);
    }
}
