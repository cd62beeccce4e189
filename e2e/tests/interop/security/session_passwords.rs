//! Session passwords on real servers: secret among zab-servers, and derived beside Apache
//! ZooKeeper. `e2e/tests/server_upgrade.rs` covers the earlier releases.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use client::{Acl, Client, CreateMode, Error, Events, Session, Watch};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::{Kind, Program, Server, TIMEOUT};
use e2e::scratch::Scratch;
use e2e::wait::poll_for;
use jute::password::session_password as derived_password;

const ALL: [u8; 3] = [1, 2, 3];
const KEY_FILE: &str = "version-2/zab-session-key";

/// A client whose session owns an ephemeral znode.
struct Owner {
    client: Client,
    _events: Events,
    session: Session,
}

impl Owner {
    fn connect(clients: &Clients, addresses: &str) -> Result<Self> {
        let (client, _events) = clients.connect(addresses)?;
        let session = client.session().context("connected")?;
        let path = format!("/{:x}", session.id);
        clients.wait(client.create(&path, b"", &[Acl::OPEN], CreateMode::Ephemeral))?;
        Ok(Self { client, _events, session })
    }

    /// Ends the client but not its session. Call it before the client's server stops, because a
    /// client that is reconnecting could take the session back from its successor.
    fn disconnect(self) -> Session {
        self.session
    }

    fn move_to(self, clients: &Clients, address: &str) -> Result<Self> {
        Self::resume(clients, address, self.disconnect())
    }

    /// Resumes a session on `address`, and checks that it still owns its znode.
    fn resume(clients: &Clients, address: &str, session: Session) -> Result<Self> {
        let (client, _events) = clients.resume(address, session)?;
        let moved = Self { session: client.session().context("connected")?, client, _events };
        moved.ensure_alive(clients)?;
        Ok(moved)
    }

    /// Writes the znode, which fails if the connection was closed or the session has moved.
    fn ensure_alive(&self, clients: &Clients) -> Result<()> {
        let path = format!("/{:x}", self.session.id);
        let stat = clients.wait(self.client.set_data(&path, b"", -1))?;
        ensure!(stat.ephemeral_owner == self.session.id, "{stat:?}");
        Ok(())
    }

    fn is_secret(&self) -> bool {
        self.session.password != derived_password(self.session.id)
    }

    fn ensure_other_passwords_are_refused(&self, clients: &Clients, address: &str) -> Result<()> {
        let id = self.session.id;
        for password in [derived_password(id), [0; 16]] {
            let error = clients.resume(address, Session { id, password }).err();
            let error = error.with_context(|| format!("{address} accepted {password:?}"))?;
            ensure!(matches!(error.downcast_ref(), Some(Error::SessionExpired)), "{error:#}");
        }
        self.ensure_alive(clients)
    }
}

fn saved_key(data_directory: &Path) -> Result<String> {
    let text = fs::read_to_string(data_directory.join(KEY_FILE))?;
    let key = text.split_whitespace().find_map(|field| field.strip_prefix("key="));
    Ok(key.filter(|key| key.len() == 64).context("the file has no key")?.to_owned())
}

#[test]
fn standalone_server_keeps_its_key_private_and_across_restarts() -> Result<()> {
    let (scratch, clients) = (Scratch::new("passwords-standalone")?, Clients::new()?);
    let mut server = Server::serve_standalone(Kind::Zab, &scratch.path().join("a"), "")?;
    let address = server.client_address();
    let owner = Owner::connect(&clients, &address.to_string())?;
    owner.ensure_other_passwords_are_refused(&clients, &address.to_string())?;

    let session = owner.disconnect();
    server.kill()?;
    server =
        Server::restart(&Program::of(Kind::Zab)?, &scratch.path().join("a"), address.port(), &[])?;
    server.wait_until_serving()?;
    let owner = Owner::resume(&clients, &address.to_string(), session)?;
    owner.ensure_other_passwords_are_refused(&clients, &address.to_string())?;

    let mode = fs::metadata(server.data_directory().join(KEY_FILE))?.permissions().mode();
    ensure!(mode & 0o777 == 0o600, "the key file has mode {mode:o}");
    let key = saved_key(&server.data_directory())?;
    let mut outputs = vec![server.log()];
    for path in ["/status", "/metrics"] {
        outputs.push(server.http_get(path)?.1);
    }
    for word in ["conf", "envi", "mntr"] {
        outputs.push(server.four_letter_word(word)?);
    }
    ensure!(!outputs.concat().contains(&key), "an output contains the key");
    ensure!(server.log().contains("new sessions get secret passwords"), "{}", server.log());

    let other = Server::serve_standalone(Kind::Zab, &scratch.path().join("b"), "")?;
    Owner::connect(&clients, &other.client_address().to_string())?;
    ensure!(saved_key(&other.data_directory())? != key, "two servers have the same key");
    Ok(())
}

