//! Counts the instructions that zab-server spends on a pipelined request, with Valgrind's
//! callgrind.
//!
//! Unlike a time, the count hardly depends on what else the machine does. It excludes the kernel
//! and snapshots.

mod stages;

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use testkit::Random;
use testkit::raw_client::RawClient;

use self::stages::{Counts, STAGES};
use crate::compare::plan::VALUE_BYTES;
use crate::parts::tool::output_of;
use crate::process::{Kind, Options, Servers};
use crate::requests::{Request, Requests};
use crate::workload::{Mix, Operation, Pace, PathShape, Workload};
use crate::{cpu, prepare};

const SESSIONS: u32 = 64;
const IN_FLIGHT: u32 = 16;
const KEYS: u32 = 10_000;

/// The mixes that are counted. The reads alone show what mixing them with writes adds.
const MIXES: [&str; 4] = ["set", "create", "get", "90/10"];

/// The rounds before and during the count.
const WARM_UP_ROUNDS: u32 = 3;
const COUNTED_ROUNDS: u32 = 12;

/// Returns a Markdown table of the instructions per request, by stage, mix and role.
/// Callgrind's own files stay below `directory`.
pub fn run(binary: &Path, directory: &Path) -> Result<String> {
    output_of(Command::new("valgrind").arg("--version")).context("install valgrind")?;
    let mut columns = count(binary, &directory.join("standalone"), 1)?;
    columns.extend(count(binary, &directory.join("ensemble"), 3)?);
    let (headings, profiles): (Vec<_>, Vec<_>) = columns.into_iter().unzip();
    let columns = Vec::from_iter(headings.into_iter().zip(stages::attribute(&profiles, binary)?));
    let requests = u64::from(COUNTED_ROUNDS * SESSIONS * IN_FLIGHT);
    let mut table = String::new();
    let mut row = |name: &str, cell: &dyn Fn(&(String, Counts)) -> String| {
        writeln!(table, "| {name} | {} |", Vec::from_iter(columns.iter().map(cell)).join(" | "))
    };
    row("Stage", &|(heading, _)| heading.clone())?;
    row("---", &|_| "---".to_owned())?;
    for (index, stage) in STAGES.iter().enumerate() {
        row(stage.name, &|(_, counts)| (counts[index] / requests).to_string())?;
    }
    row("Total", &|(_, counts)| (counts.iter().sum::<u64>() / requests).to_string())?;
    Ok(table)
}

/// Starts `size` servers, and returns a heading and a profile for each mix and role. The
/// sessions are spread over the servers, so each answers only its share of the reads.
fn count(binary: &Path, directory: &Path, size: u8) -> Result<Vec<(String, String)>> {
    // On one CPU, a server has one shard. Under Valgrind, it is too slow for the failure timeout.
    let mut prefix = cpu::Split::new()?.server_prefix();
    let valgrind = "env ZAB_FAILURE_TIMEOUT_MS=0 ZAB_SNAP_COUNT=1000000 valgrind --tool=callgrind \
                    --dump-instr=yes --dump-line=no --compress-pos=no --compress-strings=no \
                    --fair-sched=yes";
    prefix.extend(valgrind.split(' ').map(str::to_owned));
    let files = std::path::absolute(directory.join("callgrind"))?;
    prefix.push(format!("--callgrind-out-file={}.%p", files.display()));
    let options = Options { prefix, ..Options::default() };
    let servers = Servers::start(&Kind::Zab(binary.to_owned()), size, directory, &options)?;
    let target = servers.target();
    let leader = if size == 1 { 0 } else { servers.leader()? };
    let roles = match size {
        1 => vec![("standalone", target.processes[0])],
        _ => vec![
            ("leader", target.processes[leader]),
            ("follower", target.processes[(leader + 1) % usize::from(size)]),
        ],
    };
    let tell_callgrind = |command: &str| {
        roles.iter().try_for_each(|(_, process)| {
            output_of(Command::new("vgdb").args([&format!("--pid={process}"), command])).map(drop)
        })
    };

    let workload = workload();
    let requests = Requests::new(&workload, 0);
    // The second call writes each key. The first write of a znode costs more, because it grows.
    (0..2).try_for_each(|_| prepare::create_keys(target.servers[0], &workload, &requests))?;
    let addresses = target.servers.iter().cycle().take(SESSIONS as usize);
    let clients = addresses.map(|address| RawClient::connect(*address, 40_000));
    let mut clients = clients.collect::<Result<Vec<_>>>()?;
    let mut columns = Vec::new();
    for (dump, mix) in (1..).zip(MIXES) {
        let operations = mix.parse::<Mix>()?.weighted_operations();
        for round in 0..WARM_UP_ROUNDS + COUNTED_ROUNDS {
            if round == WARM_UP_ROUNDS {
                tell_callgrind("zero")?;
            }
            send_round(&mut clients, &requests, &operations, round)?;
        }
        tell_callgrind("dump")?;
        for (role, process) in &roles {
            let profile = fs::read_to_string(format!("{}.{process}.{dump}", files.display()))?;
            columns.push((format!("{mix}, {role}"), profile));
        }
    }
    Ok(columns)
}

fn workload() -> Workload {
    Workload {
        mix: Mix::only(Operation::Set),
        sessions: SESSIONS as usize,
        pace: Pace::Outstanding(IN_FLIGHT as usize),
        value_bytes: VALUE_BYTES,
        keys: KEYS,
        paths: PathShape::Short,
        warm_up: Duration::ZERO,
        measured: Duration::ZERO,
    }
}

/// Sends the requests of each session at once, and then waits for all replies. The batches are
/// therefore about the same in every run.
fn send_round(
    clients: &mut [RawClient],
    requests: &Requests,
    operations: &[Operation],
    round: u32,
) -> Result<()> {
    let mut numbers = round * SESSIONS * IN_FLIGHT..;
    let mut random = Random::new(round.into());
    for client in clients.iter_mut() {
        let mut frames = Vec::new();
        for (xid, number) in (1..).zip(numbers.by_ref().take(IN_FLIGHT as usize)) {
            let operation = random.pick(operations);
            // The prime factor scatters the keys.
            let target = if operation == Operation::Create { number } else { number * 7919 % KEYS };
            requests.append(&mut frames, xid, Request { operation, target, stamp: number.into() });
        }
        client.send_bytes(&frames);
    }
    for client in clients {
        for xid in (1..).take(IN_FLIGHT as usize) {
            client.receive(xid)?.expect_ok(|| format!("request {xid} of round {round}"))?;
        }
    }
    Ok(())
}
