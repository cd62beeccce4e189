//! Predicts for `--check` whether a start would accept the data. It runs the start's own recovery,
//! on a disk that keeps every change in memory.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::Result;
use store::offline::{self, Directories};
use store::{Error, Options, OsDisk, Store};
use zab::ServerId;

use super::recovery::warn_of_full_tree;
use super::{member_check, repair_choice};
use crate::config::keys::REPAIR;
use crate::config::{Config, StartupMembers};
use crate::logging::data_log;
use crate::runtime::random::random_u64;

pub(super) async fn check(
    config: &Config,
    id: ServerId,
    environment: &BTreeMap<String, String>,
) -> Result<()> {
    let process = &config.process;
    OsDisk::predict_writable(&process.data_dir)?;
    OsDisk::predict_writable(&process.data_log_dir)?;
    let directories = Directories::configured(&process.data_dir, Some(&process.data_log_dir));
    let overlay = || -> store::Result<_> {
        let disk = offline::overlay(&directories)?;
        if process.features.trust_empty_snapshot {
            store::trust_empty_snapshot(disk.clone())?;
        }
        Ok(disk)
    };
    let options = Options { history_bytes: 0, hash_seed: random_u64(), ..Options::default() };
    let open = || Store::open(overlay()?, options);
    // Files that a running server appends to, creates or purges can look damaged. Only real damage
    // is in the same place when the files are read again.
    let (mut store, mut recovered) = match open()
        .or_else(|first| open().map_err(|next| [first, next]))
    {
        Ok(opened) => opened,
        Err([first, next]) if place(&next).is_none() || place(&first) != place(&next) => {
            tracing::info!("the newest data is not checked, because a server is writing it");
            return Ok(());
        }
        // A member may start without its damaged files.
        Err(_) => {
            let file = config.ensemble.members.as_ref().map(membership::Members::configuration);
            let open = |disk| driver::open_store(disk, options, id, file.as_ref(), config.codec());
            open(overlay()?).or_else(|error| {
                let accepted = environment.get(REPAIR).map_or("", String::as_str);
                let plan = repair_choice::choose(config, id, accepted, error)?;
                tracing::warn!("a start would repair the files, as {REPAIR}={accepted} allows");
                open(plan.disk())
            })?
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
    data_log::log_unknown_acls(&recovered.tree.take_unknown_acls().unwrap_or_default());
    let config = member_check::check(config.clone(), id, environment, &mut store, &mut recovered);
    StartupMembers::predict(&config.await?, id, &recovered)?;
    Ok(())
}

/// Returns the file and the offset of an error, unless the file was removed after it was listed.
fn place(error: &Error) -> Option<(&Path, u64)> {
    match error {
        Error::Io { source, .. } if source.kind() == ErrorKind::NotFound => None,
        Error::Corrupt { path, offset, .. } => Some((path, *offset)),
        Error::Io { path, .. }
        | Error::NeedsRepair { path, .. }
        | Error::Refused { path, .. }
        | Error::Locked { path } => Some((path, 0)),
        Error::Poisoned { .. } => unreachable!("only an open store is poisoned"),
    }
}
