//! Mixed ensembles of zab-server and Apache ZooKeeper, with each implementation as the leader.
//!
//! The member with the highest id leads first. Killing it makes the other implementation lead.
//! Between leader changes, the tests write through every member, wipe its data, and let it resync.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use client::{
    Acl, Client, CreateMode, Error, ErrorCode, EventType, Events, MultiOutcome, Session, Watch,
};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::TIMEOUT;
use e2e::local::tree_dump::{OWNER, creator_only};
use e2e::wait::poll_for;
use jute::multi::MultiOp;
use jute::request::{CheckVersionRequest, CreateRequest, DeleteRequest, GivenAcl, SetDataRequest};
use testkit::raw_client::RawClient;

#[test]
fn one_java_and_two_zab_servers_form_an_ensemble() {
    run("one-java", [Zab, Zab, Java], each_leads_in_turn);
}

#[test]
fn two_java_and_one_zab_server_form_an_ensemble() {
    run("two-java", [Java, Java, Zab], each_leads_in_turn);
}

#[test]
fn uncommitted_tail_is_truncated_when_old_leader_rejoins_at_once() {
    check_truncation(Rejoin::AtOnce);
}

#[test]
fn uncommitted_tail_is_truncated_when_old_leader_rejoins_after_writes() {
    check_truncation(Rejoin::AfterWrites);
}

#[test]
fn followers_abandon_a_java_leader_that_stops_committing() {
    run("stuck", [Zab, Zab, Java], abandon_stuck_leader);
}

#[test]
fn java_follower_gets_responses_in_request_order() {
    run("order", [Java, Zab, Zab], queued_requests_keep_their_order);
}

fn check_truncation(rejoin: Rejoin) {
    let name = |leader| format!("tail-of-{leader}-{rejoin:?}");
    run(&name("java"), [Zab, Zab, Java], |fixture| truncate_tail(fixture, rejoin));
    run(&name("zab"), [Java, Java, Zab], |fixture| truncate_tail(fixture, rejoin));
}

/// Runs one test. A failure panics while the fixture is alive, so that the server logs are printed
/// and the directories are kept.
fn run(name: &str, kinds: [Kind; 3], test: impl FnOnce(&mut Fixture) -> Result<()>) {
    eprintln!("{name}: {kinds:?}");
    let mut fixture = Fixture::new(name, &kinds).expect("failed to create the fixture");
    test(&mut fixture).expect("the test failed");
    fixture.log("finished");
}

/// Alternates leadership between members 3 and 2. Member 1 never leads, so it follows both
/// implementations.
fn each_leads_in_turn(fixture: &mut Fixture) -> Result<()> {
    fixture.start_with_leader_3()?;
    fixture.write_through(&[1, 2, 3])?;

    let failover = fixture.failover_client(&[3, 1, 2])?;
    fixture.kill_leader(3, &[1, 2])?;
    fixture.expect_leader(2)?;
    fixture.expect_failover(failover)?;
    fixture.write_through(&[1, 2])?;

    fixture.restart_and_compare(3)?;
    fixture.wipe(3)?;
    fixture.wipe(1)?;
    fixture.write_through(&[3, 1])?;

    fixture.kill_leader(2, &[1, 3])?;
    fixture.expect_leader(3)?;
    fixture.write_through(&[1, 3])?;
    fixture.restart_and_compare(2)?;
    fixture.wipe(2)?;
    fixture.write_through(&[2])?;
    fixture.ensemble.ensure_same_tree(&fixture.clients, &[1, 2, 3])?;
    fixture.stop_leader_gracefully(3)
}

