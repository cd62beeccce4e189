//! Paces the leader's search for empty containers and expired TTL znodes.
//!
//! A pass visits all containers and TTL znodes in path order. It runs in steps, so that a large
//! tree does not stall the core and deletions are spread over time.

use std::sync::Arc;

use tree::DataTree;
use zab::Millis;

use crate::config::ReaperConfig;

/// The number of znodes that one step visits. This takes about 0.1 ms.
const VISITS_PER_STEP: usize = 256;

/// The position and the schedule of the search.
#[derive(Debug)]
pub(crate) struct Reaper {
    check_interval_ms: u64,
    deletions_per_minute_max: u64,
    /// The start of the current pass, or of the next one if none is running.
    pass_start: Millis,
    next_step: Millis,
    /// The last path that the current pass visited.
    visited: Option<Arc<str>>,
}

impl Reaper {
    /// Schedules the first pass one interval after `now`.
    pub(crate) fn new(config: ReaperConfig, now: Millis) -> Self {
        let check_interval_ms = config.check_interval_ms.max(1);
        let pass_start = now.plus(check_interval_ms);
        Self {
            check_interval_ms,
            deletions_per_minute_max: config.deletions_per_minute_max.max(1),
            pass_start,
            next_step: pass_start,
            visited: None,
        }
    }

    /// Returns the time of the next step.
    pub(crate) fn wake_at(&self) -> Millis {
        self.next_step
    }

    /// Runs one step if it is due. Returns the paths to delete.
    pub(crate) fn step(
        &mut self,
        now: Millis,
        tree: &DataTree,
        is_reapable: impl Fn(&str) -> bool,
    ) -> Vec<Arc<str>> {
        let mut found = Vec::new();
        if now < self.next_step {
            return found;
        }
        // Steps are at least 1 ms apart, so a higher rate needs several deletions in one step.
        let found_max = self.deletions_per_minute_max / MINUTE_MS;
        let visited = self.visited.take();
        for (index, path) in tree.reaper_candidates(visited.as_deref()).enumerate() {
            if is_reapable(path) {
                found.push(path.clone());
            }
            if found.len() as u64 >= found_max.max(1) || index + 1 == VISITS_PER_STEP {
                self.visited = Some(path.clone());
                break;
            }
        }
        let pause_ms = found.len() as u64 * MINUTE_MS / self.deletions_per_minute_max;
        self.next_step = now.plus(pause_ms.max(1));
        if self.visited.is_none() {
            self.pass_start = self.pass_start.plus(self.check_interval_ms).max(self.next_step);
            self.next_step = self.pass_start;
        }
        found
    }

    /// Delays a step that is due, because earlier deletions are still queued.
    pub(crate) fn postpone(&mut self, now: Millis) {
        self.next_step = self.next_step.max(now.plus(1));
    }
}

const MINUTE_MS: u64 = 60_000;
