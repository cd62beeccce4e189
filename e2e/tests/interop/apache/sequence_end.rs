//! The end of a sequence counter, and of the data and ACL versions, in mixed ensembles.
//!
//! Member 1 is a zab-server and member 2 is an Apache ZooKeeper. Member 3 leads.

use anyhow::{Result, ensure};
use client::{Acl, Client, CreateMode, Error, ErrorCode, Watch};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::write_file;
use jute::multi::MultiOp;
use jute::request::{CreateRequest, GivenAcl};
use testkit::txns::snapshot_near_counter_ends;

use crate::apache::features::start_with_leader_3;

const MEMBERS: [u8; 3] = [1, 2, 3];
const HIGHEST: &str = "zab_sequence_number_max";
const MISMATCHES: &str = "digest_mismatches_count";

#[test]
fn zab_leader_issues_no_number_twice() -> Result<()> {
    let mut fixture = Fixture::start("sequence-end-zab", Zab)?;
    for _ in 0..2 {
        let error = fixture.create("/q/n-", CreateMode::PersistentSequential).unwrap_err();
        assert_eq!(error.downcast::<Error>()?, Error::Zookeeper(ErrorCode::NodeExists));
    }
    assert!(fixture.create_two_in_a_multi().is_err());
    fixture.write_restart_and_recreate()?;
    assert!(!fixture.ensemble.log(2).contains("First digest mismatch"));
    Ok(())
}

#[test]
fn java_leader_repeats_numbers_without_a_digest_alarm_on_zab() -> Result<()> {
    let mut fixture = Fixture::start("sequence-end-java", Java)?;
    for _ in 0..2 {
        let path = fixture.create("/q/n-", CreateMode::PersistentSequential)?;
        assert_eq!(path, "/q/n-2147483647");
        fixture.clients.wait(fixture.client.delete(&path, -1))?;
    }
    fixture.create_two_in_a_multi()?;
    let mut names = fixture.clients.wait(fixture.client.get_children("/q", Watch::No))?;
    names.sort();
    assert_eq!(names, ["m--2147483648", "m-2147483647"]);
    fixture.write_restart_and_recreate()?;
    // Apache ZooKeeper disagrees with its own digests.
    fixture.ensemble.wait_for_line(2, 0, &["First digest mismatch"])
}

struct Fixture {
    client: Client,
    clients: Clients,
    ensemble: Ensemble,
}

impl Fixture {
    /// Starts an ensemble, and uses up the counter of `/q`.
    fn start(name: &str, leader: Kind) -> Result<Self> {
        let mut ensemble = Ensemble::new(name, &[Zab, Java, leader])?;
        let (file, snapshot) = snapshot_near_counter_ends("/q");
        for id in MEMBERS {
            write_file(&ensemble.directory_of(id).join("data/version-2"), &file, &snapshot)?;
        }
        start_with_leader_3(&mut ensemble)?;
        ensemble.wait_for_line(1, 0, &["more than half used", "path=\"/q\""])?;
        let clients = Clients::new()?;
        let (client, _events) = clients.connect(&ensemble.address(3))?;
        let fixture = Self { client, clients, ensemble };
        assert_eq!(fixture.metric(HIGHEST)?, "2147483646");
        let path = fixture.create("/q/n-", CreateMode::PersistentSequential)?;
        assert_eq!(path, "/q/n-2147483646");
        fixture.clients.wait(fixture.client.delete(&path, -1))?;
        Ok(fixture)
    }

    fn create(&self, path: &str, mode: CreateMode) -> Result<String> {
        self.clients.wait(self.client.create(path, b"", &[Acl::OPEN], mode))
    }

    fn create_two_in_a_multi(&self) -> Result<()> {
        let create = MultiOp::Create(request("/q/m-", CreateMode::PersistentSequential));
        self.clients.wait(self.client.multi(vec![create.clone(), create])).map(drop)
    }

    /// Returns the value of a metric of member 1.
    fn metric(&self, name: &str) -> Result<String> {
        let (_, metrics) = self.ensemble.running(1)?.http_get("/metrics")?;
        let values = metrics.lines().filter_map(|it| it.strip_prefix(name)?.strip_prefix(' '));
        Ok(values.collect())
    }

    fn ensure_same_tree_without_alarm(&self) -> Result<()> {
        self.ensemble.ensure_same_tree(&self.clients, &MEMBERS)?;
        assert_eq!(self.metric(MISMATCHES)?, "0");
        let log = self.ensemble.log(1);
        ensure!(!log.contains("digest"), "{log}");
        Ok(())
    }

    /// Checks the writes that work after the end, a replay of their log, and the runbook's remedy.
    fn write_restart_and_recreate(&mut self) -> Result<()> {
        let (clients, client) = (&self.clients, &self.client);
        assert_eq!(clients.wait(client.set_data("/q", b"", i32::MAX))?.version, i32::MIN);
        assert_eq!(clients.wait(client.set_acl("/q", &[Acl::OPEN], i32::MAX))?.aversion, i32::MIN);
        // A wrong digest carries over to the unrelated writes that are in flight with it.
        let paths = Vec::from_iter((0..20).flat_map(|it| [format!("/q/{it}"), format!("/{it}")]));
        let creates =
            paths.iter().map(|it| client.create(it, b"", &[Acl::OPEN], CreateMode::Ephemeral));
        clients.wait(futures::future::try_join_all(creates))?;
        self.ensure_same_tree_without_alarm()?;

        // The log of member 1 ends with a create after the end of the counter.
        self.create("/q/last", CreateMode::Persistent)?;
        self.ensemble.wait_until_in_sync(&MEMBERS)?;
        self.ensemble.kill(1)?;
        self.ensemble.start(1)?;
        self.ensemble.wait_until_serving(&[1])?;
        self.ensemble.wait_for_line(1, 0, &["has ended", "path=\"/q\""])?;
        assert_eq!(self.metric(HIGHEST)?, "2147483647");

        let (clients, client) = (&self.clients, &self.client);
        for name in clients.wait(client.get_children("/q", Watch::No))? {
            clients.wait(client.delete(&format!("/q/{name}"), -1))?;
        }
        clients.wait(client.delete("/q", -1))?;
        self.create("/q", CreateMode::Persistent)?;
        assert_eq!(self.create("/q/n-", CreateMode::PersistentSequential)?, "/q/n-0000000000");
        self.ensure_same_tree_without_alarm()?;
        assert!(self.metric(HIGHEST)?.parse::<i32>()? < 100);
        Ok(())
    }
}

fn request(path: &str, mode: CreateMode) -> CreateRequest<'_> {
    let acl = Some(vec![GivenAcl::OPEN]);
    CreateRequest { path: path.into(), data: None, acl, flags: mode.code() }
}
