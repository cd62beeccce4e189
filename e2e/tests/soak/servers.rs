//! The soak test of the servers. Each round injects one fault, checks what the clients saw, and
//! measures the resources.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode};
use e2e::commands::run;
use e2e::kubernetes::lab::series;
use e2e::local::ensemble::Port;
use e2e::local::history::{History, NAMES};
use e2e::local::server::TIMEOUT;
use e2e::local::tree_dump;
use testkit::Random;

use crate::archive::Archive;
use crate::churn::Churn;
use crate::faults::Fault;
use crate::testbed::{MEMBERS, NEVER_RESTARTED, Testbed};
use crate::trend::{self, Growth, ROUNDS_MIN, Resource, Trends};

/// The parent of the znodes that only the recorded clients change.
const RECORDED: &str = "/recorded";
/// A restore takes some seconds, so not every round has one.
const ROUNDS_PER_RESTORE: usize = 5;
/// A history with fewer responses proves little. The seconds without a fault give more.
const RESPONSES_MIN: usize = 100;
/// The number of writes whose median is the latency of a round.
const TIMED_WRITES: usize = 101;

#[test]
fn servers_keep_their_promises_and_do_not_leak() {
    let (duration, random) = trend::settings().unwrap();
    let mut testbed = Testbed::start(false).unwrap();
    assert_eq!(soak(&mut testbed, duration, random).unwrap(), []);
}

#[test]
fn injected_leak_is_found() {
    let mut testbed = Testbed::start(true).unwrap();
    // The memory of every server rises quickly in the first two minutes.
    let growing = soak(&mut testbed, Duration::from_secs(420), Random::new(1)).unwrap();
    let grows = |resource, name: &str| growing.contains(&(resource, name.to_owned()));
    for leaked in [Resource::Memory, Resource::Descriptors, Resource::Threads] {
        assert!(grows(leaked, "server 1"), "the leak of {} was missed", leaked.name());
    }
    assert!(!grows(Resource::Memory, "server 5"), "the warm-up was taken for a leak");
}

/// Returns the resources whose use grew.
fn soak(testbed: &mut Testbed, duration: Duration, mut random: Random) -> Result<Vec<Growth>> {
    let (mut archive, mut churn) = (Archive::start(testbed)?, Churn::start(testbed)?);
    let client = testbed.session(1)?;
    testbed.clients.wait(client.create(RECORDED, b"", &[Acl::OPEN], CreateMode::Persistent))?;
    let (start, mut trends, mut faults) = (Instant::now(), Trends::default(), BTreeMap::new());
    let (mut rounds, mut operations) = (0, 0);
    while rounds < ROUNDS_MIN || start.elapsed() < duration {
        rounds += 1;
        let leader = testbed.ensemble.wait_until_new_leader(&MEMBERS)?;
        let fault = Fault::choose(&mut random, leader);
        print!("{:5} s  round {rounds}, leader {leader}: {fault:?}: ", start.elapsed().as_secs());
        operations += check_history(testbed, &fault)?;
        *faults.entry(fault.kind).or_insert(0) += 1;
        let restored = (rounds % ROUNDS_PER_RESTORE == 0).then_some(&archive);
        check_trees(testbed, restored)
            .with_context(|| e2e::scratch::last_lines(&archive.archiver.log(), 20))?;
        churn.check(testbed)?;
        archive.archiver.ensure_running()?;
        measure(testbed, &archive, &mut trends)?;
    }
    println!(
        "\n{operations} operations were linearizable, and {} restores equal.",
        rounds / ROUNDS_PER_RESTORE
    );
    println!("Faults: {faults:?}\nSteps of the other clients: {churn}");
    trends.report()
}

