//! Renders the throughput tables.

use std::fmt::Write as _;

use super::cells::{self, bare_syncs, each, or_absent, summaries};
use super::losses;
use super::units::{ABSENT, bytes, count, duration, thousands, times};
use crate::compare::plan::{LARGE_KEYS, LARGE_WRITES_DIVISOR, OPEN_LOOP_ROW};
use crate::compare::results::{RowResult, Throughput};
use crate::compare::summary::{JAVA, Summary, best_of, summary_of};
use crate::parts::keeper::{self, Keeper};
use crate::statistics::{median, range};

/// Returns the tables and the notes about them.
pub(super) fn tables(results: &Throughput) -> String {
    let mut text = String::new();
    if !results.three.is_empty() {
        text.push_str(
            "\n### Three servers\n\nThe servers and the load generator share all CPUs. Sessions are \
             spread over the servers, and CPU time is the sum over all three.\n\n",
        );
        text.push_str(&table(&results.three, JAVA));
        if results.three.iter().any(|row| row.name.starts_with("quorum TLS")) {
            text.push_str(
                "\nWith quorum TLS, the servers encrypt the traffic among themselves, as they do by \
                 default on Kubernetes. The clients use plaintext, as in the other rows.\n",
            );
        }
    }
    if !results.one.is_empty() {
        text.push_str(
            "\n### One server\n\nThe server and the load generator each have their own CPU.\n\n",
        );
        text.push_str(&table(&results.one, JAVA));
        text.push_str(&tail(&results.one));
    }
    text + &applications(results) + &notes(results)
}

/// Returns a table of how zab-server differs from the baseline build in each row.
#[must_use]
pub fn change_from_baseline(results: &Throughput) -> String {
    let mut rows = Vec::new();
    let one = results.one.iter().map(|row| (1, row));
    for (servers, row) in one.chain(results.three.iter().map(|row| (3, row))) {
        let Some((new, old)) = summary_of(row, "zab").zip(summary_of(row, "baseline")) else {
            continue;
        };
        let [rate, cpu] =
            [new.rate / old.rate, new.cpu_us / old.cpu_us].map(|ratio| (ratio - 1.0) * 100.0);
        rows.push(format!("{servers} | {} | {rate:+.1} % | {cpu:+.1} %", row.name));
    }
    cells::table("Servers | Load | ops/s | CPU/op", rows)
}

/// Returns the table that compares zab-server with the server `peer`.
fn table(rows: &[RowResult], peer: &str) -> String {
    let mut text = format!(
        "| Load | zab ops/s | {peer} ops/s | Ratio | zab p50, p99, p99.9 | {peer} p50, p99, p99.9 | zab CPU/op | {peer} CPU/op |\n\
         |---|---|---|---|---|---|---|---|\n",
    );
    for row in rows {
        let (zab, other) = (summary_of(row, "zab"), best_of(row, peer));
        let ratio = match (zab, other) {
            (Some(zab), Some((_, other))) if row.measures_rate => times(zab.rate / other.rate),
            _ => ABSENT.to_owned(),
        };
        let other_summary = other.map(|(_, summary)| summary);
        let tuned = other.is_some_and(|(name, _)| name == "Java tuned");
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "| {} | {} | {}{} | {ratio} | {} | {} | {} | {} |",
            row.name,
            rate(zab),
            rate(other_summary),
            if tuned { " tuned" } else { "" },
            latencies(row, zab),
            latencies(row, other_summary),
            cpu(zab),
            cpu(other_summary),
        );
    }
    text
}

/// Returns the table with the requests of applications, and the bytes that their writes cost.
fn applications(results: &Throughput) -> String {
    let rows = &results.applications;
    if rows.is_empty() {
        return String::new();
    }
    format!(
        "\n### Requests of applications\n\n\
         One server and the load generator each have their own CPU. A JVM is also warmed up with \
         the load of each row.\n\n{}\n\
         - **List:** `getChildren2` returns names of 9 bytes. They do not change, so Apache \
         ZooKeeper answers from its cache of responses.\n\
         - **Multi:** like those of ClickHouse, it changes a znode with a long path and several \
         children at once. It sets and checks a znode with a path of 115 bytes, deletes four \
         children, and creates four. The whole multi counts as one operation.\n\
         - **Large values:** they are in {LARGE_KEYS} znodes. A run of writes takes only {:.1} s, \
         because it writes gigabytes.\n\n\
         Linux counts these bytes as written to the disk for each operation:\n{}",
        table(rows, JAVA),
        results.seconds / f64::from(LARGE_WRITES_DIVISOR),
        disk_table(rows, JAVA),
    )
}

