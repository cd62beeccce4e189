//! A local ensemble for dynamic reconfiguration tests, with any mix of zab-server and Apache
//! ZooKeeper.
//!
//! The harness writes a server's configuration file for its first start. After that, the server
//! maintains the file itself.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use client::{Client, Watch};
use jute::Text;
use jute::request::ReconfigRequest;

use crate::local::clients::Clients;
use crate::local::server::{Kind, Program, Server, Setup, TIMEOUT};
use crate::local::tree_dump;
use crate::scratch::{Scratch, free_port};
use crate::wait::poll_for;

/// The digest credentials of the superuser, which may change the membership.
pub const SUPER_CREDENTIALS: &[u8] = b"super:secret";

const COMMON_CONFIG: &str = "tickTime=500\ninitLimit=20\nsyncLimit=10\npreAllocSize=1024\n\
                            reconfigEnabled=true\nstandaloneEnabled=false\n\
                            DigestAuthenticationProvider.superDigest=\
                            super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n";

/// The znode that holds the current configuration.
pub const CONFIG_PATH: &str = "/zookeeper/config";

#[derive(Debug)]
struct ServerSlot {
    kind: Kind,
    directory: PathBuf,
    /// The host of the quorum port and the election port.
    peer_host: Ipv4Addr,
    quorum_port: u16,
    election_port: u16,
    client_port: u16,
    /// Settings that extend or override [`COMMON_CONFIG`].
    settings: BTreeMap<String, String>,
    running: Option<Server>,
}

/// One of the three ports of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// The port on which a leader accepts learners.
    Quorum,
    /// The leader election port.
    Election,
    /// The client port.
    Client,
}

/// A set of servers, of which any subset can be members of the ensemble.
#[derive(Debug)]
pub struct ReconfigurableEnsemble {
    slots: BTreeMap<u8, ServerSlot>,
    // Declared last, so that the servers are killed before their directories are removed.
    _scratch: Scratch,
}

impl ReconfigurableEnsemble {
    /// Allocates ports and directories for the servers without starting them. Ids start at 1.
    ///
    /// # Errors
    /// Fails if the scratch directory cannot be created.
    pub fn new(name: &str, kinds: &[Kind]) -> Result<Self> {
        let scratch = Scratch::new(name)?;
        let mut slots = BTreeMap::new();
        for (id, kind) in (1_u8..).zip(kinds) {
            let ports = [(); 3].map(|()| free_port());
            let slot = ServerSlot {
                kind: *kind,
                directory: scratch.path().join(format!("{id}")),
                peer_host: Ipv4Addr::LOCALHOST,
                quorum_port: ports[0],
                election_port: ports[1],
                client_port: ports[2],
                settings: BTreeMap::new(),
                running: None,
            };
            slots.insert(id, slot);
        }
        let mut ensemble = Self { slots, _scratch: scratch };
        if kinds.contains(&Kind::Java) {
            // Otherwise the first Apache ZooKeeper server makes the tests' clients reconnect.
            let own = (1_u8..).zip(kinds).filter(|(_, kind)| **kind == Kind::Zab).map(|it| it.0);
            ensemble.set(&Vec::from_iter(own), "zab.sessionPasswords", "derived");
        }
        Ok(ensemble)
    }

    fn slot(&self, id: u8) -> &ServerSlot {
        &self.slots[&id]
    }

    /// Returns the `server.N=…` line of a server. `role` is `participant` or `observer`.
    #[must_use]
    pub fn member_line(&self, id: u8, role: &str) -> String {
        let ServerSlot { peer_host, quorum_port, election_port, client_port, .. } = self.slot(id);
        format!(
            "server.{id}={peer_host}:{quorum_port}:{election_port}:{role};127.0.0.1:{client_port}"
        )
    }

    /// Moves the peer ports of each server to the loopback address that ends in its id, so that
    /// certificates can tell the servers apart.
    pub fn use_separate_hosts(&mut self) {
        for (id, slot) in &mut self.slots {
            slot.peer_host = Ipv4Addr::new(127, 0, 0, *id);
        }
    }

    /// Allocates a new port for a server. The server uses it after a reconfiguration with its new
    /// [`member_line`](Self::member_line).
    ///
    /// # Errors
    /// Currently never fails.
    pub fn move_port(&mut self, id: u8, port: Port) -> Result<()> {
        let new = free_port();
        self.slots.entry(id).and_modify(|slot| match port {
            Port::Quorum => slot.quorum_port = new,
            Port::Election => slot.election_port = new,
            Port::Client => {
                slot.client_port = new;
                slot.running.iter_mut().for_each(|it| it.move_client_port(new));
            }
        });
        Ok(())
    }

