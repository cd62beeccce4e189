//! `zab backup list`: shows the archives of a store, and what each can restore.

use std::collections::BTreeMap;

use ::backup::catalog::{self, Catalog};
use ::backup::report::{BackupReport, GapReport, RangeReport};
use anyhow::Result;
use indicatif::HumanBytes;
use serde::Serialize;

use super::failure::convert;
use super::store_options::StoreArguments;
use crate::console::{Console, Progress};
use crate::escape;
use crate::invocation::Invocation;
use crate::kubernetes::table::table;

#[derive(Debug, clap::Args)]
pub(crate) struct List {
    #[command(flatten)]
    store: StoreArguments,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Archive {
    ensemble: String,
    labels: BTreeMap<String, String>,
    location: String,
    stored_bytes: u64,
    backups: Vec<BackupReport>,
    ranges: Vec<RangeReport>,
    gaps: Vec<GapReport>,
    problems: Vec<String>,
}

impl List {
    pub(super) fn run(&self, invocation: &Invocation<'_>) -> Result<()> {
        invocation.reject_connection()?;
        invocation.runtime()?.block_on(self.list(invocation.console))
    }

    async fn list(&self, console: &Console) -> Result<()> {
        if self.store.ensemble_id.is_some() {
            let archive = Archive::new(&self.store.load().await?.1);
            return console.show(&archive, || archive.text());
        }
        let store = self.store.open()?;
        let ids = catalog::ensembles(&store).await.map_err(convert)?;
        if ids.is_empty() {
            console.note(format_args!(
                "{} has no backups. The store is the URL that `zab backup` wrote to, without the \
                 ensemble id",
                store.location("")
            ));
        }
        let bar = console.progress("Listing archives", Progress::Items(ids.len() as u64));
        for (index, id) in ids.iter().enumerate() {
            bar.set_position(index as u64);
            let archive = Archive::new(&catalog::load(&store, id).await.map_err(convert)?);
            let separator = if index > 0 { "\n" } else { "" };
            console.show(&archive, || format!("{separator}{}", archive.text()))?;
        }
        Ok(())
    }
}

impl Archive {
    fn new(catalog: &Catalog) -> Self {
        let missing = catalog.missing().into_iter().map(|missing| missing.to_string());
        let backups = catalog.backups.iter().map(|it| BackupReport::new(it, &catalog.location));
        Self {
            ensemble: catalog.ensemble.clone(),
            labels: catalog.labels(),
            location: catalog.location.clone(),
            stored_bytes: catalog.stored_bytes(),
            backups: backups.collect(),
            ranges: catalog.ranges().iter().map(RangeReport::from).collect(),
            gaps: catalog.gaps().iter().map(GapReport::from).collect(),
            problems: missing.chain(catalog.backup_problems()).collect(),
        }
    }

    fn text(&self) -> String {
        let mut lines = vec![format!("Ensemble: {}", self.ensemble)];
        if !self.labels.is_empty() {
            lines.push(format!("Labels:   {}", escape::line(&label_text(self.labels.iter()))));
        }
        lines.push(format!("Size:     {}\n", HumanBytes(self.stored_bytes)));
        let backups = self.backups.iter().cloned().map(|backup| {
            let own = backup.labels.iter().filter(|it| self.labels.get(it.0) != Some(it.1));
            let (size, labels) = (HumanBytes(backup.bytes).to_string(), label_text(own));
            [backup.id, backup.time, backup.zxid, backup.znodes.to_string(), size, labels]
        });
        lines.push(table(["BACKUP", "TIME", "ZXID", "ZNODES", "SIZE", "LABELS"], backups));
        let ranges = self.ranges.iter().cloned();
        let ranges =
            ranges.map(|it| [it.from_time, it.to_time, it.from_zxid, it.to_zxid, it.timeline]);
        let header = ["RESTORABLE FROM", "UNTIL", "FROM ZXID", "UNTIL ZXID", "TIMELINE"];
        lines.push(format!("\n{}\n", table(header, ranges)));
        let gaps = self.gaps.iter();
        lines.extend(gaps.map(|gap| format!("Gap:      {} to {}", gap.from_time, gap.to_time)));
        lines.extend(self.problems.iter().map(|it| format!("Damaged:  {}", escape::line(it))));
        lines.join("\n")
    }
}

fn label_text<'a>(labels: impl Iterator<Item = (&'a String, &'a String)>) -> String {
    Vec::from_iter(labels.map(|(key, value)| format!("{key}={value}"))).join(", ")
}