/// Leader 3 logs a proposal that no follower receives, and all members are killed. Members 1 and 2
/// then form a quorum, and member 3 must discard the proposal when it rejoins.
fn truncate_tail(fixture: &mut Fixture, rejoin: Rejoin) -> Result<()> {
    fixture.start_with_leader_3()?;
    fixture.write_through(&[3])?;
    fixture.ensemble.ensure_same_tree(&fixture.clients, &[1, 2, 3])?;
    fixture.create_uncommitted_tail(3, &[1, 2])?;

    for id in [1, 2] {
        fixture.ensemble.start(id)?;
    }
    fixture.ensemble.wait_until_serving(&[1, 2])?;
    fixture.expect_leader(2)?;
    if rejoin == Rejoin::AfterWrites {
        // Extend the leader's history into a later epoch than the learner's.
        fixture.write_through(&[1])?;
    }
    let from = fixture.ensemble.log(3).len();
    fixture.ensemble.start(3)?;
    fixture.ensemble.wait_until_serving(&[3])?;
    // After writes in a later epoch, Apache ZooKeeper sends a snapshot, and is sent one.
    let words = match (fixture.ensemble.kind(3), rejoin) {
        (Java, Rejoin::AtOnce) => "Truncating log to get in sync with the leader",
        (Java, Rejoin::AfterWrites) => "Getting a snapshot from leader",
        (Zab, Rejoin::AtOnce) => "truncated the log",
        (Zab, Rejoin::AfterWrites) => "replaced the local history with the leader's snapshot",
    };
    fixture.ensemble.wait_for_line(3, from, &[words])?;
    fixture.log("member 3 rejoined");
    let (client, _events) = fixture.clients.connect(&fixture.ensemble.address(3))?;
    fixture.clients.catch_up(&client)?;
    let tail = fixture.clients.wait(client.exists("/tail", Watch::No))?;
    ensure!(tail.is_none(), "the truncated transaction is in the tree: {tail:?}");
    fixture.write_through(&[3])?;
    fixture.ensemble.ensure_same_tree(&fixture.clients, &[1, 2, 3])?;
    // Restart the member to check that the proposal is gone from its disk too.
    fixture.restart_and_compare_running(3)
}

/// Large multis queue on a zab-server leader. A `sync` or another session's write from the same
/// Apache ZooKeeper follower must not overtake them.
fn queued_requests_keep_their_order(fixture: &mut Fixture) -> Result<()> {
    fixture.start_with_leader_3()?;
    let (clients, java) = (&fixture.clients, fixture.ensemble.address(1));
    let ((busy, _), (other, _)) = (clients.connect(&java)?, clients.connect(&java)?);
    let check = |_| MultiOp::Check(CheckVersionRequest { path: "/".into(), version: -1 });
    let multi = || busy.multi((0..10_000).map(check).collect());
    let meanwhile = async {
        multi().await?;
        other.set_data("/", b"", -1).await
    };
    let multis = futures::future::try_join_all((0..8).map(|_| multi()));
    clients.wait(futures::future::try_join3(meanwhile, multis, busy.sync("/")))?;
    fixture.write_through(&[1])
}

/// An Apache ZooKeeper leader that receives a truncated write proposes the error under the previous
/// zxid, and then never commits again. It would stay the leader forever unless its followers leave.
fn abandon_stuck_leader(fixture: &mut Fixture) -> Result<()> {
    fixture.start_with_leader_3()?;
    fixture.write_through(&[1])?;
    let mut client = RawClient::connect(fixture.ensemble.running(3)?.client_address(), 5000)?;
    let from = fixture.ensemble.log(1).len();
    // A `create` header without a body.
    client.send_frames(&[[0, 0, 0, 1, 0, 0, 0, 1]]);
    fixture.ensemble.wait_for_line(1, from, &["PROPOSAL", "is a duplicate"])?;
    // The same server may be elected again, because a new epoch resets its state.
    fixture.ensemble.wait_until_healthy(&[1, 2, 3], TIMEOUT)?;
    fixture.write_through(&[1, 2, 3])
}

/// When the former leader rejoins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rejoin {
    /// Before the new epoch has any transaction.
    AtOnce,
    /// After the new epoch has transactions.
    AfterWrites,
}

/// An ensemble and the runtime of its clients.
struct Fixture {
    clients: Clients,
    ensemble: Ensemble,
    round: u32,
    start: Instant,
}

/// A client with an ephemeral znode and a watch, which fails over when its server is killed.
struct FailoverClient {
    client: Client,
    events: Events,
    session: Session,
}

impl Fixture {
    fn new(name: &str, kinds: &[Kind]) -> Result<Self> {
        let (clients, ensemble) = (Clients::new()?, Ensemble::new(name, kinds)?);
        Ok(Self { clients, ensemble, round: 0, start: Instant::now() })
    }

    /// Prints a step with its elapsed time, to show where a test failed or was slow.
    fn log(&self, what: &str) {
        eprintln!("[{:5.1} s] {what}", self.start.elapsed().as_secs_f64());
    }

    /// Starts all members in an order that makes member 3 the leader.
    fn start_with_leader_3(&mut self) -> Result<()> {
        self.ensemble.start(1)?;
        self.ensemble.start(3)?;
        self.ensemble.wait_until_serving(&[1, 3])?;
        self.ensemble.start(2)?;
        self.ensemble.wait_until_serving(&[2])?;
        self.expect_leader(3)
    }

