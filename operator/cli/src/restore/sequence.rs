//! Raises the sequence counters of restored znodes to their archived values.
//!
//! A recreated znode counts its children from zero again. Its next sequential child would sort
//! before the restored ones. Its name could also be taken, and since a failed create does not raise
//! the counter, every later create would fail too.

use anyhow::Result;
use client::{Error, ErrorCode, Stat};

use super::source::Walk;
use crate::console::Progress;
use crate::data::context::Context;
use crate::data::import_source::ZnodeSource;
use crate::data::path;
use crate::request_error::{self, Explain};

/// The child that is created and deleted to raise a counter. No client ever finds it.
const CHILD: &str = "zab-restore-sequence";

/// The size of one request, far below the default `jute.maxbuffer`.
const REQUEST_BYTES: usize = 128 * 1024;
/// The size of a create and a delete in a multi, without the parent's path.
const STEP_BYTES: usize = 128;

#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) raised: u64,
    pub(super) failed: u64,
}

pub(super) struct Counters<'a> {
    pub(super) context: Context<'a>,
    /// The path of the subtree in the ensemble.
    pub(super) target: &'a str,
    /// The largest amount by which one counter is raised.
    pub(super) steps_max: u32,
    pub(super) is_dry_run: bool,
}

impl Counters<'_> {
    /// Raises the counter of every znode that had a sequential child.
    pub(super) async fn raise(&self, mut walk: Walk<'_>) -> Result<Outcome> {
        let mut outcome = Outcome::default();
        while let Some((node, _)) = walk.advance() {
            let counter = node.persisted().cversion;
            if !node.children().any(|name| is_sequential(&name, counter)) {
                continue;
            }
            let source_path = node.path();
            let path = match path::below(walk.root(), &source_path) {
                None | Some("") => self.target.to_owned(),
                Some(rest) => path::join(self.target, rest),
            };
            let current = match self.context.session.stat(&path).await {
                Ok(stat) => next_number(&stat),
                Err(Error::Zookeeper(ErrorCode::NoNode)) if self.is_dry_run => 0,
                // Another client or the server has deleted it, so it has no counter.
                Err(Error::Zookeeper(ErrorCode::NoNode)) => continue,
                Err(error) => return Err(error).explain("read", &path),
            };
            let Ok(steps @ 1..) = u32::try_from(i64::from(counter) - current) else { continue };
            match self.raise_one(&path, steps).await? {
                None => outcome.raised += 1,
                Some(problem) => {
                    outcome.failed += 1;
                    self.context.console.warn(format_args!(
                        "{problem}. New sequential children start at {current} instead of {counter}"
                    ));
                }
            }
        }
        Ok(outcome)
    }

    /// Returns the reason if the counter stays too low.
    async fn raise_one(&self, path: &str, steps: u32) -> Result<Option<String>> {
        const ACTION: &str = "raise the sequence counter of";
        let Context { session, console, .. } = self.context;
        if steps > self.steps_max {
            return Ok(Some(format!(
                "cannot {ACTION} {path}: it needs --max-sequence-steps {steps}"
            )));
        }
        let bar = console.progress(path, Progress::Items(steps.into()));
        let per_request = (REQUEST_BYTES / (STEP_BYTES + 2 * session.absolute(path).len())).max(1);
        let mut left = if self.is_dry_run { 0 } else { steps as usize };
        while let count @ 1.. = left.min(per_request) {
            match session.advance_sequence(path, CHILD, count).await {
                Err(error @ Error::Zookeeper(_)) => {
                    return Ok(Some(request_error::describe(&error, ACTION, path)));
                }
                result => result.explain(ACTION, path)?,
            }
            left -= count;
            bar.inc(count as u64);
        }
        Ok(None)
    }
}

/// Whether a name ends with a number that the parent's counter has given out.
fn is_sequential(name: &str, counter: i32) -> bool {
    let digits = name.len().checked_sub(10).and_then(|start| name.get(start..));
    let digits = digits.filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()));
    digits.and_then(|digits| digits.parse::<i32>().ok()).is_some_and(|number| number < counter)
}

/// Returns the number of children that were ever created. The `cversion` of a Stat also counts the
/// deletions, and wraps around.
fn next_number(stat: &Stat) -> i64 {
    i64::from(stat.cversion.wrapping_add(stat.num_children).cast_unsigned() / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequential_name_ends_with_ten_digits_below_the_counter() {
        assert!(is_sequential("item-0000000007", 8) && is_sequential("0000000000", 1));
        for name in ["item-0000000008", "1798362900123", "7", "+000000007", "é000000007"] {
            assert!(!is_sequential(name, 8), "{name}");
        }
    }
}
