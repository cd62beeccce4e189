//! `zab backup prune`: deletes old backups, their log, and the leftovers of interrupted uploads.

use ::backup::report::{BackupReport, RangeReport};
use ::backup::{retention, time};
use anyhow::Result;
use indicatif::HumanBytes;
use serde::Serialize;

use super::failure::convert;
use super::options::Retention;
use super::store_options::StoreArguments;
use crate::console::{Confirmation, Console, Progress};
use crate::files::format::count;
use crate::invocation::Invocation;

#[derive(Debug, clap::Args)]
pub(crate) struct Prune {
    #[command(flatten)]
    store: StoreArguments,
    #[command(flatten)]
    retention: Retention,
    /// Show what would be deleted, and delete nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Outcome {
    ensemble: String,
    dry_run: bool,
    /// The deleted backups.
    backups: Vec<BackupReport>,
    segments: u64,
    leftovers: u64,
    bytes: u64,
    /// What stays restorable.
    ranges: Vec<RangeReport>,
}

impl Prune {
    pub(super) fn run(&self, invocation: &Invocation<'_>) -> Result<()> {
        invocation.reject_connection()?;
        invocation.runtime()?.block_on(self.prune(invocation.console))
    }

    async fn prune(&self, console: &Console) -> Result<()> {
        let (store, mut catalog) = self.store.load().await?;
        for problem in catalog.backup_problems() {
            let effect =
                "Pruning keeps this backup, and keeps the whole log while a manifest is unreadable";
            console.warn(format_args!("{problem}. {effect}"));
        }
        let removal = retention::plan(&catalog, self.retention.policy(), time::now_ms());
        removal.apply(&mut catalog);
        let backups = removal.backups.iter().map(|it| BackupReport::new(it, &catalog.location));
        let outcome = Outcome {
            ensemble: catalog.ensemble.clone(),
            dry_run: self.dry_run,
            backups: backups.collect(),
            segments: removal.segments.len() as u64,
            leftovers: removal.leftovers.len() as u64,
            bytes: removal.bytes(),
            ranges: catalog.ranges().iter().map(RangeReport::from).collect(),
        };
        if !self.dry_run {
            if !outcome.is_empty() {
                let question = format!("Delete {} from {}?", outcome.summary(), catalog.location);
                console.confirm(self.confirmation, &question)?;
            }
            let bar = console.progress("Deleting", Progress::Items(removal.objects() as u64));
            let prune = ::backup::prune::prune(&store, &catalog.ensemble, &removal, || bar.inc(1));
            prune.await.map_err(convert)?;
        }
        console.show(&outcome, || outcome.text())
    }
}

impl Outcome {
    fn is_empty(&self) -> bool {
        self.backups.is_empty() && self.segments == 0 && self.leftovers == 0
    }

    fn summary(&self) -> String {
        format!(
            "{}, {} and {} ({})",
            count(self.backups.len() as u64, "backup"),
            count(self.segments, "log segment"),
            count(self.leftovers, "unfinished upload"),
            HumanBytes(self.bytes)
        )
    }

    fn text(&self) -> String {
        let verb = if self.dry_run { "Would delete" } else { "Deleted" };
        let mut lines = vec![match self.is_empty() {
            true => "Nothing to delete".to_owned(),
            false => format!("{verb} {}", self.summary()),
        }];
        lines.extend(self.backups.iter().map(|it| format!("  {}  {}", it.id, it.time)));
        let oldest = self.ranges.first().map(|range| &range.from_time);
        lines.extend(oldest.map(|time| format!("Oldest state that stays restorable: {time}")));
        lines.join("\n")
    }
}