/// Returns the bytes that an operation writes to the disk, in the rows that write.
fn disk_table(rows: &[RowResult], peer: &str) -> String {
    let rows = rows.iter().filter_map(|row| {
        let summaries = [summary_of(row, "zab"), best_of(row, peer).map(|(_, summary)| summary)];
        let cells = summaries.map(|summary| summary?.disk_bytes.map(bytes));
        let has_writes = cells.iter().any(Option::is_some);
        has_writes.then(|| format!("{} | {}", row.name, cells.map(or_absent).join(" | ")))
    });
    cells::table(&format!("Load | zab | {peer}"), rows)
}

/// Returns the section with the rows for one server beside ClickHouse Keeper.
pub(super) fn keeper(results: &Keeper) -> String {
    let Keeper { version, rounds, seconds, rows } = results;
    format!(
        "\n## ClickHouse Keeper\n\n\
         One ClickHouse Keeper {version} (*Keeper*) gets the loads for [one server](#one-server) \
         and the [requests of applications](#requests-of-applications), without TLS. It is the \
         Keeper that ClickHouse's package `chdb-core` embeds, with that package's settings. It \
         syncs every write. It accepts only 63 clients, so the pipelined rows have 48 sessions. A \
         Keeper with a process of its own may perform differently. Each server has one CPU, and \
         the load generator another. As ClickHouse does, each session turns on Keeper's \
         `PIPELINED_REQUESTS`.\n\n\
         Most rows have {rounds} runs of {seconds} s, which alternate between zab-server and \
         Keeper. So zab-server's figures are not those of the other tables.\n\n{}{}\n\
         Linux counts these bytes as written to the disk for each operation. Unless the \
         writes are large, zab-server fills each log file with zeros before it uses the file. That \
         [shortens its syncs](internals/storage.md#writing-and-loading), and writes each byte \
         twice. A sync also writes a [watermark](internals/storage.md), which lets it detect \
         damage.\n{}{}",
        table(rows, keeper::NAME),
        marks_and_failures(rows.iter()),
        disk_table(rows, keeper::NAME),
        losses::to_keeper(results).text("In these tables", "Keeper"),
    )
}

/// Returns the p99 that the disk alone allows at a fixed request rate.
fn tail(rows: &[RowResult]) -> String {
    let p99s_us = each(&bare_syncs(rows), |it| it.scheduled_writes.p99_us);
    if p99s_us.is_empty() {
        return String::new();
    }
    let [zab, _] = summaries(rows, OPEN_LOOP_ROW);
    format!(
        "\n### Tail latency and the disk\n\n\
         After each round of 50/50 at an offered rate, a loop overwrites a page and syncs it, \
         without a server. If that row's writes each waited for its next sync, their p99 would be \
         {}. The rate is low so that the machine is not saturated: the load generator uses {} of \
         its CPU.\n",
        with_range(median(&p99s_us), range(&p99s_us)),
        or_absent(zab.map(|it| format!("{:.0} %", it.generator_share * 100.0))),
    )
}

pub(super) fn with_range(us: f64, (low, high): (f64, f64)) -> String {
    format!("{} ({}–{})", duration(us), duration(low), duration(high))
}

fn notes(results: &Throughput) -> String {
    let summaries = results.rows().flat_map(|row| &row.cells).filter_map(Summary::of);
    let read_back: u64 = summaries.map(|summary| summary.read_back).sum();
    let text = format!(
        "\n### Notes\n\n\
         After each run with writes, a sample of the acknowledged writes is read back from every \
         server. {} writes were checked{}.\n",
        count(read_back),
        if results.has_failure() { "" } else { ", and none was missing or different" }
    );
    text + &marks_and_failures(results.rows())
}

/// Explains the marks that `rows` have, and names their failures.
fn marks_and_failures<'a>(rows: impl Iterator<Item = &'a RowResult>) -> String {
    let cells: Vec<_> =
        rows.flat_map(|row| row.cells.iter().map(move |cell| (&row.name, cell))).collect();
    let summaries: Vec<_> = cells.iter().filter_map(|(_, cell)| Summary::of(cell)).collect();
    let mut text = String::new();
    if summaries.iter().any(|summary| summary.generator_bound) {
        text.push_str(
            "\n`>` marks a figure for which the load generator saturated its CPU, so the server \
             may be able to do more.\n",
        );
    }
    if summaries.iter().any(|summary| summary.disturbed) {
        text.push_str(
            "\n`~` marks a figure with a run that was still disturbed after all repeats: steal \
             time exceeded 5 %, or other processes used more than 10 % of the machine.\n",
        );
    }
    for (row, cell) in cells {
        if let Some(failure) = &cell.failure {
            let failure = failure.lines().next().unwrap_or_default();
            let _ = write!(text, "\n**{row}, {}: failed.** {failure}\n", cell.contender);
        }
    }
    text
}

