//! `verify`.

use std::path::{Path, PathBuf};

use anyhow::Result;
use serde_json::{Value, json};
use store::offline::{self, Directories, FileCheck, FileKind, Loaded, Startup};

use super::format;
use super::location::{self, Location, LogDirectory};
use crate::console::{Console, Progress};
use crate::exit::Code;

#[derive(Debug, clap::Args)]
pub(crate) struct Verify {
    /// A server's zoo.cfg or data directory, or one snapshot or log file
    path: PathBuf,
    #[command(flatten)]
    log_dir: LogDirectory,
}

/// Everything that the command found.
#[derive(Debug, Default)]
struct Findings {
    files: Vec<(PathBuf, FileKind, FileCheck)>,
    /// The errors of the files that are neither snapshots nor logs.
    problems: Vec<String>,
    is_running: bool,
    startup: Option<Startup>,
}

impl Verify {
    pub(super) fn run(&self, console: &Console) -> Result<()> {
        let mut findings = Findings::default();
        let checked = match self.log_dir.locate(&self.path)? {
            Location::File(kind) => findings.check_file(&self.path, kind),
            Location::Server(directories) => findings.check_server(&directories, console),
        };
        checked.map_err(|error| location::failure(Code::Failed, &error))?;
        if console.is_json() {
            console.json(&findings.json())?;
        } else {
            findings.lines().iter().try_for_each(|line| console.line(line))?;
        }
        findings.verdict()
    }
}

impl Findings {
    fn check_file(&mut self, path: &Path, kind: FileKind) -> store::Result<()> {
        self.files.push((path.to_owned(), kind, offline::check_file(path, kind)?));
        Ok(())
    }

    fn check_server(&mut self, directories: &Directories, console: &Console) -> store::Result<()> {
        self.is_running = offline::usage(directories)?.is_some();
        let files = offline::history_files(directories)?;
        let size = |path: &Path| path.metadata().map_or(0, |metadata| metadata.len());
        let bytes = files.iter().map(|file| size(&file.path)).sum();
        let bar = console.progress("checking the files", Progress::Bytes(bytes));
        for file in &files {
            match self.check_file(&file.path, file.kind) {
                Err(error) if self.is_running && location::is_missing(&error) => {}
                checked => checked?,
            }
            bar.inc(size(&file.path));
        }
        drop(bar);
        if files.iter().all(|file| file.kind != FileKind::Log) {
            console.warn(
                "found no transaction log. If the server has a dataLogDir, name its zoo.cfg or \
                 pass --log-dir",
            );
        }
        for error in offline::check_metadata(directories)? {
            if matches!(error, store::Error::Io { .. }) {
                return Err(error);
            }
            self.problems.push(error.without_advice());
        }
        // A second copy of the tree could exceed the memory limit that a running server shares.
        if !self.is_running {
            let bar = console.progress("loading the data", Progress::Waiting);
            bar.enable_steady_tick(format::SPINNER_INTERVAL);
            self.startup = match offline::predict_startup(directories)? {
                Startup::Refuses(error @ store::Error::Io { .. }) => return Err(error),
                startup => Some(startup),
            };
        }
        Ok(())
    }

