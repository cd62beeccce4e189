//! Renders the section about the tree that is like ClickHouse's.

use super::cells::{table, time};
use super::units::{bytes, count, milliseconds};
use crate::parts::clickhouse::Starts;
use crate::parts::keeper;
use crate::results::Results;

/// Returns the starts of `server` with the tree of about `znodes`.
pub(super) fn starts<'a>(results: &'a Results, server: &str, znodes: u32) -> Option<&'a Starts> {
    // Keeper has other system znodes.
    results.clickhouse.get(server)?.iter().find(|starts| starts.znodes.abs_diff(znodes) < 10)
}

pub(super) fn section(results: &Results) -> String {
    let Some(trees) = results.clickhouse.get("zab") else { return String::new() };
    let mut rows = Vec::new();
    for znodes in trees.iter().map(|tree| tree.znodes) {
        for server in ["zab", "baseline", keeper::NAME, "Java"] {
            let Some(starts) = starts(results, server, znodes) else { continue };
            let (time, memory) = (time(&starts.times_ms), bytes(starts.bytes_each));
            rows.push(format!("{} | {server} | {time} | {memory}", count(znodes)));
        }
    }
    let tools = results.tools.iter().map(|run| {
        format!(
            "`zab {}` | {} | {:.1} µs | {:.1} µs | {}",
            run.name,
            milliseconds(run.duration_ms),
            run.cpu_us,
            run.server_cpu_us,
            bytes(run.peak_bytes as f64)
        )
    });
    format!(
        "\n## A tree like ClickHouse's\n\n\
         `zab-bench snapshot` generates this tree after the figures of a \
         [published snapshot](https://github.com/ClickHouse/ClickHouse/pull/106270) of Keeper. Its \
         paths have 115 bytes on average, and its values 46. A fifth of the znodes are parents, \
         most with one or two children. One parent has a tenth of all znodes.\n\n\
         A standalone server starts from a snapshot in the page cache, on all CPUs. Both figures \
         exclude those of a start without data.\n{}\n\
         - **Memory:** the resident size, or the live heap of a JVM.\n\
         - **Keeper:** it is [the embedded one](#clickhouse-keeper), which loads its own snapshot. \
         A client must create its tree first, so it gets only the smallest.\n\
         - **Java:** it has its defaults and one trial. It writes a new snapshot before it serves.\n\
         - **Baseline:** the previous release of zab-server, if a row has it.\n\n\
         Each command visits {} znodes once, with the build profile of the packages. `zab diff` \
         compares the server with itself.\n{}",
        table("Znodes | Server | Start | Memory per znode", rows),
        count(results.tools.first().map_or(0, |run| run.znodes)),
        table("Command | Time | Its CPU per znode | The server's | Its peak memory", tools),
    )
}
