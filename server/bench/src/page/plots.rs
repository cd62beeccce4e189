//! Selects the values of each plot.

use super::cells::{SERVERS, any, pauses_ms, summaries};
use super::chart::{Chart, Series, Style};
use super::units::{bytes, count, duration, milliseconds, thousands};
use crate::compare::plan::{OPEN_LOOP_ROW, READ_SHARES};
use crate::compare::results::{RowResult, Throughput};
use crate::parts::memory::{Item, Sample};
use crate::parts::real_clients::Library;
use crate::results::Results;
use crate::statistics::median;

/// Returns a series for each of the first `servers` of [`SERVERS`]. `points` gets the index.
fn series(servers: usize, points: impl Fn(usize) -> Vec<(f64, f64)>) -> Vec<Series> {
    let names = ["zab-server", "Apache ZooKeeper", "Apache ZooKeeper, tuned"];
    (0..servers).map(|server| Series { name: names[server], points: points(server) }).collect()
}

/// Returns 0, 1, 2 and so on, the positions of categories on the x axis.
fn positions() -> impl Iterator<Item = f64> {
    (0_u32..).map(f64::from)
}

pub(super) fn throughput(rows: &[RowResult], servers: &str) -> Chart {
    let loads = READ_SHARES.iter().rev().filter_map(|&(label, percent)| {
        let is_pipelined = |name: &str| name.starts_with(label) && name.ends_with("×16");
        let row = rows.iter().find(|row| is_pipelined(&row.name))?;
        Some((f64::from(percent), summaries(rows, &row.name)))
    });
    let loads: Vec<_> = loads.collect();
    Chart {
        title: format!("{servers}: operations per second by share of reads"),
        style: Style::Lines,
        ticks: loads.iter().map(|&(percent, _)| (percent, format!("{percent} %"))).collect(),
        format: |rate| if rate == 0.0 { "0".to_owned() } else { thousands(rate) },
        series: series(2, |server| {
            loads
                .iter()
                .filter_map(|(percent, both)| Some((*percent, both[server]?.rate)))
                .collect()
        }),
    }
}

pub(super) fn latency(results: &Throughput) -> Chart {
    let summaries = summaries(&results.one, OPEN_LOOP_ROW);
    Chart {
        title: "One server: latency at 2,000 requests per second, half reads (log scale)"
            .to_owned(),
        style: Style::LogLines,
        ticks: positions().zip(["p50", "p90", "p99", "p99.9"].map(str::to_owned)).collect(),
        format: duration,
        series: series(2, |server| {
            let latencies =
                summaries[server].map(|it| [it.p50_us, it.p90_us, it.p99_us, it.p999_us]);
            positions().zip(latencies.into_iter().flatten()).collect()
        }),
    }
}

pub(super) fn failover(results: &Results) -> Chart {
    let faults = || positions().zip(results.failover.iter().filter(|(it, _)| !it.has_proxy()));
    Chart {
        title: "Pause of Java clients, median (log scale)".to_owned(),
        style: Style::LogPoints,
        ticks: faults().map(|(x, (fault, _))| (x, fault.name().to_owned())).collect(),
        format: milliseconds,
        series: series(3, |server| {
            let trials = faults().filter_map(|(x, (_, all))| Some((x, all.get(SERVERS[server])?)));
            trials.map(|(x, trials)| (x, median(&pauses_ms(trials, Library::Java)))).collect()
        }),
    }
}

pub(super) fn memory(results: &Results) -> Chart {
    let growth = results.memory.get(&Item::Znode);
    let series = |name, server: &str, bytes: fn(&Sample) -> Option<u64>| {
        let samples = growth.and_then(|all| all.get(server)).into_iter().flat_map(|it| &it.samples);
        let point = |sample: &Sample| Some((f64::from(sample.count), bytes(sample)? as f64));
        Series { name, points: samples.filter_map(point).collect() }
    };
    let samples = growth.and_then(any).into_iter().flat_map(|it| &it.samples);
    Chart {
        title: "Memory by number of znodes with 100 B of data (log scale)".to_owned(),
        style: Style::LogLines,
        ticks: samples.map(|sample| (f64::from(sample.count), count(sample.count))).collect(),
        format: bytes,
        series: vec![
            series("zab-server, resident", "zab", |sample| Some(sample.resident_bytes)),
            series("Apache ZooKeeper, resident", "Java", |sample| Some(sample.resident_bytes)),
            series("Apache ZooKeeper, live heap", "Java", |sample| sample.live_heap_bytes),
        ],
    }
}
