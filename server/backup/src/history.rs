//! Finds the archive of a running ensemble, and the timeline that its history continues.

use std::time::Duration;

use futures::StreamExt as _;

use crate::catalog::{self, Catalog, Range};
use crate::error::{Error, Result};
use crate::layout::{self, NO_ID_PREFIX};
use crate::object_storage::Store;
use crate::source::{self, PATIENCE, Position, ServerInfo, SourceServers};

/// A load balancer chooses a server for each request, and another one may still have the log.
/// If one of three servers has it, these attempts miss it in 0.15 % of the cases.
const PURGED_ATTEMPTS: usize = 16;

/// Some attempts may reach a hung server. A server sends at most 8 streams at the same time.
const CONCURRENT_ATTEMPTS: usize = 4;

/// How long an ensemble may take to generate its id, which needs all voters to connect once.
/// Writers wait for it, or a new ensemble would get one archive without its id and one with it.
pub(crate) const ENSEMBLE_ID_WAIT: Duration = Duration::from_secs(60);

/// Whether the server's ensemble has no id, and may still generate one.
pub(crate) fn may_get_id(server: &ServerInfo) -> bool {
    server.ensemble.is_none() && server.role != "standalone"
}

/// The newest archived state of a timeline.
#[derive(Clone, Debug)]
pub(crate) struct Head {
    pub(crate) timeline: String,
    pub(crate) position: Position,
    pub(crate) time_ms: i64,
}

/// Where the data of an ensemble goes.
#[derive(Debug)]
pub(crate) struct Destination {
    pub(crate) catalog: Catalog,
    /// The timeline that the servers can continue. Without one, a backup starts a new timeline.
    pub(crate) head: Option<Head>,
}

/// Returns the archive of the ensemble of `server`.
///
/// A server without an ensemble id gets the archive `chosen`. Without that, it gets an existing
/// archive only if its history provably continues it, and a new one otherwise.
pub(crate) async fn destination(
    store: &Store,
    source: &SourceServers,
    server: &ServerInfo,
    chosen: Option<&str>,
) -> Result<Destination> {
    let own = server.ensemble.map(|id| id.to_string());
    if let Some((own, chosen)) = own.as_deref().zip(chosen).filter(|(own, chosen)| own != chosen) {
        return Err(Error::Config(format!(
            "{} belongs to the ensemble {own}, but --ensemble-id is {chosen:?}. Remove the option, or connect to that ensemble",
            server.address
        )));
    }
    if let Some(id) = own.as_deref().or(chosen) {
        let catalog = catalog::load(store, id).await?;
        return Ok(Destination { head: head(source, &catalog).await?, catalog });
    }
    // The first backup creates the directory.
    let ids =
        if store.is_missing().await? { Vec::new() } else { catalog::ensembles(store).await? };
    for id in ids.iter().filter(|id| id.starts_with(NO_ID_PREFIX)) {
        let catalog = catalog::load(store, id).await?;
        if let Some(head) = head(source, &catalog).await? {
            return Ok(Destination { catalog, head: Some(head) });
        }
    }
    let ensemble = format!("{NO_ID_PREFIX}{}", layout::random_digits());
    let location = store.location(&ensemble);
    Ok(Destination { catalog: Catalog { ensemble, location, ..Catalog::default() }, head: None })
}

/// Prefers the archiver's newest range to a later backup, because continuing it leaves no gap.
async fn head(source: &SourceServers, catalog: &Catalog) -> Result<Option<Head>> {
    let (ranges, order) = (catalog.ranges(), catalog.order());
    let archived = ranges.iter().rfind(|it| it.is_continuous && !order.is_discarded(it.timeline));
    let is_other = |range: &&Range<'_>| archived.is_none_or(|it| it.timeline != range.timeline);
    let newest = ranges.last().filter(is_other);
    // Only the backup of a new timeline records that the newest history was discarded.
    if let Some((newest, _)) = newest.zip(archived)
        && let Err(source::Error::Diverged(_)) = check(source, newest.end()).await
    {
        return Ok(None);
    }
    for range in archived.into_iter().chain(newest) {
        let checked = match backup_ahead(catalog, range.timeline, range.end()) {
            Some(ahead) => check(source, &ahead).await.and(check(source, range.end()).await),
            None => check(source, range.end()).await,
        };
        match checked {
            Ok(()) => {
                let (timeline, position) = (range.timeline.to_owned(), range.end().clone());
                return Ok(Some(Head { timeline, position, time_ms: range.to.time_ms }));
            }
            Err(source::Error::Purged(reason) | source::Error::Diverged(reason)) => {
                let (archive, timeline) = (&catalog.location, range.timeline);
                tracing::warn!(archive, timeline, reason, "the servers cannot continue a timeline");
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(None)
}

/// Returns the position of the timeline's last backup, if that is after `position`.
///
/// The servers must have that position too. A forced recovery may have discarded it, and the log
/// would then continue a backup of another history.
pub(crate) fn backup_ahead(
    catalog: &Catalog,
    timeline: &str,
    position: &Position,
) -> Option<Position> {
    let backups = catalog.backups.iter().filter(|backup| backup.timeline == timeline);
    let last = backups.map(|backup| &backup.position).max_by_key(|it| it.zxid);
    last.filter(|last| last.zxid > position.zxid).cloned()
}

/// Checks that the servers have the transactions after `position`.
pub(crate) async fn check(
    source: &SourceServers,
    position: &Position,
) -> std::result::Result<(), source::Error> {
    let first = source.transactions(position).await.map(drop);
    if matches!(first, Err(source::Error::Purged(_))) && source.has_one_address() {
        let attempt = |_| tokio::time::timeout(PATIENCE, source.transactions(position));
        let attempts = futures::stream::iter(1..PURGED_ATTEMPTS).map(attempt);
        let attempts = attempts.buffer_unordered(CONCURRENT_ATTEMPTS);
        if attempts.any(async |result| matches!(result, Ok(Ok(_)))).await {
            return Ok(());
        }
    }
    first
}
