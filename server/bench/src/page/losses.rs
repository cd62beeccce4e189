//! Finds the figures in which Apache ZooKeeper or Keeper is ahead, so that the page can name them.

use std::collections::BTreeMap;

use super::cells::{client_runs, each, other_pauses_ms, pair, pauses_ms};
use super::units::count;
use crate::compare::results::RowResult;
use crate::compare::summary::{JAVA, best_of};
use crate::parts::failover::Trial;
use crate::parts::java_client::ClientRun;
use crate::parts::keeper::{self, Keeper};
use crate::parts::real_clients::Library;
use crate::parts::reconnect::Reconnect;
use crate::report::Outcome;
use crate::results::{ByServer, Results};
use crate::statistics::{median, range};

/// The name of a figure, and how to get its cost from a run. A lower cost is better.
type Cost<T> = (&'static str, fn(&T) -> f64);

/// The names of the figures in which another server has the better median.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    /// Those in which each of its runs is better than each run of zab-server.
    clear: Vec<String>,
    /// Those in which the ranges overlap.
    within_spread: Vec<String>,
}

impl Losses {
    /// Compares the costs of the runs of both servers. A lower cost is better.
    pub(crate) fn compare(&mut self, name: String, zab: &[f64], java: &[f64]) {
        if zab.is_empty() || java.is_empty() || median(zab) <= median(java) {
            return;
        }
        let (zab_lowest, _) = range(zab);
        let (_, java_highest) = range(java);
        if java_highest < zab_lowest {
            self.clear.push(name);
        } else {
            self.within_spread.push(name);
        }
    }

    /// Returns paragraphs that list the figures. `place` says where the figures are, and
    /// `peer` is the other server.
    pub(crate) fn text(&self, place: &str, peer: &str) -> String {
        let list = |names: &[String]| String::from_iter(names.iter().map(|it| format!("- {it}\n")));
        let mut text = if self.clear.is_empty() {
            format!("\n{place}, {peer} is nowhere ahead by more than the spread of the runs.\n")
        } else {
            format!(
                "\n{place}, {peer} is ahead by more than the spread in:\n\n{}",
                list(&self.clear)
            )
        };
        if !self.within_spread.is_empty() {
            text += "\nIt has the better median, with ranges that overlap, in:\n\n";
            text += &list(&self.within_spread);
        }
        text
    }

    /// Compares each of `costs` for the runs of one row, which is in the section `anchor`.
    fn compare_row<T>(&mut self, row: &str, anchor: &str, runs: [&[T]; 2], costs: &[Cost<T>]) {
        for (figure, cost) in costs {
            let [zab, java] = runs.map(|runs| each(runs, cost));
            self.compare(format!("[{row}](#{anchor}): {figure}"), &zab, &java);
        }
    }
}

/// Returns the losses in all tables that show both servers.
pub(super) fn of(results: &Results) -> Losses {
    let mut losses = Losses::default();
    for row in &results.throughput.three {
        throughput(&mut losses, row, JAVA, "three-servers", &[]);
    }
    for row in &results.throughput.one {
        throughput(&mut losses, row, JAVA, "one-server", &[]);
    }
    for row in &results.throughput.applications {
        throughput(&mut losses, row, JAVA, "requests-of-applications", &[disk_bytes()]);
    }
    zones(&mut losses, results);
    failover(&mut losses, results);
    reconnect(&mut losses, &results.reconnect);
    for (item, growth) in &results.memory {
        let [zab, java] = pair(growth);
        let zab = zab.and_then(|it| it.steady_resident_bytes_each());
        let java = java.and_then(|it| it.live_heap_bytes_each);
        losses.compare(format!("[{}](#memory)", item.name()), zab.as_slice(), java.as_slice());
    }
    if let [Some(zab), Some(java)] = pair(&results.restart) {
        let name = |source| format!("[Restart](#restart) from {source}");
        losses.compare(name("a snapshot"), &zab.from_snapshot_ms, &java.from_snapshot_ms);
        losses.compare(name("the log"), &zab.from_log_ms, &java.from_log_ms);
    }
    join(&mut losses, results);
    large_tree(&mut losses, results);
    for (name, runs) in client_runs(&results.java_client) {
        let [zab, java] = runs.map(Option::unwrap_or_default);
        let costs: [Cost<&ClientRun>; 3] =
            [("rate", |it| -it.rate), ("p50", |it| it.p50_us), ("p99", |it| it.p99_us)];
        losses.compare_row(name, "java-client", [&zab, &java], &costs);
    }
    if let [Some(zab), Some(java)] = pair(&results.fan_out) {
        let name = "[Watch events](#watch-events)".to_owned();
        losses.compare(name, &zab.last_event_ms, &java.last_event_ms);
    }
    losses
}

/// Returns the losses in the tables that show Keeper.
pub(super) fn to_keeper(results: &Keeper) -> Losses {
    let mut losses = Losses::default();
    for row in &results.rows {
        throughput(&mut losses, row, keeper::NAME, "clickhouse-keeper", &[disk_bytes()]);
    }
    losses
}

fn disk_bytes<'a>() -> Cost<&'a Outcome> {
    // Reads write only the server's own log lines.
    ("bytes to the disk", |it| if it.writes() { it.disk_bytes_per_operation } else { 0.0 })
}