/// Injects `fault` under recorded clients. Returns the number of their operations.
fn check_history(testbed: &mut Testbed, fault: &Fault) -> Result<usize> {
    let sessions: Vec<_> = MEMBERS.iter().map(|id| testbed.session(*id)).collect::<Result<_>>()?;
    for name in NAMES {
        // The znodes do not exist in the first round.
        drop(testbed.clients.wait(sessions[0].delete(&format!("{RECORDED}/{name}"), -1)));
    }
    let clients = e2e::local::clients::Clients::new()?;
    let history =
        History::record((&clients, &sessions), RECORDED, Duration::from_millis(20), || {
            sleep(Duration::from_secs(1));
            fault.inject(testbed)?;
            MEMBERS.into_iter().try_for_each(|id| testbed.ensemble.ensure_running(id))?;
            testbed.ensemble.wait_until_new_leader(&MEMBERS)?;
            sleep(Duration::from_secs(2));
            Ok(())
        })?;
    let (operations, unknown) = history.counts();
    println!(
        "{operations} operations, {unknown} without a response, {} sessions expired",
        history.expired
    );
    ensure!(operations - unknown >= RESPONSES_MIN, "too few operations got a response");
    let verdict = history.verdict(testbed.ensemble.directory())?;
    ensure!(verdict == "Ok", "Porcupine's verdict is {verdict}");
    for session in sessions {
        // An expired session cannot be closed.
        drop(testbed.clients.wait(session.close()));
    }
    Ok(operations)
}

/// Checks that all servers, and a restore from `archive`, have the same recorded znodes.
fn check_trees(testbed: &Testbed, archive: Option<&Archive>) -> Result<()> {
    let client = testbed.session(1)?;
    let zxid = testbed.clients.wait(client.set_data(RECORDED, b"", -1))?.mzxid;
    let read =
        |id| tree_dump::read_subtree(&testbed.clients, &testbed.ensemble.address(id), RECORDED);
    let first = read(1)?;
    for id in &MEMBERS[1..] {
        tree_dump::ensure_same(("server 1", &first), (&format!("server {id}"), &read(*id)?))?;
    }
    let Some(archive) = archive else { return Ok(()) };
    tree_dump::ensure_same(
        ("server 1", &first),
        ("the restore", &archive.restore(testbed, zxid, RECORDED)?),
    )
}

fn measure(testbed: &mut Testbed, archive: &Archive, trends: &mut Trends) -> Result<()> {
    for id in MEMBERS {
        testbed.ensemble.ensure_running(id)?;
        // The servers compare the digests of their whole trees.
        let (_, metrics) = testbed.ensemble.running(id)?.http_get("/metrics")?;
        ensure!(
            series(&metrics, "digest_mismatches_count") == Some(0.0),
            "server {id} has another tree"
        );
        let (name, disk) = (format!("server {id}"), rustix::fs::statvfs(testbed.disk(id))?);
        trends.add(
            Resource::Disk,
            &name,
            ((disk.f_blocks - disk.f_bfree) * disk.f_frsize) as f64 / 1_048_576.0,
        );
        if NEVER_RESTARTED.contains(&id) {
            let process = testbed.ensemble.running(id)?.process_id();
            trends.add_process(&name, process, connected_clients(testbed, id)?)?;
            trends.add(Resource::Latency, &name, median_write_ms(testbed, id)?);
        }
    }
    trends.add(Resource::Disk, "archive", archive.size_mib()?);
    trends.add_process("archiver", archive.archiver.id(), 0)
}

/// Counts the connections to a server that their clients still hold open. Faults move clients, and
/// one server can keep most of them for many rounds. A connection that a server fails to close is
/// no longer in the state `established`, so it remains visible as a leak.
fn connected_clients(testbed: &Testbed, id: u8) -> Result<usize> {
    let filter = format!("sport = :{}", testbed.ensemble.port(id, Port::Client));
    Ok(run(TIMEOUT, "ss", &["-Htn", "state", "established", &filter])?.lines().count())
}

fn median_write_ms(testbed: &Testbed, id: u8) -> Result<f64> {
    let (client, mut times) = (testbed.session(id)?, Vec::new());
    for _ in 0..TIMED_WRITES {
        let start = Instant::now();
        testbed.clients.wait(client.set_data(RECORDED, b"", -1))?;
        times.push(start.elapsed());
    }
    times.sort();
    Ok(times[TIMED_WRITES / 2].as_secs_f64() * 1000.0)
}
