//! `restore --path`.

use std::time::{Duration, Instant};

use ::backup::catalog::Catalog;
use ::backup::restore::{self, Deletion, EARLIER_DELETES_MS, Reader, Replayed};
use ::backup::target::Target;
use ::backup::time;
use anyhow::{Context as _, Result};
use client::{Error, ErrorCode};
use serde_json::{Value, json};
use tree::{DataTree, Owner};

use super::load;
use super::options::Options;
use super::sequence::Counters;
use super::source::Walk;
use crate::backup::failure::convert;
use crate::console::{Console, Progress};
use crate::data::context::{Context, Style};
use crate::data::import_run::{Existing, Run};
use crate::data::{path, stat_text};
use crate::exit::Code;
use crate::files::format::{self, count};
use crate::invocation::Invocation;
use crate::request_error::Explain;
use crate::session::Session;

/// The longest wait for the archiver. It is more than two of its default intervals.
const UPLOAD_WAIT: Duration = Duration::from_secs(75);

pub(super) fn run(options: &Options, path: &str, invocation: &Invocation<'_>) -> Result<Value> {
    let (target, console) = (options.target()?, invocation.console);
    let runtime = invocation.runtime()?;
    let (store, mut catalog) = runtime.block_on(options.store.load())?;
    let reader = Reader::new(store, runtime.clone());
    // A wrong address or login should not be reported only after a long download.
    let (endpoint, settings) = invocation.locate(&runtime)?;
    let (session, _events) = runtime.block_on(Session::open(&endpoint, settings, console))?;
    let context = Context { session: &session, console, style: Style::Zab };
    let (root, into) = (session.absolute(path), options.subtree.into.as_deref().unwrap_or(path));
    let restore = || {
        refuse_system_path(&root).and(refuse_system_path(&session.absolute(into)))?;
        let (target, timeline) = match target {
            Some(target) => (target, options.timeline.clone()),
            None => {
                let mut found = find_deletion(options, (&reader, &catalog), &root, console)?;
                runtime.block_on(check_is_latest(&found.0, &session, &root))?;
                let wait = wait_for_upload(options, context, &catalog, (&root, &found.0));
                if let Some(newer) = runtime.block_on(wait)? {
                    catalog = newer;
                    found = find_deletion(options, (&reader, &catalog), &root, console)?;
                }
                let (deletion, timeline) = found;
                (Target::Zxid(deletion.before), Some(timeline))
            }
        };
        let point = (&target, timeline.as_deref());
        let replayed = load::load(options, (&reader, &catalog), point, console)?;
        let result = load::point_json(&catalog, &replayed);
        check_root(&replayed, &root, &result)?;
        runtime.block_on(write(options, context, (&replayed.tree, &root), into, result))
    };
    let result = restore();
    runtime.block_on(session.close());
    result
}

fn refuse_system_path(path: &str) -> Result<()> {
    if path::below(tree::path::ZOOKEEPER, path).is_none() {
        return Ok(());
    }
    Err(Code::Usage.error(format!(
        "cannot restore {path}: the servers manage /zookeeper. Only --data-dir restores it"
    )))
}

/// Returns the latest archived deletion of `root`, and its timeline.
fn find_deletion(
    options: &Options,
    (reader, catalog): (&Reader, &Catalog),
    root: &str,
    console: &Console,
) -> Result<(Deletion, String)> {
    let bytes = catalog.segments.iter().map(|segment| segment.object.bytes).sum();
    let bar = console.progress("Searching the archive", Progress::Bytes(bytes));
    let timeline = options.timeline.as_deref();
    let found = restore::find_deletion(reader, catalog, timeline, root, &|bytes| bar.inc(bytes));
    let end = catalog.ranges().iter().map(|range| range.to.time_ms).max();
    let end =
        end.map_or_else(|| "is empty".to_owned(), |it| format!("ends at {}", stat_text::time(it)));
    let Some((deletion, timeline)) = found.map_err(convert)? else {
        return Err(Code::NotFound.error(format!(
            "the archive has no deletion of {root}. It {end}, so try again if the deletion was \
             later. If only descendants were deleted, find the zxid with `zab backup log --path`, \
             and pass --to"
        )));
    };
    let who = deletion.session.map(|session| format!("Session {}", format::id(session)));
    console.note(format_args!(
        "{} deleted {root} ({}) at {}. The archive {end}.",
        who.as_deref().unwrap_or("The server"),
        path::znodes(deletion.znodes),
        stat_text::time(deletion.time_ms),
    ));
    if deletion.earlier_znodes > 0 {
        console.warn(format_args!(
            "the restore leaves out {} deleted in the {} minutes before. If that was an earlier \
             attempt to delete {root}, find the zxid before it with `zab backup log --path`, and \
             pass --to",
            path::znodes(deletion.earlier_znodes),
            EARLIER_DELETES_MS / 60_000
        ));
    }
    if catalog.ranges().last().is_some_and(|newest| deletion.time_ms < newest.from.time_ms) {
        console.warn("the archive has a gap after this deletion, which may hide a later one");
    }
    Ok((deletion, timeline))
}

