//! Builds the tables, and the cells that several of them show.

use std::collections::BTreeSet;

use super::units::{ABSENT, bytes, milliseconds, thousands};
use crate::compare::bare_sync::BareSync;
use crate::compare::results::RowResult;
use crate::compare::summary::{Summary, best_java, summary_of};
use crate::parts::failover::Trial;
use crate::parts::java_client::ClientRun;
use crate::parts::real_clients::{Library, Noticed};
use crate::parts::zones::{Layout, Setting};
use crate::results::{ByServer, Part, Results};
use crate::statistics::{median, range};

/// The names of the servers in the results.
pub(super) const SERVERS: [&str; 3] = ["zab", "Java", "Java tuned"];

/// Returns the version of zab-server without its commit.
pub(super) fn zab_release(results: &Results) -> &str {
    release(&results.machine.zab_server)
}

fn release(version: &str) -> &str {
    version.split(' ').next().unwrap_or_default()
}

/// Returns the release and the JVM of a part, if that release is not the one of the page.
pub(super) fn other_release(results: &Results, part: Part) -> Option<(&str, &str)> {
    let run = results.parts.get(&part)?;
    Some((release(&run.version), run.java.as_str())).filter(|it| it.0 != zab_release(results))
}

/// Returns a table. The cells of the header and of each row are separated by ` | `.
pub(super) fn table(header: &str, rows: impl IntoIterator<Item = String>) -> String {
    let rule = "---|".repeat(header.split(" | ").count());
    let rows: String = rows.into_iter().map(|row| format!("| {row} |\n")).collect();
    if rows.is_empty() {
        return rows;
    }
    format!("\n| {header} |\n|{rule}\n{rows}")
}

/// Returns the results of zab-server and of Apache ZooKeeper, in a part with one configuration.
pub(super) fn pair<T>(results: &ByServer<T>) -> [Option<&T>; 2] {
    let [zab, java, tuned] = SERVERS.map(|server| results.get(server));
    [zab, tuned.or(java)]
}

/// Returns one cell for each server of [`pair`].
pub(super) fn both<T>(results: &ByServer<T>, show: impl Fn(&T) -> String) -> String {
    pair(results).map(|result| or_absent(result.map(&show))).join(" | ")
}

/// Returns the runs of both servers for each workload of the Java client, with its name.
pub(super) fn client_runs(
    results: &ByServer<Vec<ClientRun>>,
) -> Vec<(&str, [Option<Vec<&ClientRun>>; 2])> {
    let mut seen = BTreeSet::new();
    let names = any(results).into_iter().flatten().map(|run| &*run.name);
    let runs_of = |name: &str| {
        pair(results).map(|runs| Some(Vec::from_iter(runs?.iter().filter(|it| it.name == name))))
    };
    names.filter(|name| seen.insert(*name)).map(|name| (name, runs_of(name))).collect()
}

/// Returns the results across zones for a layout and a round trip.
pub(super) fn zone_setting(
    results: &Results,
    layout: Layout,
    round_trip_ms: u32,
) -> Option<&Setting> {
    results.zones.get(&layout)?.iter().find(|setting| setting.round_trip_ms == round_trip_ms)
}

/// Returns the median of `rates`, and their range.
pub(super) fn rates(rates: &[f64]) -> String {
    let (low, high) = range(rates);
    format!("{} ({}–{})", thousands(median(rates)), thousands(low), thousands(high))
}

/// Returns the bare syncs that alternated with the row at a fixed request rate.
pub(super) fn bare_syncs(rows: &[RowResult]) -> Vec<BareSync> {
    rows.iter().flat_map(|row| row.bare_syncs.clone()).collect()
}

/// Returns a figure of each trial.
pub(super) fn each<T>(trials: &[T], figure: impl Fn(&T) -> f64) -> Vec<f64> {
    trials.iter().map(figure).collect()
}

pub(super) fn or_absent(cell: Option<String>) -> String {
    cell.unwrap_or_else(|| ABSENT.to_owned())
}

/// Returns the result of zab-server, or else that of another server. All have the same sizes.
pub(super) fn any<T>(results: &ByServer<T>) -> Option<&T> {
    results.get("zab").or_else(|| results.values().next())
}

/// Returns the summaries of the two servers in the row `name`.
pub(super) fn summaries(rows: &[RowResult], name: &str) -> [Option<Summary>; 2] {
    let row = rows.iter().find(|row| row.name == name);
    let java = row.and_then(best_java).map(|(_, summary)| summary);
    [row.and_then(|row| summary_of(row, "zab")), java]
}

/// Returns the median of `times_ms`, and their range.
pub(crate) fn time(times_ms: &[f64]) -> String {
    median_time(times_ms) + &spread(times_ms)
}

pub(super) fn median_time(times_ms: &[f64]) -> String {
    milliseconds(median(times_ms))
}

/// Returns the lowest and the highest time in parentheses, if there are several.
fn spread(times_ms: &[f64]) -> String {
    let (low, high) = range(times_ms);
    match times_ms {
        [_] => String::new(),
        _ => format!(" ({}–{})", milliseconds(low), milliseconds(high)),
    }
}

fn noticed(trials: &[Trial], library: Library) -> impl Iterator<Item = &Noticed> {
    trials.iter().filter_map(move |trial| trial.clients.get(&library))
}

pub(super) fn pauses_ms(trials: &[Trial], library: Library) -> Vec<f64> {
    noticed(trials, library).map(|it| it.pause_ms).collect()
}

/// Returns the pauses of the clients whose own server was not frozen.
pub(super) fn other_pauses_ms(trials: &[Trial], library: Library) -> Vec<f64> {
    trials.iter().filter_map(|trial| trial.other_pauses_ms.get(&library).copied()).collect()
}

/// Returns the highest value of a count in any trial.
pub(super) fn highest(trials: &[Trial], library: Library, count: fn(&Noticed) -> usize) -> usize {
    noticed(trials, library).map(count).max().unwrap_or(0)
}

pub(super) fn slope(bytes_each: Option<f64>) -> String {
    or_absent(bytes_each.map(bytes))
}
