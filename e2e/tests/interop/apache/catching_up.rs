//! A zab-server leader chooses between a DIFF and a snapshot by their sizes.

use anyhow::Result;
use client::{Acl, CreateMode};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::Program;

/// A DIFF of 48 MB does not fit into this heap. The leader has it in memory or only on its disk.
#[test]
fn java_follower_with_a_small_heap_catches_up_on_a_small_tree() -> Result<()> {
    let options = ["-Xmx32m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];
    let program = Program::Java(options.map(str::to_owned).into());
    let (diff, snapshot) = ("Getting a diff from the leader", "Getting a snapshot from leader");
    for history_bytes in [64 << 20, 1 << 20] {
        let mut ensemble = start(Java, history_bytes)?;
        for (megabytes, line) in [(2, diff), (48, snapshot)] {
            let from = miss_writes(&mut ensemble, megabytes)?;
            ensemble.start_program(1, &program)?;
            ensemble.wait_for_line(1, from, &[line])?;
            ensemble.wait_until_serving(&[1])?;
            ensemble.ensure_same_tree(&Clients::new()?, &[1, 2, 3])?;
        }
    }
    Ok(())
}

/// A learner with more memory than this leader could hold its connections through 60 MB.
#[test]
fn zab_follower_gets_a_snapshot_only_if_it_could_not_hold_its_connections() -> Result<()> {
    let mut ensemble = start(Zab, 1 << 20)?;
    for (megabytes, needs_snapshot) in [(60, false), (140, true)] {
        let from = miss_writes(&mut ensemble, megabytes)?;
        ensemble.start(1)?;
        ensemble.wait_until_serving(&[1])?;
        assert_eq!(ensemble.log(1)[from..].contains("receiving a snapshot"), needs_snapshot);
        ensemble.ensure_same_tree(&Clients::new()?, &[1, 2, 3])?;
    }
    ensemble.wait_for_line(ensemble.leader()?, 0, &["exceeds the DIFF limit"])
}

/// Starts an ensemble in which member 1 follows.
fn start(follower: Kind, history_bytes: usize) -> Result<Ensemble> {
    let name = format!("catching-up-{follower:?}-{history_bytes}");
    let mut ensemble = Ensemble::new(&name, &[follower, Zab, Zab])?;
    for id in [2, 3] {
        ensemble.add_lines(id, &format!("zab.historyBytes={history_bytes}\n"));
    }
    ensemble.serve(&[2, 3])?;
    ensemble.start(1)?;
    ensemble.wait_until_serving(&[1])?;
    Ok(ensemble)
}

/// Overwrites one znode while member 1 is down. Returns the length of that member's output.
fn miss_writes(ensemble: &mut Ensemble, megabytes: usize) -> Result<usize> {
    let (clients, value) = (Clients::new()?, vec![7; 250_000]);
    let (client, _events) = clients.connect(&ensemble.address(3))?;
    let mode = CreateMode::PersistentSequential;
    let path = clients.wait(client.create("/value-", b"", &[Acl::OPEN], mode))?;
    ensemble.ensure_same_tree(&clients, &[1, 2, 3])?;
    ensemble.kill(1)?;
    for _ in 0..4 * megabytes {
        clients.wait(client.set_data(&path, &value, -1))?;
    }
    clients.wait(client.close())?;
    Ok(ensemble.log(1).len())
}
