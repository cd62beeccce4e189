//! An ephemeral znode works as a lock: it has one holder, and it ends with that holder.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::{Acl, CreateMode, EventType, Watch};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::links::Link;
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::TIMEOUT;
use e2e::wait::poll_for;
use jute::OpCode;
use jute::event::AddWatchMode;
use jute::request::{AddWatchRequest, CreateRequest, GivenAcl, PathRequest};
use testkit::raw_client::{Encoded, RawClient, SessionState};

const LOCK: &str = "/lock";

fn connect(ensemble: &Ensemble, id: u8, timeout: Duration) -> Result<RawClient> {
    RawClient::connect(ensemble.running(id)?.client_address(), timeout.as_millis().try_into()?)
}

fn create_lock() -> CreateRequest<'static> {
    let (acl, flags) = (Some(vec![GivenAcl::OPEN]), CreateMode::Ephemeral.code());
    CreateRequest { path: LOCK.into(), data: None, acl, flags }
}

/// The follower cannot detect the cut in time: `syncLimit` is an hour, and heartbeats are off.
#[test]
fn lock_outlasts_the_connection_of_a_holder_whose_server_is_cut_off() -> Result<()> {
    const SESSION: Duration = Duration::from_secs(4);
    let mut ensemble = Ensemble::with_links("locks-cut", &[Zab; 3])?;
    ensemble.set(&[1, 2, 3], "syncLimit", "7200");
    ensemble.set(&[1, 2, 3], "zab.failureTimeoutMs", "0");
    let (leader, clients) = (ensemble.serve(&[1, 2, 3])?, Clients::new()?);
    let (waiter, mut events) = clients.connect(&ensemble.address(leader))?;
    let mut holder = connect(&ensemble, leader % 3 + 1, SESSION)?;
    holder.call(OpCode::Create, &create_lock())?.expect_ok(|| "create".into())?;
    ensure!(clients.wait(waiter.exists(LOCK, Watch::Set))?.is_some());

    let cut_at = Instant::now();
    ensemble.links().set_between(&[leader % 3 + 1], Link::Silent);
    let pings = std::thread::spawn(move || {
        let mut answered = cut_at;
        loop {
            let sent_at = Instant::now();
            let is_answered = holder.send(OpCode::Ping, &Encoded([])).is_ok()
                && holder.receive_reply().is_ok_and(|reply| reply.is_some());
            if !is_answered || sent_at > cut_at + 3 * SESSION {
                return answered;
            }
            answered = sent_at;
            sleep(Duration::from_millis(50));
        }
    });
    clients.expect_watch(&mut events, EventType::NodeDeleted, LOCK)?;
    let released_at = Instant::now();
    let connected_until = pings.join().unwrap() + SESSION * 2 / 3;
    ensure!(connected_until <= released_at, "two holders for {:?}", connected_until - released_at);
    Ok(())
}

/// The holder neither reads nor writes, but its kernel accepts about 1 MB of events per second.
/// Each event takes two time slices. A second client without a watch dies later, so its znode must
/// not be the first to go.
#[test]
fn events_do_not_keep_the_lock_of_a_dead_holder() -> Result<()> {
    const SESSION: Duration = Duration::from_secs(10);
    let mut ensemble = Ensemble::new("locks-dead", &[Zab; 3])?;
    let (leader, clients) = (ensemble.serve(&[1, 2, 3])?, Clients::new()?);
    let ((writer, _events), path) =
        (clients.connect(&ensemble.address(leader))?, format!("/{}", "a".repeat(600_000)));
    clients.wait(writer.create(&path, b"", &[Acl::OPEN], CreateMode::Persistent))?;
    let mut holder = connect(&ensemble, leader % 3 + 1, SESSION)?;
    holder.call(OpCode::Create, &create_lock())?.expect_ok(|| "create".into())?;
    let mode = AddWatchMode::PersistentRecursive.code();
    holder.call(OpCode::AddWatch, &AddWatchRequest { path: "/".into(), mode })?;
    sleep(Duration::from_secs(1));
    let mut later = connect(&ensemble, leader % 3 + 1, SESSION)?;
    let create = CreateRequest { path: "/later".into(), ..create_lock() };
    later.call(OpCode::Create, &create)?.expect_ok(|| "create".into())?;

    poll_for(TIMEOUT, "the second session to expire", || {
        clients.wait(writer.set_data(&path, b"", -1))?;
        sleep(Duration::from_millis(600));
        Ok(clients.wait(writer.exists("/later", Watch::No))?.is_none().then_some(()))
    })?;
    ensure!(
        clients.wait(writer.exists(LOCK, Watch::No))?.is_none(),
        "the dead holder has the lock"
    );
    Ok(())
}

