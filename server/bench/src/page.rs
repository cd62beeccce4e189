//! Renders the results as `docs/benchmarks.md` and its plots. A part without results has no
//! section.

mod chart;
pub(crate) mod units;

pub(crate) mod cells;
mod clickhouse;
pub(crate) mod losses;
mod plots;
mod throughput;

mod readme;
mod sections;
mod zones;

use std::collections::BTreeMap;

use anyhow::Result;

use crate::process::TUNING;
use crate::results::Results;
pub use readme::readme_with_figures;
pub use throughput::change_from_baseline;
pub use zones::zones_beside_baseline;

/// The files of the report.
#[derive(Debug)]
pub struct Page {
    /// The text.
    pub markdown: String,
    /// The SVG of each plot, by its path relative to the text.
    pub plots: BTreeMap<String, String>,
}

/// Renders `results`. The text refers to plots in the relative directory `directory`.
pub fn render(results: &Results, directory: &str) -> Result<Page> {
    let mut files = BTreeMap::new();
    let mut image = |name: &str, chart: chart::Chart| -> Result<String> {
        if chart.is_empty() {
            return Ok(String::new());
        }
        let path = format!("{directory}/{name}.svg");
        let link = format!("\n![{}]({path})\n", chart.title);
        files.insert(path, chart.svg()?);
        Ok(link)
    };
    let throughput_plots = [
        image("throughput-three", plots::throughput(&results.throughput.three, "Three servers"))?,
        image("throughput", plots::throughput(&results.throughput.one, "One server"))?,
        image("latency", plots::latency(&results.throughput))?,
    ];
    let markdown = [
        introduction(results, directory),
        missing(results),
        method(results),
        other_releases(results),
        sections::throughput(results, &throughput_plots.concat()),
        results.keeper.as_ref().map(throughput::keeper).unwrap_or_default(),
        zones::section(results),
        sections::limit(results),
        sections::failover(results, &image("failover", plots::failover(results))?),
        sections::reconnect(results),
        sections::memory(results, &image("memory", plots::memory(results))?),
        sections::restart(results),
        sections::join(results),
        sections::large_tree(results),
        clickhouse::section(results),
        sections::java_client(results),
        sections::fan_out(results),
        sections::proxy(results),
        sections::find(results),
        sections::etcd(results),
    ];
    Ok(Page { markdown: markdown.concat(), plots: files })
}

fn introduction(results: &Results, directory: &str) -> String {
    let keeper = " [ClickHouse Keeper](#clickhouse-keeper) has its own section and list.";
    format!(
        "# Benchmarks\n\n\
         This page compares zab-server {} (*zab* in the tables) with Apache ZooKeeper {} \
         (*Java*).{}\n{}\n\
         `make bench` generates the comparison and its [raw results]({directory}/results.json), \
         which name the build of each part. `make bench-backup` adds \
         [the backups](#backup-and-restore), which have their own list. `make profile` counts the \
         instructions of a request. [Other measurements](#other-measurements) cover the operator, \
         the tools, sessions and applications.\n",
        cells::zab_release(results),
        results.machine.zookeeper,
        if results.keeper.is_some() { keeper } else { "" },
        losses::of(results).text("Apart from backups", "Apache ZooKeeper"),
    )
}

fn missing(results: &Results) -> String {
    let lines = results.missing.iter().map(|(name, missing)| {
        let verdict = if missing.is_failure { "failed" } else { "not measured" };
        // Later lines quote logs and commands.
        format!("\n**{name}: {verdict}.** {}\n", missing.reason.lines().next().unwrap_or_default())
    });
    lines.collect()
}

