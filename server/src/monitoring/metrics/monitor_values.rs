//! Lists the metrics table as the keys and values of `mntr`.
//!
//! The keys are those of ZooKeeper's default metrics provider, which monitoring tools parse.

use std::fmt;
use std::time::Instant;

use serde::Serialize;

use super::series::{Kind, Value};
use super::table;
use crate::monitoring::status::{Role, ServerStatus, build};
use crate::runtime::process_stats::ProcessStats;
use crate::runtime::timing::{Summary, average};

/// The prefixes and the ranks of the quantiles of a detailed summary.
const QUANTILES: [(&str, f64); 4] = [("p50", 0.5), ("p95", 0.95), ("p99", 0.99), ("p999", 0.999)];

/// The value of a key of `mntr`.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum MntrValue {
    /// A name or a version.
    Text(String),
    /// A whole number.
    Integer(i64),
    /// A number that is printed with a decimal point.
    Float(f64),
}

impl fmt::Display for MntrValue {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => formatter.write_str(text),
            Self::Integer(number) => write!(formatter, "{number}"),
            Self::Float(number) => write!(formatter, "{number:?}"),
        }
    }
}

/// Returns the keys and values of `mntr`. The keys lack the prefix `zk_`.
#[must_use]
pub fn mntr(status: &ServerStatus, process: &ProcessStats) -> Vec<(String, MntrValue)> {
    let text = |key: &str, text: &str| (key.to_owned(), MntrValue::Text(text.to_owned()));
    let mut values = vec![
        text("version", &build::zookeeper_version()),
        text("server_state", status.server_state()),
    ];
    if status.role != Role::Standalone {
        values.push(text("peer_state", &status.peer_state()));
    }
    if let (Role::Observer, Some(leader)) = (status.role, status.leader) {
        values.push(("observer_master_id".to_owned(), integer(leader.0)));
    }
    let now = Instant::now();
    let mut rows = Vec::from_iter(table::rows(table::ZOOKEEPER));
    // As in Apache ZooKeeper, gauges come first, and the keys that multiply come last. Agents such
    // as collectd read only the start of the response.
    rows.sort_by_key(|it| {
        let is_summary = matches!(it.kind, Kind::BasicSummary | Kind::DetailedSummary);
        (!it.labels.is_empty(), is_summary, it.kind != Kind::Gauge)
    });
    for series in rows.into_iter().filter(|it| it.scope.includes(status.role)) {
        for (mut labels, value) in (series.read)(status, process) {
            labels.push(series.mntr_name.to_owned());
            let name = labels.join("_");
            match value {
                Value::Integer(number) => values.push((name, integer(number))),
                Value::Float(number) => values.push((name, MntrValue::Float(number))),
                Value::Amounts(it) => values.extend(summary(&name, series.kind, &it, 1, now)),
                Value::Durations(it) => {
                    values.extend(summary(&name, series.kind, it.micros(), 1000, now));
                }
                // Apache ZooKeeper has no histograms.
                Value::Buckets(_) => {}
            }
        }
    }
    values
}

/// Returns the keys of a summary, with its values divided by `unit`.
fn summary(
    name: &str,
    kind: Kind,
    summary: &Summary,
    unit: u64,
    now: Instant,
) -> impl Iterator<Item = (String, MntrValue)> {
    let totals = summary.totals();
    let mut values = vec![
        ("avg", MntrValue::Float(average(totals, unit))),
        ("min", integer(totals.min / unit)),
        ("max", integer(totals.max / unit)),
        ("cnt", integer(totals.count)),
        ("sum", integer(totals.sum.saturating_add(unit / 2) / unit)),
    ];
    if kind == Kind::DetailedSummary {
        let recent = summary.quantiles(now, &QUANTILES.map(|(_, rank)| rank));
        let recent = recent.unwrap_or_else(|| vec![0; QUANTILES.len()]);
        let quantiles = QUANTILES.iter().zip(recent);
        values.extend(quantiles.map(|((prefix, _), value)| (*prefix, integer(value / unit))));
    }
    values.into_iter().map(move |(prefix, value)| (format!("{prefix}_{name}"), value))
}

fn integer(number: impl TryInto<i64>) -> MntrValue {
    MntrValue::Integer(number.try_into().unwrap_or(i64::MAX))
}
