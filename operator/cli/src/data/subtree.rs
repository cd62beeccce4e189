//! Applies one write to every znode of a subtree.

use anyhow::Result;
use client::{Answer, Error, ErrorCode};

use super::context::Context;
use super::walk::{Skipped, WINDOW, Walk};
use crate::console::Progress;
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
        let mut open: Vec<Option<String>> = Vec::new();
        let (mut written, mut is_finished) = (0, false);
        while !is_finished {
            let entries = walk.next().await?;
            is_finished = entries.is_none();
            let mut ready = Vec::new();
            for entry in entries.into_iter().flatten() {
                ready.extend(open.drain(entry.depth.min(open.len())..).rev().flatten());
                // Deleting a leaf needs no permission on the leaf itself.
                let is_written = match entry.stat {
                    Err(error @ Error::Zookeeper(ErrorCode::NoAuth)) if self.action == "delete" => {
                        skipped.remember(Cause::request(error, "read", &entry.path));
                        true
                    }
                    stat => skipped.tolerate(stat, "read", &entry.path)?.is_some(),
                };
                let is_included = entry.depth > 0 || self.includes_root;
                open.push((is_written && is_included).then_some(entry.path));
            }
            if is_finished {
                ready.extend(open.drain(..).rev().flatten());
            }
            for paths in ready.chunks(WINDOW) {
                let answers: Vec<Answer> = paths.iter().map(|path| write(path)).collect();
                for (path, answer) in paths.iter().zip(answers) {
                    let reply = skipped.tolerate(answer.await, self.action, path)?;
                    written += u64::from(reply.is_some());
                }
                bar.inc(paths.len() as u64);
            }
        }
        Ok(written)
    }
}