fn method(results: &Results) -> String {
    let machine = &results.machine;
    format!(
        "\n## Method\n\n\
         - **Machine:** {}. All processes run on it and connect over loopback. Absolute figures \
         depend on the machine more than the ratios do.\n\
         - **JVM:** {}, with G1. Its heap is 1 GiB for one server, 512 MiB each for three, 2 GiB \
         for a join, 3 GiB for a restart and for the requests of applications, and 64 MiB to 3 GiB for the memory figures.\n\
         - **Settings:** both servers have `tickTime=2000`, `initLimit=10`, `syncLimit=5` and no \
         connection limit. Both sync every write to the same disk before they acknowledge it.\n\
         - **Tuned:** Apache ZooKeeper has `{}` where a table says *tuned*, with the Java \
         client workloads, and for reconnecting. The commit processor exists only in an ensemble.\n\
         - **Data:** znodes have one parent, paths of 16 bytes and values of 100 bytes, unless \
         a section says otherwise.\n\
         - **Figures:** each is the median of repeated runs, with the range in \
         parentheses. A dash means not measured. A kB is 1,000 bytes.\n",
        machine.hardware(),
        machine.java,
        TUNING.join(" "),
    )
}

fn other_releases(results: &Results) -> String {
    let lines = results.parts.keys().filter_map(|&part| {
        let (release, java) = cells::other_release(results, part)?;
        Some(format!("- **Part {part:?}:** it ran with zab-server {release}, and with {java}.\n"))
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::delay::Calibration;
    use crate::parts::failover::{Fault, Trial};
    use crate::parts::real_clients::{Library, Noticed};
    use crate::parts::zones::{Layout, Measure, Setting};
    use crate::results::{Missing, Part, PartRun};

    fn zones(round_trip_ms: u32) -> Setting {
        let ms = f64::from(round_trip_ms);
        let row = |zab: f64, java: f64| {
            let runs = [("zab", zab), ("baseline", 99.0), ("Java tuned", java)];
            runs.map(|(server, figure)| (server.to_owned(), vec![figure])).into()
        };
        let figures = [
            (Measure::FollowerWrite, row(ms + 1.0, 2.0 * ms + 1.0)),
            (Measure::LeaderSync, row(ms, 0.5)),
            (Measure::LargeWrites, row(1_200.0, 2_000.0 / ms)),
        ];
        let calibration =
            Calibration { delay: Duration::ZERO, round_trip_ms: ms, bytes_per_second: 1e9 };
        Setting { round_trip_ms, calibration, figures: figures.into() }
    }

    fn results() -> Results {
        let trials = |disconnects, pauses: &[f64]| {
            let noticed = |pause_ms| Noticed { pause_ms, sessions: 8, disconnects, failures: 0 };
            let clients = |pause_ms| Library::ALL.map(|it| (it, noticed(pause_ms))).into();
            pauses
                .iter()
                .map(|&ms| Trial { elections: 1, clients: clients(ms), ..Trial::default() })
                .collect()
        };
        let mut results = Results::default();
        let hung = results.failover.entry(Fault::Hung).or_default();
        hung.insert("zab".to_owned(), trials(0, &[700.0, 500.0, 520.0]));
        hung.insert("Java".to_owned(), trials(8, &[20_000.0]));
        let missing = Missing { is_failure: false, reason: "it needs Go\ndetails".to_owned() };
        results.missing.insert("etcd".to_owned(), missing);
        results.zones =
            [(Layout::Three, vec![zones(1), zones(30)]), (Layout::Five, vec![zones(1)])].into();
        results
    }

    #[test]
    fn page_shows_only_what_was_measured_and_why_the_rest_is_missing() {
        let Page { markdown, plots } = render(&results(), "plots").unwrap();
        for expected in [
            "| Leader hung | zab | 520 ms (500 ms–700 ms) | 520 ms (500 ms–700 ms) | 1 | 0 | 0 |\n",
            "| Leader hung | Java | 20.0 s | 20.0 s | 1 | 8 | 0 |\n",
            "A fault has 3 trials",
            "\n**etcd: not measured.** it needs Go\n\n",
            "![Pause of Java clients, median (log scale)](plots/failover.svg)",
        ] {
            assert!(markdown.contains(expected), "no `{expected}` in:\n{markdown}");
        }
        assert!(!markdown.contains("## Memory") && !markdown.contains("## etcd"), "{markdown}");
        assert_eq!(Vec::from_iter(plots.keys()), ["plots/failover.svg"]);
    }

    #[test]
    fn opening_names_what_apache_zookeeper_wins_with_its_better_settings() {
        let mut results = results();
        let loss = "- [Leader hung](#failover): pause of Java clients\n";
        assert!(!render(&results, "plots").unwrap().markdown.contains(loss));
        let hung = results.failover.get_mut(&Fault::Hung).unwrap();
        let mut tuned = hung["Java"].clone();
        tuned[0].clients.get_mut(&Library::Java).unwrap().pause_ms = 400.0;
        hung.insert("Java tuned".to_owned(), tuned);
        let markdown = render(&results, "plots").unwrap().markdown;
        assert!(markdown.contains(loss) && !markdown.contains("pause of kazoo"), "{markdown}");
    }

    #[test]
    fn zones_show_in_the_page_its_list_of_losses_and_the_readme() {
        let results = results();
        let markers = "<!-- BEGIN claims generated by zab-bench render -->\n<!-- END generated -->\n\
                       <!-- BEGIN generated by zab-bench render -->\n<!-- END generated -->\n";
        let text = [
            render(&results, "plots").unwrap().markdown,
            readme_with_figures(markers, &results).unwrap(),
            zones_beside_baseline(&results),
        ]
        .concat();
        for expected in [
            "spread in:\n\n\
             - [`sync` and read on the leader](#across-zones): 3 voters at 1 ms, 3 voters at 30 ms, \
             2+2+1 voters at 1 ms\n\
             - [Pipelined writes of 100 kB](#across-zones): 3 voters at 1 ms, 2+2+1 voters at 1 ms\n\n",
            "| Write on a follower | 2.00 ms | 3.00 ms | 2.00 ms | 3.00 ms |\n",
            "| Pipelined writes of 100 kB | 1,200/s | 67/s |\n",
            "30 ms between zones | 3 | 31.0 ms | 61.0 ms |\n",
            "| 3 voters | 30 ms | Write on a follower | 31.0 ms | 99.0 ms |\n",
        ] {
            assert!(text.contains(expected), "no `{expected}` in:\n{text}");
        }
    }

    #[test]
    fn part_that_ran_with_another_release_names_it() {
        let mut results = results();
        "0.9.0 (abc)".clone_into(&mut results.machine.zab_server);
        let run = PartRun { version: "0.10.0 (def)".into(), java: "JVM 25".into(), seconds: 1.0 };
        results.parts.insert(Part::Zones, run);
        let page = render(&results, "plots").unwrap().markdown;
        assert!(page.contains("**Part Zones:** it ran with zab-server 0.10.0, and with JVM 25."));
    }

    #[test]
    fn committed_page_and_plots_are_rendered_from_the_committed_results() {
        let read = |name: &str| std::fs::read_to_string(e2e::repository().join("docs").join(name));
        let json = read("benchmarks/results.json").unwrap();
        let page = render(&serde_json::from_str(&json).unwrap(), "benchmarks").unwrap();
        let fix = "run `zab-bench render --output docs/benchmarks.md`";
        // The section about backups and the other measurements follow.
        assert!(read("benchmarks.md").unwrap().starts_with(&page.markdown), "{fix}");
        for (name, svg) in page.plots {
            assert!(read(&name).unwrap() == svg, "{name} is outdated: {fix}");
        }
    }

    #[test]
    fn saved_results_give_the_same_page() {
        let saved = serde_json::from_str(&results().to_json().unwrap()).unwrap();
        let [before, after] = [results(), saved].map(|results| render(&results, "plots").unwrap());
        assert_eq!((before.markdown, before.plots), (after.markdown, after.plots));
    }
}
