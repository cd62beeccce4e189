//! Loads the data directories at startup, and logs anything that needs an administrator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use store::volume::{self, Incarnation};
use store::{ADVICE, OsDisk, Store};
use zab::ServerId;

use super::repair_choice;
use crate::admin::staged_restore;
use crate::config::Config;
use crate::config::initialize::InitializeFiles;
use crate::config::keys::REPAIR;
use crate::core_loop::wall_ms;
use crate::logging::data_log;
use crate::monitoring::status::Startup;
use crate::runtime::prefault;
use crate::runtime::random::random_u64;
use crate::storage::deleted_files;

/// Opens the store on a separate thread and logs the result.
pub(crate) async fn recover(
    config: &Config,
    id: ServerId,
    environment: &BTreeMap<String, String>,
) -> anyhow::Result<(Store, store::Recovered)> {
    let initialize = InitializeFiles::new(&config.process, environment);
    let repair = environment.get(REPAIR).cloned().unwrap_or_default();
    let bytes_max = config.process.memory.tree_bytes as u64;
    let config = config.clone();
    let start = Instant::now();
    let (done, opened) = tokio::sync::oneshot::channel();
    std::thread::Builder::new()
        .name("recovery".to_owned())
        // The receiver is gone only if the server is stopping.
        .spawn(move || drop(done.send(open_store(&config, id, &initialize, &repair))))
        .context("failed to start the recovery thread")?;
    let (store, recovered) = opened.await.context("the recovery thread exited unexpectedly")??;
    tracing::info!(
        last = %recovered.last,
        accepted = %recovered.epochs.accepted,
        current = %recovered.epochs.current,
        znodes = recovered.tree.node_count(),
        took_ms = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX),
        snapshot = %recovered.report.snapshot,
        replayed = recovered.report.transactions_replayed,
        replayed_bytes = recovered.report.bytes_replayed,
        initialized = recovered.report.initialized,
        log_replaced = recovered.report.log_replaced,
        "recovered"
    );
    if let Some(store::TornTail { path, offset, what }) = &recovered.report.torn_tail {
        tracing::info!(
            path = %path.display(), offset, what,
            "removed an interrupted write from the end of the log"
        );
    }
    warn_of_full_tree(&recovered.tree, bytes_max);
    for (path, what) in &recovered.report.snapshots_skipped {
        tracing::warn!(
            path = %path.display(),
            what,
            "skipped an unreadable snapshot and recovered its data from the transaction log"
        );
    }
    if recovered.report.has_forgotten_ensemble() {
        tracing::warn!(
            "this server has given up its data and its ensemble. It joins a leader, or elects the \
             voter with the newest data once all voters are running"
        );
    } else if let Some(note) = &recovered.report.quarantined {
        tracing::error!(
            "this server has no vote until it has resynced from a leader: the files {note}. \
             Nothing was deleted. {ADVICE}"
        );
    } else {
        store.check_promise()?;
    }
    if recovered.report.contradicts_snapshot {
        tracing::warn!(
            snapshot = %recovered.report.snapshot,
            "the data differs from the digest in its own snapshot, so that file may have changed. \
             The voters of an ensemble compare their trees next. See \
             docs/runbooks/digest-mismatch.md"
        );
    } else if recovered.report.digest_differs {
        tracing::warn!(
            "the digest of the data differs from the digest in the transaction log: another \
             server computed it differently, or a log file is missing. {ADVICE}"
        );
    }
    Ok((store, recovered))
}

pub(super) fn warn_of_full_tree(tree: &tree::DataTree, bytes_max: u64) {
    let bytes = tree.memory_bytes();
    if bytes > bytes_max {
        tracing::warn!(
            bytes,
            bytes_max,
            "the data tree exceeds its memory budget, so this server refuses writes that enlarge \
             it while it leads; delete znodes, give the server more memory, or raise zab.treeBytes"
        );
    }
}

