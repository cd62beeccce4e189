//! Runs ClickHouse's own client, which chdb embeds, against servers with Keeper's extensions.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode, Id, Watch};
use e2e::kubernetes::lab::series;
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::proxy::LocalProxy;
use e2e::local::python::{with_chdb, with_older_chdbs};
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::{TIMEOUT, write_file};
use e2e::repository;
use e2e::wait::poll_for;

const MEMBERS: [u8; 3] = [1, 2, 3];
const FLAGS: &str = "/keeper/feature_flags";
const ENABLED: &str = "zab.keeperExtensions=true\n";

/// One ClickHouse process with one session, on member 1.
struct ClickHouse {
    process: Child,
    output: BufReader<ChildStdout>,
}

impl ClickHouse {
    /// Starts it with further `settings` in the `zookeeper` section.
    fn start(ensemble: &Ensemble, settings: &str) -> Result<Self> {
        let address = ensemble.running(1)?.client_address();
        Self::start_at(&with_chdb()?, address, ensemble.directory(), settings)
    }

    fn start_at(
        python: &str,
        address: SocketAddr,
        directory: &Path,
        settings: &str,
    ) -> Result<Self> {
        let (host, port) = (address.ip(), address.port());
        let config = format!(
            "<clickhouse>\
               <zookeeper><node><host>{host}</host><port>{port}</port></node>{settings}</zookeeper>\
               <keeper_map_path_prefix>/clickhouse/maps</keeper_map_path_prefix>\
               <allow_experimental_transactions>1</allow_experimental_transactions>\
             </clickhouse>"
        );
        let mut process = Command::new("timeout")
            .args(["--kill-after=5", "600", python])
            .arg(repository().join("e2e/clients/clickhouse/session.py"))
            .arg(directory.join("clickhouse"))
            .arg(write_file(directory, "clickhouse.xml", config)?)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = BufReader::new(process.stdout.take().context("the output is not piped")?);
        Ok(Self { process, output })
    }

    /// Runs a statement and returns its result, with spaces between the values.
    fn query(&mut self, statement: &str) -> Result<String> {
        writeln!(self.process.stdin.as_mut().context("the input is closed")?, "{statement}")?;
        let mut line = String::new();
        ensure!(self.output.read_line(&mut line)? > 0, "ClickHouse has exited at: {statement}");
        ensure!(!line.starts_with("error:"), "{statement}: {line}");
        Ok(line.trim_end().to_owned())
    }
}

impl Drop for ClickHouse {
    /// Closes the input, at which the process exits.
    fn drop(&mut self) {
        let _exited = self.process.wait();
    }
}

/// Waits until member 1 advertises the extensions, or until it does not.
fn wait_for_flags(ensemble: &Ensemble, are_advertised: bool) -> Result<()> {
    let clients = Clients::new()?;
    let (client, _events) = clients.connect(&ensemble.address(1))?;
    poll_for(TIMEOUT, "the feature flags to change", || {
        let stat = clients.wait(async { Ok(client.get_data(FLAGS, Watch::No).await.is_ok()) })?;
        Ok((stat == are_advertised).then_some(()))
    })
}

fn serve(name: &str) -> Result<Ensemble> {
    let zoo_cfg = format!("tickTime=2000\ninitLimit=10\nsyncLimit=5\npreAllocSize=1024\n{ENABLED}");
    let mut ensemble = Ensemble::configured(name, &[Zab; 3], &zoo_cfg)?;
    ensemble.serve(&MEMBERS)?;
    wait_for_flags(&ensemble, true)?;
    Ok(ensemble)
}

fn metric(ensemble: &Ensemble, name: &str) -> Result<f64> {
    Ok(series(&ensemble.running(1)?.http_get("/metrics")?.1, name).unwrap_or_default())
}

