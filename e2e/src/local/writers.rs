//! A light write workload that runs in the background while a test restarts servers.

use anyhow::{Context as _, Result};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::workload::{self, Outcome, Plan};
use testkit::background::Background;

/// The running workload.
#[derive(Debug)]
pub struct Writers {
    background: Background,
    stop: watch::Sender<bool>,
    running: JoinHandle<Result<Outcome>>,
}

impl Writers {
    /// Starts writing through `servers` (`host:port,host:port`).
    ///
    /// # Errors
    /// Fails if the runtime cannot be created.
    pub fn start(servers: String) -> Result<Self> {
        let background = Background::new()?;
        let (stop, stopped) = watch::channel(false);
        let plan = Plan {
            servers,
            root: "/written".to_owned(),
            sessions: 5,
            writes_per_second: 20,
            session_timeout_ms: 10_000,
        };
        let running = background.runtime().spawn(workload::run(plan, stopped));
        Ok(Self { background, stop, running })
    }

    /// Stops writing, and reads back the acknowledged writes.
    ///
    /// # Errors
    /// Fails if the workload failed.
    pub fn finish(self) -> Result<Outcome> {
        self.stop.send_replace(true);
        self.background.runtime().block_on(self.running).context("the workload task failed")?
    }
}