/// Returns the measurements of a recovery, for the metrics.
pub(crate) fn startup(recovered: &store::Recovered) -> Startup {
    let store::LoadTimes { total, snapshot, replay } = recovered.times;
    Startup { total, snapshot, replay, transactions: recovered.report.transactions_replayed }
}

fn open_store(
    config: &Config,
    id: ServerId,
    initialize: &InitializeFiles,
    repair: &str,
) -> anyhow::Result<(Store, store::Recovered)> {
    let process = &config.process;
    let files = store::unknown_files(&process.data_dir, &process.data_log_dir);
    if !files.is_empty() {
        tracing::warn!(?files, "ignoring unknown files in the data directories");
    }
    // A restored snapshot comes without a log.
    let is_restored = staged_restore::last_restore_ms(&process.data_dir).is_some();
    if store::placement::lacks_log(&process.data_dir, &process.data_log_dir)? && !is_restored {
        let log_dir = process.data_log_dir.display();
        tracing::warn!(
            "dataDir has snapshots, but {log_dir} has no transaction log; if the log is \
             elsewhere, stop the server and set dataLogDir to its directory"
        );
    }
    let disk = OsDisk::open(&process.data_dir, &process.data_log_dir)?;
    disk.check_writable()?;
    deleted_files::log_restored(disk.restored());
    if let Some(directory) = disk.copied_logs() {
        let directory = directory.display();
        tracing::warn!(
            "moved redundant log files from dataDir to {directory}, which you can delete"
        );
    }
    // No cron job reaches a stopped pod, and after a rollback to a release without links, nothing
    // in the pod could free their space.
    let disk = Arc::new(if config.directives.is_some() { disk.without_links() } else { disk });
    if process.features.trust_empty_snapshot && store::trust_empty_snapshot(disk.clone())? {
        tracing::warn!("the data has no snapshot; snapshot.trust.empty adds one of the empty tree");
    }
    let options = store::Options {
        segment_bytes: process.segment_bytes,
        // A standalone server has no learners that could need the history.
        history_bytes: if config.ensemble.is_standalone() { 0 } else { process.history_bytes_max },
        // A standalone server has no leader that could end a suspicion.
        empty: if config.ensemble.is_standalone() && initialize.has_marker() {
            store::EmptyDir::IsNew
        } else {
            initialize.autocreate(process).empty_dir()
        },
        keeps_apache_files: process.purge_interval.is_none(),
        wall_ms: wall_ms(),
        hash_seed: random_u64(),
    };
    let file = config.ensemble.members.as_ref().map(membership::Members::configuration);
    let open = || driver::open_store(disk, options, id, file.as_ref(), config.codec());
    let mut opened = match prefault::during(process.memory.limit.bytes, open) {
        Ok(opened) => opened,
        Err(error) => {
            repair_choice::run(config, &repair_choice::choose(config, id, repair, error)?, repair)?;
            return open_store(config, id, initialize, "");
        }
    };
    if let count @ 1.. = opened.1.report.apache_files {
        data_log::log_apache_files(count, &process.file, &process.data_dir, &process.data_log_dir);
    }
    if let Some(name) = repair_choice::directories(config).deleted_copy() {
        deleted_files::log_ignored_copy(&name);
    }
    opened.0.set_compression(process.snapshot_compression);
    if config.ensemble.is_standalone() {
        initialize.remove_markers().context("failed to remove the file initialize")?;
    }
    Ok(opened)
}

/// Returns the incarnation of the loaded data. The server can run without one.
pub(crate) fn incarnation(config: &Config) -> Option<Incarnation> {
    let result = volume::incarnation(&config.process.data_dir, Incarnation(random_u64()));
    if let Err(error) = &result {
        tracing::warn!(
            %error,
            "failed to read or create the incarnation of the data directory; the HTTP endpoints \
             will not report it"
        );
    }
    result.ok()
}
