//! Runs several abuse scenarios and prints their results.

use anyhow::{Result, ensure};

use super::checker::{Report, check};
use super::control_client::Latencies;
use super::scenario::Scenario;

/// Runs all of `scenarios`, and prints a verdict for each. `shards` overrides `zab.ioShards`.
///
/// # Errors
/// Fails if there is no scenario, or if one failed or could not start.
pub fn check_all(scenarios: &[&Scenario], shards: Option<u16>) -> Result<()> {
    ensure!(!scenarios.is_empty(), "no scenario is selected");
    let mut failures = Vec::new();
    for scenario in scenarios {
        let reasons = match check(scenario, shards) {
            Ok(report) => {
                println!("{}", verdict(&report));
                report.failures
            }
            Err(error) => {
                println!("{}: FAIL: {error:#}", scenario.name);
                vec![format!("{error:#}")]
            }
        };
        failures.extend(reasons.iter().map(|reason| format!("{}: {reason}", scenario.name)));
    }
    ensure!(failures.is_empty(), "these scenarios failed:\n{}", failures.join("\n"));
    Ok(())
}

/// Returns a line with the verdict, and indented lines with the measurements.
fn verdict(report: &Report) -> String {
    let Report { scenario, reads, writes, stall, peak_mib, responses, failures } = report;
    let result = match &failures[..] {
        [] => "pass".to_owned(),
        _ => format!("FAIL: {}", failures.join("; ")),
    };
    // The server records only stalls of 2 ms or more.
    let stall = stall.map_or_else(
        || "unknown".to_owned(),
        |stall| match stall.shard {
            None => format!("{:.0?}", stall.core),
            Some(shard) => format!("{:.0?} on the core, {shard:.0?} on other shards", stall.core),
        },
    );
    format!(
        "{}: {result}\n  \
         control client, p50 / p99 / max: reads {}, writes {}\n  \
         servers: longest stall {stall}, peak memory {peak_mib} MiB\n  \
         abusive client: {responses}",
        scenario.name,
        quantiles(reads),
        quantiles(writes),
    )
}

fn quantiles(latencies: &Latencies) -> String {
    if latencies.is_empty() {
        return "unknown".to_owned();
    }
    [0.5, 0.99, 1.0].map(|share| format!("{:.1?}", latencies.quantile(share))).join(" / ")
}
