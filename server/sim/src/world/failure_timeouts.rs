//! Draws `zab.failureTimeoutMs`. A server with 0 behaves like an earlier release.

use testkit::Random;

use super::World;
use crate::coverage::RunProperty;

/// The timeouts of random runs, in milliseconds. They are near the simulated delays, so that
/// healthy leaders are suspected too. Shorter ones would spend a run's time on heartbeats.
const TIMEOUTS_MS: [u64; 4] = [0, 150, 300, 500];

impl World {
    /// Gives all servers one timeout, and decides whether some of them start with another.
    pub(super) fn draw_failure_timeouts(&mut self, random: &mut Random) {
        let timeout_ms = random.pick(&TIMEOUTS_MS);
        for host in &mut self.hosts {
            host.config.zab.failure_timeout_ms = timeout_ms;
        }
        self.mixes_failure_timeouts = random.one_in(4);
        self.trace.line(self.now, || format!("the failure timeout is {timeout_ms} ms"));
    }

    /// Sometimes gives a starting server another timeout and fewer capabilities, in a mixed run.
    pub(super) fn vary_failure_timeout(&mut self, config: &mut zab::Config) {
        if !self.mixes_failure_timeouts || self.random.one_in(2) {
            return;
        }
        let (id, timeout_ms) = (config.id, self.random.pick(&TIMEOUTS_MS));
        self.trace.line(self.now, || format!("s{id} has a failure timeout of {timeout_ms} ms"));
        if (timeout_ms == 0) != (config.failure_timeout_ms == 0) {
            self.check.coverage.on_run(RunProperty::MixedFailover);
        }
        config.failure_timeout_ms = timeout_ms;
        let mut kept = zab::Capabilities::LEASES.union(zab::Capabilities::LEASE_UPDATES);
        // WrongServerServes expects a verdict, which needs servers that take part.
        if self.wrong_trees.host.is_some() {
            kept = kept.union(zab::Capabilities::DIGESTS);
        }
        config.capabilities = config.capabilities.intersection(kept);
    }
}