fn rate(summary: Option<Summary>) -> String {
    let Some(summary) = summary else {
        return ABSENT.to_owned();
    };
    let mark = match (summary.generator_bound, summary.disturbed) {
        (true, true) => ">~",
        (true, false) => ">",
        (false, true) => "~",
        (false, false) => "",
    };
    let (low, high) = summary.rates;
    let [rate, low, high] = [summary.rate, low, high].map(thousands);
    if summary.runs == 1 {
        format!("{mark}{rate}")
    } else {
        format!("{mark}{rate} ({low}–{high})")
    }
}

/// At a fixed request rate, the p99 is the result of the row, so it has its range. The p99.9
/// always has it, because a few slow syncs decide it.
fn latencies(row: &RowResult, summary: Option<Summary>) -> String {
    let Some(it) = summary else {
        return ABSENT.to_owned();
    };
    let p99 =
        if row.measures_rate { duration(it.p99_us) } else { with_range(it.p99_us, it.p99s_us) };
    let p999 =
        if it.runs == 1 { duration(it.p999_us) } else { with_range(it.p999_us, it.p999s_us) };
    [duration(it.p50_us), p99, p999].join(", ")
}

fn cpu(summary: Option<Summary>) -> String {
    let show = |us: f64| if us < 100.0 { format!("{us:.2} µs") } else { duration(us) };
    or_absent(summary.map(|it| show(it.cpu_us)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use expect_test::expect;

    use super::*;
    use crate::compare::results::{Cell, Run};
    use crate::compare::summary::best_java;
    use crate::cpu::CpuUse;
    use crate::latency::LatencySummary;
    use crate::prepare::Verification;
    use crate::report::{self, Load, Outcome};
    use crate::workload::{Operation, PathShape};

    fn run(rate: f64, p50_us: f64, cpu_us: f64) -> Run {
        Run {
            outcome: Outcome {
                load: Load {
                    mix: "set".to_owned(),
                    sessions: 64,
                    outstanding: Some(16),
                    offered_per_second: None,
                    value_bytes: 100,
                    keys: 10,
                    paths: PathShape::Short,
                },
                seconds: 1.0,
                operations: rate as u64,
                rate,
                latency: LatencySummary {
                    p50_us,
                    p99_us: p50_us * 2.0,
                    p999_us: p50_us * 10.0,
                    ..LatencySummary::default()
                },
                kinds: Vec::new(),
                errors: BTreeMap::new(),
                lost_sessions: 0,
                unanswered: 0,
                cpu: CpuUse::default(),
                server_us_per_operation: cpu_us,
                generator_us_per_operation: 0.5,
                disk_bytes_per_operation: 0.0,
                verification: Some(Verification { checked: 100, ..Verification::default() }),
            },
            disturbed: false,
        }
    }

    fn cell(contender: &str, runs: Vec<Run>) -> Cell {
        Cell { contender: contender.to_owned(), runs, failure: None }
    }

    #[test]
    fn baseline_is_compared_with_zab_and_not_taken_for_java() {
        let cells = vec![
            cell("zab", vec![run(90_000.0, 1.0, 2.2)]),
            cell("baseline", vec![run(100_000.0, 1.0, 2.0)]),
        ];
        let results = Throughput {
            rounds: 1,
            seconds: 1.0,
            java_warm_up_seconds: 0.0,
            one: vec![RowResult {
                name: "set".to_owned(),
                measures_rate: true,
                cells,
                bare_syncs: Vec::new(),
            }],
            ..Throughput::default()
        };
        assert!(change_from_baseline(&results).ends_with("| 1 | set | -10.0 % | +10.0 % |\n"));
        assert!(best_java(&results.one[0]).is_none());
    }

    #[test]
    fn keeper_has_its_own_columns_and_its_own_list_of_wins() {
        let mut zab = run(90_000.0, 100.0, 2.0);
        zab.outcome.kinds = vec![report::Kind {
            operation: Operation::Set,
            operations: 1,
            latency: LatencySummary::default(),
        }];
        let mut other = run(30_000.0, 300.0, 1.0);
        other.outcome.kinds.clone_from(&zab.outcome.kinds);
        zab.outcome.disk_bytes_per_operation = 400.0;
        other.outcome.disk_bytes_per_operation = 200.0;
        let cells = vec![cell("zab", vec![zab]), cell(keeper::NAME, vec![other])];
        let row = RowResult {
            name: "set".to_owned(),
            measures_rate: true,
            cells,
            bare_syncs: Vec::new(),
        };
        let text =
            keeper(&Keeper { version: "1".to_owned(), rounds: 1, seconds: 1.0, rows: vec![row] });
        for expected in [
            "| Load | zab ops/s | Keeper ops/s |",
            "| set | 90.0 k | 30.0 k | **3.0×** |",
            "| set | 400 B | 200 B |",
            "Keeper is ahead by more than the spread in:\n\n\
             - [set](#clickhouse-keeper): CPU time\n\
             - [set](#clickhouse-keeper): bytes to the disk\n",
        ] {
            assert!(text.contains(expected), "no `{expected}` in:\n{text}");
        }
    }

    #[test]
    fn better_java_configuration_has_more_runs_or_at_a_fixed_rate_the_lower_p99() {
        let cells = vec![
            cell("Java", vec![run(9_999.0, 500.0, 1.0)]),
            cell("Java tuned", vec![run(10_000.0, 900.0, 1.0)]),
        ];
        let mut row =
            RowResult { name: String::new(), measures_rate: false, cells, bare_syncs: Vec::new() };
        assert_eq!(best_java(&row).unwrap().0, "Java");
        row.cells[0].runs.push(run(9_999.0, 5_000.0, 1.0));
        assert_eq!(best_java(&row).unwrap().0, "Java");
    }

    #[test]
    fn row_shows_medians_the_faster_java_configuration_and_failures() {
        let mut disturbed = run(500_000.0, 600.0, 1.5);
        disturbed.disturbed = true;
        disturbed.outcome.cpu.generator_ns = 990_000_000;
        let zab = vec![disturbed, run(400_000.0, 700.0, 2.0), run(450_000.0, 650.0, 1.75)];
        let results = Throughput {
            rounds: 3,
            seconds: 1.0,
            java_warm_up_seconds: 20.0,
            one: vec![RowResult {
                name: "set 64×16".to_owned(),
                measures_rate: true,
                bare_syncs: Vec::new(),
                cells: vec![
                    cell("zab", zab),
                    cell("Java", vec![run(40_000.0, 20_000.0, 21.0)]),
                    cell("Java tuned", vec![run(45_000.0, 18_000.0, 20.0)]),
                ],
            }],
            three: vec![RowResult {
                name: "read 48×16".to_owned(),
                measures_rate: true,
                bare_syncs: Vec::new(),
                cells: vec![
                    Cell {
                        failure: Some("3 connections were lost".to_owned()),
                        ..cell("zab", Vec::new())
                    },
                    cell("Java", vec![run(60_000.0, 900.0, 29.0), run(62_000.0, 940.0, 30.0)]),
                ],
            }],
            applications: Vec::new(),
        };
        let document = tables(&results);
        let (_, tables) = document.split_once("### Three servers").unwrap();
        expect![[r#"


            The servers and the load generator share all CPUs. Sessions are spread over the servers, and CPU time is the sum over all three.

            | Load | zab ops/s | Java ops/s | Ratio | zab p50, p99, p99.9 | Java p50, p99, p99.9 | zab CPU/op | Java CPU/op |
            |---|---|---|---|---|---|---|---|
            | read 48×16 | – | 61.0 k (60.0 k–62.0 k) | – | – | 920 µs, 1.84 ms, 9.20 ms (9.00 ms–9.40 ms) | – | 29.50 µs |

            ### One server

            The server and the load generator each have their own CPU.

            | Load | zab ops/s | Java ops/s | Ratio | zab p50, p99, p99.9 | Java p50, p99, p99.9 | zab CPU/op | Java CPU/op |
            |---|---|---|---|---|---|---|---|
            | set 64×16 | >~450 k (400 k–500 k) | 45.0 k tuned | **10×** | 650 µs, 1.30 ms, 6.50 ms (6.00 ms–7.00 ms) | 18.0 ms, 36.0 ms, 180.0 ms | 1.75 µs | 20.00 µs |

            ### Notes

            After each run with writes, a sample of the acknowledged writes is read back from every server. 700 writes were checked.

            `>` marks a figure for which the load generator saturated its CPU, so the server may be able to do more.

            `~` marks a figure with a run that was still disturbed after all repeats: steal time exceeded 5 %, or other processes used more than 10 % of the machine.

            **read 48×16, zab: failed.** 3 connections were lost
        "#]]
        .assert_eq(tables);
    }
}
