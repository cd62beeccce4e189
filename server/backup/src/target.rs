//! Chooses the backup and the log segments that restore a target.

use zab::Zxid;

use crate::catalog::{Catalog, Range};
use crate::error::{Error, Result};
use crate::layout::{self, Segment, format_zxid};
use crate::manifest::Backup;
use crate::time::{self, CLOCK_SKEW_MS};

/// An error lists only the newest ranges, so that it stays readable.
const LISTED_RANGES_MAX: usize = 8;

/// The state to restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The newest state in the archive.
    Latest,
    /// The state after this transaction.
    Zxid(Zxid),
    /// The state at this time.
    Time(i64),
    /// The state in the backup with this id, or else in the newest with this `backup` label.
    Backup(String),
}

/// Where the replay of transactions ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// After the last segment.
    End,
    /// After this transaction.
    Zxid(Zxid),
    /// Before the first transaction with a later time.
    Time(i64),
}

/// The objects that restore a target.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The backup to load.
    pub backup: Backup,
    /// The segments to replay. The first may start with transactions that the backup has. For a
    /// time, the replay usually stops before the last.
    pub segments: Vec<Segment>,
    /// Where the replay ends.
    pub stop: Stop,
}

/// Returns the plan for `target`. With `timeline`, only that timeline is considered.
///
/// # Errors
/// [`Error::NotRestorable`], with the ranges and the known damage.
pub fn select(catalog: &Catalog, target: &Target, timeline: Option<&str>) -> Result<Plan> {
    let all = catalog.ranges();
    let ranges = all.iter().filter(|range| timeline.is_none_or(|id| id == range.timeline));
    let ranges = Vec::from_iter(ranges);
    let plan = match target {
        Target::Latest => latest(catalog, &ranges),
        Target::Zxid(zxid) => at_zxid(&ranges, *zxid),
        Target::Time(time_ms) => at_time(&ranges, *time_ms),
        Target::Backup(id) => named(&ranges, id),
    };
    plan.map_err(|reason| {
        let scope = timeline.map(|id| format!(" with timeline {id:?}")).unwrap_or_default();
        let mut message = format!("cannot restore from {}{scope}: {reason}", catalog.location);
        let missing = catalog.missing().into_iter().map(|missing| missing.to_string());
        for problem in missing.chain(catalog.backup_problems()).take(LISTED_RANGES_MAX) {
            message = format!("{message}. {problem}");
        }
        let newest = all.iter().rev().take(LISTED_RANGES_MAX).map(Range::to_string);
        if !all.is_empty() {
            message = format!("{message}. Restorable: {}", Vec::from_iter(newest).join("; "));
        }
        Error::NotRestorable(message)
    })
}

type Choice = std::result::Result<Plan, String>;

fn plan(backup: &Backup, segments: &[&Segment], stop: Stop) -> Plan {
    Plan { backup: backup.clone(), segments: segments.iter().copied().cloned().collect(), stop }
}

fn named(ranges: &[&Range<'_>], name: &str) -> Choice {
    let mut backups = Vec::from_iter(ranges.iter().flat_map(|range| &range.backups));
    backups.sort_by_key(|backup| std::cmp::Reverse(backup.time_ms));
    let by_id = backups.iter().find(|it| it.id == name);
    let by_label = backups.iter().find(|it| it.labels.get("backup").is_some_and(|it| it == name));
    by_id.or(by_label).map(|backup| plan(backup, &[], Stop::End)).ok_or_else(|| {
        let ids = Vec::from_iter(backups.iter().take(LISTED_RANGES_MAX).map(|it| it.id.as_str()));
        let newest = if ids.is_empty() { "none".to_owned() } else { ids.join(", ") };
        format!("it has no usable backup {name:?}. The newest ids: {newest}")
    })
}

/// Fails if damage hides a newer state, because the user would get older data without knowing.
fn latest(catalog: &Catalog, ranges: &[&Range<'_>]) -> Choice {
    let range = ranges.last().ok_or("it has no usable backup")?;
    let is_later = |timeline: &str, zxid: Zxid| timeline == range.timeline && zxid > range.to.zxid;
    let has_lost_segments = catalog.missing().iter().any(|it| is_later(&it.timeline, it.last));
    let mut lost = catalog.unreadable.iter().filter_map(|it| layout::backup_file(&it.key));
    // An id has whole seconds, so a backup from the same second may be newer. In a continuous
    // range, the log has what such a backup had.
    let precision_ms = if range.is_continuous { 0 } else { 1000 };
    let has_lost_backup = lost.any(|(id, _)| {
        let has_log = catalog.segments.iter().any(|it| {
            it.timeline == id && id != range.timeline && it.complete_until_ms > range.to.time_ms
        });
        has_log || layout::id_time_ms(id) > Some(range.to.time_ms - precision_ms)
    });
    if has_lost_segments || has_lost_backup {
        return Err(format!(
            "its newest data is damaged. To restore the newest intact state, choose the zxid {}",
            format_zxid(range.to.zxid)
        ));
    }
    let backup = range.newest_backup();
    Ok(plan(backup, range.segments_after(backup.position.zxid), Stop::End))
}

fn at_zxid(ranges: &[&Range<'_>], zxid: Zxid) -> Choice {
    let covering = ranges.iter().filter(|range| (range.from.zxid..=range.to.zxid).contains(&zxid));
    let covering = Vec::from_iter(covering);
    let text = format_zxid(zxid);
    let range = covering.last().ok_or_else(|| format!("no range contains the zxid {text}"))?;
    // After a forced recovery or a restore of volumes, one zxid can name two transactions.
    if covering.iter().any(|other| other.timeline != range.timeline && other.end() != range.end()) {
        return Err(format!(
            "several timelines contain the zxid {text}. Choose one with --timeline"
        ));
    }
    let backup = range.backups.iter().rfind(|backup| backup.position.zxid <= zxid);
    let backup = backup.expect("a range starts at a backup");
    let segments = range.segments_after(backup.position.zxid);
    let is_needed = |it: &&Segment| it.after.zxid < zxid && backup.position.zxid < zxid;
    Ok(plan(backup, &segments[..segments.partition_point(is_needed)], Stop::Zxid(zxid)))
}

fn at_time(ranges: &[&Range<'_>], time_ms: i64) -> Choice {
    let range = ranges.iter().rfind(|it| (it.from.time_ms..=it.to.time_ms).contains(&time_ms));
    let range = range.ok_or_else(|| format!("no range contains {}", time::format(time_ms)))?;
    // A backup has the time of the server that took it, and a transaction that of the leader.
    let backup = range.backups.iter().rfind(|backup| backup.time_ms <= time_ms - CLOCK_SKEW_MS);
    let backup = backup.unwrap_or(&range.backups[0]);
    // A segment's time may be from another clock too, so only the replay can find the end.
    Ok(plan(backup, range.segments_after(backup.position.zxid), Stop::Time(time_ms)))
}
