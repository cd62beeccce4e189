//! `import`. It reads the file twice, so that a damaged file or a conflict changes nothing.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read, Seek};
use std::os::fd::AsFd;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use client::{Error, ErrorCode};
use serde::Serialize;
use serde_json::json;

use super::acl_text::{self, AclArgument};
use super::context::Context;
use super::export_file::Reader;
use super::import_plan::{Item, Plan, State};
use super::import_writer::Writer;
use super::path;
use crate::console::{Console, Progress};
use crate::exit::Code;

#[derive(Debug, clap::Args)]
pub(crate) struct Import {
    /// The output of `zab export`, or - for standard input
    file: PathBuf,
    /// Put the subtree here, instead of where it was exported from
    #[arg(long, value_name = "PATH", value_parser = path::parse)]
    to: Option<String>,
    /// Show what would change, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Replace the data and ACL of existing znodes that differ
    #[arg(long)]
    overwrite: bool,
    /// Keep existing znodes that differ
    #[arg(long, conflicts_with = "overwrite")]
    skip_existing: bool,
    /// Give new znodes this ACL instead of the file's, and keep the ACLs of existing znodes
    #[arg(long, value_parser = acl_text::parse)]
    acl: Option<AclArgument>,
}

trait Source: BufRead + Seek {}

impl<T: BufRead + Seek> Source for T {}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Create,
    Overwrite,
    Skip,
    Conflict,
    None,
}

#[derive(Debug, Default, Serialize)]
struct Counts {
    created: u64,
    overwritten: u64,
    skipped: u64,
    conflicts: u64,
    unchanged: u64,
}

impl Counts {
    fn add(&mut self, action: Action) {
        *match action {
            Action::Create => &mut self.created,
            Action::Overwrite => &mut self.overwritten,
            Action::Skip => &mut self.skipped,
            Action::Conflict => &mut self.conflicts,
            Action::None => &mut self.unchanged,
        } += 1;
    }

    fn total(&self) -> u64 {
        self.created + self.overwritten + self.skipped + self.conflicts + self.unchanged
    }
}

impl Import {
    pub(crate) async fn run(&self, context: Context<'_>) -> Result<()> {
        let console = context.console;
        let mut source = self.open().with_context(|| format!("cannot read {}", self.name()))?;
        let start = source.stream_position()?;
        let mut counts = self.check(context, &mut source).await?;
        if counts.conflicts > 0 {
            return Err(Code::Conflict.error(format!(
                "nothing was imported, because of a conflict with {}. Pass --overwrite or --skip-existing",
                path::znodes(counts.conflicts)
            )));
        }
        if !self.dry_run {
            source.seek(io::SeekFrom::Start(start))?;
            let written = self.write(context, &mut source, counts.total()).await;
            counts = written.context("the import stopped, and its earlier writes remain")?;
        }
        let mut value = json!(counts);
        value["dryRun"] = json!(self.dry_run);
        let Counts { created, overwritten, skipped, unchanged, .. } = counts;
        console.show(&value, || {
            let prefix = if self.dry_run { "Dry run: " } else { "" };
            format!(
                "{prefix}{created} created, {overwritten} overwritten, {skipped} skipped, {unchanged} unchanged"
            )
        })
    }

    fn name(&self) -> String {
        match self.file.as_os_str() == "-" {
            true => "standard input".to_owned(),
            false => self.file.display().to_string(),
        }
    }

    fn open(&self) -> io::Result<Box<dyn Source>> {
        let mut file = match self.file.as_os_str() == "-" {
            true => File::from(io::stdin().as_fd().try_clone_to_owned()?),
            false => File::open(&self.file)?,
        };
        if file.metadata()?.is_file() {
            return Ok(Box::new(BufReader::new(file)));
        }
        // A pipe can be read only once, and a server's pod has no directory for a copy.
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok(Box::new(Cursor::new(bytes)))
    }

