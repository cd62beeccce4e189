//! The fixture of the reconfiguration tests: servers with a predictable leader, and their clients.

use anyhow::{Result, bail, ensure};
use client::{Acl, Client, CreateMode, Error, ErrorCode};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::reconfigurable::{Change, SUPER_CREDENTIALS};
use e2e::local::server::{Kind, TIMEOUT};
use e2e::wait::poll_for;

pub(crate) const VOTER: &str = "participant";
pub(crate) const OBSERVER: &str = "observer";

/// The initial members of most ensembles. The last one leads.
pub(crate) const THREE: &[u8] = &[1, 2, 3];

pub(crate) const fn joining(lines: &str) -> Change<'_> {
    Change { joining: Some(lines), ..Change::NONE }
}

pub(crate) const fn leaving(ids: &str) -> Change<'_> {
    Change { leaving: Some(ids), ..Change::NONE }
}

pub(crate) const fn members(lines: &str) -> Change<'_> {
    Change { members: Some(lines), ..Change::NONE }
}

pub(crate) struct Fixture {
    pub(crate) clients: Clients,
    pub(crate) servers: Ensemble,
}

impl Fixture {
    /// Runs `test` with servers that have not been started yet. Their directories are kept if it
    /// fails.
    pub(crate) fn run(kinds: &[Kind], test: impl FnOnce(&mut Self) -> Result<()>) {
        let servers =
            Ensemble::reconfigurable("reconfig", kinds).expect("failed to create the fixture");
        let mut fixture =
            Self { clients: Clients::new().expect("failed to start the client runtime"), servers };
        test(&mut fixture).expect("the test failed");
    }

    /// Starts an ensemble in which the last of `ids` leads. A bare majority starts first, because
    /// it can only elect its highest id. The other servers start after the election.
    pub(crate) fn bootstrap(&mut self, ids: &[u8]) -> Result<()> {
        let (others, majority) = ids.split_at((ids.len() - 1) / 2);
        for (starting, running) in [(majority, majority), (others, ids)] {
            for id in starting {
                self.servers.start_among(*id, ids)?;
            }
            let leader = self.servers.wait_until_new_leader(running)?;
            ensure!(Some(&leader) == ids.last(), "unexpected leader {leader} among {running:?}");
        }
        Ok(())
    }

    /// Starts a server that is not yet a member, and waits until it is in sync.
    pub(crate) fn start_joiner(&mut self, id: u8, members: &[u8]) -> Result<()> {
        self.servers.start_among(id, &[members, &[id]].concat())?;
        self.servers.wait_for_mode(id, "follower")
    }

    pub(crate) fn voters(&self, ids: &[u8]) -> Vec<String> {
        ids.iter().map(|id| self.servers.member_line(*id, VOTER)).collect()
    }

    /// Waits until these servers report themselves as the only members, all voters. Returns the
    /// configuration version.
    pub(crate) fn wait_for_voters(&self, ids: &[u8]) -> Result<String> {
        self.wait_for_members(ids, &self.voters(ids))
    }

    /// Waits until these servers report the member `lines`. Returns the configuration version.
    pub(crate) fn wait_for_members(&self, ids: &[u8], lines: &[String]) -> Result<String> {
        self.servers.wait_for_members(&self.clients, ids, lines)
    }

    /// Waits until a server's `zoo.cfg` refers to the dynamic file of `version`, that file exists,
    /// and no other configuration is pending.
    pub(crate) fn wait_for_file(&self, id: u8, version: &str) -> Result<()> {
        let (directory, name) =
            (self.servers.directory_of(id), format!("zoo.cfg.dynamic.{version}"));
        poll_for(TIMEOUT, &format!("server {id} to write {name}"), || {
            let text = std::fs::read_to_string(directory.join("zoo.cfg"))?;
            ensure!(text.lines().any(|line| line.ends_with(&name)), "{text}");
            ensure!(
                !directory.join("zoo.cfg.dynamic.next").exists(),
                "another configuration is pending"
            );
            Ok(directory.join(&name).is_file().then_some(()))
        })
    }

    /// Connects an unauthenticated client to one server.
    pub(crate) fn anonymous(&self, id: u8) -> Result<Client> {
        Ok(self.clients.connect(&self.servers.address(id))?.0)
    }

    /// Connects a superuser client to one server.
    pub(crate) fn admin(&self, id: u8) -> Result<Client> {
        let client = self.anonymous(id)?;
        self.clients.wait(client.add_auth("digest", SUPER_CREDENTIALS))?;
        Ok(client)
    }

    /// Retries `request` while it fails with `NewConfigNoQuorum`, which can happen briefly on a
    /// busy machine. Any other result is final, including a connection loss.
    pub(crate) fn retry_until_quorum<T>(
        &self,
        request: impl AsyncFn() -> client::Result<T>,
    ) -> Result<T> {
        poll_for(TIMEOUT, "a quorum to be in sync", || {
            let response = self.clients.wait(request());
            Ok((code(&response) != Some(ErrorCode::NewConfigNoQuorum)).then_some(response))
        })?
    }

    /// Sends a `reconfig`, retrying on `NewConfigNoQuorum`.
    pub(crate) fn change(&self, client: &Client, change: Change<'_>) -> Result<String> {
        self.retry_until_quorum(async || change.send(client).await)
    }

    /// Creates a sequential znode without retrying, and returns its path.
    pub(crate) fn write(&self, client: &Client) -> Result<String> {
        self.clients.wait(client.create("/n-", b"", &[Acl::OPEN], CreateMode::PersistentSequential))
    }
}

/// Returns the server's error code if `response` is a server error.
pub(crate) fn code<T>(response: &Result<T>) -> Option<ErrorCode> {
    match response.as_ref().err()?.downcast_ref() {
        Some(Error::Zookeeper(code)) => Some(*code),
        _ => None,
    }
}

pub(crate) fn ensure_refused<T>(response: Result<T>, expected: ErrorCode) -> Result<()> {
    match response {
        _ if code(&response) == Some(expected) => Ok(()),
        Ok(_) => bail!("the request succeeded, expected {expected:?}"),
        Err(error) => Err(error.context(format!("expected {expected:?}"))),
    }
}
