//! Containers, TTL znodes, quotas, local sessions, the audit log, read-only mode and `sync` in
//! mixed ensembles.
//!
//! Member 1 is a zab-server and member 2 is an Apache ZooKeeper. Member 3 leads. Every check runs
//! through every member, so Apache ZooKeeper confirms each expected value.

use anyhow::{Context as _, Result, ensure};
use client::{Acl, Client, CreateMode, Error, ErrorCode, Watch};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::links::Link;
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::TIMEOUT;
use e2e::wait::poll_for;
use jute::OpCode;
use jute::request::{ReadRequest, SetDataRequest};
use testkit::raw_client::{RawClient, SessionState};

const FEATURES: &str = "-Dznode.container.checkIntervalMs=200\n\
                        -Dzookeeper.extendedTypesEnabled=true\n\
                        -Dzookeeper.enforceQuota=true\n\
                        -Dzookeeper.audit.enable=true\n\
                        -Dreadonlymode.enabled=true\n\
                        localSessionsEnabled=true\n\
                        localSessionsUpgradingEnabled=true\n";

const MEMBERS: [u8; 3] = [1, 2, 3];

#[test]
fn features_work_under_a_zab_leader() {
    let mut fixture = Fixture::start("features-zab", Zab).unwrap();
    fixture.check_all(1).unwrap();
}

#[test]
fn features_work_under_a_java_leader() {
    let mut fixture = Fixture::start("features-java", Java).unwrap();
    fixture.check_all(2).unwrap();
}

/// Apache ZooKeeper answers this `sync`, and the client then reads stale data.
#[test]
fn cut_off_leader_does_not_answer_sync() {
    let mut ensemble = Ensemble::with_links("cut-off-sync", &[Zab, Java, Zab]).unwrap();
    start_with_leader_3(&mut ensemble).unwrap();
    let clients = Clients::new().unwrap();
    let (client, _events) = clients.connect(&ensemble.address(3)).unwrap();

    // The majority that confirms this `sync` includes the Apache ZooKeeper follower.
    ensemble.kill(1).unwrap();
    clients.wait(client.sync("/")).unwrap();

    ensemble.links().set_between(&[3], Link::Silent);
    assert_eq!(error_of(clients.wait(client.sync("/"))), Some(Error::ConnectionLoss));
}

pub(crate) fn start_with_leader_3(ensemble: &mut Ensemble) -> Result<()> {
    ensemble.start(1)?;
    ensemble.start(3)?;
    ensemble.wait_until_healthy(&[1, 3], TIMEOUT)?;
    ensemble.start(2)?;
    let leader = ensemble.wait_until_healthy(&MEMBERS, TIMEOUT)?;
    ensure!(leader == 3, "member {leader} leads instead of 3");
    Ok(())
}

fn error_of<T>(result: Result<T>) -> Option<Error> {
    result.err()?.downcast().ok()
}

struct Fixture {
    clients: Clients,
    ensemble: Ensemble,
}

impl Fixture {
    fn start(name: &str, leader: Kind) -> Result<Self> {
        let mut ensemble = Ensemble::with_lines(name, &[Zab, Java, leader], FEATURES)?;
        start_with_leader_3(&mut ensemble)?;
        Ok(Self { clients: Clients::new()?, ensemble })
    }

    /// Runs every check. `survivor` is the member that ends up alone and read-only.
    fn check_all(&mut self, survivor: u8) -> Result<()> {
        // Until the first write, the members report different zxids for the same state.
        self.create(&self.connect(3)?, "/first", "", CreateMode::Persistent)?;
        for id in MEMBERS {
            let through = |what| format!("{what} through member {id}");
            self.local_session_is_upgraded(id).context(through("local sessions"))?;
            self.empty_container_is_deleted(id).context(through("containers"))?;
            self.expired_ttl_znode_is_deleted(id).context(through("TTL znodes"))?;
            self.hard_quota_is_enforced(id).context(through("quotas"))?;
        }
        self.ensemble.wait_for_line(1, 0, &["operation=create", "znode=/container-1/lock"])?;
        self.ensemble.ensure_no_digest_alarm()?;
        self.ensemble.ensure_same_tree(&self.clients, &MEMBERS)?;
        self.resynced_member_counts_quota_usage().context("quotas after a snapshot")?;
        self.member_without_quorum_is_read_only(survivor).context("read-only mode")
    }

    fn connect(&self, id: u8) -> Result<Client> {
        Ok(self.clients.connect(&self.ensemble.address(id))?.0)
    }

    fn create(&self, client: &Client, path: &str, data: &str, mode: CreateMode) -> Result<String> {
        self.clients.wait(client.create(path, data.as_bytes(), &[Acl::OPEN], mode))
    }

    fn exists(&self, client: &Client, path: &str) -> Result<bool> {
        Ok(self.clients.wait(client.exists(path, Watch::No))?.is_some())
    }

    fn wait_until_deleted(&self, client: &Client, path: &str) -> Result<()> {
        let what = format!("the deletion of {path}");
        poll_for(TIMEOUT, &what, || Ok((!self.exists(client, path)?).then_some(())))
    }

