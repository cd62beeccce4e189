//! Servers and clients for one test, with a leader that is known beforehand.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, bail, ensure};
use client::{Acl, Client, CreateMode, Error, ErrorCode};
use e2e::changing::{Change, Changing, SUPER};
use e2e::clients::Clients;
use e2e::server::{Kind, PATIENCE};
use e2e::wait::wait_briefly_for;

pub(crate) const VOTER: &str = "participant";
pub(crate) const OBSERVER: &str = "observer";

/// The founders of most ensembles; the last one leads.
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

pub(crate) struct Stage {
    pub(crate) clients: Clients,
    pub(crate) servers: Changing,
}

impl Stage {
    /// Plays a story with servers that do not run yet. Their folders are kept if it ends early.
    pub(crate) fn play(kinds: &[Kind], story: impl FnOnce(&mut Self) -> Result<()>) {
        static PLAYED: AtomicUsize = AtomicUsize::new(0);
        let name = format!("reconfig-{}", PLAYED.fetch_add(1, Ordering::Relaxed));
        let servers = Changing::new(&name, kinds).expect("folders");
        let mut stage = Self { clients: Clients::new().expect("a thread"), servers };
        story(&mut stage).expect("the story");
    }

    /// Starts an ensemble that the last of `ids` leads: a bare majority can only agree on its
    /// highest id, and the others come later.
    pub(crate) fn found(&mut self, ids: &[u8]) -> Result<()> {
        let (others, majority) = ids.split_at((ids.len() - 1) / 2);
        for (starting, running) in [(majority, majority), (others, ids)] {
            for id in starting {
                self.servers.start(*id, ids)?;
            }
            let leader = self.servers.wait_for_leader(running)?;
            ensure!(Some(&leader) == ids.last(), "server {leader} leads {running:?}");
        }
        Ok(())
    }

    /// Starts a server that is no member yet, and waits until it is in step.
    pub(crate) fn start_joiner(&mut self, id: u8, members: &[u8]) -> Result<()> {
        self.servers.start(id, &[members, &[id]].concat())?;
        self.servers.wait_for_mode(id, "follower")
    }

    pub(crate) fn voters(&self, ids: &[u8]) -> Vec<String> {
        ids.iter().map(|id| self.servers.line(*id, VOTER)).collect()
    }

    /// Waits until these servers say that they are the members; returns the version.
    pub(crate) fn wait_for_voters(&self, ids: &[u8]) -> Result<String> {
        self.wait_for_members(ids, &self.voters(ids))
    }

    /// Waits until these servers name these members; returns the version.
    pub(crate) fn wait_for_members(&self, ids: &[u8], lines: &[String]) -> Result<String> {
        self.servers.wait_for_members(&self.clients, ids, lines)
    }

    /// Waits until `zoo.cfg` of a server names the file of this version, and that is there.
    pub(crate) fn wait_for_file(&self, id: u8, version: &str) -> Result<()> {
        let (directory, name) = (self.servers.directory(id), format!("zoo.cfg.dynamic.{version}"));
        wait_briefly_for(PATIENCE, &format!("{name} of server {id}"), || {
            let text = std::fs::read_to_string(directory.join("zoo.cfg"))?;
            ensure!(text.lines().any(|line| line.ends_with(&name)), "{text}");
            ensure!(!directory.join("zoo.cfg.dynamic.next").exists(), "another one is proposed");
            Ok(directory.join(&name).is_file().then_some(()))
        })
    }

    /// A client of one server, without any identity.
    pub(crate) fn anybody(&self, id: u8) -> Result<Client> {
        Ok(self.clients.connect(&self.servers.address(id))?.0)
    }

    /// A client of one server that may do everything.
    pub(crate) fn admin(&self, id: u8) -> Result<Client> {
        let client = self.anybody(id)?;
        self.clients.wait(client.add_auth("digest", SUPER))?;
        Ok(client)
    }

    /// Asks again while the leader misses a quorum, as it may for a moment on a busy machine. Any
    /// other outcome is final, a lost connection too.
    pub(crate) fn when_in_step<T>(&self, ask: impl AsyncFn() -> client::Result<T>) -> Result<T> {
        wait_briefly_for(PATIENCE, "a quorum in step", || {
            let answer = self.clients.wait(ask());
            Ok((code(&answer) != Some(ErrorCode::NewConfigNoQuorum)).then_some(answer))
        })?
    }

    /// The answer to a change that does not lack a quorum.
    pub(crate) fn change(&self, client: &Client, change: Change<'_>) -> Result<String> {
        self.when_in_step(async || change.ask(client).await)
    }

    /// One try to make a znode; returns its path.
    pub(crate) fn write(&self, client: &Client) -> Result<String> {
        self.clients.wait(client.create("/n-", b"", &[Acl::OPEN], CreateMode::PersistentSequential))
    }
}

/// The server's error, if that is what an outcome is.
pub(crate) fn code<T>(answer: &Result<T>) -> Option<ErrorCode> {
    match answer.as_ref().err()?.downcast_ref() {
        Some(Error::Zookeeper(code)) => Some(*code),
        _ => None,
    }
}

pub(crate) fn ensure_refused<T>(answer: Result<T>, expected: ErrorCode) -> Result<()> {
    match answer {
        _ if code(&answer) == Some(expected) => Ok(()),
        Ok(_) => bail!("granted; expected {expected:?}"),
        Err(error) => Err(error.context(format!("expected {expected:?}"))),
    }
}
