//! One stalled disk delays no client, and a server whose disk stays stalled gives up its clients.

use anyhow::{Result, ensure};
use client::{Acl, CreateMode, EventType, Watch};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::Zab;
use e2e::local::server::TIMEOUT;
use e2e::local::stall::{self, Stall};
use e2e::wait::poll_for;

const MEMBERS: [u8; 4] = [1, 2, 3, OBSERVER];
const OBSERVER: u8 = 4;

/// Starts three voters and an observer. Returns a follower, the observer and the leader.
fn start(name: &str, sync_limit: &str) -> Result<(Ensemble, [u8; 3])> {
    let mut ensemble = Ensemble::new(name, &[Zab; 4])?;
    ensemble.set(&MEMBERS, "syncLimit", sync_limit);
    ensemble.prefix = stall::prefix(ensemble.directory())?;
    let line = ensemble.member_line(OBSERVER, "observer") + "\n";
    MEMBERS.iter().for_each(|id| ensemble.add_lines(*id, &line));
    let leader = ensemble.serve(&MEMBERS)?;
    Ok((ensemble, [leader % 3 + 1, OBSERVER, leader]))
}

fn wait_for_readiness(ensemble: &Ensemble, id: u8, status: u16) -> Result<()> {
    poll_for(TIMEOUT, &format!("status {status} from /readyz of member {id}"), || {
        Ok((ensemble.running(id)?.http_get("/readyz")?.0 == status).then_some(()))
    })
}

/// Each stall lasts until its client is done, and `syncLimit` is an hour.
#[test]
fn server_with_a_stalled_disk_answers_with_current_data() -> Result<()> {
    let (mut ensemble, stalled) = start("stall-short", "7200")?;
    let clients = Clients::new()?;
    for id in stalled {
        let (stall, path) =
            (Stall::begin(ensemble.directory(), ensemble.running(id)?)?, format!("/{id}"));
        let (client, mut events) = clients.connect(&ensemble.address(id))?;
        clients.wait(client.create(&path, b"", &[Acl::OPEN], CreateMode::Persistent))?;
        clients.wait(client.exists(&path, Watch::Set))?;
        let (other, _events) = clients.connect(&ensemble.address(id % 3 + 1))?;
        clients.wait(other.set_data(&path, b"new", -1))?;
        clients.expect_watch(&mut events, EventType::NodeDataChanged, &path)?;
        ensure!(clients.wait(client.get_data(&path, Watch::No))?.0.as_deref() == Some(&b"new"[..]));
        wait_for_readiness(&ensemble, id, 200)?;

        // The server loses what it has applied, and gets it back from the others.
        ensemble.kill(id)?;
        ensure!(stall.end()?, "member {id} did not try to sync");
        ensemble.start(id)?;
        ensemble.wait_until_healthy(&MEMBERS, TIMEOUT)?;
    }
    ensemble.ensure_same_tree(&clients, &MEMBERS)
}

#[test]
fn server_is_unready_while_its_disk_stays_stalled() -> Result<()> {
    let (ensemble, stalled) = start("stall-long", "6")?;
    let clients = Clients::new()?;
    for id in stalled {
        let (client, _events) = clients.connect(&ensemble.address(id))?;
        let stall = Stall::begin(ensemble.directory(), ensemble.running(id)?)?;
        clients.wait(client.set_data("/", b"", -1))?;
        wait_for_readiness(&ensemble, id, 503)?;
        ensemble.wait_for_line(id, 0, &["the disk has stalled"])?;
        let others = Vec::from_iter(ensemble.ids().filter(|other| *other != id));
        ensemble.wait_until_healthy(&others, TIMEOUT)?;

        ensure!(stall.end()?, "member {id} did not try to sync");
        wait_for_readiness(&ensemble, id, 200)?;
        ensemble.wait_until_healthy(&MEMBERS, TIMEOUT)?;
        // The client knows only this server, and has kept its session.
        poll_for(TIMEOUT, "the client to reconnect", || {
            Ok(clients.wait(client.set_data("/", b"", -1)).ok())
        })?;
    }
    ensemble.ensure_same_tree(&clients, &MEMBERS)
}