#[test]
fn tables_counters_and_transactions_work_with_64_bit_xids() -> Result<()> {
    let ensemble = serve("clickhouse-tables")?;
    let mut clickhouse = ClickHouse::start(&ensemble, "<use_xid_64>true</use_xid_64>")?;
    let replicated = "ReplicatedMergeTree('/tables/events', 'one') ORDER BY id";
    for (statement, expected) in [
        ("CREATE TABLE map (k String, v UInt8) ENGINE = KeeperMap('/m') PRIMARY KEY k", ""),
        ("INSERT INTO map VALUES ('a', 1), ('b', 2), ('c', 3)", ""),
        ("ALTER TABLE map UPDATE v = 9 WHERE k = 'b'", ""),
        ("DELETE FROM map WHERE k = 'c'", ""),
        ("SELECT * FROM map ORDER BY k", "a 1 b 9"),
        ("SELECT v FROM map WHERE k IN ('a', 'missing')", "1"),
        ("DROP TABLE map SYNC", ""),
        (&format!("CREATE TABLE events (id UInt8) ENGINE = {replicated}"), ""),
        ("DROP TABLE events SYNC", ""),
        ("SELECT generateSerialID('s') FROM numbers(3)", "0 1 2"),
        ("BEGIN TRANSACTION", ""),
        ("ROLLBACK", ""),
    ] {
        assert_eq!(clickhouse.query(statement)?, expected, "{statement}");
    }
    // ClickHouse sends the other extensions only as members of a multi, which are not counted.
    for operation in ["filtered_list", "remove_recursive", "multi_read"] {
        let name = format!("zab_operation_duration_seconds_count{{operation=\"{operation}\"}}");
        assert!(metric(&ensemble, &name)? > 0.0, "ClickHouse sent no {operation}");
    }
    let clients = Clients::new()?;
    let (client, _events) = clients.connect(&ensemble.address(2))?;
    clients.catch_up(&client)?;
    assert_eq!(clients.wait(client.exists("/tables/events", Watch::No))?, None);
    ensemble.ensure_same_tree(&clients, &MEMBERS)
}

#[test]
fn read_of_100_000_keys_succeeds_and_a_write_of_that_size_fails() -> Result<()> {
    let ensemble = serve("clickhouse-large")?;
    let mut clickhouse = ClickHouse::start(&ensemble, "<use_xid_64>true</use_xid_64>")?;
    clickhouse
        .query("CREATE TABLE map (k UUID, v UInt8) ENGINE = KeeperMap('/m') PRIMARY KEY k")?;
    let insert = |rows| format!("INSERT INTO map SELECT generateUUIDv4(), 1 FROM numbers({rows})");
    for _ in 0..20 {
        clickhouse.query(&insert(5_000))?;
    }
    let sessions = "zab_operation_duration_seconds_count{operation=\"create_session\"}";
    let sum = "SELECT sum(v) FROM map SETTINGS max_threads = 1, max_block_size = 100000";
    assert_eq!(clickhouse.query(sum)?, "100000");
    let sessions_before = metric(&ensemble, sessions)?;
    clickhouse.query(&insert(30_000)).unwrap_err();
    assert_eq!(clickhouse.query(sum)?, "100000");
    assert_eq!(metric(&ensemble, sessions)?, sessions_before);
    Ok(())
}

#[test]
fn full_tree_fails_only_the_query_in_every_release() -> Result<()> {
    for python in with_older_chdbs()?.into_iter().chain([with_chdb()?]) {
        for root in ["", "/app"] {
            for (lines, is_proxied) in [("", false), (ENABLED, false), ("", true), (ENABLED, true)]
            {
                fill_tree(&python, root, lines, is_proxied).with_context(|| {
                    format!("{python}, root {root:?}, {lines:?}, proxied: {is_proxied}")
                })?;
            }
        }
    }
    Ok(())
}

fn fill_tree(python: &str, root: &str, lines: &str, is_proxied: bool) -> Result<()> {
    let all_lines = format!("{lines}zab.treeBytes=1048576\n");
    let mut ensemble = Ensemble::with_lines("clickhouse-full", &[Zab; 2], &all_lines)?;
    ensemble.serve(&[1, 2])?;
    wait_for_flags(&ensemble, lines == ENABLED)?;
    let clients = Clients::new()?;
    let (client, _events) = clients.connect(&ensemble.address(2))?;
    clients.wait(client.create("/app", b"", &[Acl::OPEN], CreateMode::Persistent))?;
    ensemble.wait_until_in_sync(&[1, 2])?;
    let proxy = LocalProxy::start(&ensemble.addresses(&[1, 2]))?;
    let address = if is_proxied { proxy.address.clone() } else { ensemble.address(1) };
    let settings = if root.is_empty() { String::new() } else { format!("<root>{root}</root>") };
    let mut clickhouse =
        ClickHouse::start_at(python, address.parse()?, ensemble.directory(), &settings)?;
    // The default database of older releases cannot have this kind of table.
    clickhouse.query("CREATE DATABASE d ENGINE = Atomic")?;
    clickhouse
        .query("CREATE TABLE d.map (k UInt8, v String) ENGINE = KeeperMap('/m') PRIMARY KEY k")?;
    let insert = |key| format!("INSERT INTO d.map SELECT {key}, repeat('v', 400000)");
    let refusal = (0..9).find_map(|key| clickhouse.query(&insert(key)).err());
    let refusal = refusal.context("the tree is not full")?.to_string();
    ensure!(refusal.contains("Bad arguments"), "{refusal}");
    assert_eq!(clickhouse.query("SELECT length(v) FROM d.map WHERE k = 0")?, "400000");
    assert!(
        clients.wait(client.exists(&format!("{root}/clickhouse/maps/m"), Watch::No))?.is_some()
    );
    Ok(())
}

