//! An Apache ZooKeeper member returns to a zab-server leader, and must have the leader's tree, also
//! after its next restart.
//!
//! Members 1 and 3 are Apache ZooKeeper. Member 3 leads first, and member 2 leads in its absence.

use anyhow::{Context as _, Result};
use client::{Acl, Client, CreateMode, Session};
use e2e::local::clients::Clients;
use e2e::local::ensemble::{COMMON_CONFIG, Ensemble};
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::TIMEOUT;
use e2e::scratch::free_port;
use e2e::wait::poll_for;

const MEMBERS: [u8; 3] = [1, 2, 3];

/// ZOOKEEPER-1549: after a TRUNC, the member would load its snapshot with the write.
#[test]
fn uncommitted_write_in_a_snapshot_is_removed_after_a_later_commit() -> Result<()> {
    let mut ensemble = prepare("tail-in-snapshot")?;
    let session = start_first_epoch(&mut ensemble)?;
    log_uncommitted_write(&mut ensemble, session)?;

    // Member 1 elects member 3 but cannot join it, because it has the wrong quorum port.
    let [quorum, _] = ensemble.peer_addresses(3);
    let (right, wrong) = (format!(":{}:", quorum.port()), format!(":{}:", free_port()));
    ensemble.set_lines(1, &(ensemble.member_line(3, "participant").replace(&right, &wrong) + "\n"));
    let from = ensemble.log(3).len();
    [1, 3].into_iter().try_for_each(|id| ensemble.start(id))?;
    ensemble.wait_for_line(3, from, &["Snapshot taken"])?;
    [3, 1].into_iter().try_for_each(|id| ensemble.kill(id))?;
    ensemble.set_lines(1, "");

    assert_eq!(ensemble.serve(&[1, 2])?, 2);
    write(&ensemble, 2, "/later")?;
    rejoin(&mut ensemble, Ensemble::start, "Getting a snapshot from leader")
}

/// After a snapshot below the write, the member's next restart would replay it from the log.
#[test]
fn uncommitted_first_write_of_an_epoch_stays_removed() -> Result<()> {
    let mut ensemble = prepare("tail-starts-epoch")?;
    let session = start_first_epoch(&mut ensemble)?;
    start_next_epoch(&mut ensemble)?;
    log_uncommitted_write(&mut ensemble, session)?;
    assert_eq!(ensemble.serve(&[1, 2])?, 2);
    rejoin(&mut ensemble, Ensemble::start, "Getting a snapshot from leader 0x300000000")
}

/// The leader's history ends with `2:0`, to which Apache ZooKeeper cannot truncate.
#[test]
fn uncommitted_write_stays_removed_if_the_leader_has_only_a_snapshot() -> Result<()> {
    let mut ensemble = prepare("tail-after-snapshot")?;
    let session = start_first_epoch(&mut ensemble)?;
    MEMBERS.into_iter().try_for_each(|id| ensemble.kill(id))?;
    ensemble.wipe(2)?;
    start_with_leader_3(&mut ensemble)?;
    log_uncommitted_write(&mut ensemble, session)?;
    assert_eq!(ensemble.serve(&[1, 2])?, 2);
    rejoin(&mut ensemble, Ensemble::start, "Getting a snapshot from leader 0x300000000")
}

/// The member reports the start of its epoch. An Apache ZooKeeper leader would send a snapshot.
#[test]
fn leader_of_an_epoch_without_writes_needs_only_a_diff() -> Result<()> {
    let mut ensemble = prepare("epoch-without-writes")?;
    start_first_epoch(&mut ensemble)?;
    start_next_epoch(&mut ensemble)?;
    ensemble.running(3)?.pause()?;
    [1, 2].into_iter().try_for_each(|id| ensemble.kill(id))?;
    assert_eq!(ensemble.serve(&[1, 2])?, 2);
    rejoin(&mut ensemble, |it, id| it.running(id)?.resume(), "Getting a diff from the leader")
}

