//! Raises the sequence counters of imported and restored znodes.
//!
//! A recreated znode counts its children from zero again. Its next sequential child would sort
//! before the older ones. Its name could also be taken, and since a failed create does not raise
//! the counter, every later create would fail too.

use anyhow::Result;
use client::{Error, ErrorCode, Stat};

use super::context::Context;
use super::path;
use crate::console::Progress;
use crate::request_error::{self, Explain};

/// The default of `--max-sequence-steps`. Every step is a create and a delete in the log.
pub(crate) const STEPS_DEFAULT: u32 = 1_000_000;

/// The child that is created and deleted to raise a counter. No client ever finds it.
const CHILD: &str = "zab-restore-sequence";

const ACTION: &str = "raise the sequence counter of";

/// The size of one request, far below the default `jute.maxbuffer`.
const REQUEST_BYTES: usize = 128 * 1024;
/// The size of a create and a delete in a multi, without the parent's path.
const STEP_BYTES: usize = 128;

#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) raised: u64,
    pub(crate) failed: u64,
}

pub(crate) struct Counters<'a> {
    pub(crate) context: Context<'a>,
    /// The path of the subtree in the ensemble.
    pub(crate) target: &'a str,
    /// The largest amount by which one counter is raised.
    pub(crate) steps_max: u32,
    pub(crate) is_dry_run: bool,
}

impl Counters<'_> {
    /// Raises the counters of the source's subtree `root`. Each has a path in the source, and the
    /// number of the next sequential child.
    pub(crate) async fn raise(
        &self,
        root: &str,
        counters: impl IntoIterator<Item = (String, i64)>,
    ) -> Result<Outcome> {
        let mut outcome = Outcome::default();
        for (source_path, counter) in counters {
            let path = match path::below(root, &source_path) {
                None | Some("") => self.target.to_owned(),
                Some(rest) => path::join(self.target, rest),
            };
            let current = match self.context.session.stat(&path).await {
                Ok(stat) => next_number(&stat),
                Err(Error::Zookeeper(ErrorCode::NoNode)) if self.is_dry_run => 0,
                // Another client or the server has deleted it, so it has no counter.
                Err(Error::Zookeeper(ErrorCode::NoNode)) => continue,
                Err(error @ Error::Zookeeper(ErrorCode::NoAuth)) => {
                    outcome.failed += 1;
                    self.context.console.warn(request_error::describe(&error, ACTION, &path));
                    continue;
                }
                Err(error) => return Err(error).explain("read", &path),
            };
            let Ok(steps @ 1..) = u32::try_from(counter - current) else { continue };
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

/// Returns the number at the end of a name or a path, if a sequence counter can have given it out.
pub(crate) fn number(name: &str) -> Option<i64> {
    let digits = name.len().checked_sub(10).and_then(|start| name.get(start..));
    let digits = digits.filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()));
    digits?.parse::<i32>().ok().map(i64::from)
}

/// Returns the number of children that were ever created. The `cversion` of a Stat also counts the
/// deletions, and wraps around.
pub(crate) fn next_number(stat: &Stat) -> i64 {
    i64::from(stat.cversion.wrapping_add(stat.num_children).cast_unsigned() / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequential_name_ends_with_ten_digits_that_fit_a_counter() {
        assert_eq!([number("item-0000000007"), number("0000000000")], [Some(7), Some(0)]);
        for name in ["2147483648", "1798362900123", "7", "+000000007", "é000000007"] {
            assert_eq!(number(name), None, "{name}");
        }
    }
}