    fn verdict(&self) -> Result<()> {
        let advice = "`zab repair --dry-run` shows the repair";
        let has_damage = !self.problems.is_empty()
            || self.files.iter().any(|(_, _, check)| !check.damage.is_empty());
        match &self.startup {
            Some(Startup::Quarantines(_) | Startup::Refuses(_)) => {
                Err(Code::Unusable.error(format!("the server cannot use these files. {advice}")))
            }
            Some(Startup::Loads(loaded)) if loaded.report.quarantined.is_some() => {
                Err(Code::Unhealthy.error("the server has no vote until it has resynced"))
            }
            Some(Startup::Loads(loaded)) if loaded.report.digest_differs => Err(Code::Unhealthy
                .error("the digest of the data differs from the digest in the transaction log")),
            Some(Startup::Loads(loaded))
                if has_damage || !loaded.report.snapshots_skipped.is_empty() =>
            {
                Err(Code::Unhealthy
                    .error(format!("found damage, but the server can start. {advice}")))
            }
            None if has_damage => Err(Code::Unhealthy.error("found damage")),
            Some(Startup::Loads(_)) | None => Ok(()),
        }
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (path, kind, check) in &self.files {
            let state = if check.damage.is_empty() { "ok" } else { "DAMAGED" };
            let noun = if *kind == FileKind::Log { "transaction" } else { "znode" };
            let range = check.zxids.map_or(String::new(), |(first, last)| {
                format!(", {} to {}", format::id(first.0), format::id(last.0))
            });
            let contents = format::count(check.count, noun);
            lines.push(format!("{state:8} {}: {contents}{range}", path.display()));
            for damage in &check.damage {
                let place = damage.offset.map_or(String::new(), |it| format!("at offset {it}: "));
                lines.push(format!("{:8} {place}{}", "", damage.what));
            }
            if check.torn.is_some() {
                lines.push(format!("{:8} ends with an unfinished write, which is not damage", ""));
            }
        }
        lines.extend(self.problems.iter().map(|problem| format!("DAMAGED  {problem}")));
        match &self.startup {
            Some(Startup::Loads(loaded)) => lines.extend(loaded_lines(loaded)),
            Some(Startup::Quarantines(error)) => lines.push(format!(
                "The server would quarantine its files and resync if the other voters are a \
                 quorum, and otherwise refuse to start: {}",
                error.without_advice()
            )),
            Some(Startup::Refuses(error)) => {
                lines.push(format!("The server would refuse to start: {}", error.without_advice()));
            }
            None if self.is_running => lines.push(
                "A server is running, so only checksums were verified. Stop it to check for \
                 missing files and to compare the digest."
                    .to_owned(),
            ),
            None => {}
        }
        lines
    }

    fn json(&self) -> Value {
        let file = |(path, kind, check): &(PathBuf, FileKind, FileCheck)| {
            let damage =
                check.damage.iter().map(|it| json!({"offset": it.offset, "what": it.what}));
            let mut value =
                json!({"path": path.to_string_lossy(), "damage": Vec::from_iter(damage)});
            if *kind == FileKind::Log {
                value["type"] = json!("log");
                value["transactions"] = json!(check.count);
                value["firstZxid"] = json!(check.zxids.map(|(first, _)| format::id(first.0)));
                value["lastZxid"] = json!(check.zxids.map(|(_, last)| format::id(last.0)));
                value["unfinishedWrite"] = json!(check.torn.is_some());
            } else {
                (value["type"], value["znodes"]) = (json!("snapshot"), json!(check.count));
            }
            value
        };
        let startup = self.startup.as_ref().map(|startup| match startup {
            Startup::Loads(loaded) => json!({"outcome": "loads", "state": loaded_json(loaded)}),
            Startup::Quarantines(error) => {
                json!({"outcome": "quarantines", "reason": error.without_advice()})
            }
            Startup::Refuses(error) => {
                json!({"outcome": "refuses", "reason": error.without_advice()})
            }
        });
        json!({
            "files": Vec::from_iter(self.files.iter().map(file)),
            "problems": self.problems,
            "running": self.is_running,
            "startup": startup,
        })
    }
}

/// Describes the state in which a server would start.
pub(super) fn loaded_lines(loaded: &Loaded) -> Vec<String> {
    if let Some(note) = &loaded.report.quarantined {
        return vec![format!(
            "The server would have no vote until it has resynced from a leader: the files {note}."
        )];
    }
    let skipped = loaded.report.snapshots_skipped.iter();
    let mut lines = Vec::from_iter(
        skipped.map(|(path, what)| format!("The server would skip {}: {what}", path.display())),
    );
    lines.push(format!(
        "The server would start with {}: currentEpoch {}, acceptedEpoch {}, last zxid {}.",
        format::count(loaded.znodes as u64, "znode"),
        loaded.epochs.current,
        loaded.epochs.accepted,
        format::zxid(loaded.last),
    ));
    if loaded.report.digest_differs {
        lines.push("The digest of its data differs from the digest in its log.".to_owned());
    }
    lines
}

pub(super) fn loaded_json(loaded: &Loaded) -> Value {
    json!({
        "lastZxid": format::id(loaded.last.0),
        "currentEpoch": loaded.epochs.current.0,
        "acceptedEpoch": loaded.epochs.accepted.0,
        "znodes": loaded.znodes,
        "digestDiffers": loaded.report.digest_differs,
        "quarantined": loaded.report.quarantined,
    })
}
