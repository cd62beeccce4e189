//! `zab-server --dev`: runs servers on loopback for development and tests, without a configuration
//! file.
//!
//! This process only supervises. Each server is a child process of the same binary, so that a user
//! can kill it. Programs parse the lines on standard output, so everything else goes to standard
//! error.

mod cleaner;
mod directory;
mod ports;
mod settings;

pub mod child;

use std::convert::Infallible;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::future::try_join_all;
use tokio::signal::unix::{SignalKind, signal};

use crate::runtime::shutdown::Shutdown;
use child::Server;
use directory::{Directory, SERVERS_MAX};
use ports::Ports;

/// The client port of the first server, unless `--port` is given.
const DEFAULT_PORT: u16 = 2181;

/// How long a server stays down after it has exited. The others elect a leader in that time.
const RESTART_AFTER: Duration = Duration::from_secs(1);

/// The options of `--dev`.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Options of --dev")]
pub struct Options {
    /// The client port of the first server. The others take the ports after it, and 0 picks free
    /// ports [default: 2181]
    #[arg(long, value_name = "N", requires = "dev", conflicts_with = "config")]
    port: Option<u16>,
    /// Keep the data and the logs in this directory [default: a temporary directory]
    #[arg(long = "dir", value_name = "PATH", requires = "dev", conflicts_with = "config")]
    directory: Option<PathBuf>,
    /// The number of servers, from 1 to 9 [default: as many as the directory has, or 1]
    #[arg(long, value_name = "N", requires = "dev", conflicts_with = "config")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(SERVERS_MAX)))]
    servers: Option<u16>,
}

/// Runs the servers until SIGINT, SIGTERM or SIGHUP arrives. Under `nohup`, SIGHUP is ignored.
///
/// # Errors
/// Fails if the directory or a port is not usable, or if a server exits before all of them serve.
pub async fn run(options: Options) -> Result<()> {
    let stops_on_hangup = !inherits_ignored_hangups();
    let handlers = Shutdown::listen().and_then(|it| Ok((it, signal(SignalKind::hangup())?)));
    let (mut shutdown, mut hangup) = handlers.context("failed to install the signal handlers")?;
    let directory = Directory::open(options.directory.as_deref())?;
    let count = directory.server_count(options.servers)?;
    let ports = Ports::reserve(options.port.unwrap_or(DEFAULT_PORT), count)?;
    // The servers are dropped first, so none writes to the directory while it is removed.
    let servers = (1..=count).map(|id| Server::start(id, &directory, &ports));
    let mut servers = servers.collect::<Result<Vec<_>>>()?;
    tokio::select! {
        failed = supervise(&mut servers, &directory) => failed,
        _ = shutdown.requested() => Ok(()),
        _ = hangup.recv(), if stops_on_hangup => Ok(()),
    }
}

/// Whether the parent has made this process ignore SIGHUP. A child inherits that until a handler is
/// installed. Asking the kernel would need unsafe code.
fn inherits_ignored_hangups() -> bool {
    let status = std::process::Command::new("/bin/sh").args(["-c", "kill -HUP $$"]).status();
    status.is_ok_and(|it| it.success())
}

async fn supervise(servers: &mut [Server], directory: &Directory) -> Result<()> {
    try_join_all(servers.iter_mut().map(Server::wait_until_serving)).await?;
    let addresses = Vec::from_iter(servers.iter().map(|it| it.client_address().to_string()));
    let lines = Vec::from_iter(servers.iter().map(Server::to_string));
    print(&format!("Connect string: {}\n{}", addresses.join(","), lines.join("\n")));
    let fate = if directory.is_temporary() { "removed" } else { "kept" };
    note(&format!(
        "The data and the logs are in {}, which is {fate} at exit. Press Ctrl-C to stop.",
        directory.path().display()
    ));
    try_join_all(servers.iter_mut().map(keep_running)).await?;
    Ok(())
}

async fn keep_running(server: &mut Server) -> Result<Infallible> {
    let mut exit = server.wait_for_exit().await;
    loop {
        note(&format!("Restarting in {} s: {exit:#}", RESTART_AFTER.as_secs()));
        tokio::time::sleep(RESTART_AFTER).await;
        server.restart()?;
        exit = match server.wait_until_serving().await {
            Ok(()) => {
                print(&server.to_string());
                server.wait_for_exit().await
            }
            Err(exit) => exit,
        };
    }
}

/// Writes to standard output. A test fixture may have closed it, which is no reason to stop.
fn print(lines: &str) {
    let _ = writeln!(io::stdout(), "{lines}");
}

fn note(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}
