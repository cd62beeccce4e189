//! Raises the sequence counters and the data versions of imported and restored znodes.
//!
//! A recreated znode counts from zero again, but applications use both numbers as ids and as
//! epochs. zab-server raises them in one request. Any other server gets a create and a delete for
//! each step of a counter, and its versions start again.

use anyhow::Result;
use client::{Error, ErrorCode, permission};
use tree::{RAISING_CHILD, raised_counter_max};

use super::context::Context;
use super::import_survey::{LowVersion, Raise, Reason, Survey};
use super::path;
use super::walk::join_batch;
use crate::console::Progress;
use crate::exit::Code;
use crate::request_error::{self, Explain};

const RAISE_COUNTER: &str = "raise the sequence counter of";
const RAISE_VERSION: &str = "raise the dataVersion of";

/// The size of one request with steps, far below the default `jute.maxbuffer`.
const REQUEST_BYTES: usize = 128 * 1024;
/// The size of a create and a delete in a multi, without the parent's path.
const STEP_BYTES: usize = 128;

/// The numbers of sequence counters that were raised, and that stay too low.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) raised: u64,
    failed: u64,
}

impl Outcome {
    /// Fails if a counter stays too low. The warnings have named the paths.
    pub(crate) fn check(self) -> Result<()> {
        if self.failed == 0 {
            return Ok(());
        }
        Err(Code::Incomplete.error(format!(
            "cannot {RAISE_COUNTER} {}. New sequential children there can repeat old numbers",
            path::znodes(self.failed)
        )))
    }
}

/// The data version for a znode that this command creates.
#[derive(Debug)]
pub(super) struct NewVersion {
    pub(super) path: String,
    pub(super) data: Option<Vec<u8>>,
    pub(super) version: i32,
}

pub(super) struct Counters<'a> {
    context: Context<'a>,
    survey: Survey,
    /// Whether the ensemble has the request that raises both numbers.
    pub(super) has_request: bool,
    /// The value of `--max-sequence-steps`.
    steps_max: u32,
    /// The steps of all counters with [`Reason::Deletes`], which share one limit.
    shared_steps: u64,
    shared_steps_left: u32,
    outcome: Outcome,
}

impl<'a> Counters<'a> {
    pub(super) async fn new(context: Context<'a>, survey: Survey, steps_max: u32) -> Result<Self> {
        // Apache ZooKeeper logs a warning for the question, so it is asked only if it matters.
        let has_work =
            !survey.raises.is_empty() || survey.new_versions > 0 || !survey.low_versions.is_empty();
        let has_request = has_work
            && context.session.can_raise().await.explain("read", "the server's features")?;
        let shared = survey.raises.values().filter(|raise| raise.reason == Reason::Deletes);
        let shared_steps = shared.map(|raise| u64::from(raise.steps)).sum();
        if !has_request && shared_steps > 0 {
            context.console.note(format_args!(
                "The ensemble cannot set a sequence counter. The counters of the znodes without \
                 sequential children need {shared_steps} creates and deletes."
            ));
        }
        Ok(Self {
            context,
            survey,
            has_request,
            steps_max,
            shared_steps,
            shared_steps_left: steps_max,
            outcome: Outcome::default(),
        })
    }

    /// Returns the permissions that raising the counter of `path` needs on it.
    pub(super) fn permissions(&self, path: &str) -> i32 {
        if !self.survey.raises.contains_key(path) {
            0
        } else if self.has_request {
            permission::ADMIN
        } else {
            permission::CREATE | permission::DELETE
        }
    }

    /// Raises the versions of znodes that were just created. Existing znodes keep theirs, because
    /// applications cache them.
    pub(super) async fn raise_versions(&self, znodes: Vec<NewVersion>) -> Result<()> {
        let Context { session, console, .. } = self.context;
        let start =
            |it: &NewVersion| session.raise_version(&it.path, it.data.as_deref(), it.version);
        for (znode, answer) in znodes.iter().zip(join_batch(znodes.iter().map(start)).await) {
            match answer {
                Ok(_) | Err(Error::Zookeeper(ErrorCode::NoNode)) => {}
                Err(error @ Error::Zookeeper(_)) => {
                    console.warn(request_error::describe(&error, RAISE_VERSION, &znode.path));
                }
                Err(error) => return Err(error).explain(RAISE_VERSION, &znode.path),
            }
        }
        Ok(())
    }

