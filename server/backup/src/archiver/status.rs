//! What the archiver reports about itself and the archive.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde::Serialize;

use super::schedule;
use crate::catalog::{Catalog, Gap, Range};
use crate::error::Error;
use crate::history::Head;
use crate::layout::format_zxid;
use crate::report::{BackupReport, GapReport, RangeReport};
use crate::source;
use crate::time::{self, CLOCK_SKEW_MS};

/// An election interrupts the stream, and is over within this time.
const SOURCE_GRACE: Duration = Duration::from_secs(10);

/// A lasting failure is logged again after this time.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The lag is normally up to one interval. It is too high above three intervals plus this time.
const LAG_ALLOWANCE: Duration = Duration::from_secs(10);

/// The status lists only the newest ranges and gaps, so that its size is bounded.
const LISTED_MAX: usize = 20;

/// What can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    /// Receiving transactions.
    Source,
    /// Reading the catalog, or storing the log.
    Store,
    /// Taking a backup.
    Backup,
    /// Deleting objects.
    Prune,
}

impl Operation {
    /// All operations.
    pub const ALL: [Self; 4] = [Self::Source, Self::Store, Self::Backup, Self::Prune];

    /// Returns the name for logs and metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Source => "source",
            Self::Store => "store",
            Self::Backup => "backup",
            Self::Prune => "prune",
        }
    }
}

/// The state of the archiver. The operator relies on these names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub enum Reason {
    /// The archive is restorable up to the last intervals.
    Archiving,
    /// The archiver has not found its timeline yet.
    #[default]
    Starting,
    /// No backup precedes the log yet.
    BackupRunning,
    /// No backup precedes the log, and the last attempt failed.
    BackupFailed,
    /// The store fails.
    StoreUnavailable,
    /// No server delivers transactions.
    SourceUnavailable,
    /// The servers are Apache ZooKeeper or an older zab-server.
    SourceUnsupported,
    /// The newest restorable state is too old.
    Lagging,
}

/// Totals since the archiver started.
#[derive(Clone, Debug, Default)]
pub struct Counters {
    /// The stored log segments.
    pub segments: u64,
    /// The stored transactions.
    pub transactions: u64,
    /// The bytes of the stored segments and snapshots.
    pub uploaded_bytes: u64,
    /// The timelines that the archiver started.
    pub timelines: u64,
    /// The failures of each operation that has failed.
    pub failures: BTreeMap<Operation, u64>,
}

/// The response of `/status`, and the values of the metrics.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// Whether the reason is [`Reason::Archiving`].
    pub ready: bool,
    /// The state.
    pub reason: Reason,
    /// The state in a sentence, with the cause of a failure.
    pub message: String,
    /// The id of the archive.
    pub ensemble: Option<String>,
    /// The timeline that is being written.
    pub timeline: Option<String>,
    /// The time between log segments, rounded up.
    pub interval_seconds: u64,
    /// The age of the newest restorable state, or else of the archiver.
    pub lag_seconds: u64,
    /// The last stored transaction.
    pub archived_zxid: Option<String>,
    /// The time up to which the stored log is complete.
    pub archived_until: Option<String>,
    /// The number of backups.
    pub backups: usize,
    /// The size of the archive.
    pub stored_bytes: u64,
    /// The newest backup.
    pub last_backup: Option<BackupReport>,
    /// The newest ranges, oldest first.
    pub ranges: Vec<RangeReport>,
    /// The newest gaps, oldest first.
    pub gaps: Vec<GapReport>,
    /// The number of all gaps.
    #[serde(skip)]
    pub gap_count: usize,
    /// The start and the end of the newest range.
    #[serde(skip)]
    pub restorable_ms: Option<(i64, i64)>,
    /// The time of the newest backup.
    #[serde(skip)]
    pub last_backup_ms: Option<i64>,
    /// The size of the transactions that are not stored yet.
    #[serde(skip)]
    pub buffered_bytes: usize,
    /// The totals.
    #[serde(skip)]
    pub counters: Counters,
}

#[derive(Debug)]
struct Failure {
    message: String,
    is_unsupported: bool,
    since: Instant,
    logged: Instant,
}

#[derive(Debug)]
struct State {
    status: Status,
    failures: BTreeMap<Operation, Failure>,
    /// Whether a backup precedes the log. `None` between timelines.
    is_continued: Option<bool>,
    interval: Duration,
    started_ms: i64,
}

/// The status of an archiver, which other threads can read. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Monitor(Arc<Mutex<State>>);