#[test]
fn setting_gives_live_and_new_sessions_derived_passwords() -> Result<()> {
    let (scratch, clients) = (Scratch::new("passwords-setting")?, Clients::new()?);
    let mut server = Server::serve_standalone(Kind::Zab, scratch.path(), "")?;
    let owner = Owner::connect(&clients, &server.client_address().to_string())?;
    ensure!(owner.is_secret(), "the default password is derived");
    let session = owner.disconnect();
    server.kill()?;
    server = Server::serve_standalone(Kind::Zab, scratch.path(), "zab.sessionPasswords=derived\n")?;
    let address = server.client_address().to_string();
    let owner = Owner::resume(&clients, &address, session)?;
    ensure!(!owner.is_secret() && !Owner::connect(&clients, &address)?.is_secret());
    ensure!(server.log().contains("passwords are derived from the session id"), "{}", server.log());
    Ok(())
}

#[test]
fn secret_session_survives_new_members_lost_disks_and_restarts() -> Result<()> {
    let (mut ensemble, clients) = (Ensemble::new("passwords", &[Kind::Zab; 3])?, Clients::new()?);
    [1, 2].into_iter().try_for_each(|id| ensemble.start(id))?;
    ensemble.wait_until_healthy(&[1, 2], TIMEOUT)?;
    let mut owner = Owner::connect(&clients, &ensemble.address(1))?;
    ensemble.start(3)?;
    let leader = ensemble.wait_until_healthy(&ALL, TIMEOUT)?;
    for id in ALL {
        owner.ensure_other_passwords_are_refused(&clients, &ensemble.address(id))?;
        owner = owner.move_to(&clients, &ensemble.address(id))?;
    }

    let session = owner.disconnect();
    ensemble.kill(leader)?;
    ensemble.wipe(leader)?;
    ensemble
        .wait_until_healthy(&Vec::from_iter(ALL.into_iter().filter(|id| *id != leader)), TIMEOUT)?;
    ensemble.start(leader)?;
    ensemble.wait_until_healthy(&ALL, TIMEOUT)?;
    let session = Owner::resume(&clients, &ensemble.address(leader), session)?.disconnect();

    // All logs are equal, so server 3 is elected. It gets its key back from server 1.
    ensemble.wait_until_in_sync(&ALL)?;
    ALL.into_iter().try_for_each(|id| ensemble.kill(id))?;
    fs::remove_file(ensemble.directory().join("3/data").join(KEY_FILE))?;
    [1, 3].into_iter().try_for_each(|id| ensemble.start(id))?;
    ensure!(ensemble.wait_until_healthy(&[1, 3], TIMEOUT)? == 3, "server 3 does not lead");
    owner = Owner::resume(&clients, &ensemble.address(3), session)?;
    owner.ensure_other_passwords_are_refused(&clients, &ensemble.address(1))
}

#[test]
fn live_session_follows_a_member_to_apache_zookeeper_and_back() -> Result<()> {
    let (mut ensemble, clients) =
        (Ensemble::new("passwords-mixed", &[Kind::Zab; 3])?, Clients::new()?);
    ALL.into_iter().try_for_each(|id| ensemble.start(id))?;
    let leader = ensemble.wait_until_healthy(&ALL, TIMEOUT)?;
    let follower = leader % 3 + 1;
    let mut owner = Owner::connect(&clients, &ensemble.addresses(&[follower, leader]))?;
    ensure!(owner.is_secret(), "the default password is derived");

    ensemble.terminate(follower)?;
    ensemble.start_as(follower, Kind::Java)?;
    ensemble.wait_until_healthy(&ALL, TIMEOUT)?;
    poll_for(TIMEOUT, "the client to reconnect", || {
        clients.wait(owner.client.exists("/", Watch::No)).map(Some)
    })?;
    owner.session = owner.client.session().context("connected")?;
    ensure!(!owner.is_secret(), "the client did not learn the derived password");
    let owner = owner.move_to(&clients, &ensemble.address(follower))?;
    let other = Owner::connect(&clients, &ensemble.address(leader))?;
    // The new client restarts its xids, and has seen no zxid. An Apache ZooKeeper follower that
    // lags would take the create for the result of its first write, and send no response.
    ensemble.wait_until_in_sync(&ALL)?;
    other.move_to(&clients, &ensemble.address(follower))?;
    let needed_by = format!("needed_by={follower}");
    ensemble.wait_for_line(leader, 0, &["passwords are derived", &needed_by])?;

    let owner = owner.move_to(&clients, &ensemble.address(leader))?;
    ensemble.terminate(follower)?;
    ensemble.start_as(follower, Kind::Zab)?;
    ensemble.wait_until_healthy(&ALL, TIMEOUT)?;
    let owner = owner.move_to(&clients, &ensemble.address(follower))?;
    ensure!(!owner.is_secret(), "the password of a live session changed again");
    let new = Owner::connect(&clients, &ensemble.address(follower))?;
    new.ensure_other_passwords_are_refused(&clients, &ensemble.address(leader))
}
