//! Clients that come and go during the whole soak test. They use ever new paths, and the tree
//! stays small.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Result, bail};
use client::{Acl, AddWatchMode, Client, CreateMode, Error, ErrorCode, Event, Events, Watch};
use jute::multi::MultiOp;
use jute::request::{CheckVersionRequest, SetDataRequest};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::testbed::{Connector, Testbed};

/// The znode that gets the large values.
pub(crate) const LARGE: &str = "/large";
/// The parent of the short-lived znodes.
const PARENT: &str = "/churn";
/// The parent of the znodes of those who hold the lock or wait for it.
const LOCK: &str = "/lock";
/// The znode that only the holder of the lock changes.
const GUARDED: &str = "/guarded";

#[derive(Clone, Copy, Debug)]
enum Role {
    /// Opens sessions with ephemeral znodes and watches, and abandons every other one.
    Sessions,
    /// Creates TTL znodes and containers, which the leader deletes.
    Expiring,
    /// Competes for a lock, and checks that it is the only holder.
    Locks,
    LargeValues,
    /// Watches everything, on one session for as long as that lasts.
    Events,
}

/// Longer than any fault, and than the expiry of a session that holds the lock.
const STEP_TIMEOUT: Duration = Duration::from_secs(90);

/// The running clients, each with the number of steps that it has completed.
pub(crate) struct Churn(Vec<(Role, Arc<AtomicUsize>, JoinHandle<client::Result<()>>)>);

impl Churn {
    pub(crate) fn start(testbed: &Testbed) -> Result<Self> {
        use Role::{Events, Expiring, LargeValues, Locks, Sessions};
        let client = testbed.session(1)?;
        for path in [LARGE, PARENT, LOCK, GUARDED] {
            testbed.clients.wait(client.create(path, b"", &[Acl::OPEN], CreateMode::Persistent))?;
        }
        let roles = [Sessions, Expiring, Locks, Locks, Locks, LargeValues, Events, Events];
        let start = |(first, role)| {
            let steps = Arc::new(AtomicUsize::new(0));
            let task = run(role, testbed.connector.clone(), first, steps.clone());
            (role, steps, testbed.clients.start(task))
        };
        Ok(Self(roles.into_iter().enumerate().map(start).collect()))
    }

    /// Fails if a client has ended with an error, or has completed no step for [`STEP_TIMEOUT`].
    pub(crate) fn check(&mut self, testbed: &Testbed) -> Result<()> {
        for (role, _, task) in &mut self.0 {
            if task.is_finished() {
                let result =
                    testbed.clients.wait(async { task.await.expect("the client makes progress") });
                bail!("the client for {role:?} has failed: {result:?}");
            }
        }
        Ok(())
    }
}

impl fmt::Display for Churn {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = self
            .0
            .iter()
            .map(|(role, steps, _)| format!("{role:?} {}", steps.load(Ordering::Relaxed)));
        formatter.write_str(&Vec::from_iter(counts).join(", "))
    }
}

/// Runs until a request fails for another reason than a lost connection or session.
async fn run(
    role: Role,
    connector: Connector,
    first: usize,
    steps: Arc<AtomicUsize>,
) -> client::Result<()> {
    let (mut session, mut deadline) = (None, Instant::now() + STEP_TIMEOUT);
    for number in first.. {
        let step = async {
            let (client, events) = match &mut session {
                Some(session) => session,
                None => session.insert(connector.open(number, 10_000).await?),
            };
            while events.try_recv().is_ok() {}
            match role {
                Role::Sessions => open_session(&connector, number).await,
                Role::Expiring => create_expiring(client, number).await,
                Role::Locks => use_lock(client, events).await,
                Role::LargeValues => write_large_value(client, number).await,
                Role::Events => receive_event(client, events).await,
            }
        };
        match timeout_at(deadline, step).await.expect("a step completes in time") {
            Ok(()) => {
                steps.fetch_add(1, Ordering::Relaxed);
                deadline = Instant::now() + STEP_TIMEOUT;
            }
            Err(
                Error::ConnectionLoss
                | Error::SessionExpired
                | Error::NotConnected { .. }
                | Error::Zookeeper(ErrorCode::SessionExpired | ErrorCode::SessionMoved),
            ) => {
                // The end of its session releases a lock whose state is unknown. A session that
                // cannot be closed expires.
                if let Some((client, _)) = session.take() {
                    let _ = client.close().await;
                }
            }
            Err(error) => return Err(error),
        }
        sleep(Duration::from_millis(if matches!(role, Role::LargeValues) { 1_000 } else { 100 }))
            .await;
    }
    Ok(())
}

async fn open_session(connector: &Connector, number: usize) -> client::Result<()> {
    let (client, _events) = connector.open(number, 4_000).await?;
    let path = format!("{PARENT}/session-{number}");
    client.add_watch(&path, AddWatchMode::Persistent).await?;
    client.create(&path, b"", &[Acl::OPEN], CreateMode::Ephemeral).await?;
    client.get_data(&path, Watch::Set).await?;
    client.exists(&format!("{path}/never"), Watch::Set).await?;
    if number.is_multiple_of(2) { client.close().await } else { Ok(()) }
}

/// Waits for the next change of any znode. The other clients make many in each second.
async fn receive_event(client: &Client, events: &mut Events) -> client::Result<()> {
    client.add_watch("/", AddWatchMode::PersistentRecursive).await?;
    loop {
        match events.recv().await {
            Some(Event::Watch { .. }) => return Ok(()),
            Some(Event::Expired) | None => return Err(Error::SessionExpired),
            Some(_) => {}
        }
    }
}

async fn create_expiring(client: &Client, number: usize) -> client::Result<()> {
    let (open, path) = (&[Acl::OPEN], format!("{PARENT}/container-{number}"));
    let (own, child) = (format!("{PARENT}/ttl-{number}"), format!("{path}/child"));
    client.create_with_ttl(&own, b"", open, CreateMode::PersistentTtl, 1_000).await?;
    client.create_container(&path, b"", open).await?;
    client.create_with_ttl(&child, b"", open, CreateMode::PersistentTtl, 1_000).await.map(drop)
}

async fn write_large_value(client: &Client, number: usize) -> client::Result<()> {
    let value = vec![number.to_le_bytes()[0]; 100_000 * (1 + number % 9)];
    client.set_data(LARGE, &value, -1).await?;
    client.get_data(LARGE, Watch::No).await.map(drop)
}

/// Takes the lock and changes [`GUARDED`]. That fails with `BadVersion` if another client holds the
/// lock too.
async fn use_lock(client: &Client, events: &mut Events) -> client::Result<()> {
    let mode = CreateMode::EphemeralSequential;
    let own = client.create(&format!("{LOCK}/n-"), b"", &[Acl::OPEN], mode).await?;
    loop {
        let names = client.get_children(LOCK, Watch::No).await?;
        let paths = names.iter().map(|name| format!("{LOCK}/{name}"));
        let Some(previous) = paths.filter(|path| *path < own).max() else { break };
        if client.exists(&previous, Watch::Set).await?.is_some() {
            let _ = timeout(Duration::from_secs(1), events.recv()).await;
        }
    }
    let (_, stat) = client.get_data(GUARDED, Watch::No).await?;
    let change = vec![
        MultiOp::Check(CheckVersionRequest { path: own.as_str().into(), version: -1 }),
        MultiOp::SetData(SetDataRequest {
            path: GUARDED.into(),
            data: None,
            version: stat.version,
        }),
    ];
    client.multi(change).await?;
    client.delete(&own, -1).await
}