/// Fails if the root was created again after `deletion`, and the ensemble no longer has that znode.
/// The user then means a deletion that has not reached the archive, and would get old data.
async fn check_is_latest(deletion: &Deletion, session: &Session, root: &str) -> Result<()> {
    let Some(recreated) = deletion.recreated else { return Ok(()) };
    match session.at_root().stat(root).await {
        Ok(stat) if stat.czxid == recreated.0 => Ok(()),
        Ok(_) | Err(Error::Zookeeper(ErrorCode::NoNode)) => Err(Code::NotFound.error(format!(
            "the latest deletion of {root} is not archived yet: the ensemble lacks the {root} that \
             was created again at zxid {}. Try again after the archiver's next upload. To undo \
             the older deletion, or to restore into another ensemble, pass --to {}",
            format::id(recreated.0),
            format::id(deletion.before.0)
        ))),
        Err(error) => Err(error).explain("read", root),
    }
}

/// Waits until the archive has the last change to the children of the root's parent. The root may
/// have been created and deleted again since the archive's end. Returns the newer catalog, if the
/// given one lacks that change.
async fn wait_for_upload(
    options: &Options,
    Context { session, console, .. }: Context<'_>,
    catalog: &Catalog,
    (root, deletion): (&str, &Deletion),
) -> Result<Option<Catalog>> {
    let (start, start_ms) = (Instant::now(), time::now_ms());
    let parent = tree::path::parent(root).unwrap_or(root);
    let changed = match session.at_root().stat(parent).await {
        Ok(stat) => stat.pzxid,
        // Without the parent, only the time can show that the archive is complete.
        Err(Error::Zookeeper(_)) => i64::MAX,
        Err(error) => return Err(error).explain("read", parent),
    };
    let is_complete = |catalog: &Catalog| {
        catalog
            .ranges()
            .last()
            .is_some_and(|it| it.to.zxid.0 >= changed || it.to.time_ms > start_ms)
    };
    if is_complete(catalog) {
        return Ok(None);
    }
    console.note(format_args!("Waiting for the archiver, because {parent} has changed since."));
    while start.elapsed() < UPLOAD_WAIT {
        tokio::time::sleep(Duration::from_secs(2)).await;
        if let Some(newer) = Some(options.store.load().await?.1).filter(is_complete) {
            return Ok(Some(newer));
        }
    }
    Err(Code::NotFound.error(format!(
        "the latest deletion of {root} may not be archived: {parent} has changed since the end of \
         the archive. Check that the archiver runs. To undo the archived deletion, pass --to {}",
        format::id(deletion.before.0)
    )))
}

fn check_root(replayed: &Replayed, root: &str, result: &Value) -> Result<()> {
    let problem = match replayed.tree.get(root).map(tree::Znode::owner) {
        None => "did not exist",
        Some(Owner::Session(_)) => "was an ephemeral znode",
        Some(_) => return Ok(()),
    };
    Err(Code::NotFound.error(format!(
        "{root} {problem} at {}. If it was deleted earlier, pass --before-delete instead",
        load::point_text(result)
    )))
}

async fn write(
    options: &Options,
    context: Context<'_>,
    (tree, root): (&DataTree, &str),
    into: &str,
    mut result: Value,
) -> Result<Value> {
    const STOPPED: &str = "the restore stopped, and its earlier writes remain. It can be run again";
    let (subtree, is_dry_run) = (&options.subtree, options.dry_run);
    let walk = || Walk::new(tree, tree.get(root).expect("the root was checked"));
    let run = Run {
        context,
        verb: "restore",
        target: Some(into),
        acl: subtree.acl.as_ref().map(|acl| acl.0.as_slice()),
        existing: if subtree.overwrite { Existing::Overwrite } else { Existing::Keep },
        is_dry_run,
    };
    let mut checked = walk();
    let mut counts = run.check(&mut checked).await?;
    if !is_dry_run {
        counts = run.write(&mut walk(), counts.total()).await.context(STOPPED)?;
    }
    let counters =
        Counters { context, target: into, steps_max: subtree.max_sequence_steps, is_dry_run };
    let sequences = counters.raise(walk()).await.context(STOPPED)?;
    for (name, value) in json!(counts).as_object().into_iter().flatten() {
        result[name] = value.clone();
    }
    result["ephemeralsLeftOut"] = json!(checked.ephemerals);
    result["sequenceCountersRaised"] = json!(sequences.raised);
    result["dryRun"] = json!(is_dry_run);
    context.console.show(&result, || {
        let heading = if is_dry_run { "Dry run: would restore" } else { "Restored" };
        let mut text = format!("{heading} {into} from {}\n{counts}", load::point_text(&result));
        for (number, noun, verb) in [
            (checked.ephemerals, "ephemeral znode", "left out"),
            (sequences.raised, "sequence counter", "raised"),
        ] {
            text.extend((number > 0).then(|| format!(", {} {verb}", count(number, noun))));
        }
        text
    })?;
    if counts.skipped > 0 && !subtree.overwrite {
        context.console.note("Pass --overwrite to replace the skipped znodes.");
    }
    match sequences.failed {
        0 => Ok(result),
        failed => Err(Code::Incomplete.error(format!(
            "{} cannot be raised. Creating a sequential znode there can fail",
            count(failed, "sequence counter")
        ))),
    }
}
