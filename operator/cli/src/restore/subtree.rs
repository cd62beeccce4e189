//! `restore --path`.

use std::time::{Duration, Instant};

use ::backup::catalog::{Catalog, Point, Range};
use ::backup::restore::{self, Deletion, EARLIER_DELETES_MS, Reader, Replayed};
use ::backup::target::Target;
use ::backup::time;
use anyhow::{Context as _, Result};
use client::{Error, ErrorCode};
use serde_json::{Value, json};
use tree::{DataTree, Owner};

use super::load;
use super::options::Options;
use super::source::Walk;
use crate::backup::failure::convert;
use crate::console::{Console, Progress};
use crate::data::context::{Context, Style};
use crate::data::import_run::{Existing, Run};
use crate::data::sequence::Counters;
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
                let wait = wait_for_upload(options, context, &mut catalog, &root);
                let is_complete = runtime.block_on(wait)?;
                let (deletion, timeline) =
                    find_deletion(options, (&reader, &catalog), &root, console)?;
                runtime.block_on(check_is_latest(&deletion, &session, &root))?;
                if !is_complete {
                    return Err(Code::NotFound.error(format!(
                        "the latest deletion of {root} may not be archived: its parent has changed \
                         since the end of the archive. Check that the archiver runs. To undo the \
                         archived deletion, pass --to {}",
                        format::id(deletion.before.0)
                    )));
                }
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
    let end = log_end(catalog).map(|end| end.time_ms);
    let end = end
        .map_or_else(|| "has no log".to_owned(), |it| format!("ends at {}", stat_text::time(it)));
    let Some((deletion, timeline)) = found.map_err(convert)? else {
        return Err(Code::NotFound.error(format!(
            "the archive has no deletion of {root}. It {end}. If the deletion was later, check \
             that the archiver runs. If only descendants were deleted, find the zxid with `zab backup log --path`, \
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
    let is_after_gap = |it: &Range<'_>| it.timeline != timeline || it.from.zxid > deletion.before;
    if !catalog.gaps().is_empty() && catalog.settled_ranges().last().is_some_and(is_after_gap) {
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

/// Returns the end of the newest log. A backup after it does not show what was deleted.
fn log_end(catalog: &Catalog) -> Option<Point> {
    catalog.ranges().iter().rfind(|range| range.is_continuous).map(|range| range.to)
}

/// Returns the zxid of the last change to the children of the nearest existing ancestor of `root`.
/// No deletion of `root` is later.
async fn last_change(session: &Session, root: &str) -> Result<i64> {
    let mut path = root;
    loop {
        path = tree::path::parent(path).unwrap_or("/");
        match session.at_root().stat(path).await {
            Ok(stat) => return Ok(stat.pzxid),
            Err(Error::Zookeeper(ErrorCode::NoNode)) if path != "/" => {}
            Err(Error::Zookeeper(_)) => return Ok(i64::MAX),
            Err(error) => return Err(error).explain("read", path),
        }
    }
}

/// Loads `catalog` again until it has every deletion of `root`. Returns false if that takes too
/// long.
async fn wait_for_upload(
    options: &Options,
    Context { session, console, .. }: Context<'_>,
    catalog: &mut Catalog,
    root: &str,
) -> Result<bool> {
    let (start, start_ms) = (Instant::now(), time::now_ms());
    let changed = last_change(session, root).await?;
    let Some(mut end) = log_end(catalog).filter(|end| end.zxid.0 < changed) else {
        return Ok(true);
    };
    console
        .note(format_args!("Waiting for the archiver, because the parent of {root} has changed."));
    let mut uploads = 0;
    while start.elapsed() < UPLOAD_WAIT {
        tokio::time::sleep(Duration::from_secs(1)).await;
        *catalog = options.store.load().await?.1;
        let newer = log_end(catalog).unwrap_or(end);
        uploads += u32::from(std::mem::replace(&mut end, newer) != newer);
        // The archive never reaches a zxid of another ensemble. The first upload may have begun
        // before the command, and a clock that is ahead would hide that.
        if end.zxid.0 >= changed || uploads >= 2 && end.time_ms > start_ms {
            return Ok(true);
        }
    }
    Ok(false)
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
    let sequences = counters.raise(root, walk().counters()).await.context(STOPPED)?;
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