    fn expect_leader(&self, id: u8) -> Result<()> {
        let leader = self.ensemble.leader()?;
        ensure!(leader == id, "member {leader} leads instead of {id}");
        self.log(&format!("member {id} leads"));
        Ok(())
    }

    /// Sends every kind of write through each of `ids`, and observes the results through the next
    /// member in the list.
    fn write_through(&mut self, ids: &[u8]) -> Result<()> {
        for (at, id) in ids.iter().enumerate() {
            let next = ids[(at + 1) % ids.len()];
            self.round += 1;
            let root = format!("/round-{}", self.round);
            let writer = self.clients.connect(&self.ensemble.address(*id))?.0;
            let (reader, mut events) = self.clients.connect(&self.ensemble.address(next))?;
            let place =
                || format!("{root} written through member {id} and read through member {next}");
            self.watched_writes(&root, &writer, &reader, &mut events).with_context(place)?;
            self.refused_writes(&root, &writer).with_context(place)?;
            self.transactions(&root, &writer).with_context(place)?;
            self.session_moves(&root, writer, next).with_context(place)?;
            self.clients.wait(reader.close())?;
            self.log(&format!("wrote through member {id}"));
        }
        Ok(())
    }

    fn watched_writes(
        &self,
        root: &str,
        writer: &Client,
        reader: &Client,
        events: &mut Events,
    ) -> Result<()> {
        let clients = &self.clients;
        let open = [Acl::OPEN];
        ensure!(clients.wait(reader.exists(root, Watch::Set))?.is_none());
        clients.wait(writer.create(root, b"one", &open, CreateMode::Persistent))?;
        clients.expect_watch(events, EventType::NodeCreated, root)?;
        clients.catch_up(reader)?;
        let (data, stat) = clients.wait(reader.get_data(root, Watch::Set))?;
        ensure!(data.as_deref() == Some(b"one") && stat.version == 0);
        let stat = clients.wait(writer.set_data(root, b"two", 0))?;
        ensure!(stat.version == 1);
        clients.expect_watch(events, EventType::NodeDataChanged, root)?;
        clients.wait(reader.get_children(root, Watch::Set))?;
        let first = format!("{root}/q-");
        let sequential = CreateMode::PersistentSequential;
        let paths: Vec<_> = (0..3)
            .map(|_| clients.wait(writer.create(&first, b"", &open, sequential)))
            .collect::<Result<_>>()?;
        let expected = [0, 1, 2].map(|counter| format!("{root}/q-{counter:010}"));
        ensure!(paths == expected, "{paths:?}");
        clients.expect_watch(events, EventType::NodeChildrenChanged, root)?;
        clients.catch_up(reader)?;
        clients.wait(reader.exists(&paths[1], Watch::Set))?;
        clients.wait(writer.delete(&paths[1], 0))?;
        clients.expect_watch(events, EventType::NodeDeleted, &paths[1])?;
        clients.wait(writer.add_auth("digest", OWNER.as_bytes()))?;
        let guarded = format!("{root}/guarded");
        clients.wait(writer.create(&guarded, b"x", &open, CreateMode::Persistent))?;
        clients.wait(writer.set_acl(&guarded, &[creator_only()], 0))?;
        clients.catch_up(reader)?;
        let denied = clients.wait(reader.get_data(&guarded, Watch::No));
        expect_code(denied, ErrorCode::NoAuth)
    }

    fn refused_writes(&self, root: &str, writer: &Client) -> Result<()> {
        let clients = &self.clients;
        let again = clients.wait(writer.create(root, b"", &[Acl::OPEN], CreateMode::Persistent));
        expect_code(again, ErrorCode::NodeExists)?;
        expect_code(clients.wait(writer.set_data(root, b"", 7)), ErrorCode::BadVersion)?;
        expect_code(clients.wait(writer.delete(root, -1)), ErrorCode::NotEmpty)?;
        expect_code(clients.wait(writer.delete("/nothing/here", -1)), ErrorCode::NoNode)
    }

