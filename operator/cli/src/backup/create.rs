//! `zab backup create`: takes one backup.

use ::backup::report::BackupReport;
use anyhow::Result;
use indicatif::HumanBytes;

use super::failure::convert;
use super::options::Labels;
use super::servers;
use super::store_options::StoreArguments;
use crate::console::Progress;
use crate::escape;
use crate::exit::Code;
use crate::files::format::count;
use crate::invocation::Invocation;
use crate::result_file::ResultFile;
use crate::service;

#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    #[command(flatten)]
    store: StoreArguments,
    #[command(flatten)]
    labels: Labels,
    #[command(flatten)]
    result_file: ResultFile,
}

impl Create {
    pub(super) fn run(&self, invocation: &Invocation<'_>) -> Result<()> {
        let result = self.create(invocation);
        self.result_file.write(&result)?;
        let backup = result?;
        invocation.console.show(&backup, || {
            format!(
                "Stored backup {}: {} at zxid {}, {}\n{}",
                backup.id,
                count(backup.znodes, "znode"),
                backup.zxid,
                HumanBytes(backup.bytes),
                escape::line(&backup.location)
            )
        })
    }

    fn create(&self, invocation: &Invocation<'_>) -> Result<BackupReport> {
        let (store, runtime) = (self.store.open()?, invocation.runtime()?);
        let source = servers::source(invocation, &runtime, &self.labels)?;
        let (naming, stop) = (self.labels.naming(&self.store), service::stop_signal(&runtime)?);
        let bar = invocation.console.progress("Backing up", Progress::Bytes(0));
        let on_progress = |bytes, total_bytes| {
            bar.set_length(total_bytes);
            bar.set_position(bytes);
        };
        let create = ::backup::create::create(&store, &source, &naming, stop, on_progress);
        let backup = runtime.block_on(create).map_err(convert)?;
        let backup =
            backup.ok_or_else(|| Code::Failed.error("interrupted; no backup was stored"))?;
        Ok(BackupReport::new(&backup, &store.location(&backup.ensemble)))
    }
}
