//! The text and JSON forms of a repair plan.

use anyhow::Result;
use jute::txn::decode_log_payload;
use serde_json::{Value, json};
use store::Dir;
use store::offline::{Directories, LogItem, LogScan, Loss, NewFile, Plan, Step};

use super::{format, log_dump, transaction, verify};

/// The number of lost transactions that a plan lists. More would push the plan off the screen.
const LISTED_MAX: u64 = 20;

pub(super) fn lines(plan: &Plan, directories: &Directories) -> Result<Vec<String>> {
    let mut lines = section("Problems:", plan.problems.iter().cloned());
    lines.extend(steps(&plan.steps, directories));
    match &plan.loss {
        Some(loss) => lines.extend(loss_lines(loss, directories)?),
        None if plan.steps.is_empty() => lines.push("Nothing needs to be repaired.".to_owned()),
        None if plan.result.report.has_forgotten_ensemble() => lines.push(
            "The server gets all data from the leader. Without one, it waits for all voters, and \
             elects the one with the newest data."
                .to_owned(),
        ),
        None if plan.result.report.quarantined.is_some() => lines.push(
            "The server gets all data from a leader. The other voters must be a quorum without it."
                .to_owned(),
        ),
        None => lines.push("No transaction is lost.".to_owned()),
    }
    lines.extend(verify::loaded_lines(&plan.result));
    Ok(lines)
}

pub(super) fn steps(steps: &[Step], directories: &Directories) -> Vec<String> {
    section("Changes:", steps.iter().map(|step| describe(step, directories)))
}

pub(super) fn json(plan: &Plan, directories: &Directories) -> Value {
    let loss = plan.loss.map(|loss| {
        json!({
            "afterZxid": format::id(loss.after.0),
            "lastKnownZxid": loss.last_known.map(|zxid| format::id(zxid.0)),
            "mayBeMore": loss.may_be_more,
            "readable": loss.readable,
        })
    });
    json!({
        "problems": plan.problems,
        "changes": steps_json(&plan.steps, directories),
        "loss": loss,
        "needsTruncate": plan.is_risky,
        "state": verify::loaded_json(&plan.result),
    })
}

pub(super) fn steps_json(steps: &[Step], directories: &Directories) -> Value {
    steps.iter().map(|step| describe(step, directories)).collect()
}

fn section(title: &str, items: impl Iterator<Item = String>) -> Vec<String> {
    let mut lines = Vec::from_iter(items.map(|item| format!("  {item}")));
    if !lines.is_empty() {
        lines.insert(0, title.to_owned());
    }
    lines
}

fn describe(step: &Step, directories: &Directories) -> String {
    let path = |dir, name: &str| directories.path(dir).join(name).display().to_string();
    match step {
        Step::BackUp { dir, name } => format!("move {} to the backup", path(*dir, name)),
        Step::Rename { dir, from, to } => format!("rename {} to {to}", path(*dir, from)),
        Step::Copy { name, records } => format!(
            "write {} with the intact records of {}, from offset {} to {}",
            path(Dir::Log, name),
            records.source,
            records.from,
            records.to
        ),
        Step::Write(file) => {
            let (dir, name) = file.location();
            let path = path(dir, name);
            match file {
                NewFile::AcceptedEpoch(epoch) | NewFile::CurrentEpoch(epoch) => {
                    format!("set {path} to {epoch}")
                }
                NewFile::EmptyMarker => format!("reset {path}, which names the newest log file"),
                NewFile::QuarantineNote(_) => {
                    format!("write {path}, which keeps the server from voting")
                }
                NewFile::ForgetNote(_) => {
                    format!("write {path}, which lets the server vote only with all other voters")
                }
            }
        }
    }
}

fn loss_lines(loss: &Loss, directories: &Directories) -> Result<Vec<String>> {
    let after = format::zxid(loss.after);
    let extent = match (loss.last_known.map(format::zxid), loss.may_be_more) {
        (Some(last), false) => format!("The last one is {last}."),
        (Some(last), true) => format!("They reach at least to {last}."),
        (None, _) => "The files do not show how many there were.".to_owned(),
    };
    let mut lines = vec![format!("This server loses every transaction after {after}. {extent}")];
    let title = format!("Lost transactions that are still readable ({}):", loss.readable);
    lines.extend(section(&title, first_lost(loss, directories)?.into_iter()));
    if loss.readable > LISTED_MAX {
        lines.push(format!(
            "  and {} more. Before the repair, `zab log dump PATH --from {}` lists all of them.",
            loss.readable - LISTED_MAX,
            format::id(loss.after.next().0)
        ));
    }
    Ok(lines)
}

/// Returns the lines of the first lost transactions. They never show the data of a znode.
fn first_lost(loss: &Loss, directories: &Directories) -> Result<Vec<String>> {
    let (mut lines, mut listed) = (Vec::new(), 0);
    for file in log_dump::log_files(directories, loss.after.next())? {
        for item in LogScan::open(&file)? {
            let LogItem::Record { zxid, payload, .. } = item? else { continue };
            if zxid <= loss.after {
                continue;
            }
            match decode_log_payload(&payload) {
                Ok(payload) => lines.extend(transaction::lines(&payload, false)),
                Err(error) => lines.push(format!("{} is unknown: {error}", format::id(zxid.0))),
            }
            listed += 1;
            if listed == LISTED_MAX {
                return Ok(lines);
            }
        }
    }
    Ok(lines)
}
