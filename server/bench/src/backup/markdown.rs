//! Renders the last section of `docs/benchmarks.md`.

use std::time::Duration;

use super::bench::{BackupBench, VALUE_BYTES};
use super::latency::LOAD;
use super::results::{Results, ServerResults};
use crate::page::cells::{median_time, spread};

const HEADING: &str = "\n## Backup and restore\n";

/// Splits a page into the comparison and this section. Each is generated without the other.
#[must_use]
pub fn split(page: &str) -> (&str, &str) {
    page.split_at(page.find(HEADING).unwrap_or(page.len()))
}

/// Returns the section.
#[must_use]
pub fn section(results: &Results) -> String {
    let Results { parameters, machine, zab, java, at_risk, restore } = results;
    let both = |show: fn(&ServerResults) -> String| {
        [show(zab), java.as_ref().map_or("–".to_owned(), show)].join(" | ")
    };
    let rows = [
        format!("Writes at risk | {} | –", seconds(*at_risk)),
        format!("p99 without a backup | {}", both(|it| with_range(&it.latency.p99_without_ms))),
        format!("p99 during backups | {}", both(|it| with_range(&it.latency.p99_during_ms))),
        format!("One backup | {}", both(|it| median_time(&it.latency.backups_ms))),
        format!("`zab restore` | {} | –", seconds(*restore)),
        format!("Start on the restored data | {}", both(|it| seconds(it.startup))),
    ];
    format!(
        "{HEADING}\n`make bench-backup` generates this section and its \
         [raw results](benchmarks/backup.json). It ran zab-server {} on {}.\n\n\
         | Figure | zab | Java |\n|---|---|---|\n| {} |\n\n{}",
        machine.zab_server,
        machine.hardware(),
        rows.join(" |\n| "),
        method(parameters)
    )
}

fn method(bench: &BackupBench) -> String {
    let (mix, sessions, rate) = LOAD;
    format!(
        "- **Data:** a standalone server holds {} znodes with paths of 115 bytes and values of \
         {VALUE_BYTES} random hexadecimal digits. The store is a directory on the server's disk.\n\
         - **CPUs:** the server has one CPU. The backup command gets the idle time of the load \
         generator's CPU.\n\
         - **Writes at risk:** the longest time from the acknowledgement of a write until `zab \
         backup run` reported it as stored, in {} s at the default settings. The archiver is then \
         killed, and each restore must reach the last zxid that it reported.\n\
         - **Latency:** {sessions} sessions offer {rate} requests per second, with {mix} reads and \
         writes. Each figure is the median of {} runs of {} s, with the lowest and the highest in \
         parentheses. One backup follows another during a run. If the two ranges overlap, their \
         difference is noise.\n\
         - **Backups:** `zab backup create` compresses and stores a snapshot. For Java, `curl` \
         downloads and discards the AdminServer's `snapshot`. The JVM has a heap of 3 GiB.\n\
         - **Restore:** `zab restore --to latest` writes a data directory from a store that is in \
         the page cache. Both servers start from that directory.\n",
        bench.znodes,
        bench.watched.as_secs_f64(),
        bench.rounds,
        bench.measured.as_secs_f64(),
    )
}

fn with_range(times_ms: &[f64]) -> String {
    median_time(times_ms) + &spread(times_ms)
}

fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_shows_its_range() {
        assert_eq!(with_range(&[30.0, 2.0, 5.0]), "5.00 ms (2.00 ms–30.0 ms)");
    }

    #[test]
    fn committed_section_is_rendered_from_the_committed_results() {
        let read = |name| std::fs::read_to_string(e2e::repository().join(name)).unwrap();
        let results = serde_json::from_str(&read("docs/benchmarks/backup.json")).unwrap();
        assert_eq!(split(&read("docs/benchmarks.md")).1, section(&results));
    }

    #[test]
    fn page_is_split_before_the_section_if_it_has_one() {
        let section = format!("{HEADING}\nfigures\n");
        assert_eq!(split(&format!("# Title\n{section}")), ("# Title\n", section.as_str()));
        assert_eq!(split("# Title\n"), ("# Title\n", ""));
    }
}
