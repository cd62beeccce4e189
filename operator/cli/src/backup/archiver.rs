//! `zab backup run`: archives continuously.

use std::io::{self, IsTerminal as _};
use std::net::SocketAddr;
use std::time::Duration;

use ::backup::archiver::{self, Monitor, Settings};
use ::backup::error::Error;
use anyhow::{Context as _, Result};

use super::failure::convert;
use super::options::{Labels, Retention};
use super::store_options::StoreArguments;
use super::{http, servers};
use crate::invocation::Invocation;
use crate::quantity::positive_duration;
use crate::service;

/// The store's client logs each retry, with text that is not checked for secrets.
const LOG_FILTER: &str = "warn,backup=info,zab_cli=info,object_store=off";

/// Retention takes an archiver that was silent for longer as stopped.
const INTERVAL_MAX: Duration = Duration::from_secs(60 * 60);

#[derive(Debug, clap::Args)]
pub(crate) struct Run {
    #[command(flatten)]
    store: StoreArguments,
    #[command(flatten)]
    labels: Labels,
    /// The time between uploads of the log. Writes are at risk for about this long
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = interval)]
    interval: Duration,
    /// The longest time between backups
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = positive_duration)]
    backup_interval: Duration,
    #[command(flatten)]
    retention: Retention,
    /// Serve /livez, /status and /metrics on this address, such as 0.0.0.0:8080
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
}

fn interval(text: &str) -> Result<Duration> {
    Some(positive_duration(text)?).filter(|it| *it <= INTERVAL_MAX).context("expected at most 1h")
}

impl Run {
    pub(super) fn run(&self, invocation: &Invocation<'_>) -> Result<()> {
        // Log segments have up to 16 MiB, and their sizes vary.
        allocator::return_large_blocks();
        let settings = Settings {
            store: self.store.options(),
            naming: self.labels.naming(&self.store),
            interval: self.interval,
            backup_interval: self.backup_interval,
            retention: self.retention.policy(),
        };
        let (runtime, monitor) = (invocation.runtime()?, Monitor::new(self.interval));
        let first = servers::source(invocation, &runtime, &self.labels)?;
        // Finding the servers again would forward more ports, or ask for the password again.
        let is_fixed = invocation.is_plugin
            || invocation.kubernetes.is_given()
            || io::stdin().is_terminal()
            || io::stderr().is_terminal();
        let connect = || match is_fixed {
            true => Ok(first.clone()),
            false => servers::source(invocation, &runtime, &self.labels)
                .map_err(|error| Error::Config(format!("{error:#}"))),
        };
        let stop = service::stop_signal(&runtime)?;
        service::start_logging(LOG_FILTER, invocation.console.is_json());
        if let Some(address) = self.listen {
            http::serve(address, monitor.clone(), &runtime)?;
        }
        runtime.block_on(archiver::run(&settings, &connect, &monitor, stop)).map_err(convert)
    }
}