    fn plan<'a, R: BufRead>(&'a self, context: Context<'a>, source: R) -> Result<Plan<'a, R>> {
        let acl = self.acl.as_ref().map(|acl| acl.0.as_slice());
        Plan::new(context.session, Reader::new(source, &self.name())?, self.to.as_deref(), acl)
    }

    fn action(&self, state: State) -> Action {
        match state {
            State::Missing => Action::Create,
            State::Same => Action::None,
            State::Different { .. } if self.overwrite => Action::Overwrite,
            State::Different { .. } if self.skip_existing => Action::Skip,
            State::Different { .. } => Action::Conflict,
        }
    }

    /// Reads the whole file and compares it with the ensemble.
    async fn check(&self, context: Context<'_>, source: impl BufRead) -> Result<Counts> {
        let Context { session, console, .. } = context;
        let mut plan = self.plan(context, source)?;
        let target = session.absolute(&plan.target);
        if let Some(parent) = tree::path::parent(&target)
            && session.at_root().stat(parent).await == Err(Error::Zookeeper(ErrorCode::NoNode))
        {
            return Err(Code::NotFound.error(format!(
                "cannot import {target}: its parent does not exist. Create it with `zab create -p`"
            )));
        }
        let (bar, mut counts) =
            (console.progress("Checking", Progress::Counter), Counts::default());
        while let items = plan.next().await?
            && !items.is_empty()
        {
            for item in &items {
                let action = self.action(item.state);
                counts.add(action);
                if self.dry_run && action != Action::None {
                    console.show(&to_json(item, action), || describe(item, action))?;
                } else if action == Action::Conflict {
                    report(console, item, action);
                }
            }
            bar.inc(items.len() as u64);
        }
        if let Some(trailer) = plan.reader.trailer.filter(|trailer| trailer.incomplete > 0) {
            let znodes = path::znodes(trailer.incomplete);
            console.warn(format_args!("the export is incomplete: it could not read {znodes}"));
        }
        Ok(counts)
    }

    async fn write(
        &self,
        context: Context<'_>,
        source: impl BufRead,
        total: u64,
    ) -> Result<Counts> {
        let bar = context.console.progress("Importing", Progress::Items(total));
        let mut plan = self.plan(context, source)?;
        let (mut writer, mut counts) = (Writer::new(context.session).await?, Counts::default());
        let written = async {
            while let items = plan.next().await?
                && !items.is_empty()
            {
                for mut item in items {
                    let action = self.action(item.state);
                    match action {
                        Action::Create | Action::None => {}
                        Action::Overwrite => report(context.console, &item, action),
                        Action::Skip => {
                            report(context.console, &item, action);
                            item.state = State::Same;
                        }
                        Action::Conflict => {
                            let message = format!("another client has changed {}", item.znode.path);
                            return Err(Code::Conflict.error(message));
                        }
                    }
                    counts.add(action);
                    writer.start(item);
                }
                writer.wait().await?;
                bar.set_position(counts.total());
            }
            Ok(())
        };
        let written = written.await;
        written.and(writer.finish().await).map(|()| counts)
    }
}

/// Uses standard error, so that a closed pipe cannot stop an import halfway.
fn report(console: &Console, item: &Item, action: Action) {
    match console.is_json() {
        true => console.note(to_json(item, action)),
        false => console.note(describe(item, action)),
    }
}

fn differences(item: &Item) -> Vec<&'static str> {
    let State::Different { data, acl } = item.state else { return Vec::new() };
    [data.map(|_| "data"), acl.map(|_| "acl")].into_iter().flatten().collect()
}

fn verb(action: Action) -> String {
    format!("{action:?}").to_lowercase()
}

fn describe(item: &Item, action: Action) -> String {
    let text = format!("{} {}", verb(action), item.znode.path);
    match differences(item).join(" and ") {
        parts if parts.is_empty() => text,
        parts => format!("{text} (different {parts})"),
    }
}

fn to_json(item: &Item, action: Action) -> serde_json::Value {
    json!({"path": item.znode.path, "action": verb(action), "differences": differences(item)})
}
