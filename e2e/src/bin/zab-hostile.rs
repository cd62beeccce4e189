//! `make abuse`: runs the abuse scenarios, and prints a verdict for each.

use anyhow::{Result, ensure};
use clap::Parser;
use e2e::abuse::SCENARIOS;
use e2e::abuse::report::check_all;
use e2e::abuse::scenario::Scenario;

/// Runs abusive clients against local ensembles of zab-server.
#[derive(Debug, Parser)]
struct Arguments {
    /// Scenarios to run (default: all).
    scenarios: Vec<String>,
    /// List the scenarios and exit.
    #[arg(long)]
    list: bool,
    /// Number of client I/O threads in each zab-server (`zab.ioShards`).
    #[arg(long)]
    shards: Option<u16>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if arguments.list {
        for scenario in SCENARIOS {
            println!("{}\n  {}.\n  {}", scenario.name, scenario.summary, scenario.description);
        }
        return Ok(());
    }
    check_all(&select_scenarios(&arguments.scenarios)?, arguments.shards)
}

fn select_scenarios(names: &[String]) -> Result<Vec<&'static Scenario>> {
    for name in names {
        ensure!(
            SCENARIOS.iter().any(|scenario| scenario.name == name),
            "unknown scenario {name}; see --list"
        );
    }
    let is_selected =
        |scenario: &&Scenario| names.is_empty() || names.iter().any(|name| name == scenario.name);
    Ok(SCENARIOS.iter().filter(is_selected).collect())
}