/// Names a row once, with the round trips and layouts in which it is lost.
fn zones(losses: &mut Losses, results: &Results) {
    let mut by_measure = BTreeMap::<_, Losses>::new();
    for (layout, settings) in &results.zones {
        for setting in settings {
            for (measure, by_server) in &setting.figures {
                let sign = if measure.is_rate() { -1.0 } else { 1.0 };
                let costs = |runs: &Vec<f64>| each(runs, |figure| sign * figure);
                let [zab, java] = pair(by_server).map(|runs| runs.map(costs).unwrap_or_default());
                let name = format!("{} at {} ms", layout.name(), setting.round_trip_ms);
                by_measure.entry(measure).or_default().compare(name, &zab, &java);
            }
        }
    }
    for (measure, lost) in by_measure {
        let line = |settings: Vec<String>| {
            let line = format!("[{}](#across-zones): {}", measure.name(), settings.join(", "));
            (!settings.is_empty()).then_some(line)
        };
        losses.clear.extend(line(lost.clear));
        losses.within_spread.extend(line(lost.within_spread));
    }
}

fn throughput<'a>(
    losses: &mut Losses,
    row: &'a RowResult,
    peer: &str,
    anchor: &str,
    more_costs: &[Cost<&'a Outcome>],
) {
    let Some((other, _)) = best_of(row, peer) else { return };
    let outcomes = |server: &str| {
        let cells = row.cells.iter().filter(|cell| cell.contender == server);
        Vec::from_iter(cells.flat_map(|cell| &cell.runs).map(|run| &run.outcome))
    };
    let mut costs: Vec<Cost<&Outcome>> = vec![
        ("p50", |it| it.latency.p50_us),
        ("p99", |it| it.latency.p99_us),
        ("p99.9", |it| it.latency.p999_us),
        ("CPU time", |it| it.server_us_per_operation),
    ];
    if row.measures_rate {
        costs.insert(0, ("rate", |it| -it.rate));
    }
    costs.extend(more_costs);
    losses.compare_row(&row.name, anchor, [&outcomes("zab"), &outcomes(other)], &costs);
}

/// Apache ZooKeeper's figure is that of its better settings.
fn failover(losses: &mut Losses, results: &Results) {
    for (fault, by_server) in &results.failover {
        let mut compare = |figure: String, pauses: &dyn Fn(&[Trial]) -> Vec<f64>| {
            let of = |server: &str| by_server.get(server).map(|trials| pauses(trials));
            let java = ["Java", "Java tuned"].into_iter().filter_map(of);
            let java = java.filter(|pauses| !pauses.is_empty());
            let best = java.min_by(|one, other| median(one).total_cmp(&median(other)));
            let name = format!("[{}](#failover): {figure}", fault.name());
            losses.compare(name, &of("zab").unwrap_or_default(), &best.unwrap_or_default());
        };
        for library in Library::ALL {
            let name = library.name();
            compare(format!("pause of {name} clients"), &|trials| pauses_ms(trials, library));
            let figure = format!("pause of the other servers' {name} clients");
            compare(figure, &|trials| other_pauses_ms(trials, library));
        }
    }
}

fn reconnect(losses: &mut Losses, results: &ByServer<Vec<Reconnect>>) {
    let [Some(zab), Some(java)] = pair(results) else { return };
    let costs: [Cost<Reconnect>; 4] = [
        ("time", |it| it.duration_ms),
        ("clients left out", |it| it.left_out.into()),
        ("closed connections", |it| it.closed.into()),
        ("CPU time", |it| it.cpu_us),
    ];
    for (zab, java) in Reconnect::by_row(zab).zip(Reconnect::by_row(java)) {
        let row =
            format!("{} TLS clients reconnect with {}", count(zab[0].clients), zab[0].curve());
        losses.compare_row(&row, "reconnecting-with-tls", [zab, java], &costs);
    }
}

fn join(losses: &mut Losses, results: &Results) {
    let [Some(zab), Some(java)] = pair(&results.join) else { return };
    losses.compare_row(
        "Joining follower",
        "joining-follower",
        [zab, java],
        &[
            ("time until it serves", |it| it.join_ms),
            ("write p99 before", |it| it.before.p99_us),
            ("write p99 during", |it| it.during.p99_us),
            ("longest write during", |it| it.during.max_us),
        ],
    );
}

fn large_tree(losses: &mut Losses, results: &Results) {
    let [Some(zab), Some(java)] = pair(&results.large_tree) else { return };
    for (zab, java) in zab.iter().zip(java) {
        losses.compare_row(
            &format!("Tree of {} znodes", count(zab.znodes)),
            "large-tree",
            [&[zab], &[java]],
            &[
                ("rate", |it| -it.rate),
                ("p99", |it| it.p99_us),
                ("bytes to the disk", |it| it.disk_bytes_each),
            ],
        );
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn loss_is_clear_only_if_the_ranges_do_not_overlap() {
        let mut losses = Losses::default();
        losses.compare("won".to_owned(), &[1.0, 2.0, 9.0], &[3.0]);
        losses.compare("equal".to_owned(), &[0.0], &[0.0]);
        losses.compare("not measured".to_owned(), &[1.0], &[]);
        assert!(losses.text("Here", "Apache ZooKeeper").contains("nowhere ahead"));
        losses.compare("overlapping".to_owned(), &[2.0, 5.0, 6.0], &[1.0, 2.0, 3.0]);
        losses.compare("apart".to_owned(), &[4.0, 5.0, 6.0], &[1.0, 2.0, 3.0]);
        expect![[r"

            Here, Apache ZooKeeper is ahead by more than the spread in:

            - apart

            It has the better median, with ranges that overlap, in:

            - overlapping
        "]]
        .assert_eq(&losses.text("Here", "Apache ZooKeeper"));
    }
}
