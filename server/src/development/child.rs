//! One server of `--dev`, as a child process that never outlives its parent.
//!
//! The child's standard input is a pipe that only the parent holds. The kernel closes it however
//! the parent ends, and the child then exits. Unlike `prctl`, this also works on macOS.

use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{fmt, fs, io};

use anyhow::{Context as _, Error, Result, anyhow};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::directory::Directory;
use super::ports::{Addresses, Ports};
use super::{cleaner, settings};

/// How often a starting server is asked whether it serves. A test fixture waits for that.
const PROBE_EVERY: Duration = Duration::from_millis(10);
/// How long the answer may take, so that a paused server's exit is still noticed.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the parent checks whether a server has exited.
const POLL_EVERY: Duration = Duration::from_millis(100);

/// The hidden options with which `--dev` starts its processes.
#[derive(Debug, clap::Args)]
#[group(id = "child")]
pub struct Options {
    /// Exit when standard input ends.
    #[arg(long, hide = true)]
    dev_child: bool,
    /// Only remove this directory when standard input ends.
    #[arg(long, hide = true)]
    dev_clean: Option<PathBuf>,
}

impl Options {
    /// If `--dev` has started this process, makes it exit when its parent is killed.
    pub fn exit_with_parent(self) {
        if let Some(directory) = self.dev_clean {
            std::process::exit(cleaner::run(&directory).is_err().into());
        }
        if self.dev_child {
            std::thread::spawn(|| {
                let _ = io::copy(&mut io::stdin(), &mut io::sink());
                std::process::exit(0);
            });
        }
    }
}

/// A server process. It is killed on drop, which loses no acknowledged write.
#[derive(Debug)]
pub(super) struct Server {
    id: u16,
    addresses: Addresses,
    log: PathBuf,
    command: Command,
    process: Child,
}

impl Server {
    /// Writes the files of server `id`, and starts it.
    pub(super) fn start(id: u16, directory: &Directory, ports: &Ports) -> Result<Self> {
        let (home, addresses) = (directory.of_server(id), ports.servers[usize::from(id - 1)]);
        let (config, log) = (home.join("zoo.cfg"), home.join("server.log"));
        let start = || {
            fs::create_dir_all(home.join("data"))?;
            fs::write(home.join("data/myid"), id.to_string())?;
            fs::write(&config, settings::zoo_cfg(addresses, &ports.servers))?;
            let mut command = Command::new(std::env::current_exe()?);
            command.arg(&config).arg("--dev-child").current_dir(&home);
            command.env_clear().envs(settings::environment());
            command.stdin(Stdio::piped()).stdout(directory.server_output()?);
            command.stderr(fs::File::options().create(true).append(true).open(&log)?);
            // Ctrl-C must reach only the parent, which would otherwise see a server fail.
            command.process_group(0);
            io::Result::Ok((command.spawn()?, command))
        };
        let (process, command) = start()
            .with_context(|| format!("failed to start server {id} in {}", home.display()))?;
        Ok(Self { id, addresses, log, command, process })
    }

    /// Starts a server that has exited.
    pub(super) fn restart(&mut self) -> Result<()> {
        let failed = || format!("failed to restart server {}", self.id);
        self.process = self.command.spawn().with_context(failed)?;
        Ok(())
    }

    pub(super) fn client_address(&self) -> SocketAddr {
        self.addresses.client
    }

    /// Waits until the server serves clients. Fails if it exits first.
    pub(super) async fn wait_until_serving(&mut self) -> Result<()> {
        while !matches!(timeout(PROBE_TIMEOUT, is_ready(self.addresses.http)).await, Ok(Ok(true))) {
            self.ensure_running()?;
            sleep(PROBE_EVERY).await;
        }
        Ok(())
    }

    /// Waits until the server exits, and returns the reason.
    pub(super) async fn wait_for_exit(&mut self) -> Error {
        loop {
            if let Err(exit) = self.ensure_running() {
                return exit;
            }
            sleep(POLL_EVERY).await;
        }
    }

    fn ensure_running(&mut self) -> Result<()> {
        let Some(status) = self.process.try_wait()? else { return Ok(()) };
        let exit = format!("server {} ended with {status}", self.id);
        if status.code().is_none_or(|code| code == 0) {
            return Err(anyhow!(exit));
        }
        // A temporary log is gone before the user can read it.
        let log = fs::read(&self.log).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        Err(anyhow!("{exit}. Its last log line is:\n{}", log.lines().last().unwrap_or_default()))
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, process, http) = (self.id, self.process.id(), self.addresses.http);
        write!(f, "Server {id}: pid {process}, status page http://{http}/")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // `wait` closes standard input, so it must come second.
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// Asks the HTTP port, because another program may have taken a client port that the user chose.
async fn is_ready(http: SocketAddr) -> io::Result<bool> {
    let mut stream = TcpStream::connect(http).await?;
    stream.write_all(b"GET /readyz HTTP/1.0\r\n\r\n").await?;
    let mut status = [0; b"HTTP/1.0 200".len()];
    stream.read_exact(&mut status).await?;
    Ok(status.ends_with(b" 200"))
}