    fn transactions(&self, root: &str, writer: &Client) -> Result<()> {
        fn create(path: &str) -> CreateRequest<'_> {
            let acl = Some(vec![GivenAcl::OPEN]);
            CreateRequest { path: path.into(), data: Some(b"m"), acl, flags: 0 }
        }
        let (a, b) = (format!("{root}/a"), format!("{root}/b"));
        let done = self.clients.wait(writer.multi(vec![
            MultiOp::Check(CheckVersionRequest { path: root.into(), version: 1 }),
            MultiOp::Create(create(&a)),
            MultiOp::Create(create(&b)),
            MultiOp::SetData(SetDataRequest { path: (&a).into(), data: Some(b"n"), version: 0 }),
            MultiOp::Delete(DeleteRequest { path: (&b).into(), version: 0 }),
        ]))?;
        ensure!(done.len() == 5 && done[1] == MultiOutcome::Create(a.clone()), "{done:?}");
        let failed = self.clients.wait(writer.multi(vec![
            MultiOp::Create(create(&b)),
            MultiOp::Create(create(&a)),
            MultiOp::Delete(DeleteRequest { path: root.into(), version: -1 }),
        ]));
        let failed = failed.expect_err("the second operation fails").downcast::<Error>()?;
        ensure!(failed == Error::MultiFailed { at: 1, code: ErrorCode::NodeExists }, "{failed}");
        ensure!(self.clients.wait(writer.exists(&b, Watch::No))?.is_none());
        Ok(())
    }

    /// Creates an ephemeral znode, resumes the session on member `next`, and checks that closing it
    /// there deletes the znode.
    fn session_moves(&self, root: &str, writer: Client, next: u8) -> Result<()> {
        let clients = &self.clients;
        let path = format!("{root}/e-");
        let mode = CreateMode::EphemeralSequential;
        let path = clients.wait(writer.create(&path, b"", &[Acl::OPEN], mode))?;
        let session = writer.session().context("connected")?;
        drop(writer);
        let (moved, _events) = clients.resume(&self.ensemble.address(next), session)?;
        clients.catch_up(&moved)?;
        let stat = clients
            .wait(moved.exists(&path, Watch::No))?
            .context("the ephemeral znode is missing")?;
        ensure!(
            stat.ephemeral_owner == session.id,
            "{stat:?} is not owned by session {:#x}",
            session.id
        );
        let (other, mut events) = clients.connect(&self.ensemble.address(next))?;
        ensure!(clients.wait(other.exists(&path, Watch::Set))?.is_some());
        clients.wait(moved.close())?;
        clients.expect_watch(&mut events, EventType::NodeDeleted, &path)?;
        clients.wait(other.close())
    }

    /// Connects a [`FailoverClient`] to the first of `ids`.
    fn failover_client(&self, ids: &[u8]) -> Result<FailoverClient> {
        let (client, events) = self.clients.connect(&self.ensemble.addresses(ids))?;
        let mode = CreateMode::Ephemeral;
        self.clients.wait(client.create("/failover", b"", &[Acl::OPEN], mode))?;
        ensure!(self.clients.wait(client.exists("/after-failover", Watch::Set))?.is_none());
        let session = client.session().context("connected")?;
        Ok(FailoverClient { client, events, session })
    }

    /// Checks that the client has failed over with its session, ephemeral znode and watch.
    fn expect_failover(&self, mut failover: FailoverClient) -> Result<()> {
        let clients = &self.clients;
        let (writer, _events) = clients.connect(&self.ensemble.address(1))?;
        clients.wait(writer.create(
            "/after-failover",
            b"",
            &[Acl::OPEN],
            CreateMode::Persistent,
        ))?;
        clients.expect_watch(&mut failover.events, EventType::NodeCreated, "/after-failover")?;
        let stat = clients.wait(failover.client.exists("/failover", Watch::No))?;
        let owner = stat.context("the ephemeral znode is missing")?.ephemeral_owner;
        ensure!(
            owner == failover.session.id,
            "the ephemeral znode has another owner after the failover"
        );
        clients.wait(failover.client.close())?;
        clients.wait(writer.sync("/"))?;
        ensure!(clients.wait(writer.exists("/failover", Watch::No))?.is_none());
        clients.wait(writer.close())
    }

    /// Kills the leader right after a series of writes, and checks that every acknowledged write
    /// survives.
    fn kill_leader(&mut self, id: u8, others: &[u8]) -> Result<()> {
        self.expect_leader(id)?;
        let (client, _events) = self.clients.connect(&self.ensemble.address(others[0]))?;
        let root = format!("/under-{id}-{}", self.round);
        let open = [Acl::OPEN];
        self.clients.wait(client.create(&root, b"", &open, CreateMode::Persistent))?;
        let mode = CreateMode::PersistentSequential;
        let child = format!("{root}/n-");
        let mut acknowledged = Vec::new();
        for _ in 0..20 {
            acknowledged.push(self.clients.wait(client.create(&child, b"", &open, mode))?);
        }
        // With equal logs, the ids determine the next leader.
        self.ensemble.wait_until_in_sync(&[1, 2, 3])?;
        self.ensemble.kill(id)?;
        self.log(&format!("leader {id} killed"));
        drop(client);
        self.ensemble.wait_until_new_leader(others)?;
        for other in others {
            let (client, _events) = self.clients.connect(&self.ensemble.address(*other))?;
            self.clients.wait(client.sync("/"))?;
            for path in &acknowledged {
                let there = self.clients.wait(client.exists(path, Watch::No))?;
                ensure!(
                    there.is_some(),
                    "{path} was acknowledged but is missing on member {other}"
                );
            }
            self.clients.wait(client.close())?;
        }
        Ok(())
    }

    fn restart_and_compare(&mut self, id: u8) -> Result<()> {
        self.ensemble.start(id)?;
        self.ensemble.wait_until_serving(&[id])?;
        self.log(&format!("member {id} restarted"));
        self.write_through(&[id])?;
        self.ensemble.ensure_no_digest_alarm()?;
        self.ensemble.ensure_same_tree(&self.clients, &[1, 2, 3])
    }

    fn restart_and_compare_running(&mut self, id: u8) -> Result<()> {
        self.ensemble.kill(id)?;
        self.restart_and_compare(id)
    }

    /// Deletes a follower's data and checks that it resyncs from a snapshot.
    fn wipe(&mut self, id: u8) -> Result<()> {
        self.ensemble.kill(id)?;
        self.ensemble.wipe(id)?;
        let from = self.ensemble.log(id).len();
        self.ensemble.start(id)?;
        self.ensemble.wait_until_serving(&[id])?;
        let word = match self.ensemble.kind(id) {
            Java => "Getting a snapshot from leader",
            Zab => "replaced the local history with the leader's snapshot",
        };
        self.ensemble.wait_for_line(id, from, &[word])?;
        self.log(&format!("member {id} wiped and resynced"));
        self.ensemble.ensure_no_digest_alarm()?;
        self.ensemble.ensure_same_tree(&self.clients, &[1, 2, 3])
    }

    /// Stops the leader with SIGTERM and checks that the others keep serving.
    fn stop_leader_gracefully(&mut self, id: u8) -> Result<()> {
        let others: Vec<_> = self.ensemble.ids().filter(|other| *other != id).collect();
        self.ensemble.terminate(id)?;
        self.ensemble.wait_until_new_leader(&others)?;
        self.write_through(&others)?;
        self.ensemble.ensure_same_tree(&self.clients, &others)
    }

    /// Makes the leader log a write that no follower receives, and then kills all members.
    fn create_uncommitted_tail(&mut self, leader: u8, followers: &[u8]) -> Result<()> {
        let (client, _events) = self.clients.connect(&self.ensemble.address(leader))?;
        self.ensemble.wait_until_in_sync(&[1, 2, 3])?;
        // A paused follower never reads the proposal, which is lost when the follower is killed.
        for id in followers {
            self.ensemble.running(*id)?.pause()?;
        }
        let writer = client.clone();
        let written = self.clients.start(async move {
            writer.create("/tail", b"", &[Acl::OPEN], CreateMode::Persistent).await
        });
        poll_for(TIMEOUT, "the leader to log the write", || {
            Ok(self.ensemble.log_files_contain(leader, b"/tail")?.then_some(()))
        })?;
        for id in followers {
            self.ensemble.kill(*id)?;
        }
        self.ensemble.kill(leader)?;
        let response =
            self.clients.wait(async { written.await.expect("the write task does not panic") });
        ensure!(response.is_err(), "a write was acknowledged without a quorum");
        self.log(&format!("all members killed; member {leader} has an uncommitted tail"));
        Ok(())
    }
}

fn expect_code<T: std::fmt::Debug>(response: Result<T>, expected: ErrorCode) -> Result<()> {
    match response {
        Ok(response) => anyhow::bail!("expected {expected}, got {response:?}"),
        Err(error) => {
            let error = error.downcast::<Error>()?;
            ensure!(error == Error::Zookeeper(expected), "expected {expected}, got {error}");
            Ok(())
        }
    }
}