impl Monitor {
    /// Creates the monitor of an archiver with this time between log segments.
    #[must_use]
    pub fn new(interval: Duration) -> Self {
        let interval_seconds = interval.as_secs_f64().ceil() as u64;
        Self(Arc::new(Mutex::new(State {
            status: Status { interval_seconds, ..Status::default() },
            failures: BTreeMap::new(),
            is_continued: None,
            interval,
            started_ms: time::now_ms(),
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the current status.
    #[must_use]
    pub fn status(&self) -> Status {
        let state = self.state();
        let newest_ms = state.status.restorable_ms.map_or(state.started_ms, |(_, to_ms)| to_ms);
        // A time in the future counts as lag too, because it would hide a stopped archive.
        let age_ms = time::now_ms() - newest_ms;
        let lag = Duration::from_millis(age_ms.max(-age_ms - CLOCK_SKEW_MS).max(0).cast_unsigned());
        let (reason, message) = state.reason(lag);
        let (ready, lag_seconds) = (reason == Reason::Archiving, lag.as_secs());
        Status { ready, reason, message, lag_seconds, ..state.status.clone() }
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Status)) {
        change(&mut self.state().status);
    }

    pub(super) fn failed(&self, operation: Operation, error: &Error) {
        let (now, message, mut state) = (Instant::now(), error.to_string(), self.state());
        *state.status.counters.failures.entry(operation).or_default() += 1;
        let earlier = state.failures.remove(&operation);
        let since = earlier.as_ref().map_or(now, |failure| failure.since);
        let logged = earlier.map(|failure| failure.logged).filter(|it| it.elapsed() < LOG_INTERVAL);
        let is_unsupported = matches!(error, Error::Source(source::Error::Unsupported(_)));
        let failure = Failure { message, is_unsupported, since, logged: logged.unwrap_or(now) };
        state.failures.insert(operation, failure);
        drop(state);
        if logged.is_none() {
            let (operation, error) = (operation.name(), error.to_string());
            tracing::warn!(operation, error, "an operation failed and will be retried");
        }
    }

    pub(super) fn succeeded(&self, operation: Operation) {
        let earlier = self.state().failures.remove(&operation);
        if earlier.is_some() {
            tracing::info!(operation = operation.name(), "an operation works again");
        }
    }

    /// Records that no timeline is being written.
    pub(super) fn stopped(&self) {
        self.state().is_continued = None;
    }

    /// Records the contents of the archive, and the position up to which the log is stored.
    pub(super) fn publish(&self, catalog: &Catalog, head: &Head) {
        let mut ranges = catalog.ranges();
        let is_continued = schedule::is_continued(&ranges, head);
        // A backup that is ahead of the log becomes part of the range with the next segment.
        let is_ahead =
            |timeline: &str, zxid| timeline == head.timeline && zxid > head.position.zxid;
        if ranges.iter().any(|it| !is_ahead(it.timeline, it.from.zxid)) {
            ranges.retain(|it| !is_ahead(it.timeline, it.from.zxid));
        }
        let gaps = Gap::between(&ranges);
        // The time of a backup at the end of the log may be wrong, and must not affect the lag.
        let end_ms = |it: &Range<'_>| match it.end() == &head.position {
            true => head.time_ms,
            false => it.to.time_ms,
        };
        let mut state = self.state();
        state.is_continued = Some(is_continued);
        state.status = Status {
            ensemble: Some(catalog.ensemble.clone()),
            timeline: Some(head.timeline.clone()),
            archived_zxid: Some(format_zxid(head.position.zxid)),
            archived_until: Some(time::format(head.time_ms)),
            backups: catalog.backups.len(),
            stored_bytes: catalog.stored_bytes(),
            last_backup: catalog.backups.last().map(|it| BackupReport::new(it, &catalog.location)),
            ranges: newest(&ranges).iter().map(RangeReport::from).collect(),
            gaps: newest(&gaps).iter().map(GapReport::from).collect(),
            gap_count: gaps.len(),
            restorable_ms: ranges.last().map(|range| (range.from.time_ms, end_ms(range))),
            last_backup_ms: catalog.backups.last().map(|backup| backup.time_ms),
            ..std::mem::take(&mut state.status)
        };
    }
}

fn newest<T>(items: &[T]) -> &[T] {
    &items[items.len().saturating_sub(LISTED_MAX)..]
}

impl State {
    fn reason(&self, lag: Duration) -> (Reason, String) {
        let failure = |operation| self.failures.get(&operation);
        if let Some(failure) = failure(Operation::Store) {
            return (Reason::StoreUnavailable, failure.message.clone());
        }
        let is_lasting =
            |it: &&Failure| self.is_continued.is_none() || it.since.elapsed() >= SOURCE_GRACE;
        if let Some(failure) = failure(Operation::Source).filter(is_lasting) {
            return match failure.is_unsupported {
                true => (Reason::SourceUnsupported, failure.message.clone()),
                false => (Reason::SourceUnavailable, failure.message.clone()),
            };
        }
        match (self.is_continued, failure(Operation::Backup)) {
            (None, _) => (Reason::Starting, "the archiver is looking for its timeline".to_owned()),
            (Some(false), Some(failure)) => (Reason::BackupFailed, failure.message.clone()),
            (Some(false), None) => {
                (Reason::BackupRunning, "the first backup of the timeline is running".to_owned())
            }
            (Some(true), _) if lag > 3 * self.interval + LAG_ALLOWANCE => {
                let advice = "The store or the network is too slow, or the clocks differ";
                (Reason::Lagging, format!("the archive does not end at the present. {advice}"))
            }
            (Some(true), backup) => {
                let mut message = "transactions are being archived".to_owned();
                for (what, failure) in [("backup", backup), ("pruning", failure(Operation::Prune))]
                {
                    if let Some(failure) = failure {
                        message = format!("{message}. The last {what} failed: {}", failure.message);
                    }
                }
                (Reason::Archiving, message)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn archive_that_ends_far_in_the_past_or_the_future_is_lagging() {
        let monitor = Monitor::new(Duration::from_secs(3600));
        monitor.state().is_continued = Some(true);
        for (hours, reason) in [(0, Reason::Archiving), (-9, Reason::Lagging), (9, Reason::Lagging)]
        {
            let end_ms = time::now_ms() + hours * time::HOUR_MS;
            monitor.update(|status| status.restorable_ms = Some((0, end_ms)));
            assert_eq!(monitor.status().reason, reason);
        }
    }
}