    /// Returns the client address of a server as `host:port`.
    #[must_use]
    pub fn address(&self, id: u8) -> String {
        format!("127.0.0.1:{}", self.slot(id).client_port)
    }

    /// Returns the connect string for these servers.
    #[must_use]
    pub fn addresses(&self, ids: &[u8]) -> String {
        ids.iter().map(|id| self.address(*id)).collect::<Vec<_>>().join(",")
    }

    /// Returns the implementation that a server runs.
    #[must_use]
    pub fn kind(&self, id: u8) -> Kind {
        self.slot(id).kind
    }

    /// Returns the directory that holds a server's configuration files.
    #[must_use]
    pub fn directory(&self, id: u8) -> &Path {
        &self.slot(id).directory
    }

    /// Returns the number of one of a server's ports.
    #[must_use]
    pub fn port(&self, id: u8, port: Port) -> u16 {
        match port {
            Port::Quorum => self.slot(id).quorum_port,
            Port::Election => self.slot(id).election_port,
            Port::Client => self.slot(id).client_port,
        }
    }

    /// Adds a setting to the file that [`start`](Self::start) writes for these servers.
    pub fn set(&mut self, ids: &[u8], key: &str, value: &str) {
        for (_, slot) in self.slots.iter_mut().filter(|(id, _)| ids.contains(id)) {
            slot.settings.insert(key.to_owned(), value.to_owned());
        }
    }

    /// Writes a configuration file that lists `members` as voters, and starts the server.
    ///
    /// # Errors
    /// Fails if the binary is missing or the file cannot be written.
    pub fn start(&mut self, id: u8, members: &[u8]) -> Result<()> {
        let common = COMMON_CONFIG.lines().filter_map(|line| line.split_once('='));
        let own = self.slot(id).settings.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        let mut zoo_cfg = String::new();
        for (key, value) in common.chain(own).collect::<BTreeMap<_, _>>() {
            writeln!(zoo_cfg, "{key}={value}")?;
        }
        for member in members {
            writeln!(zoo_cfg, "{}", self.member_line(*member, "participant"))?;
        }
        let slot = self.slot(id);
        let setup = Setup {
            directory: &slot.directory,
            client_port: slot.client_port,
            server_id: Some(id),
            zoo_cfg: &zoo_cfg,
            prefix: &[],
        };
        let server = Server::start(&Program::of(slot.kind)?, &setup)?;
        self.set_running(id, server);
        Ok(())
    }

    /// Starts a server with the configuration files that its previous run left.
    ///
    /// # Errors
    /// Fails if the binary or the configuration file is missing.
    pub fn restart(&mut self, id: u8) -> Result<()> {
        let slot = self.slot(id);
        let program = Program::of(slot.kind)?;
        let server = Server::restart(&program, &slot.directory, slot.client_port, &[])?;
        self.set_running(id, server);
        Ok(())
    }

    fn set_running(&mut self, id: u8, server: Server) {
        self.slots.entry(id).and_modify(|slot| slot.running = Some(server));
    }

    /// Returns the process of a server.
    ///
    /// # Errors
    /// Fails if the server is not running.
    pub fn running(&mut self, id: u8) -> Result<&mut Server> {
        let slot = self.slots.get_mut(&id).context("unknown server id")?;
        slot.running.as_mut().with_context(|| format!("server {id} is not running"))
    }

    /// Kills a server with SIGKILL.
    ///
    /// # Errors
    /// Fails if the server is not running.
    pub fn kill(&mut self, id: u8) -> Result<()> {
        self.running(id)?.kill()?;
        self.slots.entry(id).and_modify(|slot| slot.running = None);
        Ok(())
    }

    /// Sends SIGTERM to a server and waits for it to exit.
    ///
    /// # Errors
    /// Fails if the server is not running or does not exit.
    pub fn terminate(&mut self, id: u8) -> Result<()> {
        self.running(id)?.terminate()?;
        self.slots.entry(id).and_modify(|slot| slot.running = None);
        Ok(())
    }

    /// Checks that these servers show clients identical trees.
    ///
    /// # Errors
    /// Fails with the differences.
    pub fn ensure_same_tree(&self, clients: &Clients, ids: &[u8]) -> Result<()> {
        let servers = ids.iter().map(|id| {
            let name = format!("server {id} ({:?})", self.slot(*id).kind);
            (name, self.address(*id))
        });
        tree_dump::ensure_all_same(clients, servers)
    }

