//! Records what clients see, and checks with Porcupine that their writes, and their reads after a
//! `sync`, are linearizable.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use client::{Acl, Client, CreateMode, Watch};
use serde::Serialize;

use crate::commands::run;
use crate::local::clients::Clients;
use crate::repository;

/// The names of the znodes that the clients use.
pub const NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// The input of `e2e/porcupine`, which describes the fields.
#[derive(Debug, Serialize)]
struct Operation {
    path: String,
    is_write: bool,
    value: String,
    version: Option<i32>,
    start_ns: u128,
    end_ns: u128,
}

/// The operations of some sessions.
#[derive(Debug, Default)]
pub struct History {
    operations: Vec<Operation>,
    /// The number of sessions that expired, and made no further operations.
    pub expired: usize,
}

impl History {
    /// Returns the operations of `sessions` while `faults` runs. They use new znodes below
    /// `parent`, which is empty for the root, and wait for `pause` after each operation.
    ///
    /// # Errors
    /// Returns the error of `faults`, or fails if a client does not finish.
    pub fn record(
        (clients, sessions): (&Clients, &[Client]),
        parent: &str,
        pause: Duration,
        faults: impl FnOnce() -> Result<()>,
    ) -> Result<Self> {
        let (stop, start) = (Arc::new(AtomicBool::new(false)), Instant::now());
        let paths = NAMES.map(|name| format!("{parent}/{name}"));
        for (client, path) in
            sessions.iter().flat_map(|it| paths.iter().map(move |path| (it, path)))
        {
            // Another client may have created the znode.
            drop(clients.wait(client.create(path, b"", &[Acl::OPEN], CreateMode::Persistent)));
        }
        let run = |(number, client)| {
            clients.start(operate(client, (number, paths.clone()), (start, pause), stop.clone()))
        };
        let running: Vec<_> = sessions.iter().cloned().enumerate().map(run).collect();
        let outcome = faults();
        stop.store(true, Ordering::Relaxed);
        outcome?;
        let mut history = Self::default();
        for client in running {
            let own = clients.wait(async { client.await.expect("a client panicked") })?;
            history.operations.extend(own.operations);
            history.expired += own.expired;
        }
        Ok(history)
    }

    /// Returns the number of operations, and that of the writes without a response.
    #[must_use]
    pub fn counts(&self) -> (usize, usize) {
        (self.operations.len(), self.operations.iter().filter(|it| it.version.is_none()).count())
    }

    /// Returns Porcupine's verdict: `Ok`, `Illegal` or `Unknown`. The history stays in `directory`.
    ///
    /// # Errors
    /// Fails without Go.
    pub fn verdict(&self, directory: &Path) -> Result<String> {
        let (file, module) = (directory.join("history.json"), repository().join("e2e/porcupine"));
        fs::write(&file, serde_json::to_vec(&self.operations)?)?;
        let [file, module] =
            [&file, &module].map(|it| it.to_str().context("the path is not UTF-8"));
        let verdict = run(Duration::from_secs(600), "go", &["-C", module?, "run", ".", file?])?;
        Ok(verdict.trim().to_owned())
    }
}

/// Alternates between writes and reads. A read that fails has no effect, and is left out.
async fn operate(
    client: Client,
    (number, paths): (usize, [String; NAMES.len()]),
    (start, pause): (Instant, Duration),
    stop: Arc<AtomicBool>,
) -> client::Result<History> {
    let mut operations = Vec::new();
    for step in (number..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let (path, is_write) = (&paths[step / 2 % paths.len()], step % 2 == 0);
        let (start_ns, mut value) = (start.elapsed().as_nanos(), format!("{number}-{step}"));
        let result = if is_write {
            client.set_data(path, value.as_bytes(), -1).await
        } else {
            let read =
                async { client.sync(path).await.and(client.get_data(path, Watch::No).await) };
            read.await.map(|(data, stat)| {
                value = String::from_utf8_lossy(&data.unwrap_or_default()).into_owned();
                stat
            })
        };
        let (version, end_ns) =
            (result.as_ref().ok().map(|it| it.version), start.elapsed().as_nanos());
        if is_write || version.is_some() {
            let path = path.clone();
            operations.push(Operation { path, is_write, value, version, start_ns, end_ns });
        }
        if result == Err(client::Error::SessionExpired) {
            return Ok(History { operations, expired: 1 });
        }
        tokio::time::sleep(pause).await;
    }
    Ok(History { operations, expired: 0 })
}
