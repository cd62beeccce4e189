//! What a command gets from the global options: the console, and a way to find the ensemble.

use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::runtime::{Builder, Handle, Runtime};

use crate::connection::{self, SessionSettings};
use crate::console::Console;
use crate::endpoint::Endpoint;
use crate::exit::Code;
use crate::kubernetes;

#[derive(Debug)]
pub(crate) struct Invocation<'a> {
    pub(crate) console: &'a Console,
    pub(crate) connection: connection::Options,
    pub(crate) kubernetes: kubernetes::Options,
    /// Whether the command runs as `kubectl zab`.
    pub(crate) is_plugin: bool,
}

/// How long a thread for file operations waits for more work. Tokio gives work to its idle threads
/// in turn, so with its default of 10 s a busy archiver would keep every thread of every burst, and
/// the memory that each has allocated.
const IDLE_THREAD_TIME: Duration = Duration::from_millis(100);

fn new_runtime() -> std::io::Result<Runtime> {
    Builder::new_current_thread().thread_keep_alive(IDLE_THREAD_TIME).enable_all().build()
}

impl Invocation<'_> {
    /// Starts a runtime on a thread of its own. Its tasks keep sessions and forwarded ports alive
    /// while the command blocks on a prompt or a full pipe.
    pub(crate) fn runtime(&self) -> Result<Handle> {
        let runtime = new_runtime().context("cannot start the runtime")?;
        let handle = runtime.handle().clone();
        std::thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
        Ok(handle)
    }

    /// Returns this invocation for the ensemble that a command's argument names.
    pub(crate) fn select(&self, target: &kubernetes::Target) -> Result<Self> {
        let kubernetes = target.select(&self.kubernetes)?;
        Ok(Self { kubernetes, connection: self.connection.clone(), ..*self })
    }

    /// Whether the ensemble is found through the API server.
    pub(crate) fn is_on_kubernetes(&self) -> bool {
        self.kubernetes.is_given() || self.is_plugin && !self.connection.has_address()
    }

    /// Finds the ensemble. The environment is ignored for an ensemble on Kubernetes, so that a
    /// variable cannot send a command to another ensemble.
    pub(crate) fn locate(&self, runtime: &Handle) -> Result<(Endpoint, SessionSettings)> {
        let (mut options, kubernetes) = (self.connection.clone(), &self.kubernetes);
        if kubernetes.is_given() && options.has_address() {
            return Err(Code::Usage.error(
                "the Kubernetes options cannot be combined with --server, --binding or --server-config",
            ));
        }
        let endpoint = if self.is_on_kubernetes() {
            runtime.block_on(kubernetes::connect(kubernetes, options.has_user()))?
        } else {
            options = options.with_environment()?;
            options.locate()?
        };
        Ok((options.secure(endpoint)?, options.settings()))
    }

    /// Fails if an option selects an ensemble, for a command that connects to none. Ignoring the
    /// option could make the command act on something else than the user meant.
    pub(crate) fn reject_connection(&self) -> Result<()> {
        if !self.connection.is_given() && !self.kubernetes.is_given() {
            return Ok(());
        }
        Err(Code::Usage.error(
            "this command connects to no server, so the connection and Kubernetes options do not \
             apply. To choose an archive in the store, pass --ensemble-id",
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::{Arc, Barrier};
    use std::thread;

    use super::*;

    #[test]
    fn threads_of_a_burst_end_although_occasional_work_continues() {
        let runtime = new_runtime().unwrap();
        let run_at_once = |count: usize| -> HashSet<_> {
            let barrier = Arc::new(Barrier::new(count));
            let start = |barrier: Arc<Barrier>| {
                runtime.spawn_blocking(move || {
                    barrier.wait();
                    thread::current().id()
                })
            };
            let tasks = Vec::from_iter(vec![barrier; count].into_iter().map(start));
            tasks.into_iter().map(|task| runtime.block_on(task).unwrap()).collect()
        };
        let burst = run_at_once(16);
        for _ in 0..10 {
            thread::sleep(Duration::from_millis(100));
            run_at_once(1);
        }
        assert!(run_at_once(16).intersection(&burst).count() < 8);
    }
}