/// The znodes are like those of a tenant, and ClickHouse logs in as its stored user.
#[test]
fn tenant_at_its_quota_fails_only_the_query_and_can_make_room() -> Result<()> {
    let lines = format!(
        "{ENABLED}enforceQuota=true\nenforce.auth.enabled=true\nenforce.auth.schemes=user\n\
         DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n"
    );
    let mut ensemble = Ensemble::with_lines("clickhouse-quota", &[Zab; 2], &lines)?;
    ensemble.serve(&[1, 2])?;
    let clients = Clients::new()?;
    let (client, _events) = clients.connect(&ensemble.address(1))?;
    clients.wait(client.add_auth("digest", b"super:test"))?;
    let entry = |scheme, id: &'static str, perms| Acl { perms, id: Id { scheme, id: id.into() } };
    let (closed, private) =
        ([entry("world", "anyone", 0)], [entry("user", "alice", 31), entry("inherit", "", 0)]);
    let limits = "count=-1,bytes=-1=;byteHardLimit=1000000;countHardLimit=100;zabOperator=1";
    for (path, data, acl) in [
        ("/zookeeper/users", "", &closed[..]),
        ("/zookeeper/users/alice", "digest-md5 27f2c59f218fbdb6ca4931bd09c81504", &closed),
        ("/zookeeper/quota/shop", "", &closed),
        ("/zookeeper/quota/shop/zookeeper_limits", limits, &closed),
        ("/zookeeper/quota/shop/zookeeper_stats", "", &closed),
        ("/shop", "", &closed),
        ("/shop/orders", "", &private),
    ] {
        clients.wait(client.create(path, data.as_bytes(), acl, CreateMode::Persistent))?;
    }
    let settings = "<root>/shop/orders</root><identity>alice:secret</identity>";
    let mut clickhouse = ClickHouse::start(&ensemble, settings)?;
    clickhouse
        .query("CREATE TABLE map (k UInt8, v String) ENGINE = KeeperMap('/m') PRIMARY KEY k")?;
    // The first size reaches the limit on bytes, and the second that on znodes.
    for bytes in [400_000, 1] {
        let insert = |key| format!("INSERT INTO map SELECT {key}, repeat('v', {bytes})");
        let refusal = (0..100).find_map(|key| Some((key, clickhouse.query(&insert(key)).err()?)));
        let (rows, refusal) = refusal.context("the quota is not enforced")?;
        ensure!(rows > 1 && refusal.to_string().contains("Bad arguments"), "{refusal}");
        assert_eq!(clickhouse.query("SELECT count() FROM map")?, rows.to_string());
        clickhouse.query("TRUNCATE TABLE map")?;
    }
    Ok(())
}

/// The ACLs are those that the operator gives a `ZabUser` with `chroot: /clickhouse` under
/// `auth.required`. ClickHouse has no `<root>`, so it creates `/clickhouse` again in each session.
#[test]
fn user_works_in_its_chroot_below_a_read_only_root() -> Result<()> {
    for python in with_older_chdbs()?.into_iter().chain([with_chdb()?]) {
        for lines in ["", ENABLED] {
            work_in_chroot(&python, lines).with_context(|| format!("{python}, {lines:?}"))?;
        }
    }
    Ok(())
}

fn work_in_chroot(python: &str, lines: &str) -> Result<()> {
    let all_lines = format!(
        "{lines}enforce.auth.enabled=true\nenforce.auth.schemes=user,x509,sasl\n\
         DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n"
    );
    let mut ensemble = Ensemble::with_lines("clickhouse-chroot", &[Zab; 2], &all_lines)?;
    ensemble.serve(&[1, 2])?;
    let clients = Clients::new()?;
    let (client, _events) = clients.connect(&ensemble.address(1))?;
    clients.wait(client.add_auth("digest", b"super:test"))?;
    let entry = |scheme, id: &'static str, perms| Acl { perms, id: Id { scheme, id: id.into() } };
    let closed = [entry("world", "anyone", 0)];
    let private = [entry("user", "alice", 31), entry("inherit", "", 0)];
    for (path, data, acl) in [
        ("/zookeeper/users", "", &closed[..]),
        ("/zookeeper/users/alice", "digest-md5 27f2c59f218fbdb6ca4931bd09c81504", &closed),
        ("/clickhouse", "", &private),
    ] {
        clients.wait(client.create(path, data.as_bytes(), acl, CreateMode::Persistent))?;
    }
    clients.wait(client.set_acl("/", &[entry("world", "anyone", 1)], -1))?;
    let (address, login) = (ensemble.address(1).parse()?, "<identity>alice:secret</identity>");
    let mut clickhouse = ClickHouse::start_at(python, address, ensemble.directory(), login)?;
    clickhouse.query("CREATE DATABASE d ENGINE = Atomic")?;
    clickhouse
        .query("CREATE TABLE d.map (k UInt8, v String) ENGINE = KeeperMap('/m') PRIMARY KEY k")?;
    clickhouse.query("INSERT INTO d.map SELECT 1, 'a'")?;
    assert_eq!(clickhouse.query("SELECT v FROM d.map")?, "a");
    Ok(())
}

