//! `backup verify`.

use ::backup::catalog::{self, Catalog};
use ::backup::report::RangeReport;
use ::backup::restore::Reader;
use ::backup::verify::{Verification, verify};
use anyhow::Result;
use serde_json::{Value, json};

use super::failure::convert;
use super::store_options::StoreArguments;
use crate::console::{Console, Progress};
use crate::exit::Code;
use crate::files::format::count;
use crate::invocation::Invocation;

#[derive(Debug, clap::Args)]
pub(crate) struct Verify {
    #[command(flatten)]
    store: StoreArguments,
}

impl Verify {
    /// Checks the named archive, or else all archives in the store.
    pub(super) fn run(&self, invocation: &Invocation<'_>) -> Result<()> {
        invocation.reject_connection()?;
        let (runtime, store) = (invocation.runtime()?, self.store.open()?);
        let mut ids = match &self.store.ensemble_id {
            Some(id) => vec![Some(id.clone())],
            None => {
                let all = runtime.block_on(catalog::ensembles(&store)).map_err(convert)?;
                all.into_iter().map(Some).collect()
            }
        };
        // Loading the only archive explains that there is none.
        ids.resize(ids.len().max(1), None);
        let (reader, mut problems) = (Reader::new(store.clone(), runtime.clone()), 0);
        for id in ids {
            let catalog = runtime.block_on(catalog::load_one(&store, id.as_deref()));
            problems += check(&reader, &catalog.map_err(convert)?, invocation.console)?;
        }
        match problems {
            0 => Ok(()),
            _ => Err(Code::Unhealthy.error(format!("found {}", count(problems, "problem")))),
        }
    }
}

/// Checks one archive, prints the result, and returns the number of problems.
fn check(reader: &Reader, catalog: &Catalog, console: &Console) -> Result<u64> {
    let bar = console.progress("Verifying", Progress::Bytes(catalog.stored_bytes()));
    let mut found = verify(reader, catalog, &|bytes| bar.inc(bytes)).map_err(convert)?;
    drop(bar);
    if found.problems.is_empty() && found.intact.backups.is_empty() {
        found.problems.push(format!("{} has no backup with a manifest", catalog.location));
    }
    if console.is_json() {
        console.json(&to_json(&found))?;
    } else {
        lines(&found).iter().try_for_each(|line| console.line(line))?;
    }
    Ok(found.problems.len() as u64)
}

fn lines(Verification { intact, problems, warnings, transactions }: &Verification) -> Vec<String> {
    let mut lines = vec![format!(
        "{}: {} and {} with {} are intact",
        intact.location,
        count(intact.backups.len() as u64, "backup"),
        count(intact.segments.len() as u64, "log segment"),
        count(*transactions, "transaction"),
    )];
    lines.extend(problems.iter().map(|problem| format!("DAMAGED     {problem}")));
    lines.extend(warnings.iter().map(|warning| format!("WARNING     {warning}")));
    lines.extend(intact.ranges().iter().map(|range| format!("restorable  {range}")));
    if intact.backups.is_empty() {
        lines.push("Nothing is restorable.".to_owned());
    }
    lines
}

fn to_json(Verification { intact, problems, warnings, transactions }: &Verification) -> Value {
    json!({
        "ensembleId": intact.ensemble,
        "backups": intact.backups.len(),
        "segments": intact.segments.len(),
        "transactions": transactions,
        "problems": problems,
        "warnings": warnings,
        "ranges": Vec::from_iter(intact.ranges().iter().map(RangeReport::from)),
    })
}
