//! A point-in-time restore, for both kinds of server, standalone and as an ensemble.

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode, Session};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::{Server, TIMEOUT};
use e2e::local::tree_dump::{self, OWNER, TreeDump, creator_only};
use e2e::scratch::{Scratch, free_port};
use e2e::wait::poll_for;
use testkit::raw_client::{RawClient, SessionState};
use testkit::s3::BUCKET;
use testkit::wait::InTime as _;

use super::archive::{Archive, SUPERUSER, expect_code};

/// With this line, members in the data would replace those in the configuration.
const RECONFIGURABLE: &str = "reconfigEnabled=true\n";

#[test]
#[ignore = "needs SeaweedFS; the stage s3 runs it"]
fn both_servers_start_from_a_restore_and_accept_clients_that_saw_later_zxids() {
    let (archive, clients) = (Archive::new(), Clients::new().unwrap());
    let history = History::write(&archive, &clients).unwrap();
    for kind in [Zab, Java] {
        history.restore_standalone(&archive, &clients, kind).context(kind.name()).unwrap();
        history.restore_ensemble(&archive, &clients, kind).context(kind.name()).unwrap();
    }
    damage_a_segment(&archive).unwrap();
}

struct History {
    /// The zxid to restore, and the tree at that zxid.
    point: String,
    tree: TreeDump,
    /// A session that was open at that point, and the highest zxid that it saw later.
    session: Session,
    last_zxid: i64,
}

impl History {
    /// Archives an ensemble whose writes continue in a later epoch after the point.
    fn write(archive: &Archive, clients: &Clients) -> Result<Self> {
        let lines = format!("{SUPERUSER}{RECONFIGURABLE}");
        let mut source = Ensemble::with_lines("archived", &[Zab; 3], &lines)?;
        source.ids().try_for_each(|id| source.start(id))?;
        let leader = source.wait_until_healthy(&[1, 2, 3], TIMEOUT)?;
        let servers = source.addresses(&[1, 2, 3]);
        let _archiver = archive.start_archiver(&servers, source.directory())?;
        let (client, _events) = clients.connect(&servers)?;
        let session = client.session().context("the client is connected")?;
        clients.wait(client.add_auth("digest", OWNER.as_bytes()))?;
        for (path, acl, mode) in [
            ("/locks", Acl::OPEN, CreateMode::Persistent),
            ("/locks/held", Acl::OPEN, CreateMode::Ephemeral),
            ("/queue", Acl::OPEN, CreateMode::Persistent),
            ("/queue/n-", creator_only(), CreateMode::PersistentSequential),
        ] {
            clients.wait(client.create(path, "grüße".as_bytes(), &[acl], mode))?;
        }
        let point = format!("{:#x}", clients.wait(client.set_data("/queue", b"kept", -1))?.mzxid);
        let mut tree = tree_dump::read(clients, &servers)?;
        tree.retain(|path, _| !path.starts_with("/locks"));

        source.kill(leader)?;
        let last_zxid = poll_for(TIMEOUT, "a write in the next epoch", || {
            let (client, _events) = clients.connect(&servers)?;
            Ok(Some(clients.wait(client.set_data("/queue", b"lost", -1))?.mzxid))
        })?;
        archive.wait_for(&format!("{last_zxid:#x}"), source.directory())?;
        Ok(Self { point, tree, session, last_zxid })
    }

    fn restore_standalone(&self, archive: &Archive, clients: &Clients, kind: Kind) -> Result<()> {
        let scratch = Scratch::new("restored")?;
        archive.restore("0x7f00000001", scratch.path(), 3)?;
        let mut refusing = Server::start_standalone(kind, scratch.path(), free_port())?;
        ensure!(!refusing.wait_for_exit()?.success(), "{}", refusing.log());
        let reason = if kind == Java { "Not able to find valid snapshots" } else { "zab restore" };
        ensure!(refusing.log().contains(reason), "{}", refusing.log());

        archive.restore(&self.point, scratch.path(), 0)?;
        let server = Server::serve_standalone(kind, scratch.path(), "")?;
        self.check(clients, &server.client_address().to_string())?;
        ensure!(!server.log().contains("igest mismatch"), "{}", server.log());
        archive.restore(&self.point, scratch.path(), 4).map(|_| ())
    }

    fn restore_ensemble(&self, archive: &Archive, clients: &Clients, kind: Kind) -> Result<()> {
        let mut ensemble = Ensemble::with_lines("restored", &[kind; 2], RECONFIGURABLE)?;
        for id in ensemble.ids() {
            archive.restore(&self.point, &ensemble.directory().join(id.to_string()), 0)?;
            ensemble.start(id)?;
        }
        ensemble.wait_until_serving(&[1, 2])?;
        self.check(clients, &ensemble.address(1))?;
        ensemble.ensure_same_tree(clients, &[1, 2])
    }

    fn check(&self, clients: &Clients, address: &str) -> Result<()> {
        // The restored server must answer these at once, before it has any write of its own.
        ensure!(self.connect(address, Some(self.session))? <= 0, "the old session is still open");
        ensure!(self.connect(address, None)? > 0, "no session was opened");
        let mut found = tree_dump::read(clients, address)?;
        ensure!(found.remove("/locks").is_some());
        tree_dump::ensure_same(("archived", &self.tree), ("restored", &found))?;
        let (client, _events) = clients.connect(address)?;
        let mode = CreateMode::PersistentSequential;
        let next = clients.wait(client.create("/queue/n-", b"", &[Acl::OPEN], mode))?;
        ensure!(next == "/queue/n-0000000001", "created {next}");
        clients.wait(client.close())
    }

    /// Connects as a client that has seen `last_zxid`, and returns the session's timeout.
    fn connect(&self, address: &str, session: Option<Session>) -> Result<i32> {
        let Session { id, password } = session.unwrap_or(Session { id: 0, password: [0; 16] });
        let wanted =
            SessionState { id, password, last_zxid: self.last_zxid, ..SessionState::new(30_000) };
        let granted = RawClient::dial(address.parse()?, TIMEOUT)?.handshake(&wanted)?;
        Ok(granted.context("the server refused the client")?.timeout_ms)
    }
}

fn damage_a_segment(archive: &Archive) -> Result<()> {
    expect_code(&archive.command(&["backup", "verify"]).output_in_time()?, 0)?;
    let keys = archive.s3.keys().map_err(anyhow::Error::msg)?;
    let key = keys.iter().filter(|key| key.contains("/log.")).max().context("no segment")?;
    archive
        .s3
        .request("PUT", &format!("{BUCKET}/{key}"), Some(b"x"))
        .map_err(anyhow::Error::msg)?;
    let report = expect_code(&archive.command(&["backup", "verify"]).output_in_time()?, 8)?;
    ensure!(report.contains(key), "{report}");
    let error = archive.restore("latest", Scratch::new("damaged")?.path(), 10)?;
    ensure!(error.contains(key) && error.contains("Restorable without it"), "{error}");
    Ok(())
}