    /// Returns `leader`, `follower` or `observer`, or `None` if the server is not serving.
    #[must_use]
    pub fn mode(&self, id: u8) -> Option<String> {
        self.slot(id).running.as_ref()?.mode()
    }

    /// Waits until all of these servers serve and exactly one leads. Returns the leader's id.
    ///
    /// # Errors
    /// Fails after [`TIMEOUT`].
    pub fn wait_for_leader(&self, ids: &[u8]) -> Result<u8> {
        poll_for(TIMEOUT, "all servers to serve under one leader", || {
            let modes: Vec<_> = ids.iter().map(|id| (*id, self.mode(*id))).collect();
            let leads = |mode: &Option<String>| mode.as_deref() == Some("leader");
            let leaders: Vec<_> = modes.iter().filter(|(_, mode)| leads(mode)).collect();
            match leaders[..] {
                [(id, _)] if modes.iter().all(|(_, mode)| mode.is_some()) => Ok(Some(*id)),
                _ => bail!("{modes:?}"),
            }
        })
    }

    /// Waits until a server reports the mode `expected`.
    ///
    /// # Errors
    /// Fails after [`TIMEOUT`].
    pub fn wait_for_mode(&self, id: u8, expected: &str) -> Result<()> {
        poll_for(TIMEOUT, &format!("server {id} to reach mode {expected}"), || {
            let mode = self.mode(id);
            ensure!(mode.as_deref() == Some(expected), "its mode is {mode:?}");
            Ok(Some(()))
        })
    }

    /// Waits until these servers all report the member lines `members` under the same configuration
    /// version. Returns that version in hexadecimal.
    ///
    /// # Errors
    /// Fails after [`TIMEOUT`].
    pub fn wait_for_members(
        &self,
        clients: &Clients,
        ids: &[u8],
        members: &[String],
    ) -> Result<String> {
        let mut version = None;
        for id in ids {
            let (client, _events) = clients.connect(&self.address(*id))?;
            let seen = poll_for(TIMEOUT, "the servers to report the new membership", || {
                let (text, _) = clients.wait(client.get_data(CONFIG_PATH, Watch::No))?;
                let text = String::from_utf8(text.unwrap_or_default().to_vec())?;
                let (lines, seen) =
                    text.rsplit_once("\nversion=").context("the configuration has no version")?;
                let mut lines: Vec<_> = lines.lines().collect();
                lines.sort_unstable();
                let mut expected: Vec<_> = members.iter().map(String::as_str).collect();
                expected.sort_unstable();
                ensure!(lines == expected, "server {id} reports {text}");
                ensure!(
                    version.as_deref().is_none_or(|it| it == seen),
                    "versions differ: {version:?} and {seen}"
                );
                Ok(Some(seen.to_owned()))
            })?;
            version = Some(seen);
            // Closing may fail, because a server disconnects its clients when its role changes.
            let _ = clients.wait(client.close());
        }
        version.context("no server ids were given")
    }
}

/// The arguments of a `reconfig` request.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    /// The comma-separated lines of members to add or modify.
    pub joining: Option<&'a str>,
    /// The comma-separated ids of members to remove.
    pub leaving: Option<&'a str>,
    /// The complete new member list, for a non-incremental change.
    pub members: Option<&'a str>,
    /// The configuration version that the change applies to, or -1 for any version.
    pub from: i64,
}

impl<'a> Change<'a> {
    /// An empty change.
    pub const NONE: Self = Self { joining: None, leaving: None, members: None, from: -1 };

    /// Returns the wire request for this change.
    #[must_use]
    pub fn request(self) -> ReconfigRequest<'a> {
        ReconfigRequest {
            joining: self.joining.map_or(Text::NULL, Text::from),
            leaving: self.leaving.map_or(Text::NULL, Text::from),
            new_members: self.members.map_or(Text::NULL, Text::from),
            current_config_id: self.from,
        }
    }

    /// Sends the change and returns the new configuration.
    ///
    /// # Errors
    /// Returns the server's error, or the connection error.
    pub async fn send(self, client: &Client) -> client::Result<String> {
        let (text, _stat) = client.reconfig(&self.request()).await?;
        Ok(String::from_utf8_lossy(&text.unwrap_or_default()).into_owned())
    }
}
