//! A smoke test that runs a few seconds of mixed loads against one zab-server.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::load;
use crate::process::{Kind, Options, Servers};
use crate::workload::{Pace, PathShape, Workload};

/// The mix, session count, pace and path shape of each load.
const LOADS: [(&str, usize, Pace, PathShape); 6] = [
    ("get", 16, Pace::Outstanding(16), PathShape::Short),
    ("set", 16, Pace::Outstanding(16), PathShape::Short),
    ("50/50", 16, Pace::Outstanding(4), PathShape::Deep),
    ("get=4,exists=4,set=4,create=4,delete=4,sync=1", 8, Pace::Outstanding(4), PathShape::Deep),
    ("multi=4,children=1", 8, Pace::Outstanding(2), PathShape::Deep),
    ("90/10", 8, Pace::PerSecond(1_000), PathShape::Short),
];

/// Starts `binary` in `directory`, runs all loads against it, and prints their outcomes.
///
/// # Errors
/// Fails if the server does not start, a request fails, or a write is lost.
pub fn run(binary: &Path, directory: &Path) -> Result<()> {
    let kind = Kind::Zab(binary.to_owned());
    let servers = Servers::start(&kind, 1, directory, &Options::default())?;
    let target = servers.target();
    let mut failures = Vec::new();
    for (mix, sessions, pace, paths) in LOADS {
        let outcome = load::run(
            &Workload {
                mix: mix.parse()?,
                sessions,
                pace,
                value_bytes: 100,
                keys: 1_000,
                paths,
                warm_up: Duration::from_millis(100),
                measured: Duration::from_millis(500),
            },
            &target,
        )?;
        println!("{outcome}\n");
        failures.extend(outcome.failure().map(|failure| format!("{mix}: {failure}")));
    }
    ensure!(failures.is_empty(), "{}", failures.join("; "));
    Ok(())
}
