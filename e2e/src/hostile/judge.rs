//! Plays an act against an ensemble of its own and says whether the ensemble stood it.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::time::timeout;

use super::act::{Act, Target};
use super::bystander::{Bystander, Latencies};
use super::memory::{LIMIT_MIB, Memory};
use super::tally::Tally;
use crate::ensemble::Ensemble;
use crate::scratch::last_lines;
use crate::server::{Kind, PATIENCE, Program};

/// A silent leader is given up after 20 s: on a busy machine a server may be late, and
/// that is no verdict. Those of hostile clients may end within seconds. A thousand connections are
/// fewer than the hostile client can make itself.
const SETTINGS: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=10\npreAllocSize=16384\n\
                       minSessionTimeout=1000\nmaxSessionTimeout=40000\nmaxCnxns=1000\n";

/// Java's servers have half of what is allowed for their heap.
const JAVA: [&str; 2] = ["-Xmx512m", "-XX:+UseSerialGC"];

/// The longest act, on a busy machine too. Java's servers are there to compare: whatever takes them
/// a minute they do not stand.
const ACT_PATIENCE: Duration = Duration::from_secs(180);
const JAVA_PATIENCE: Duration = Duration::from_secs(60);

/// What comes of an act may come after it: sessions expire, what was sent is still being done.
const AFTERMATH: Duration = Duration::from_secs(4);

/// Lines of each server's log that are shown when the ensemble did not stand the act.
const LAST_WORDS: usize = 15;

/// Members of the ensemble.
const IDS: [u8; 3] = [1, 2, 3];

/// The longest time between two looks of a thread at its sockets.
#[derive(Clone, Copy, Debug, Default)]
pub struct Held {
    /// Of a core: so long no peer was heard.
    pub core: Duration,
    /// Of another shard, if there is one: so long at most it kept its core from the tree.
    pub shard: Option<Duration>,
}

/// What happened in an act.
#[derive(Clone, Debug)]
pub struct Report {
    /// The act.
    pub act: Act,
    /// Whose servers.
    pub kind: Kind,
    /// How long the bystander's reads took.
    pub reads: Latencies,
    /// How long its writes took.
    pub writes: Latencies,
    /// The longest rounds of any server, if its kind tells.
    pub held: Option<Held>,
    /// Changes of the leader.
    pub elections: u64,
    /// The most memory that a server used.
    pub most_mib: u64,
    /// What the hostile client was answered.
    pub answers: Tally,
    /// Why the ensemble did not stand it, a sentence each; none when it did.
    pub wrongs: Vec<String>,
}

/// Plays `act` against three servers of this kind. Ours have so many `shards`, or their default.
///
/// # Errors
/// When the ensemble does not even start.
pub fn judge(act: &Act, kind: Kind, shards: Option<u16>) -> Result<Report> {
    let program = match kind {
        Kind::Java => Program::Java(JAVA.map(str::to_owned).into()),
        Kind::Zab => Program::of(kind)?,
    };
    let shards = shards.map(|count| format!("zab.ioShards={count}\n")).unwrap_or_default();
    let settings = format!("{SETTINGS}{shards}");
    let mut ensemble =
        Ensemble::configured(&format!("hostile-{}", act.name), &[kind; 3], &settings)?;
    for id in IDS {
        ensemble.start_program(id, &program)?;
    }
    ensemble.wait_until_serving(&IDS)?;
    let leader = ensemble.wait_until_new_leader(&IDS)?;
    let bystander = Bystander::start(IDS.map(|id| ensemble.address(id)).into())?;
    // Only a write of the bystander shows the epoch that the leader began.
    let epoch = epoch(&ensemble, leader)?;
    let mut process_ids = Vec::new();
    for id in IDS {
        process_ids.push(ensemble.running(id)?.process_id());
    }
    let memory = Memory::watch(process_ids);

    let mut wrongs = Vec::new();
    let patience = if kind == Kind::Java { JAVA_PATIENCE } else { ACT_PATIENCE };
    let answers = play(act, target(&ensemble, kind, leader)?, patience).unwrap_or_else(|error| {
        wrongs.push(format!("{error:#}"));
        Tally::default()
    });
    sleep(AFTERMATH);

    // Whether it goes on is asked before the bystander is: it waits for a leader, too.
    let whole = ensemble.wait_until_whole(&IDS, PATIENCE);
    let elections = match whole.and_then(|leader| self::epoch(&ensemble, leader)) {
        Ok(now) => now - epoch,
        Err(error) => {
            wrongs.push(format!("{error:#}"));
            0
        }
    };
    if elections > 0 {
        wrongs.push(format!("{elections} elections"));
    }
    let seen = bystander.stop().unwrap_or_else(|error| {
        wrongs.push(format!("the bystander cannot go on: {error:#}"));
        Default::default()
    });
    if !seen.losses.is_empty() {
        wrongs.push(format!("the bystander lost {}", seen.losses));
    }
    let most_mib = memory.most_mib()?;
    if most_mib > LIMIT_MIB {
        wrongs.push(format!("a server used more than {LIMIT_MIB} MiB and was killed for it"));
    }
    for id in IDS {
        if ensemble.ensure_runs(id).is_err() {
            wrongs.push(format!("member {id} ended"));
        }
    }
    if !wrongs.is_empty() {
        for id in IDS {
            eprintln!("--- member {id}\n{}", last_lines(&ensemble.log(id), LAST_WORDS));
        }
    }
    Ok(Report {
        act: *act,
        kind,
        reads: seen.reads,
        writes: seen.writes,
        held: (kind == Kind::Zab).then(|| held(&ensemble)).flatten(),
        elections,
        most_mib,
        answers,
        wrongs,
    })
}

/// Nothing when a server does not say, which has ended then.
fn held(ensemble: &Ensemble) -> Option<Held> {
    let mut held = Held::default();
    for id in IDS {
        let (_, page) = ensemble.running(id).ok()?.page("/metrics").ok()?;
        for series in page.lines().filter_map(|it| it.strip_prefix("zab_longest_round_seconds")) {
            let (labels, seconds) = series.split_once(' ')?;
            let longest = Duration::from_secs_f64(seconds.parse().ok()?);
            match labels {
                "{shard=\"0\"}" => held.core = held.core.max(longest),
                _ => held.shard = held.shard.max(Some(longest)),
            }
        }
    }
    Some(held)
}

/// Plays the act with a runtime of its own.
fn play(act: &Act, target: Target, patience: Duration) -> Result<Tally> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let playing = async { timeout(patience, (act.play)(target)).await };
    runtime.block_on(playing).context("the act does not end")?
}

fn target(ensemble: &Ensemble, kind: Kind, leader: u8) -> Result<Target> {
    let followers = IDS.into_iter().filter(|id| *id != leader);
    let followers: Result<_> =
        followers.map(|id| Ok(ensemble.running(id)?.client_address())).collect();
    let (server, followers) = (ensemble.running(leader)?, followers?);
    let pages = (kind == Kind::Zab).then(|| server.pages_address());
    Ok(Target { leader: server.client_address(), followers, pages })
}

/// The epoch of the last transaction that a member has applied: the upper half of its zxid.
fn epoch(ensemble: &Ensemble, id: u8) -> Result<u64> {
    let zxid = ensemble.running(id)?.zxid().context("a serving member has a zxid")?;
    let digits = zxid.strip_prefix("0x").with_context(|| format!("a zxid, not {zxid}"))?;
    Ok(u64::from_str_radix(digits, 16)? >> 32)
}
