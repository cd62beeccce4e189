//! `export`.

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use client::Stat;
use serde_json::json;

use super::context::Context;
use super::export_file::{self, Header, Record, Trailer};
use super::walk::{self, Skipped, VisitedZnode, Walk};
use super::{acl_text, path};
use crate::exit::Code;
use crate::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Export {
    /// The root of the subtree
    #[arg(default_value = "/", value_parser = path::parse_for_reading)]
    path: String,
    /// Write to a new file that only you can read, instead of standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// The version of the file's format. Version 1 lacks data versions and sequence counters
    #[arg(long, value_name = "VERSION", default_value_t = export_file::VERSION)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=export_file::VERSION))]
    format_version: u64,
}

/// The numbers of znodes that an export has written, and left out as ephemeral.
pub(crate) struct Exported {
    pub(crate) znodes: u64,
    pub(crate) ephemerals: u64,
}

impl Export {
    pub(crate) async fn run(&self, context: Context<'_>) -> Result<()> {
        let console = context.console;
        let mut skipped = Skipped::new(console);
        let Some(output) = self.output.as_ref().filter(|output| output.as_os_str() != "-") else {
            self.export(context, &mut skipped, |text| console.raw(text.as_bytes())).await?;
            return skipped.finish();
        };
        let mut file = create(output)?;
        let failed = || format!("cannot write {}", output.display());
        let write = |text: &str| file.write_all(text.as_bytes()).with_context(failed);
        let exported = self.export(context, &mut skipped, write).await;
        let exported =
            exported.and_then(|it| file.sync_all().with_context(failed).map(|()| it.znodes));
        // An unfinished file would block the next attempt.
        let count = exported.inspect_err(|_| _ = std::fs::remove_file(output))?;
        let value = json!({"path": self.path, "znodes": count, "file": output.to_string_lossy()});
        let text = || format!("Exported {} to {}", path::znodes(count), output.display());
        let shown = console.show(&value, text);
        skipped.finish().and(shown)
    }

    pub(crate) fn of(path: &str) -> Self {
        Self { path: path.to_owned(), output: None, format_version: export_file::VERSION }
    }

    /// Passes the file's text to `write`.
    pub(crate) async fn export(
        &self,
        context: Context<'_>,
        skipped: &mut Skipped<'_>,
        mut write: impl FnMut(&str) -> Result<()>,
    ) -> Result<Exported> {
        let Context { session, console, .. } = context;
        let bar = console.progress("Exporting", walk::progress(session, &self.path).await?);
        let mut walk = Walk::new(session, &self.path).without_system_znodes().with_acls();
        write(&export_file::encode(&Header::new(&self.path, self.format_version))?)?;
        let (mut znodes, mut ephemerals) = (0, 0);
        // The depth of the last znode that was left out. Its descendants would have no parent.
        let mut omitted_depth = usize::MAX;
        while let Some(mut entries) = walk.next().await? {
            while !entries.is_empty() {
                let mut batch: Vec<VisitedZnode> =
                    entries.drain(..walk::batch_length(&entries)).collect();
                let contents =
                    walk::join_batch(batch.iter_mut().map(|entry| read(session, entry))).await;
                let mut text = String::new();
                for (entry, content) in batch.iter().zip(contents) {
                    if entry.depth > omitted_depth {
                        continue;
                    }
                    omitted_depth = entry.depth;
                    match skipped.tolerate(content, "read", &entry.path)? {
                        None => {}
                        Some(Content::Ephemeral) => ephemerals += 1,
                        Some(Content::Persistent(data, stat)) => {
                            if acl_text::has_hidden_hash(&entry.acl) {
                                skipped.add(&format!(
                                    "the ACL of {} lacks its digest hashes, which need the ADMIN permission",
                                    entry.path
                                ));
                            }
                            let stat = (self.format_version > 1).then_some(stat);
                            let record =
                                Record::new(&entry.path, data.as_deref(), &entry.acl, stat);
                            text += &export_file::encode(&record)?;
                            (znodes, omitted_depth) = (znodes + 1, usize::MAX);
                        }
                    }
                }
                write(&text)?;
                bar.inc(batch.len() as u64);
            }
        }
        write(&export_file::encode(&Trailer { znodes, incomplete: skipped.failed() })?)?;
        if ephemerals > 0 {
            console.note(format_args!("Left out as ephemeral: {}", path::znodes(ephemerals)));
        }
        Ok(Exported { znodes, ephemerals })
    }
}

enum Content {
    Ephemeral,
    Persistent(Option<Bytes>, Stat),
}

async fn read(session: &Session, entry: &mut VisitedZnode) -> client::Result<Content> {
    let visited = entry.stat.clone()?;
    let (data, stat) = session.data(&entry.path).await?;
    // The walk may have read the ACL long before. New data must not get an old, more open one.
    if (visited.czxid, visited.aversion) != (stat.czxid, stat.aversion) {
        (entry.acl, _) = session.acl(&entry.path).await?;
    }
    Ok(if stat.ephemeral_owner == 0 { Content::Persistent(data, stat) } else { Content::Ephemeral })
}

fn create(path: &Path) -> Result<File> {
    match OpenOptions::new().write(true).create_new(true).mode(0o600).open(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Err(Code::Conflict.error(
            format!("{} exists already. Delete it, or choose another name", path.display()),
        )),
        result => result.with_context(|| format!("cannot create {}", path.display())),
    }
}
