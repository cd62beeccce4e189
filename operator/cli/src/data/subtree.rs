//! Applies one write to every znode of a subtree.

use anyhow::Result;
use client::{Answer, Error, ErrorCode};

use super::context::Context;
use super::walk::{Skipped, WINDOW, Walk};
use crate::console::Progress;
use crate::escape;
use crate::exit::Cause;

/// A write for each znode at and below `root`, except for `/zookeeper`.
pub(crate) struct SubtreeWrite<'a> {
    pub(crate) root: &'a str,
    pub(crate) includes_root: bool,
    /// The expected number of writes.
    pub(crate) total: u64,
    /// The label of the progress bar.
    pub(crate) label: &'a str,
    /// The verb of error messages.
    pub(crate) action: &'a str,
}

/// A znode that gets the write.
struct Target {
    path: String,
    /// Whether its ACL kept the walk from listing its children.
    is_unreadable: bool,
}

impl SubtreeWrite<'_> {
    /// Writes children before their parents, so that a znode has been read before its ACL changes
    /// and is empty before it is deleted. Returns the number of successful writes.
    pub(crate) async fn run(
        &self,
        context: Context<'_>,
        skipped: &mut Skipped<'_>,
        write: impl Fn(&str) -> Answer,
    ) -> Result<u64> {
        let bar = context.console.progress(self.label, Progress::Items(self.total));
        let mut walk = Walk::new(context.session, self.root).without_system_znodes();
        // The ancestors of the current znode. `None` stands for one that gets no write.
        let mut open: Vec<Option<Target>> = Vec::new();
        let (mut written, mut is_finished) = (0, false);
        let mut ready = Vec::new();
        while !is_finished {
            let entries = walk.next().await?;
            is_finished = entries.is_none();
            for entry in entries.into_iter().flatten() {
                ready.extend(open.drain(entry.depth.min(open.len())..).rev().flatten());
                let is_unreadable = entry.stat.is_err();
                // Deleting a leaf needs no permission on the leaf itself.
                let is_written = match entry.stat {
                    Err(error @ Error::Zookeeper(ErrorCode::NoAuth)) if self.action == "delete" => {
                        skipped.remember(Cause::request(error, "read", &entry.path));
                        true
                    }
                    stat => skipped.tolerate(stat, "read", &entry.path)?.is_some(),
                };
                let is_included = entry.depth > 0 || self.includes_root;
                let target = Target { path: entry.path, is_unreadable };
                open.push((is_written && is_included).then_some(target));
            }
            if is_finished {
                ready.extend(open.drain(..).rev().flatten());
            }
            // Each window waits for a sync, so only the last may be partly filled.
            let kept = if is_finished { 0 } else { ready.len() % WINDOW };
            for targets in Vec::from_iter(ready.drain(..ready.len() - kept)).chunks(WINDOW) {
                let answers: Vec<Answer> = targets.iter().map(|it| write(&it.path)).collect();
                for (Target { path, is_unreadable }, answer) in targets.iter().zip(answers) {
                    match answer.await {
                        Err(Error::Zookeeper(ErrorCode::NotEmpty)) if *is_unreadable => {
                            let reason = "its ACL does not allow listing its children (NoAuth)";
                            skipped.add(&escape::line(&format!("cannot delete {path}: {reason}")));
                        }
                        reply => {
                            let reply = skipped.tolerate(reply, self.action, path)?;
                            written += u64::from(reply.is_some());
                        }
                    }
                }
                bar.inc(targets.len() as u64);
            }
        }
        Ok(written)
    }
}
