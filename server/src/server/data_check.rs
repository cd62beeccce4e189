//! Predicts for `--check` whether a start would accept the data. It runs the start's own recovery,
//! on a disk that keeps every change in memory.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use store::offline::{self, Directories};
use store::{Error, Options, OsDisk, Store};
use zab::ServerId;

use super::recovery::warn_of_full_tree;
use crate::config::{Config, StartupMembers};
use crate::runtime::random::random_u64;

pub(super) fn check(config: &Config, id: ServerId) -> Result<()> {
    let process = &config.process;
    OsDisk::predict_writable(&process.data_dir)?;
    OsDisk::predict_writable(&process.data_log_dir)?;
    let directories = Directories::configured(&process.data_dir, Some(&process.data_log_dir));
    let modified = |path: &Path| path.metadata().and_then(|it| it.modified()).ok();
    let files = offline::history_files(&directories)?.into_iter();
    let before = BTreeMap::from_iter(files.map(|it| (it.path.clone(), modified(&it.path))));
    let disk = offline::overlay(&directories)?;
    if process.features.trust_empty_snapshot {
        store::trust_empty_snapshot(disk.clone())?;
    }
    let options = Options { history_bytes: 0, hash_seed: random_u64(), ..Options::default() };
    let (store, recovered) = match Store::open(disk.clone(), options) {
        Ok(opened) => opened,
        // A file that a running server appends to or purges can look damaged.
        Err(
            Error::Corrupt { path, .. } | Error::Io { path, .. } | Error::NeedsRepair { path, .. },
        ) if before.get(&path).is_some_and(|time| *time != modified(&path)) => {
            let path = path.display();
            tracing::warn!("the data is checked only up to {path}, which a server is writing");
            return Ok(());
        }
        // A member may start without its damaged files.
        Err(_) => {
            let file = config.ensemble.members.as_ref().map(membership::Members::configuration);
            shell::open_store(disk, options, id, file.as_ref(), config.codec())?
        }
    };
    match &recovered.report.quarantined {
        Some(note) => tracing::warn!(
            "this server would have no vote until it has resynced from a leader. Its start would \
             report: the files {note}"
        ),
        None => store.check_promise()?,
    }
    warn_of_full_tree(&recovered.tree, process.memory.tree_bytes as u64);
    StartupMembers::predict(config, id, &recovered)?;
    Ok(())
}
