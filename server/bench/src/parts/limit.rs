//! Measures what this machine allows, by alternating the same loads between a stub server and
//! zab-server.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use super::warm;
use crate::compare::plan::{self, Row};
use crate::process::{Kind, Transport};
use crate::report::Outcome;
use crate::stub::{self, Log};
use crate::{cpu, load};

/// The limits of the machine.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Limit {
    /// The name of each row, and the stub's operations per second in each round.
    pub rows: Vec<(String, Vec<f64>)>,
    /// The operations per second of zab-server in the same rounds, by the name of the row.
    pub zab_rates: BTreeMap<String, Vec<f64>>,
}

/// Runs the throughput rows of one server, and the row with 90 % reads. In each of `rounds` rounds,
/// the stub and then `zab` get the load for `measured`.
pub fn measure(zab: &Kind, directory: &Path, rounds: usize, measured: Duration) -> Result<Limit> {
    std::fs::create_dir_all(directory)?;
    let split = cpu::Split::new()?;
    let servers = warm::start(zab, &directory.join("server"), &split, Duration::ZERO)?;
    let mut rows = plan::one_server(Transport::Plaintext);
    rows.insert(1, Row::closed("90/10", "90/10", 64, 16));
    let mut limit = Limit::default();
    for row in rows.iter().filter(|row| row.measures_rate()) {
        let rate = |outcome: Outcome| -> Result<f64> {
            match outcome.failure() {
                Some(failure) => bail!("{}: {failure}", row.name),
                None => Ok(outcome.rate),
            }
        };
        let (workload, mut stub_rates, mut zab_rates) =
            (row.workload(measured), Vec::new(), Vec::new());
        for round in 0..rounds {
            let log = Log::create(&directory.join(format!("{}-{round}", limit.rows.len())))?;
            stub_rates.push(rate(stub::load_stub(&workload, Some(log), &split)?)?);
            zab_rates.push(rate(load::run(&workload, &servers.target())?)?);
        }
        limit.rows.push((row.name.clone(), stub_rates));
        limit.zab_rates.insert(row.name.clone(), zab_rates);
    }
    Ok(limit)
}
