//! Renders the tables at the top of the page: the main figures, whichever server is ahead.

use super::cells::{
    self, all, any, bare_syncs, both, client_runs, each, median_time, or_absent, pauses_ms, slope,
    summaries, total,
};
use super::units::{bytes, count, duration, milliseconds, thousands, times};
use crate::compare::plan::{OPEN_LOOP_ROW, READERS_ROW};
use crate::compare::summary::Summary;
use crate::parts::join::Join;
use crate::parts::memory::Growth;
use crate::parts::real_clients::Library::Java;
use crate::results::{ByServer, Results};
use crate::statistics::median;

/// Returns the tables, with a row for each figure that a server has.
pub(super) fn tables(results: &Results) -> String {
    let rows = [speed(results), latency(results), restart(results), memory(results)];
    cells::table("Measure | zab | Java", rows.into_iter().flatten().flatten())
        + &cells::table("Fault | zab | Java | Java tuned", availability(results))
}

fn row<T>(name: &str, results: &ByServer<T>, show: impl Fn(&T) -> String) -> Option<String> {
    (!results.is_empty()).then(|| format!("{name} | {}", both(results, show)))
}

fn availability(results: &Results) -> Vec<String> {
    let gaps = results.failover.iter().map(|(fault, trials)| {
        let cells = all(trials, |trials| {
            let disconnects = total(trials, Java, |it| it.disconnects);
            format!("{}, {disconnects} disconnects", median_time(&pauses_ms(trials, Java)))
        });
        format!("{}: pause of Java clients | {cells}", fault.name())
    });
    let elections = results.stability.iter().map(|(disturbance, results)| {
        format!("{} | {}", disturbance.name(), all(results, |it| it.elections.to_string()))
    });
    gaps.chain(elections).collect()
}

fn memory(results: &Results) -> Vec<Option<String>> {
    let rows = results.memory.iter().map(|(item, growth)| {
        let show = |it: &Growth| match it.live_heap_bytes_each {
            Some(heap) => format!("{} live heap", bytes(heap)),
            None => format!("{} resident", slope(it.resident_bytes_each)),
        };
        row(item.name(), growth, show)
    });
    rows.collect()
}

fn restart(results: &Results) -> Vec<Option<String>> {
    let (restart, large) = (&results.restart, &results.large_tree);
    let znodes = count(any(restart).map_or(0, |it| it.znodes));
    let from = |source| format!("Restart with {znodes} znodes, from {source}");
    let znodes = count(any(large).map_or(0, |it| it.znodes));
    let of_large = |figure| format!("{znodes} znodes: {figure}");
    let joined = any(&results.join).and_then(|trials| trials.first());
    let join =
        format!("An empty follower joins {} znodes", count(joined.map_or(0, |it| it.znodes)));
    let p99 = |trials: &Vec<Join>| {
        let (before, during) =
            (each(trials, |it| it.before.p99_us), each(trials, |it| it.during.p99_us));
        format!("{} / {}", duration(median(&before)), duration(median(&during)))
    };
    vec![
        row(&from("a snapshot"), restart, |it| median_time(&it.from_snapshot_ms)),
        row(&from("the log"), restart, |it| median_time(&it.from_log_ms)),
        row(&join, &results.join, |trials| median_time(&each(trials, |it| it.join_ms))),
        row("Write p99 before / during that join", &results.join, p99),
        row(&of_large("restart"), large, |it| milliseconds(it.restart_ms)),
        row(&of_large("write p99.9 during snapshots"), large, |it| {
            duration(it.during_snapshots.p999_us)
        }),
        row(&of_large("memory"), large, |it| bytes(it.resident_bytes as f64)),
    ]
}

fn speed(results: &Results) -> Vec<Option<String>> {
    let (one, three) = (&results.throughput.one, &results.throughput.three);
    let loads = [
        ("Pipelined reads, one CPU", one, "read 64×16"),
        ("Pipelined durable writes, one CPU", one, "set 64×16"),
        ("Three servers, pipelined writes", three, "set 48×16"),
        ("Three servers, pipelined, half reads", three, "50/50 48×16"),
        ("16 clients, one write at a time each", one, "set 16×1"),
        ("One client, one write at a time", one, "set 1×1"),
    ];
    let loads =
        loads.map(|(name, rows, load)| rates(name, summaries(rows, load).map(|it| Some(it?.rate))));
    let clients = client_runs(&results.java_client).into_iter().map(|(name, runs)| {
        rates(&format!("Java client: {name}"), runs.map(|run| Some(run?.rate)))
    });
    loads.into_iter().chain(clients).collect()
}

fn rates(name: &str, [zab, java]: [Option<f64>; 2]) -> Option<String> {
    let ratio = zab.zip(java).map(|(zab, java)| format!(", {}", times(zab / java)));
    let cells = [zab, java].map(|rate| or_absent(rate.map(|it| thousands(it) + "/s")));
    zab.or(java)
        .map(|_| format!("{name} | {}{} | {}", cells[0], ratio.unwrap_or_default(), cells[1]))
}

fn latency(results: &Results) -> Vec<Option<String>> {
    let one = &results.throughput.one;
    let of_load = |name: &str, load, figure: fn(Summary) -> f64| {
        let [zab, java] = summaries(one, load).map(|summary| summary.map(figure).map(duration));
        (zab.is_some() || java.is_some())
            .then(|| format!("{name} | {} | {}", or_absent(zab), or_absent(java)))
    };
    let syncs = bare_syncs(one);
    let sync = (!syncs.is_empty()).then(|| {
        let idle = duration(median(&each(&syncs, |it| it.each.p99_us)));
        let busy = duration(median(&each(&syncs, |it| it.scheduled_writes_beside_load.p99_us)));
        format!(" (a bare sync: {idle}; scheduled syncs beside a busy CPU: {busy})")
    });
    let at_rate = "at 10,000 requests/s, half reads";
    let watchers = count(any(&results.fan_out).map_or(0, |it| it.watchers));
    vec![
        of_load(&format!("p50 {at_rate}"), OPEN_LOOP_ROW, |it| it.p50_us),
        of_load(&format!("p99 {at_rate}{}", sync.unwrap_or_default()), OPEN_LOOP_ROW, |it| {
            it.p99_us
        }),
        of_load("p99 of reads beside 5,000 writes/s", READERS_ROW, |it| it.p99_us),
        of_load("p99.9 of writes, one at a time", "set 1×1", |it| it.p999_us),
        row(&format!("One change to {watchers} watchers"), &results.fan_out, |it| {
            median_time(&it.last_event_ms)
        }),
    ]
}
