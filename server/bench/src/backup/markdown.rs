//! Renders the section about backups in `docs/benchmarks.md`.

use std::time::Duration;

use super::bench::{BackupBench, VALUE_BYTES};
use super::latency::{COMPRESSOR, LOAD};
use super::results::{Backup, Results, ServerResults};
use crate::page::cells::time;
use crate::page::losses::Losses;
use crate::page::units::{ABSENT, bytes, count};
use crate::statistics::median;

const HEADING: &str = "\n## Backup and restore\n";
/// The heading of the page's last section, which no command generates.
const OTHER_HEADING: &str = "\n## Other measurements\n";

/// Splits a page into the comparison, this section and the other measurements. A command replaces
/// one of the first two, and keeps the rest.
#[must_use]
pub fn split(page: &str) -> [&str; 3] {
    let (generated, other) = page.split_at(page.find(OTHER_HEADING).unwrap_or(page.len()));
    let (comparison, backups) =
        generated.split_at(generated.find(HEADING).unwrap_or(generated.len()));
    [comparison, backups, other]
}

/// Returns the section.
#[must_use]
pub fn section(results: &Results) -> String {
    let Results { parameters, zab, java, at_risk, restore, .. } = results;
    let mut rows = vec![format!("Writes at risk | {} | –", seconds(*at_risk))];
    let mut losses = Losses::default();
    let mut compare =
        |name: &str, of: fn(&ServerResults) -> Vec<f64>, show: fn(&[f64]) -> String| {
            let ours = of(zab);
            let theirs = java.as_ref().map(of).unwrap_or_default();
            if !ours.is_empty() {
                let java_cell = if theirs.is_empty() { ABSENT.to_owned() } else { show(&theirs) };
                rows.push(format!("{name} | {} | {java_cell}", show(&ours)));
                losses.compare(name.to_owned(), &ours, &theirs);
            }
        };
    compare("p99 without a backup", |it| it.latency.p99_without_ms.clone(), time);
    compare("p99 during backups", |it| it.latency.p99_during_ms.clone(), time);
    compare("One backup", |it| of_backups(it, |backup| backup.duration_ms), time);
    let stored = |it: &ServerResults| of_backups(it, |backup| backup.stored_bytes as f64);
    compare("Size of a backup", stored, |sizes| bytes(median(sizes)));
    compare("Start on the restored data", |it| vec![it.startup.as_secs_f64() * 1e3], time);
    rows.push(format!("`zab restore` | {} | –", seconds(*restore)));
    format!(
        "{HEADING}\n`make bench-backup` generates this section and its \
         [raw results](benchmarks/backup.json), which name the build and the machine.\n\n\
         | Figure | zab | Java |\n|---|---|---|\n| {} |\n\n{}{}",
        rows.join(" |\n| "),
        method(parameters),
        losses.text("In this table", "Apache ZooKeeper"),
    )
}

fn of_backups(server: &ServerResults, figure: fn(&Backup) -> f64) -> Vec<f64> {
    server.latency.backups.iter().map(figure).collect()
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
         - **Latency:** {sessions} sessions offer {} requests per second, with {mix} reads and \
         writes. Each figure is the median of {} runs of {} s, with the lowest and the highest in \
         parentheses. One backup follows another during a run. If the two ranges overlap, their \
         difference is noise.\n\
         - **Backups:** `zab backup create` compresses a snapshot with gzip, and stores it with a \
         sync. For Java, `curl` downloads the AdminServer's `snapshot`, `{}` compresses it in a \
         pipe, and `sync` follows. The JVM has a heap of 3 GiB.\n\
         - **Restore:** `zab restore --to latest` writes a data directory from a store that is in \
         the page cache. Both servers start from that directory.\n",
        count(bench.znodes),
        bench.watched.as_secs_f64(),
        count(rate),
        bench.rounds,
        bench.measured.as_secs_f64(),
        COMPRESSOR.join(" "),
    )
}

fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_shows_its_range() {
        assert_eq!(time(&[30.0, 2.0, 5.0]), "5.00 ms (2.00 ms–30.0 ms)");
    }

    #[test]
    fn committed_section_is_rendered_from_the_committed_results() {
        let read = |name| std::fs::read_to_string(e2e::repository().join(name)).unwrap();
        let results = serde_json::from_str(&read("docs/benchmarks/backup.json")).unwrap();
        let page = read("docs/benchmarks.md");
        let [_, backups, _] = split(&page);
        assert_eq!(backups, section(&results));
    }

    #[test]
    fn page_is_split_into_the_sections_that_it_has() {
        let backups = format!("{HEADING}\nfigures\n");
        let other = format!("{OTHER_HEADING}\nmore figures\n");
        for sections in [
            ["# Title\n", backups.as_str(), other.as_str()],
            ["# Title\n", backups.as_str(), ""],
            ["# Title\n", "", other.as_str()],
            ["# Title\n", "", ""],
        ] {
            assert_eq!(split(&sections.concat()), sections);
        }
    }
}
