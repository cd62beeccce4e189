//! `restore --data-dir`.

use std::path::Path;

use ::backup::restore::{self, Directory, DirectoryError, EPOCH_MAX, Reader, Record};
use ::backup::target::Target;
use anyhow::Result;
use serde_json::{Value, json};
use tree::FrozenTree;
use zab::Epoch;

use super::load;
use super::options::Options;
use crate::backup::failure::convert;
use crate::console::{Console, Progress};
use crate::exit::Code;
use crate::files::format::count;
use crate::invocation::Invocation;

pub(super) fn run(
    options: &Options,
    data_dir: &Path,
    invocation: &Invocation<'_>,
) -> Result<Value> {
    invocation.reject_connection()?;
    let console = invocation.console;
    let log_dir = options.directory.log_dir.as_deref().unwrap_or(data_dir);
    let open = if options.dry_run { Directory::inspect } else { Directory::open };
    let mut directory = open(data_dir, log_dir).map_err(failure)?;
    let path = directory.path().to_owned();
    if let Some(result) = earlier_result(options, &directory)? {
        return show(result, &path, console);
    }
    if options.dry_run {
        return show(rebuild(options, invocation)?.1.result, &path, console);
    }
    directory.begin().map_err(failure)?;
    let result = rebuild(options, invocation).and_then(|(tree, record)| {
        let bar = console.progress("Writing the snapshot", Progress::Bytes(tree.estimated_bytes));
        directory.finish(tree.tree, &record, &|bytes| bar.inc(bytes)).map_err(failure)?;
        Ok(record.result)
    });
    if result.is_err() {
        console.note(format_args!(
            "No server starts from {} until a restore succeeds, or until you remove it.",
            path.display()
        ));
    }
    show(result?, &path, console)
}

/// Returns the result of an earlier run with the same arguments, which need not be repeated.
fn earlier_result(options: &Options, directory: &Directory) -> Result<Option<Value>> {
    let Some(earlier) = directory.finished() else { return Ok(None) };
    if earlier.request == request(options, &target(options)?) {
        let mut result = earlier.result.clone();
        (result["alreadyRestored"], result["dryRun"]) = (json!(true), json!(options.dry_run));
        return Ok(Some(result));
    }
    if options.directory.replace_unused {
        return Ok(None);
    }
    Err(Code::Conflict.error(format!(
        "{} has an earlier restore to {}. No server has used it. Pass --replace-unused to replace it",
        directory.path().display(),
        load::point_text(&earlier.result)
    )))
}

fn target(options: &Options) -> Result<Target> {
    Ok(options.target()?.expect("clap refuses --before-delete with --data-dir"))
}

/// Returns the arguments that determine the result.
fn request(options: &Options, target: &Target) -> Value {
    let point = match target {
        Target::Latest => json!("latest"),
        Target::Zxid(zxid) => json!({"zxid": zxid.0}),
        Target::Time(time_ms) => json!({"time": time_ms}),
        Target::Backup(id) => json!({"backup": id}),
    };
    json!({
        "store": options.store.identity(),
        "ensembleId": options.store.ensemble_id,
        "timeline": options.timeline,
        "point": point,
        "epoch": options.directory.epoch,
    })
}

struct Rebuilt {
    tree: FrozenTree,
    estimated_bytes: u64,
}

/// The size of a znode in a snapshot, without its path and data.
const ZNODE_BYTES: u64 = 76;

fn rebuild(options: &Options, invocation: &Invocation<'_>) -> Result<(Rebuilt, Record)> {
    let (target, runtime) = (target(options)?, invocation.runtime()?);
    let (store, catalog) = runtime.block_on(options.store.load())?;
    let epoch = match options.directory.epoch.map(Epoch) {
        Some(epoch) if epoch <= catalog.highest_zxid().epoch() => {
            return Err(Code::Usage.error(format!(
                "--epoch must be above {}, the highest epoch in the archive",
                catalog.highest_zxid().epoch()
            )));
        }
        Some(epoch) => epoch,
        None => runtime.block_on(restore::default_epoch(&store, &catalog)).map_err(convert)?,
    };
    if epoch > EPOCH_MAX {
        return Err(Code::Usage.error(format!(
            "the store has epochs near the limit of {EPOCH_MAX}. Pass a lower --epoch"
        )));
    }
    let (reader, timeline) = (Reader::new(store, runtime), options.timeline.as_deref());
    let replayed =
        load::load(options, (&reader, &catalog), (&target, timeline), invocation.console)?;
    let mut result = load::point_json(&catalog, &replayed);
    let mut tree = replayed.tree;
    let start = restore::start_ensemble(&mut tree, epoch);
    result["znodes"] = json!(tree.node_count());
    result["sessionsClosed"] = json!(start.sessions);
    result["ephemeralsDeleted"] = json!(start.ephemerals);
    result["epoch"] = json!(epoch.0);
    (result["alreadyRestored"], result["dryRun"]) = (json!(false), json!(options.dry_run));
    let record = Record { snapshot_zxid: start.zxid.0, request: request(options, &target), result };
    let estimated_bytes = tree.data_size() + tree.node_count() as u64 * ZNODE_BYTES;
    let rebuilt = Rebuilt { tree: tree.freeze(), estimated_bytes };
    // The process ends soon, and freeing millions of znodes one by one would take a second.
    std::mem::forget(tree);
    Ok((rebuilt, record))
}

fn show(result: Value, path: &Path, console: &Console) -> Result<Value> {
    console.show(&result, || {
        let number = |name: &str| result[name].as_u64().unwrap_or(0);
        let heading = match (result["alreadyRestored"] == true, result["dryRun"] == true) {
            (true, _) => "Already restored",
            (false, true) => "Dry run: would restore",
            (false, false) => "Restored",
        };
        format!(
            "{heading} {} into {}\n{} in epoch {}, {} closed, {} deleted",
            load::point_text(&result),
            path.display(),
            count(number("znodes"), "znode"),
            number("epoch"),
            count(number("sessionsClosed"), "session"),
            count(number("ephemeralsDeleted"), "ephemeral znode"),
        )
    })?;
    Ok(result)
}

fn failure(error: DirectoryError) -> anyhow::Error {
    let code = match error {
        DirectoryError::HasData { .. } => Code::Conflict,
        DirectoryError::Misplaced(_) => Code::Usage,
        DirectoryError::InUse(_) => Code::InUse,
        DirectoryError::Io { .. } => return error.into(),
    };
    code.error(error.to_string())
}
