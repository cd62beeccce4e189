//! The archiver's metrics. `docs/reference/archiver.md` lists them.

use ::backup::archiver::{Operation, Status};
use prometheus::{Gauge, IntCounter, IntCounterVec, Opts, Registry, TextEncoder};

/// The name after `zab_backup_`, the help, and the value.
type Metric<Value> = (&'static str, &'static str, Value);

fn gauges(status: &Status) -> [Metric<f64>; 12] {
    let seconds = |time_ms: Option<i64>| time_ms.unwrap_or(0) as f64 / 1000.0;
    let (from_ms, until_ms) = status.restorable_ms.unzip();
    let last = status.last_backup.as_ref();
    [
        (
            "ready",
            "Whether the archive is restorable up to the last intervals",
            status.ready.into(),
        ),
        ("interval_seconds", "The time between log segments", status.interval_seconds as f64),
        (
            "lag_seconds",
            "The age of the newest restorable state, or of the archiver if there is none",
            status.lag_seconds as f64,
        ),
        ("restorable_from_timestamp_seconds", "The start of the newest range", seconds(from_ms)),
        ("restorable_until_timestamp_seconds", "The end of the newest range", seconds(until_ms)),
        (
            "last_backup_timestamp_seconds",
            "The time of the newest backup",
            seconds(status.last_backup_ms),
        ),
        (
            "last_backup_size_bytes",
            "The stored size of the newest backup",
            last.map_or(0, |backup| backup.bytes) as f64,
        ),
        (
            "last_backup_duration_seconds",
            "The time that the newest backup took",
            seconds(last.map(|backup| backup.duration_ms.cast_signed())),
        ),
        ("backups", "The backups in the archive", status.backups as f64),
        ("gaps", "The gaps between restorable ranges", status.gap_count as f64),
        ("stored_bytes", "The size of the archive", status.stored_bytes as f64),
        (
            "buffered_bytes",
            "The size of the transactions that are not stored yet",
            status.buffered_bytes as f64,
        ),
    ]
}

fn counters(status: &Status) -> [Metric<u64>; 4] {
    let counters = &status.counters;
    [
        ("segments_total", "Stored log segments", counters.segments),
        ("transactions_total", "Stored transactions", counters.transactions),
        ("uploaded_bytes_total", "Bytes of stored segments and snapshots", counters.uploaded_bytes),
        ("timelines_started_total", "Timelines that the archiver started", counters.timelines),
    ]
}

/// Returns the metrics in the text format of Prometheus.
pub(super) fn render(status: &Status) -> prometheus::Result<String> {
    let registry = Registry::new_custom(Some("zab_backup".to_owned()), None)?;
    for (name, help, value) in gauges(status) {
        let gauge = Gauge::new(name, help)?;
        gauge.set(value);
        registry.register(Box::new(gauge))?;
    }
    for (name, help, value) in counters(status) {
        let counter = IntCounter::new(name, help)?;
        counter.inc_by(value);
        registry.register(Box::new(counter))?;
    }
    let failures =
        IntCounterVec::new(Opts::new("failures_total", "Failed attempts"), &["operation"])?;
    for operation in Operation::ALL {
        let count = status.counters.failures.get(&operation).copied().unwrap_or(0);
        failures.with_label_values(&[operation.name()]).inc_by(count);
    }
    registry.register(Box::new(failures))?;
    TextEncoder::new().encode_to_string(&registry.gather())
}
