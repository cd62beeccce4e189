//! The metrics that mirror `status.backup`. Unlike the archiver's own, they outlast its pod.

use jiff::Timestamp;
use serde_json::Value;

/// The name and the help of each metric.
pub(super) const METRICS: [(&str, &str); 4] = [
    (
        "zab_operator_cluster_backup_restorable_from_timestamp_seconds",
        "Unix time of the earliest point that the archive can restore.",
    ),
    (
        "zab_operator_cluster_backup_restorable_until_timestamp_seconds",
        "Unix time of the latest point that the archive can restore. It lags by up to ten archive \
         intervals.",
    ),
    ("zab_operator_cluster_backup_last_timestamp_seconds", "Unix time of the newest backup."),
    ("zab_operator_cluster_backup_gaps", "Number of periods that the archive cannot restore."),
];

/// The value of each of the [`METRICS`], if it is known.
pub(super) type Values = [Option<i64>; METRICS.len()];

/// Reads the values from `status.backup`.
pub(super) fn values(archive: &Value) -> Values {
    let time =
        |field: &str| Some(archive[field]["time"].as_str()?.parse::<Timestamp>().ok()?.as_second());
    let gaps = archive.is_object().then(|| archive["gaps"].as_array().map_or(0, Vec::len));
    let gaps = gaps.and_then(|count| i64::try_from(count).ok());
    [time("restorableFrom"), time("restorableUntil"), time("lastBackup"), gaps]
}
