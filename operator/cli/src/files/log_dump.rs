//! `log dump`.

use std::path::{Path, PathBuf};

use anyhow::Result;
use jute::txn::{LogPayload, decode_log_payload};
use serde_json::json;
use store::offline::{self, Directories, FileKind, LogItem, LogScan};
use zab::Zxid;

use super::location::{self, Location, LogDirectory};
use super::{format, transaction};
use crate::console::Console;
use crate::data::path;
use crate::exit::Code;

#[derive(Debug, clap::Args)]
pub(crate) struct Dump {
    /// Log files, or a server's zoo.cfg or data directory
    #[arg(required = true, value_name = "PATH")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    log_dir: LogDirectory,
    /// Start with this transaction, such as 0x10000002a or 1:42
    #[arg(long, value_name = "ZXID", value_parser = format::parse_zxid)]
    from: Option<Zxid>,
    /// End with this transaction
    #[arg(long, value_name = "ZXID", value_parser = format::parse_zxid)]
    to: Option<Zxid>,
    /// Show only the transactions on this znode and its descendants
    #[arg(long, value_name = "ZNODE", value_parser = path::parse_for_reading)]
    path: Option<String>,
    /// Show only the transactions of this session, such as 0x100a3f2c9d10000
    #[arg(long, value_name = "ID", value_parser = format::parse_id)]
    session: Option<i64>,
    /// Also show the data of znodes
    #[arg(short, long)]
    data: bool,
}

impl Dump {
    pub(super) fn run(&self, console: &Console) -> Result<()> {
        if self.from.zip(self.to).is_some_and(|(from, to)| from > to) {
            return Err(Code::Usage.error("--from is after --to"));
        }
        let mut damaged = 0;
        for file in self.find()? {
            match LogScan::open(&file) {
                Err(error) if location::is_missing(&error) => {
                    console.warn(format_args!("the server has just purged {}", file.display()));
                }
                Err(error) => return Err(location::failure(Code::Failed, &error)),
                Ok(scan) => damaged += self.print(&file, scan, console)?,
            }
        }
        match damaged {
            0 => Ok(()),
            _ => Err(Code::Unhealthy
                .error(format!("the log is unreadable in {}", format::count(damaged, "place")))),
        }
    }

    fn find(&self) -> Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for path in &self.files {
            let name = path.display();
            match self.log_dir.locate(path)? {
                Location::File(FileKind::Log) => files.push(path.clone()),
                Location::File(FileKind::Snapshot) => {
                    let message = format!("{name} is a snapshot. Use `zab snapshot dump`");
                    return Err(Code::Usage.error(message));
                }
                Location::Server(directories) => {
                    let found = log_files(&directories, self.from.unwrap_or_default())?;
                    if found.is_empty() {
                        return Err(Code::NotFound.error(format!(
                            "found no log file for {name}. If the server has a dataLogDir, name \
                             that directory"
                        )));
                    }
                    files.extend(found);
                }
            }
        }
        Ok(files)
    }

    /// Prints the matching transactions of one file. Returns the number of unreadable places.
    fn print(&self, file: &Path, scan: LogScan, console: &Console) -> Result<u64> {
        let (name, mut damaged) = (file.display(), 0);
        for item in scan {
            match item.map_err(|error| location::failure(Code::Failed, &error))? {
                LogItem::Record { zxid, .. } if self.to.is_some_and(|to| zxid > to) => break,
                LogItem::Record { zxid, .. } if self.from.is_some_and(|from| zxid < from) => {}
                LogItem::Record { offset, zxid, payload } => match decode_log_payload(&payload) {
                    Ok(payload) if !self.matches(&payload) => {}
                    Ok(payload) if console.is_json() => {
                        let mut value = transaction::json(&payload, self.data);
                        (value["file"], value["offset"]) = (json!(name.to_string()), json!(offset));
                        console.json(&value)?;
                    }
                    Ok(payload) => {
                        let lines = transaction::lines(&payload, self.data);
                        lines.iter().try_for_each(|line| console.line(line))?;
                    }
                    Err(error) => {
                        damaged += 1;
                        let zxid = format::zxid(zxid);
                        console.warn(format_args!(
                            "cannot decode transaction {zxid} at offset {offset} of {name}: {error}"
                        ));
                    }
                },
                LogItem::Damage { offset, end, what } => {
                    damaged += 1;
                    let rest = end.map_or("No readable record follows".to_owned(), |end| {
                        format!("The next readable record is at offset {end}")
                    });
                    console
                        .warn(format_args!("{name} is damaged at offset {offset}: {what}. {rest}"));
                }
                LogItem::Torn { offset, .. } => console.note(format_args!(
                    "{name} ends with an unfinished write at offset {offset}, which is not damage"
                )),
            }
        }
        Ok(damaged)
    }

    fn matches(&self, payload: &LogPayload<'_>) -> bool {
        self.session.is_none_or(|session| session == payload.header.client_id)
            && self.path.as_ref().is_none_or(|root| {
                transaction::has_path(&payload.txn, &|path| path::below(root, path).is_some())
            })
    }
}

/// Returns a server's log files, without those that end before `from`.
pub(super) fn log_files(directories: &Directories, from: Zxid) -> Result<Vec<PathBuf>> {
    let mut files = offline::history_files(directories)?;
    files.retain(|file| file.kind == FileKind::Log);
    let start = files.iter().rposition(|file| file.zxid <= from).unwrap_or(0);
    Ok(files.into_iter().skip(start).map(|file| file.path).collect())
}