/// An Apache ZooKeeper leader would send a snapshot.
#[test]
fn empty_member_needs_only_a_diff_from_a_complete_log() -> Result<()> {
    let mut ensemble = prepare("empty-member")?;
    assert_eq!(ensemble.serve(&[1, 2])?, 2);
    write(&ensemble, 2, "/first")?;
    rejoin(&mut ensemble, Ensemble::start, "Getting a diff from the leader")
}

/// No session expires during a test, because that would be a commit.
fn prepare(name: &str) -> Result<Ensemble> {
    let lines = "minSessionTimeout=600000\nmaxSessionTimeout=600000\n";
    let zoo_cfg = format!("{COMMON_CONFIG}{lines}");
    Ensemble::configured(name, &[Java, Zab, Java], &zoo_cfg)
}

fn start_with_leader_3(ensemble: &mut Ensemble) -> Result<()> {
    assert_eq!(ensemble.serve(&[1, 3])?, 3);
    ensemble.start(2)?;
    ensemble.wait_until_serving(&[2])
}

/// Commits a write on all members. Returns its session, which is still open.
fn start_first_epoch(ensemble: &mut Ensemble) -> Result<Session> {
    start_with_leader_3(ensemble)?;
    let session = write(ensemble, 3, "/first")?;
    for id in MEMBERS {
        poll_for(TIMEOUT, "the write to be logged", || {
            Ok(ensemble.log_files_contain(id, b"/first")?.then_some(()))
        })?;
    }
    Ok(session)
}

fn start_next_epoch(ensemble: &mut Ensemble) -> Result<()> {
    MEMBERS.into_iter().try_for_each(|id| ensemble.kill(id))?;
    start_with_leader_3(ensemble)
}

async fn create(client: Client, path: &str) -> client::Result<()> {
    client.create(path, b"", &[Acl::OPEN], CreateMode::Persistent).await.map(drop)
}

fn write(ensemble: &Ensemble, id: u8, path: &str) -> Result<Session> {
    let clients = Clients::new()?;
    let (client, _events) = clients.connect(&ensemble.address(id))?;
    clients.wait(create(client.clone(), path))?;
    let session = client.session().context("the client has no session");
    // The runtime ends first, so that the client cannot close its session.
    drop(clients);
    session
}

/// Has member 3 log a write that no follower reads, and kills all members. Apache ZooKeeper logs
/// nothing for the resumption of the session.
fn log_uncommitted_write(ensemble: &mut Ensemble, session: Session) -> Result<()> {
    let clients = Clients::new()?;
    let (client, _events) = clients.resume(&ensemble.address(3), session)?;
    [1, 2].into_iter().try_for_each(|id| ensemble.running(id)?.pause())?;
    let _written = clients.start(create(client, "/tail"));
    poll_for(TIMEOUT, "the leader to log the write", || {
        Ok(ensemble.log_files_contain(3, b"/tail")?.then_some(()))
    })?;
    MEMBERS.into_iter().try_for_each(|id| ensemble.kill(id))
}

/// Brings member 3 back, and compares the trees before and after a restart.
fn rejoin(
    ensemble: &mut Ensemble,
    bring_back: impl FnOnce(&mut Ensemble, u8) -> Result<()>,
    logged: &str,
) -> Result<()> {
    let (clients, from) = (Clients::new()?, ensemble.log(3).len());
    bring_back(ensemble, 3)?;
    ensemble.wait_for_mode(3, "follower")?;
    let first_run = ensemble.log(3).split_off(from);
    ensemble.ensure_same_tree(&clients, &MEMBERS)?;
    ensemble.kill(3)?;
    ensemble.start(3)?;
    ensemble.wait_until_serving(&[3])?;
    ensemble.ensure_no_digest_alarm()?;
    ensemble.ensure_same_tree(&clients, &MEMBERS).context("after the restart")?;
    assert!(first_run.contains(logged), "{first_run}");
    Ok(())
}
