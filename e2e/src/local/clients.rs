//! Blocking access to the asynchronous client. The clients run on a background thread, so their
//! sessions stay alive while a test waits for something else.

use std::future::Future;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use client::{Client, Config, Error, ErrorCode, Event, EventType, Events, Session};
use tokio::task::JoinHandle;

use testkit::background::Background;

/// How long to wait for a response or a watch event before the test fails.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The background runtime on which test clients run.
#[derive(Debug)]
pub struct Clients(Background);

impl Clients {
    /// Starts the background thread.
    ///
    /// # Errors
    /// Fails if the runtime cannot be created.
    pub fn new() -> Result<Self> {
        Background::new().map(Self)
    }

    /// Blocks until a request completes.
    ///
    /// # Errors
    /// Returns the request's error, or fails after 30 s.
    pub fn wait<T>(&self, response: impl Future<Output = client::Result<T>>) -> Result<T> {
        let response = async { tokio::time::timeout(TIMEOUT, response).await };
        Ok(self.0.runtime().block_on(response).context("no response within 30 s")??)
    }

    /// Runs a future in the background and returns its handle.
    pub fn start<T: Send + 'static>(
        &self,
        response: impl Future<Output = client::Result<T>> + Send + 'static,
    ) -> JoinHandle<client::Result<T>> {
        self.0.runtime().spawn(response)
    }

    /// Opens a session. The servers in `addresses` (`host:port,host:port`) are tried in order.
    ///
    /// # Errors
    /// Fails if no server accepts the session.
    pub fn connect(&self, addresses: &str) -> Result<(Client, Events)> {
        self.open(addresses, None)
    }

    /// Resumes an existing session, possibly on another server.
    ///
    /// # Errors
    /// Fails if no server accepts the session, or if it has expired.
    pub fn resume(&self, addresses: &str, session: Session) -> Result<(Client, Events)> {
        self.open(addresses, Some(session))
    }

    fn open(&self, addresses: &str, session: Option<Session>) -> Result<(Client, Events)> {
        let config = Config {
            connect_timeout_ms: u64::try_from(TIMEOUT.as_millis())?,
            session,
            ..Config::new(addresses)
        };
        self.wait(Client::connect(config))
            .with_context(|| format!("failed to connect to {addresses}"))
    }

    /// Waits until this client's server has applied every write that was acknowledged to any
    /// client.
    ///
    /// `sync` alone is not enough on an Apache ZooKeeper leader. It does not wait for transactions
    /// that are committed but not yet applied (`CommitProcessor.needCommit` has `matchSyncs`
    /// false), and a zab-server learner may already have acknowledged those. A failing write from
    /// this client is ordered after them.
    ///
    /// # Errors
    /// Returns the server's error.
    pub fn catch_up(&self, client: &Client) -> Result<()> {
        self.wait(client.sync("/"))?;
        match self.wait(client.delete("/nothing/here", -1)) {
            Ok(()) => bail!("/nothing/here unexpectedly existed"),
            Err(error) => match error.downcast()? {
                Error::Zookeeper(ErrorCode::NoNode) => Ok(()),
                other => Err(other.into()),
            },
        }
    }

    /// Waits for the watch event `event` on `path`.
    ///
    /// # Errors
    /// Fails after 30 s, or if a different event arrives for `path`.
    pub fn expect_watch(&self, events: &mut Events, event: EventType, path: &str) -> Result<()> {
        let received = async {
            loop {
                match events.recv().await {
                    Some(Event::Watch { event, path: at, .. }) if at == path => break Some(event),
                    Some(_) => {}
                    None => break None,
                }
            }
        };
        let received = async { tokio::time::timeout(TIMEOUT, received).await };
        let received = self.0.runtime().block_on(received);
        let received =
            received.with_context(|| format!("no {event:?} event for {path} within 30 s"))?;
        match received {
            Some(received) if received == event => Ok(()),
            Some(received) => bail!("expected {event:?} for {path}, got {received:?}"),
            None => bail!("the session ended before the {event:?} event for {path}"),
        }
    }
}