/// The `getACL` waits for the create, so the follower reads nothing that follows it.
#[test]
fn create_that_its_client_has_abandoned_does_not_take_effect_later() -> Result<()> {
    let zoo_cfg = "tickTime=2000\ninitLimit=30\nsyncLimit=30\npreAllocSize=1024\n\
                   maxSessionTimeout=120000\nzab.holdConnectionsMs=30000\n";
    let mut ensemble = Ensemble::configured("locks-abandoned", &[Zab, Zab, Java], zoo_cfg)?;
    ensemble.serve(&[1, 3])?;
    ensemble.start(2)?;
    ensure!(ensemble.wait_until_healthy(&[1, 2, 3], TIMEOUT)? == 3, "member 3 does not lead");
    let mut first = connect(&ensemble, 1, Duration::from_secs(120))?;
    let session = *first.session();

    ensemble.running(1)?.pause()?;
    first.send(OpCode::Create, &create_lock())?;
    first.send(OpCode::GetAcl, &PathRequest { path: "/".into() })?;
    drop(first);
    let _second = RawClient::resume(ensemble.running(2)?.client_address(), &session)?;
    ensemble.kill(3)?;
    ensemble.running(1)?.resume()?;
    ensemble.wait_until_healthy(&[1, 2], TIMEOUT)?;

    // Member 1 has sent its held requests to the new leader before it accepts this session.
    let clients = Clients::new()?;
    let (client, _events) = clients.connect(&ensemble.address(1))?;
    clients.catch_up(&client)?;
    ensure!(clients.wait(client.exists(LOCK, Watch::No))?.is_none(), "the lock is an orphan");
    Ok(())
}

#[test]
fn lock_keeps_a_raised_timeout_under_the_next_leader() -> Result<()> {
    check_raised_timeout("locks-raised", [Zab; 3])
}

#[test]
fn lock_keeps_a_raised_timeout_when_java_takes_over() -> Result<()> {
    check_raised_timeout("locks-raised-new-java", [Zab, Java, Zab])
}

#[test]
fn lock_keeps_a_timeout_that_was_raised_under_java() -> Result<()> {
    check_raised_timeout("locks-raised-old-java", [Zab, Zab, Java])
}

/// A session on member 1 gets a longer timeout when it is resumed, as after a change of
/// `maxSessionTimeout`. It is then idle for longer than its first timeout, under each leader.
fn check_raised_timeout(name: &str, kinds: [Kind; 3]) -> Result<()> {
    const FIRST: Duration = Duration::from_secs(4);
    let lines = "maxSessionTimeout=120000\nzab.holdConnectionsMs=30000\nzab.failureTimeoutMs=0\n";
    let mut ensemble = Ensemble::with_lines(name, &kinds, lines)?;
    ensemble.serve(&[1, 3])?;
    ensemble.start(2)?;
    ensure!(ensemble.wait_until_healthy(&[1, 2, 3], TIMEOUT)? == 3, "member 3 does not lead");
    let mut first = connect(&ensemble, 1, FIRST)?;
    first.call(OpCode::Create, &create_lock())?.expect_ok(|| "create".into())?;
    let session = SessionState { timeout_ms: 120_000, ..*first.session() };
    let address = ensemble.running(1)?.client_address();
    let mut holder = RawClient::resume(address, &session)?;
    let read_lock = |holder: &mut RawClient| {
        holder.call(OpCode::GetAcl, &PathRequest { path: LOCK.into() })?.expect_ok(|| LOCK.into())
    };
    sleep(FIRST * 3 / 2);
    read_lock(&mut holder)?;

    ensemble.kill(3)?;
    if kinds[2] == Java {
        // That leader has not logged the timeout, so the client must repeat it.
        holder.wait_until_closed()?;
        holder = poll_for(TIMEOUT, "the session to resume", || {
            Ok(RawClient::resume(address, &session).ok())
        })?;
    }
    ensemble.wait_until_healthy(&[1, 2], TIMEOUT)?;
    sleep(FIRST * 3 / 2);
    read_lock(&mut holder).map(drop)
}
