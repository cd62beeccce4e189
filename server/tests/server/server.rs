//! Runs a server on free loopback ports, and sends it words and HTTP requests.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use testkit::launcher::{Launcher, voters, write_id};
pub(crate) use testkit::process::TIMEOUT as WAIT_TIMEOUT;
use testkit::process::{self, Process};
use testkit::raw_client::{http_get, http_text, open_socket};

pub(crate) const SERVER: &str = env!("CARGO_BIN_EXE_zab-server");

/// The credentials of every server's superuser.
pub(crate) const SUPERUSER: &str = "super:kestrel-password";

/// A server process, which is killed on drop. Its AdminServer shares the HTTP port.
pub(crate) struct Server {
    pub(crate) client_port: u16,
    pub(crate) http_port: u16,
    pub(crate) process: Process,
    _directory: TempDir,
}

impl Server {
    /// Starts a server whose `zoo.cfg` also has `lines`, and waits until it serves.
    pub(crate) fn start(lines: &str) -> Self {
        let mut server = Self::spawn(tempfile::tempdir().unwrap(), lines, &[]);
        server.wait_until_serving();
        server
    }

    /// Starts an ensemble of two servers whose `zoo.cfg` also has `lines`.
    pub(crate) fn start_leader_and_follower(lines: &str) -> [Self; 2] {
        let members = voters(2);
        let timers = "tickTime=200\ninitLimit=100\nsyncLimit=100\nmaxSessionTimeout=60000\n";
        let mut servers = [1, 2].map(|id| {
            let directory = tempfile::tempdir().unwrap();
            write_id(&directory.path().join("data"), id).unwrap();
            Self::spawn(directory, &[&members, timers, lines].concat(), &[])
        });
        servers.iter_mut().for_each(Self::wait_until_serving);
        servers.sort_by_key(|server| server.word("srvr").contains("follower"));
        servers
    }

    /// Starts a server that has `directory` as its working directory.
    pub(crate) fn spawn(directory: TempDir, lines: &str, variables: &[(&str, &str)]) -> Self {
        let digest = tree::acl::digest_id(SUPERUSER);
        let lines = format!("DigestAuthenticationProvider.superDigest={digest}\n{lines}");
        let mut command = command(directory.path());
        command.envs(variables.iter().copied());
        Self::launch(command, directory, &lines)
    }

    /// Starts a server through `command`, without a superuser, and waits until it serves.
    pub(crate) fn start_with(command: Command, lines: &str) -> Self {
        let mut server = Self::launch(command, tempfile::tempdir().unwrap(), lines);
        server.wait_until_serving();
        server
    }

    fn launch(mut command: Command, directory: TempDir, lines: &str) -> Self {
        let launcher = configure(directory.path(), lines);
        command.current_dir(directory.path());
        let process = launcher.start(command).unwrap();
        let Launcher { client_port, http_port, .. } = launcher;
        Self { client_port, http_port, process, _directory: directory }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.client_port).into()
    }

    pub(crate) fn http_address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.http_port).into()
    }

    pub(crate) fn wait_until_serving(&mut self) {
        self.process.wait_until_serving(self.address()).unwrap();
        let address = self.http_address();
        let answers = || http_get(address, "/commands").is_ok_and(|text| text.contains("ruok"));
        self.process.wait_until("the AdminServer answers", WAIT_TIMEOUT, answers).unwrap();
    }

    pub(crate) fn log(&self) -> String {
        self.process.log()
    }

    /// Returns the response to a four-letter word.
    pub(crate) fn word(&self, word: &str) -> String {
        exchange(self.client_port, word.as_bytes())
    }

    /// Sends a request such as `GET /status`. Returns the status and the whole response.
    pub(crate) fn http(&self, request: &str, headers: &[&str]) -> (u16, String) {
        let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
        let response = http_text(self.http_address(), request, &headers, "").unwrap();
        (response[9..12].parse().unwrap(), response)
    }
}

/// Writes a `zoo.cfg` that ends with `lines`. Its `dataDir` is relative to the working directory.
pub(crate) fn configure(directory: &Path, lines: &str) -> Launcher {
    let launcher = Launcher::new(directory);
    let lines = format!(
        "{}dataDir=data\npreAllocSize=1024\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={}\n\
         admin.rateLimiterIntervalInMS=0\n{lines}",
        process::large_host(lines),
        launcher.http_port
    );
    launcher.write_config(&lines).unwrap();
    launcher
}

/// Returns a command that runs the server in `directory`, with an empty environment.
pub(crate) fn command(directory: &Path) -> Command {
    let mut command = process::command(SERVER);
    command.current_dir(directory).env_clear();
    command
}

pub(crate) fn dial(port: u16) -> anyhow::Result<TcpStream> {
    open_socket((Ipv4Addr::LOCALHOST, port).into(), WAIT_TIMEOUT)
}

/// Sends `request`, and returns what arrives until the connection ends or fails.
pub(crate) fn exchange(port: u16, request: &[u8]) -> String {
    let mut response = Vec::new();
    let _ = dial(port).and_then(|mut stream| {
        stream.write_all(request)?;
        Ok(stream.read_to_end(&mut response)?)
    });
    String::from_utf8_lossy(&response).into_owned()
}
