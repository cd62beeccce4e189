//! Sends the same random requests of several sessions to Apache ZooKeeper and zab-server, and
//! compares responses, watch events, their order and the final tree.
//!
//! Each seed gives one sequence. A failure prints the seed and a shrunken trace.
//! `DIFFERENTIAL_SEEDS=17..18` runs these seeds, and `DIFFERENTIAL_FROM=n` adds n to the default
//! ones. `exceptions` lists what may differ.

mod step;

mod exceptions;
mod format;
mod values;

mod driver;
mod generator;

mod comparison;

use std::ops::Range;

use e2e::local::ensemble::Ensemble;
use e2e::local::server::{Kind, Server};

use self::comparison::{Coverage, SEQUENCE_REQUESTS, Servers};
use self::driver::SESSION_TIMEOUT_MS;
use self::exceptions::{HARD_QUOTAS, Sessions, Topology};

/// The settings that turn on TTL znodes and spread the clients over threads.
const FEATURES: &str = "-Dzookeeper.extendedTypesEnabled=true\nzab.ioShards=3\n";

const LOCAL_SESSIONS: &str = "localSessionsEnabled=true\nlocalSessionsUpgradingEnabled=true\n";

/// A run stops after this many differing sequences. They usually share a cause.
const MAX_FAILURES: usize = 5;

/// The outcomes that a run with all features must include. They show that the generator reaches
/// every operation, error and event.
const REQUIRED_OUTCOMES: &str = "Create ok, Create2 ok, CreateContainer ok, CreateTtl ok, \
    Delete ok, Exists ok, GetData ok, SetData ok, GetAcl ok, SetAcl ok, GetChildren ok, \
    GetChildren2 ok, GetAllChildrenNumber ok, GetEphemerals ok, Sync ok, Ping ok, Multi ok, \
    MultiRead ok, Auth ok, WhoAmI ok, AddWatch ok, CheckWatches ok, RemoveWatches ok, \
    SetWatches ok, SetWatches2 ok, CloseSession ok, Reconfig ReconfigDisabled, Auth AuthFailed, \
    Create NodeExists, Create NoNode, Create NoAuth, Create InvalidAcl, Create BadArguments, \
    Create NoChildrenForEphemerals, Create QuotaExceeded, SetData QuotaExceeded, \
    SetData BadVersion, SetAcl BadVersion, Delete NotEmpty, GetData NoAuth, \
    Multi aborted, RemoveWatches NoWatcher, NodeCreated, NodeDeleted, NodeDataChanged, \
    NodeChildrenChanged";

#[test]
fn ten_thousand_requests_match_with_all_features() {
    let coverage = compare_standalone(&format!("{FEATURES}{HARD_QUOTAS}"), seeds(0, 10_000));
    let missing: Vec<_> =
        REQUIRED_OUTCOMES.split(", ").filter(|it| !coverage.contains_key(*it)).collect();
    assert!(missing.is_empty() || chosen_seeds().is_some(), "no request had {missing:?}");
}

#[test]
fn requests_match_with_default_settings() {
    compare_standalone("", seeds(100, 2000));
}

#[test]
#[ignore = "takes ten minutes; run by `make test-long`"]
fn one_million_requests_match_with_all_features() {
    compare_standalone(&format!("{FEATURES}{HARD_QUOTAS}"), seeds(1000, 1_000_000));
}

#[test]
#[ignore = "starts six servers; run by `make test-long`"]
fn requests_match_on_a_follower() {
    compare_followers(Sessions::Global, seeds(10_000, 20_000));
}

#[test]
#[ignore = "starts six servers; run by `make test-long`"]
fn requests_match_on_a_follower_with_local_sessions() {
    compare_followers(Sessions::Local, seeds(20_000, 20_000));
}

/// Returns the seeds from `first` on that give this many requests.
fn seeds(first: u64, requests: u64) -> Range<u64> {
    let offset = std::env::var("DIFFERENTIAL_FROM").map_or(0, |text| text.parse().unwrap());
    let first = first + offset;
    chosen_seeds().unwrap_or(first..first + requests.div_ceil(SEQUENCE_REQUESTS))
}

fn chosen_seeds() -> Option<Range<u64>> {
    let text = std::env::var("DIFFERENTIAL_SEEDS").ok()?;
    let range = text.split_once("..").and_then(|(a, b)| Some(a.parse().ok()?..b.parse().ok()?));
    Some(range.unwrap_or_else(|| panic!("DIFFERENTIAL_SEEDS is {text:?}, expected FIRST..END")))
}

fn settings(lines: &str) -> String {
    // The digest is that of `step::SUPERUSER`. Apache ZooKeeper runs faster without fsync.
    format!(
        "maxSessionTimeout={SESSION_TIMEOUT_MS}\nforceSync=no\n\
         DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n{}{lines}",
        exceptions::SETTINGS
    )
}

fn compare_standalone(lines: &str, seeds: Range<u64>) -> Coverage {
    let start = |kind| Server::temporary("differential", kind, &settings(lines)).unwrap();
    let servers = [Kind::Java, Kind::Zab].map(start);
    let [java, zab] = servers.each_ref().map(Server::client_address);
    compare(
        Servers { java, zab, sessions: Sessions::Global, topology: Topology::Standalone },
        seeds,
    )
}

/// All clients use one follower, so that each sees a write as soon as its writer does.
fn compare_followers(sessions: Sessions, seeds: Range<u64>) {
    let lines = match sessions {
        Sessions::Global => FEATURES,
        Sessions::Local => &format!("{FEATURES}{LOCAL_SESSIONS}"),
    };
    let [(_java, java), (_zab, zab)] = [Kind::Java, Kind::Zab].map(|kind| {
        let mut ensemble =
            Ensemble::with_lines("differential", &[kind; 3], &settings(lines)).unwrap();
        ensemble.ids().for_each(|id| ensemble.start(id).unwrap());
        let leader = ensemble.wait_until_new_leader(&[1, 2, 3]).unwrap();
        let address = ensemble.running(leader % 3 + 1).unwrap().client_address();
        (ensemble, address)
    });
    compare(Servers { java, zab, sessions, topology: Topology::Follower }, seeds);
}

fn compare(servers: Servers, seeds: Range<u64>) -> Coverage {
    let mut coverage = Coverage::new();
    let mut failed = Vec::new();
    for seed in seeds.clone() {
        let trace = servers.compare(seed, &mut coverage);
        if let Some(trace) = trace.unwrap_or_else(|error| panic!("seed {seed}: {error:#}")) {
            println!("DIFFERENTIAL_SEEDS={seed}..{} differs:\n{trace}", seed + 1);
            failed.push(seed);
        }
        if failed.len() == MAX_FAILURES {
            break;
        }
    }
    assert!(failed.is_empty(), "the servers differ for the seeds {failed:?}");
    let count = |is_event| -> u64 {
        let matching = coverage.iter().filter(|(name, _)| name.starts_with("Node") == is_event);
        matching.map(|(_, count)| count).sum()
    };
    println!(
        "{coverage:?}\nseeds {seeds:?}: {} responses and {} events match",
        count(false),
        count(true)
    );
    coverage
}
