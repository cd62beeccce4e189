//! Renders the section about ensembles across zones.

use std::collections::BTreeSet;

use super::cells::{both, or_absent, table, time, zone_setting};
use super::units::{bytes, count, milliseconds};
use crate::parts::zones::{LARGE_WRITES_IN_FLIGHT, Layout, Measure, OTHER_WRITES_RATE, Setting};
use crate::results::Results;
use crate::statistics::{median, range};

pub(super) fn section(results: &Results) -> String {
    let settings = || results.zones.values().flatten();
    let Some(first) = settings().next() else { return String::new() };
    let rounds = first.figures.values().flat_map(|all| all.values()).map(Vec::len).max();
    let round_trips_ms = BTreeSet::from_iter(settings().map(|it| it.round_trip_ms));
    let tables = round_trips_ms.iter().map(|&ms| round_trip_table(results, ms));
    let bandwidths = Vec::from_iter(settings().map(|it| it.calibration.bytes_per_second));
    format!(
        "\n## Across zones\n\n\
         The voters are in three zones. Forwarders on loopback delay the traffic between the \
         zones, and add no delay inside a zone. With 2+2+1 voters, both products have their leader \
         in a zone of two. A client connects to a server in its own zone, and *a follower* is \
         outside the leader's zone.\n\n\
         Apache ZooKeeper is tuned, and has a heap of 1 GiB. zab-server has 1 GiB as \
         `zab.memoryBytes`. A row has {} runs, which alternate between the products. A time is the \
         median of a run, in which one client sends one request after the other.\n{}\n\
         ### Notes on zones\n\n\
         - **`sync` on the leader:** Apache ZooKeeper's leader answers at once, so its read can be \
         stale if another leader has been elected. zab-server first confirms with a quorum that it \
         still leads, which takes a round trip.\n\
         - **Write on the leader:** it must reach another zone, so both products need one round \
         trip.\n\
         - **Other writes:** one session in each zone writes, together {} times per second.\n\
         - **Lock:** the client creates an ephemeral znode, lists its siblings, and deletes it.\n\
         - **Watch event:** the time from sending a write to a follower until a client of the \
         follower in the third zone has its event.\n\
         - **Pipelined writes:** one connection to a follower keeps {LARGE_WRITES_IN_FLIGHT} in \
         flight. zab-server reads at most half of [`zab.outstandingBytes`](sizing.md) ahead from \
         it: 2.7 MiB with three voters, and 1.3 MiB with five. That limits the rate at 30 ms, and \
         more memory raises it. Apache ZooKeeper has no limit in bytes. At 1 and 2 ms, the shared \
         CPUs and disk limit both.\n\
         - **Java clients:** they run the [workloads of the Java client](#java-client). Their \
         sessions are spread over the leader and one follower in each other zone.\n\
         - **Limits:** all servers, clients and forwarders share the CPUs and one disk, which can \
         limit the rates. A forwarder carried at least {}/s on one connection. It loses no packets, \
         and TCP's window does not see its delay.\n",
        rounds.unwrap_or(0),
        String::from_iter(tables),
        count(OTHER_WRITES_RATE),
        bytes(range(&bandwidths).0),
    )
}

fn round_trip_table(results: &Results, round_trip_ms: u32) -> String {
    let setting = |layout: Layout| Some((layout, zone_setting(results, layout, round_trip_ms)?));
    let settings = Vec::from_iter(results.zones.keys().copied().filter_map(setting));
    let mut header = "Measure".to_owned();
    let mut measured = Vec::new();
    for (layout, setting) in &settings {
        let layout = layout.name();
        header += &format!(" | zab, {layout} | Java, {layout}");
        measured.push(format!("{} for {layout}", milliseconds(setting.calibration.round_trip_ms)));
    }
    let measures = BTreeSet::from_iter(settings.iter().flat_map(|(_, it)| it.figures.keys()));
    let rows = measures.into_iter().map(|&measure| {
        let cells = |(_, setting): &(Layout, &Setting)| {
            let by_server = setting.figures.get(&measure).cloned().unwrap_or_default();
            both(&by_server, |runs| cell(measure, runs))
        };
        format!("{} | {}", measure.name(), Vec::from_iter(settings.iter().map(cells)).join(" | "))
    });
    format!(
        "\n### Round trip of {round_trip_ms} ms\n\n\
         The measured round trip through a forwarder was {}.\n{}",
        measured.join(" and "),
        table(&header, rows),
    )
}

fn cell(measure: Measure, runs: &[f64]) -> String {
    if !measure.is_rate() {
        return time(runs);
    }
    let (low, high) = range(runs);
    let [rate, low, high] = [median(runs), low, high].map(|rate| count(rate.round() as u64));
    if runs.len() == 1 { format!("{rate}/s") } else { format!("{rate}/s ({low}–{high})") }
}

/// Returns a table of zab-server beside the baseline build, which the page does not show.
#[must_use]
pub fn zones_beside_baseline(results: &Results) -> String {
    let mut rows = Vec::new();
    for (layout, settings) in &results.zones {
        for Setting { round_trip_ms, figures, .. } in settings {
            for (&measure, runs) in figures.iter().filter(|(_, it)| it.contains_key("baseline")) {
                let cells = ["zab", "baseline"]
                    .map(|server| or_absent(runs.get(server).map(|runs| cell(measure, runs))));
                let (layout, measure, cells) = (layout.name(), measure.name(), cells.join(" | "));
                rows.push(format!("{layout} | {round_trip_ms} ms | {measure} | {cells}"));
            }
        }
    }
    table("Voters | Round trip | Measure | zab | baseline", rows)
}
