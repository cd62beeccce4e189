//! Chooses a server, and tries the others if it fails.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use store::Fingerprint;
use store::formats::stream::{INFO_PATH, SNAPSHOT_PATH, TRANSACTIONS_PATH};
use tokio::time::{Instant, timeout_at};

use super::request::{self, Response};
use super::snapshot::Snapshot;
use super::transactions::Transactions;
use super::types::{Error, Position, ServerInfo, Settings};

/// How long other servers may take to report their role once one has. A host that is down would
/// otherwise delay every call by the whole timeout.
const ROLE_WAIT: Duration = Duration::from_secs(1);

/// The servers of an ensemble. Cheap to clone.
///
/// Each call tries every server once: followers first, then observers, then the leader.
#[derive(Clone, Debug)]
pub struct Source(Arc<Settings>);

impl Source {
    /// Creates a source. It connects only when it is used.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self(Arc::new(settings))
    }

    /// Describes the preferred server.
    ///
    /// # Errors
    /// If no server is serving and accepts the credentials.
    pub async fn info(&self) -> Result<ServerInfo, Error> {
        Ok(self.get(INFO_PATH).await?.server)
    }

    /// Starts to download a snapshot that has all committed transactions.
    ///
    /// # Errors
    /// If no server sends one.
    pub async fn snapshot(&self) -> Result<Snapshot, Error> {
        Snapshot::new(self.get(SNAPSHOT_PATH).await?)
    }

    /// Starts to receive the transactions after a position.
    ///
    /// # Errors
    /// If no server sends them. The error is `Purged` or `Diverged` if one server says so, even if
    /// others are unavailable.
    pub async fn transactions(&self, after: &Position) -> Result<Transactions, Error> {
        let fingerprint: Fingerprint = after.fingerprint.parse().map_err(Error::Diverged)?;
        let zxid = after.zxid.0;
        let target = format!("{TRANSACTIONS_PATH}?after={zxid:#x}&fingerprint={fingerprint}");
        Ok(Transactions::new(self.get(&target).await?, after.zxid))
    }

    async fn get(&self, target: &str) -> Result<Response, Error> {
        let (candidates, mut errors) = self.candidates().await;
        for address in candidates {
            match request::get(&self.0, address, target).await {
                Ok(response) => return Ok(response),
                Err(error) => errors.push(error),
            }
        }
        Err(combine(errors))
    }

    /// Returns the servers to try, best first, and the errors of the others.
    async fn candidates(&self) -> (Vec<&str>, Vec<Error>) {
        let servers = &self.0.servers;
        if let [only] = &servers[..] {
            return (vec![only], Vec::new());
        }
        let mut pending = FuturesUnordered::new();
        for (index, address) in servers.iter().enumerate() {
            pending.push(async move { (index, request::get(&self.0, address, INFO_PATH).await) });
        }
        let (mut ranks, mut errors) = (vec![Some(rank("")); servers.len()], Vec::new());
        let mut deadline = Instant::now() + self.0.timeout + ROLE_WAIT;
        while let Ok(Some((index, result))) = timeout_at(deadline, pending.next()).await {
            ranks[index] = result.as_ref().ok().map(|response| rank(&response.server.role));
            match result {
                Ok(_) => deadline = deadline.min(Instant::now() + ROLE_WAIT),
                Err(error) => errors.push(error),
            }
        }
        let ranked = ranks.into_iter().zip(servers).filter_map(|(rank, it)| Some((rank?, it)));
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        (ranked.into_iter().map(|(_, address)| address.as_str()).collect(), errors)
    }
}

/// Orders the roles. The leader is the busiest server, and an observer may be far away. A server
/// that has not reported its role comes last.
fn rank(role: &str) -> usize {
    let roles = ["follower", "observer", "leader", "standalone"];
    roles.iter().position(|it| *it == role).unwrap_or(roles.len())
}

/// Returns one error with all messages, of the kind that says the most about the ensemble.
fn combine(mut errors: Vec<Error>) -> Error {
    errors.sort_by_cached_key(|error| {
        let rank = match error {
            Error::Diverged(_) => 0,
            Error::Purged(_) => 1,
            Error::Denied(_) => 2,
            Error::Unavailable(_) => 3,
            Error::Unsupported(_) => 4,
        };
        (rank, error.to_string())
    });
    let message = errors.iter().map(Error::to_string).collect::<Vec<_>>().join(". ");
    match errors.first() {
        Some(Error::Diverged(_)) => Error::Diverged(message),
        Some(Error::Purged(_)) => Error::Purged(message),
        Some(Error::Denied(_)) => Error::Denied(message),
        Some(Error::Unavailable(_)) => Error::Unavailable(message),
        Some(Error::Unsupported(_)) => Error::Unsupported(message),
        None => Error::Unavailable("no server was given; expected at least one host:port".into()),
    }
}
