//! Configures and starts a server that has a directory of its own and listens on loopback.

#![allow(clippy::missing_errors_doc, reason = "every function fails if a file cannot be written")]

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::ports::free_port;
use crate::process::Process;

/// The directory and the ports of one server. They stay the same when the server restarts.
#[derive(Clone, Debug)]
pub struct Launcher {
    /// The directory with `zoo.cfg`, `data` and `server.log`.
    pub directory: PathBuf,
    /// The plaintext client port.
    pub client_port: u16,
    /// The port of `/metrics`, `/status` and the probes.
    pub http_port: u16,
}

impl Launcher {
    /// Chooses free ports for a server in `directory`.
    #[must_use]
    pub fn new(directory: &Path) -> Self {
        let [client_port, http_port] = [(); 2].map(|()| free_port(Ipv4Addr::LOCALHOST));
        Self { directory: directory.to_owned(), client_port, http_port }
    }

    /// Returns the address of the client port.
    #[must_use]
    pub fn client_address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.client_port).into()
    }

    /// Writes a `zoo.cfg` with the data directory and the ports, followed by `lines`.
    pub fn write_config(&self, lines: &str) -> Result<()> {
        let Self { directory, client_port, http_port } = self;
        let zoo_cfg = format!(
            "dataDir={}\nclientPort={client_port}\nclientPortAddress=127.0.0.1\n\
             metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={http_port}\n{lines}",
            directory.join("data").display()
        );
        Ok(fs::write(directory.join("zoo.cfg"), zoo_cfg)?)
    }

    /// Starts `command` with the path of `zoo.cfg` as its last argument. To wait for the server,
    /// call [`Process::wait_until_serving`].
    pub fn start(&self, mut command: Command) -> Result<Process> {
        command.arg(self.directory.join("zoo.cfg"));
        Process::start(command, &self.directory.join("server.log"))
    }
}

/// Writes `myid` into `data_directory`, which is created if necessary.
pub fn write_id(data_directory: &Path, id: u64) -> Result<()> {
    fs::create_dir_all(data_directory)?;
    Ok(fs::write(data_directory.join("myid"), id.to_string())?)
}

/// Returns the `server.N` line of a voter with free ports, without a client address or a line end.
#[must_use]
pub fn voter(id: u64) -> String {
    let [quorum, election] = [(); 2].map(|()| free_port(Ipv4Addr::LOCALHOST));
    format!("server.{id}=127.0.0.1:{quorum}:{election}")
}

/// Returns the lines of the voters from 1 to `count`.
#[must_use]
pub fn voters(count: u64) -> String {
    (1..=count).map(|id| voter(id) + "\n").collect()
}