#[test]
fn session_lasts_through_20_elections() -> Result<()> {
    let mut ensemble = serve("clickhouse-elections")?;
    let mut clickhouse = ClickHouse::start(&ensemble, "")?;
    let sessions = "zab_operation_duration_seconds_count{operation=\"create_session\"}";
    assert_eq!(clickhouse.query("SELECT generateSerialID('s')")?, "0");
    let sessions_before = metric(&ensemble, sessions)?;
    for election in 1..=20 {
        // A leader that is frozen keeps its connections, but one that is killed cannot.
        let leader = ensemble.wait_until_healthy(&MEMBERS, TIMEOUT)?;
        if leader == 1 {
            ensemble.running(1)?.pause()?;
            ensemble.wait_until_healthy(&[2, 3], TIMEOUT)?;
            ensemble.running(1)?.resume()?;
        } else {
            ensemble.kill(leader)?;
        }
        assert_eq!(clickhouse.query("SELECT generateSerialID('s')")?, election.to_string());
        if leader != 1 {
            ensemble.start(leader)?;
        }
    }
    // ClickHouse opens a new session whenever it loses its connection.
    assert!(sessions_before > 0.0);
    assert_eq!(metric(&ensemble, sessions)?, sessions_before);
    Ok(())
}

#[test]
fn flags_follow_the_voters_and_zookeeper_can_take_over() -> Result<()> {
    let mut ensemble = serve("clickhouse-mixed")?;
    let mut clickhouse = ClickHouse::start(&ensemble, "")?;
    clickhouse.query("CREATE TABLE map (k String) ENGINE = KeeperMap('/m') PRIMARY KEY k")?;
    clickhouse.query("INSERT INTO map VALUES ('a')")?;

    // The next leader knows that the voter that is down has the extensions.
    ensemble.kill(3)?;
    ensemble.wait_until_healthy(&[1, 2], TIMEOUT)?;
    wait_for_flags(&ensemble, true)?;
    ensemble.start_as(3, Java)?;
    ensemble.wait_until_healthy(&MEMBERS, TIMEOUT)?;
    wait_for_flags(&ensemble, false)?;

    // The session goes on with the extensions, and ZooKeeper applies their transactions.
    clickhouse.query("DROP TABLE map SYNC")?;
    ensemble.ensure_same_tree(&Clients::new()?, &MEMBERS)?;

    // Under ZooKeeper as the leader, the first write of an extension ends the session.
    ensemble.kill(2)?;
    ensemble.wait_until_healthy(&[1, 3], TIMEOUT)?;
    ensure!(ensemble.leader()? == 3, "ZooKeeper does not lead");
    let create = "CREATE TABLE IF NOT EXISTS new (k String) ENGINE = KeeperMap('/n') PRIMARY KEY k";
    clickhouse.query(create).or_else(|_lost| clickhouse.query(create))?;
    clickhouse.query("INSERT INTO new VALUES ('b')")?;
    assert_eq!(clickhouse.query("SELECT * FROM new")?, "b");
    Ok(())
}

#[test]
fn extensions_stay_off_while_a_clients_own_keeper_znode_exists() -> Result<()> {
    let (mut ensemble, clients) = (Ensemble::new("clickhouse-taken", &[Zab; 2])?, Clients::new()?);
    ensemble.serve(&[1, 2])?;
    let (client, _events) = clients.connect(&ensemble.address(1))?;
    clients.wait(client.create("/keeper", b"", &[Acl::OPEN], CreateMode::Persistent))?;
    for id in [1, 2] {
        ensemble.terminate(id)?;
        ensemble.add_lines(id, ENABLED);
    }
    ensemble.serve(&[1, 2])?;
    ensemble.wait_for_line(1, 0, &["the znode /keeper exists"])?;
    wait_for_flags(&ensemble, false)?;
    let (client, _events) = clients.connect(&ensemble.address(1))?;
    clients.wait(client.delete("/keeper", -1))?;
    wait_for_flags(&ensemble, true)
}