    /// Raises the counters of those `paths` that need it. Their children must exist.
    pub(super) async fn raise(&mut self, paths: impl Iterator<Item = &str>) -> Result<()> {
        let mut started = Vec::new();
        for path in paths {
            let Some(raise) = self.survey.raises.remove(path) else { continue };
            if let Some(problem) = self.refusal(path, raise) {
                self.fail(raise, &problem);
                continue;
            }
            let start = || self.context.session.raise_counter(path, raise.counter);
            started.push((path, raise, self.has_request.then(start)));
        }
        for (path, raise, answer) in started {
            let mut result = Err(Error::Zookeeper(ErrorCode::Unimplemented));
            if let Some(answer) = answer {
                result = answer.await.map(drop);
            }
            // The steps need no ADMIN permission.
            if let Err(Error::Zookeeper(ErrorCode::Unimplemented | ErrorCode::NoAuth)) = result {
                if let Some(problem) = self.spend_steps(path, raise) {
                    self.fail(raise, &problem);
                    continue;
                }
                result = self.take_steps(path, raise.steps).await;
            }
            match result {
                Ok(()) => self.outcome.raised += 1,
                // Another client or the server has deleted it, so it has no counter.
                Err(Error::Zookeeper(ErrorCode::NoNode)) => {}
                Err(error @ Error::Zookeeper(_)) => {
                    self.fail(raise, &request_error::describe(&error, RAISE_COUNTER, path));
                }
                Err(error) => return Err(error).explain(RAISE_COUNTER, path),
            }
        }
        Ok(())
    }

    /// Counts and warns as [`Self::raise`] would, for a dry run.
    pub(super) fn rehearse(&mut self) {
        for (path, raise) in std::mem::take(&mut self.survey.raises) {
            let mut problem = self.refusal(&path, raise);
            if problem.is_none() && !self.has_request {
                problem = self.spend_steps(&path, raise);
            }
            match problem {
                Some(problem) => self.fail(raise, &problem),
                None => self.outcome.raised += 1,
            }
        }
    }

    /// Warns about the versions that stay too low.
    pub(super) fn finish(self) -> Outcome {
        let console = self.context.console;
        let lost = self.survey.new_versions + self.survey.low_versions.len() as u64;
        if self.has_request {
            for LowVersion { path, version, wanted } in &self.survey.low_versions {
                console.warn(format_args!(
                    "{path} existed already, so its dataVersion is {version} instead of {wanted}"
                ));
            }
        } else if lost > 0 {
            console.warn(format_args!(
                "the dataVersion of {} is lower than it was, because the ensemble cannot set it",
                path::znodes(lost)
            ));
        }
        self.outcome
    }

    /// Returns why a counter is not raised in any way.
    fn refusal(&self, path: &str, raise: Raise) -> Option<String> {
        let reason = if raise.is_hidden {
            "the ACL does not allow reading it".to_owned()
        } else if raise.counter > raised_counter_max(path) {
            "it is too near its end".to_owned()
        } else if raise.reason == Reason::Guess && raise.steps > self.steps_max {
            format!("it needs --max-sequence-steps {}", raise.steps)
        } else {
            return None;
        };
        Some(format!("cannot {RAISE_COUNTER} {path}: {reason}"))
    }

    /// Counts the steps of a counter against their limit. Returns the problem if they exceed it.
    fn spend_steps(&mut self, path: &str, raise: Raise) -> Option<String> {
        let needed = match raise.reason {
            Reason::Queue | Reason::Guess if raise.steps <= self.steps_max => return None,
            Reason::Queue | Reason::Guess => raise.steps.into(),
            Reason::Deletes if raise.steps <= self.shared_steps_left => {
                self.shared_steps_left -= raise.steps;
                return None;
            }
            Reason::Deletes => self.shared_steps,
        };
        Some(format!("cannot {RAISE_COUNTER} {path}: it needs --max-sequence-steps {needed}"))
    }

    async fn take_steps(&self, path: &str, steps: u32) -> client::Result<()> {
        let Context { session, console, .. } = self.context;
        let bar = console.progress(path, Progress::Items(steps.into()));
        let per_request = (REQUEST_BYTES / (STEP_BYTES + 2 * session.absolute(path).len())).max(1);
        let mut left = steps as usize;
        while let count @ 1.. = left.min(per_request) {
            session.advance_sequence(path, RAISING_CHILD, count).await?;
            left -= count;
            bar.inc(count as u64);
        }
        Ok(())
    }

    fn fail(&mut self, raise: Raise, problem: &str) {
        // A guess gets only the warning, because it may be no counter at all.
        self.outcome.failed += u64::from(raise.reason != Reason::Guess);
        let counter = raise.counter;
        self.context
            .console
            .warn(format_args!("{problem}. New sequential children may start below {counter}"));
    }
}
