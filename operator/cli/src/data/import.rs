//! `import`. It reads the file twice, so that a damaged file or a conflict changes nothing.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Seek};
use std::os::fd::AsFd;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde_json::json;

use super::acl_text::{self, AclArgument};
use super::context::Context;
use super::export_file::{self, Reader};
use super::import_run::{Existing, Run};
use super::import_source::ZnodeSource as _;
use super::import_tenant::TenantChroot;
use super::{path, sequence};
use crate::exit::Code;
use crate::input::InputLimit;

const STOPPED: &str = "the import stopped, and its earlier writes remain";

/// Hundreds of lines.
const READ_BYTES: usize = 128 << 10;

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
    /// Let the sequence counters start again, instead of continuing the file's
    #[arg(long)]
    reset_counters: bool,
    /// Where a sequence counter is guessed or cannot be set, raise it by at most this much
    #[arg(long, value_name = "COUNT", default_value_t = sequence::STEPS_DEFAULT)]
    max_sequence_steps: u32,
    #[command(flatten)]
    limit: InputLimit,
}

trait Input: BufRead + Seek {}

impl<T: BufRead + Seek> Input for T {}

impl Import {
    pub(crate) async fn run(&self, context: Context<'_>) -> Result<()> {
        let (console, name) = (context.console, self.name());
        self.acl.iter().try_for_each(|acl| context.check_passwords(&acl.0))?;
        let mut input = self.open(&name)?;
        let start = input.stream_position()?;
        let run = Run {
            context,
            verb: "import",
            target: self.to.as_deref(),
            acl: self.acl.as_ref().map(|acl| acl.0.as_slice()),
            existing: match (self.overwrite, self.skip_existing) {
                (true, _) => Existing::Overwrite,
                (false, true) => Existing::Keep,
                (false, false) => Existing::Conflict,
            },
            steps_max: self.max_sequence_steps,
            is_dry_run: self.dry_run,
        };
        let mut reader = self.read(&mut input, start)?;
        let target = context.session.absolute(run.target.unwrap_or(reader.root()));
        let mut overwrite = "--overwrite".to_owned();
        if let Some(chroot) = TenantChroot::around(context.session, &target).await {
            let exported = reader.next()?.map(|root| root.acl).unwrap_or_default();
            chroot.check(&target, &exported, self.acl.is_some())?;
            // `--acl` would drop what the tenant has shared or restricted.
            if !chroot.is_own(&exported) {
                overwrite = chroot.options();
            }
            reader = self.read(&mut input, start)?;
        }
        let checked = run.check(&mut reader).await?;
        if checked.counts.conflicts > 0 {
            return Err(Code::Conflict.error(format!(
                "nothing was imported, because of a conflict with {}. Pass {overwrite} or --skip-existing",
                path::znodes(checked.counts.conflicts)
            )));
        }
        let unread = reader.unread_znodes();
        let applied = run.apply(&mut self.read(&mut input, start)?, checked).await;
        let (counts, counters) = applied.context(STOPPED)?;
        let mut value = json!(counts);
        value["dryRun"] = json!(self.dry_run);
        let prefix = if self.dry_run { "Dry run: " } else { "" };
        let shown = console.show(&value, || format!("{prefix}{counts}"));
        // A pipeline ends with this command's exit code, and not with that of the export.
        if unread > 0 {
            return Err(Code::Incomplete.error(format!(
                "the export is incomplete: it could not read {}, and lacks everything below. \
                 Export again with a login that may read the whole subtree",
                path::znodes(unread)
            )));
        }
        counters.check().and(shown)
    }

    /// Starts to read `input` at the offset `start`.
    fn read<'a>(
        &self,
        input: &'a mut Box<dyn Input>,
        start: u64,
    ) -> Result<Reader<&'a mut Box<dyn Input>>> {
        input.seek(io::SeekFrom::Start(start))?;
        let mut reader = Reader::new(input, &self.name(), self.limit)?;
        reader.resets_counters = self.reset_counters;
        Ok(reader)
    }

    fn name(&self) -> String {
        match self.file.as_os_str() == "-" {
            true => "standard input".to_owned(),
            false => self.file.display().to_string(),
        }
    }

    fn open(&self, name: &str) -> Result<Box<dyn Input>> {
        let file = match self.file.as_os_str() == "-" {
            true => io::stdin().as_fd().try_clone_to_owned().map(File::from),
            false => File::open(&self.file),
        };
        let mut input = BufReader::with_capacity(
            READ_BYTES,
            file.with_context(|| format!("cannot read {name}"))?,
        );
        if input.get_ref().metadata()?.is_file() {
            return Ok(Box::new(input));
        }
        // A pipe can be read only once, and a server's pod has no directory for a copy.
        let mut copy = Vec::new();
        for number in 1.. {
            let line = export_file::read_line(&mut input, self.limit, name, number)?;
            let Some(line) = line else { break };
            copy.extend(line);
            copy.push(b'\n');
        }
        Ok(Box::new(Cursor::new(copy)))
    }
}