    fn local_session_is_upgraded(&self, id: u8) -> Result<()> {
        self.ensemble.wait_until_in_sync(&MEMBERS)?;
        let zxid = || Ok::<_, anyhow::Error>(self.ensemble.running(3)?.zxid());
        let before = zxid()?;
        let client = self.connect(id)?;
        self.clients.wait(client.sync("/"))?;
        ensure!(zxid()? == before, "a local session caused a transaction");

        let path = format!("/ephemeral-{id}");
        self.create(&client, &format!("/by-local-session-{id}"), "", CreateMode::Persistent)?;
        self.create(&client, &path, "", CreateMode::Ephemeral)?;
        self.ensemble.wait_until_in_sync(&MEMBERS)?;

        // Only a global session can move to another member.
        let session = client.session().context("the client has no session")?;
        drop(client);
        let (moved, _events) = self.clients.resume(&self.ensemble.address(id % 3 + 1), session)?;
        let stat = self.clients.wait(moved.exists(&path, Watch::No))?;
        ensure!(stat.map(|it| it.ephemeral_owner) == Some(session.id), "{path} has {stat:?}");
        self.clients.wait(moved.close())?;
        self.wait_until_deleted(&self.connect(id)?, &path)
    }

    fn empty_container_is_deleted(&self, id: u8) -> Result<()> {
        let client = self.connect(id)?;
        let [used, unused] = ["container", "unused"].map(|name| format!("/{name}-{id}"));
        for path in [&used, &unused] {
            self.clients.wait(client.create_container(path, b"", &[Acl::OPEN]))?;
        }
        let lock = self.create(&client, &format!("{used}/lock"), "", CreateMode::Persistent)?;
        self.clients.wait(client.delete(&lock, -1))?;
        self.wait_until_deleted(&client, &used)?;
        ensure!(self.exists(&client, &unused)?, "a container that never had a child was deleted");
        Ok(())
    }

    fn expired_ttl_znode_is_deleted(&self, id: u8) -> Result<()> {
        let client = self.connect(id)?;
        let [short, long] = ["short", "long"].map(|name| format!("/{name}-{id}"));
        for (path, ttl_ms) in [(&long, 3_600_000), (&short, 100)] {
            let mode = CreateMode::PersistentTtl;
            self.clients.wait(client.create_with_ttl(path, b"", &[Acl::OPEN], mode, ttl_ms))?;
        }
        self.wait_until_deleted(&client, &short)?;
        ensure!(self.exists(&client, &long)?, "{long} was deleted before its TTL");
        Ok(())
    }

    fn hard_quota_is_enforced(&self, id: u8) -> Result<()> {
        let client = self.connect(id)?;
        let create = |path: String, data| self.create(&client, &path, data, CreateMode::Persistent);
        let root = create(format!("/limited-{id}"), "")?;
        // These are the requests of zkCli's `setquota -N 3`.
        let quota = create(format!("/zookeeper/quota{root}"), "")?;
        let limits = "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=3";
        create(format!("{quota}/zookeeper_limits"), limits)?;
        create(format!("{quota}/zookeeper_stats"), "count=0,bytes=0")?;

        create(format!("{root}/a"), "12345")?;
        create(format!("{root}/b"), "12")?;
        self.ensemble.wait_until_in_sync(&MEMBERS)?;
        let error = error_of(create(format!("{root}/c"), ""));
        ensure!(error == Some(Error::Zookeeper(ErrorCode::QuotaExceeded)), "got {error:?}");
        self.ensure_usage(&client, id)
    }

    fn ensure_usage(&self, client: &Client, id: u8) -> Result<()> {
        let path = format!("/zookeeper/quota/limited-{id}/zookeeper_stats");
        let usage = self.clients.wait(client.get_data(&path, Watch::No))?.0;
        ensure!(usage.as_deref() == Some(b"count=3,bytes=7"), "{path} is {usage:?}");
        Ok(())
    }

    fn resynced_member_counts_quota_usage(&mut self) -> Result<()> {
        self.ensemble.kill(1)?;
        self.ensemble.wipe(1)?;
        self.ensemble.start(1)?;
        self.ensemble.wait_until_healthy(&MEMBERS, TIMEOUT)?;
        self.ensure_usage(&self.connect(1)?, 2)
    }

    fn member_without_quorum_is_read_only(&mut self, survivor: u8) -> Result<()> {
        for id in MEMBERS.into_iter().filter(|id| *id != survivor) {
            self.ensemble.kill(id)?;
        }
        let server = self.ensemble.running(survivor)?;
        let is_read_only = || Ok((server.four_letter_word("isro")? == "ro").then_some(()));
        poll_for(TIMEOUT, "read-only mode", is_read_only)?;

        let dial = || RawClient::dial(server.client_address(), TIMEOUT);
        let ordinary = SessionState::new(10_000);
        ensure!(dial()?.handshake(&ordinary)?.is_none(), "an ordinary client was accepted");
        let mut client = dial()?;
        let granted = client.handshake(&SessionState { read_only: true, ..ordinary })?;
        ensure!(granted.context("a read-only client was not accepted")?.read_only);
        let read = ReadRequest { path: "/long-1".into(), watch: false };
        ensure!(client.call(OpCode::GetData, &read)?.err == 0, "the read failed");
        let write = SetDataRequest { path: "/long-1".into(), data: None, version: -1 };
        let error = client.call(OpCode::SetData, &write)?.err;
        ensure!(error == ErrorCode::NotReadOnly.code(), "the write returned {error}");

        self.ensemble.start(3)?;
        self.ensemble.wait_until_healthy(&[survivor, 3], TIMEOUT)?;
        self.create(&self.connect(survivor)?, "/writable", "", CreateMode::Persistent).map(drop)
    }
}
