//! The adaptive timeout after which a server suspects its leader, and the timer that measures it.
//!
//! Silence is counted in heartbeat intervals in which this server ran, and not by the clock. A
//! pause of this server therefore counts as one interval, however long it lasts.

use crate::config::Config;
use crate::zxid::Millis;

/// The number of heartbeats within the configured timeout. A failure is noticed up to one interval
/// after the timeout.
const HEARTBEATS_PER_TIMEOUT: u64 = 5;

/// The timeout is this multiple of the longest recent delay.
const DELAY_FACTOR: u64 = 2;

/// A delay counts for one to two periods of this length. That spans the quiet moments of an
/// overloaded machine.
const PERIOD_MS: u64 = 30_000;

/// The failure timeout: twice the longest recent delay, within the configured bounds.
#[derive(Clone, Debug, Hash)]
pub(crate) struct FailureTimeout {
    /// The configured timeout, or 0 if heartbeats are turned off.
    floor_ms: u64,
    /// `syncLimit`, after which the link is closed anyway.
    ceiling_ms: u64,
    /// When the current period of [`PERIOD_MS`] started.
    period_start: Millis,
    /// The longest delay in the current period.
    longest_ms: u64,
    /// The longest delay in the previous period.
    longest_before_ms: u64,
}

impl FailureTimeout {
    pub(crate) fn new(config: &Config) -> Self {
        let ceiling_ms = config.sync_limit_ms();
        Self {
            floor_ms: config.failure_timeout_ms.min(ceiling_ms),
            ceiling_ms,
            period_start: Millis(0),
            longest_ms: 0,
            longest_before_ms: 0,
        }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.floor_ms > 0
    }

    /// Returns the current timeout. It is `syncLimit` if heartbeats are turned off.
    pub(crate) fn current_ms(&self) -> u64 {
        if !self.is_enabled() {
            return self.ceiling_ms;
        }
        let delay_ms = self.longest_ms.max(self.longest_before_ms);
        delay_ms.saturating_mul(DELAY_FACTOR).clamp(self.floor_ms, self.ceiling_ms)
    }

    /// Returns the duration of `intervals` heartbeat intervals.
    pub(crate) fn intervals_ms(&self, intervals: u64) -> u64 {
        intervals.saturating_mul(self.floor_ms.div_ceil(HEARTBEATS_PER_TIMEOUT))
    }

    /// Whether a peer has timed out if the timer has fired `intervals` times since its last packet.
    /// The first of these intervals was only partly silent.
    pub(crate) fn is_exceeded_by(&self, intervals: u64) -> bool {
        self.intervals_ms(intervals) > self.current_ms()
    }

    /// Records a delay after which a server turned out to be alive.
    ///
    /// A delay of more than twice the timeout is an outage and is ignored. Replacing a leader is
    /// faster than waiting that long, and one outage must not slow down the next failover.
    pub(crate) fn observe(&mut self, now: Millis, delay_ms: u64) {
        let elapsed_ms = now.since(self.period_start);
        if elapsed_ms >= PERIOD_MS {
            self.longest_before_ms = if elapsed_ms < 2 * PERIOD_MS { self.longest_ms } else { 0 };
            self.period_start = now;
            self.longest_ms = 0;
        }
        if delay_ms <= self.current_ms().saturating_mul(DELAY_FACTOR) {
            self.longest_ms = self.longest_ms.max(delay_ms);
        }
    }

    /// Records the silence of a leader that was replaced and then turned out to be alive. The
    /// timeout grows so that the same pause replaces no leader again, up to half of `syncLimit`.
    ///
    /// A silence beyond `syncLimit` is ignored, because no timeout would have outlasted it.
    pub(crate) fn observe_replaced_leader(&mut self, now: Millis, silent_ms: u64) {
        self.observe(now, silent_ms);
        if silent_ms < self.ceiling_ms {
            let counted_ms = silent_ms.min(self.ceiling_ms / 2 / DELAY_FACTOR);
            self.longest_ms = self.longest_ms.max(counted_ms);
        }
    }

    /// Doubles the timeout, as a delay of its whole length would.
    pub(crate) fn double(&mut self, now: Millis) {
        self.observe(now, self.current_ms());
    }
}

/// Fires once per heartbeat interval, or never if heartbeats are turned off.
#[derive(Clone, Debug, Hash)]
pub(crate) struct HeartbeatTimer {
    due: Option<Millis>,
}

impl HeartbeatTimer {
    pub(crate) fn start(timeout: &FailureTimeout, now: Millis) -> Self {
        Self { due: timeout.is_enabled().then(|| now.plus(timeout.intervals_ms(1))) }
    }

    /// Returns the earlier of `deadline` and the time at which this timer fires.
    pub(crate) fn or_earlier(&self, deadline: Millis) -> Millis {
        self.due.map_or(deadline, |due| due.min(deadline))
    }

    /// Returns whether an interval has ended, and starts the next one. A late call shows that this
    /// server is short of CPU. Its peers probably are too, so the delay raises `timeout`.
    pub(crate) fn fire(&mut self, timeout: &mut FailureTimeout, now: Millis) -> bool {
        let Some(due) = self.due.filter(|due| now >= *due) else { return false };
        timeout.observe(now, now.since(due));
        *self = Self::start(timeout, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::{Ensemble, Membership, ServerId};

    fn timeout(failure_timeout_ms: u64) -> FailureTimeout {
        let config = Config::for_test(Ensemble::new([(ServerId(1), Membership::Voter)]));
        FailureTimeout::new(&Config { failure_timeout_ms, ..config })
    }

    #[test]
    fn timeout_is_twice_the_longest_delay_but_ignores_outages() {
        let mut timeout = timeout(500);
        for (delay_ms, expected_ms) in [(1, 500), (1001, 500), (300, 600), (10, 600), (1200, 2400)]
        {
            timeout.observe(Millis(0), delay_ms);
            assert_eq!(timeout.current_ms(), expected_ms, "after a delay of {delay_ms} ms");
        }
    }

    #[test]
    fn timeout_outlasts_the_silence_of_a_replaced_leader_up_to_half_of_the_sync_limit() {
        for (silent_ms, expected_ms) in [(1100, 2200), (4000, 2500), (5000, 500)] {
            let mut timeout = timeout(500);
            timeout.observe_replaced_leader(Millis(0), silent_ms);
            assert_eq!(timeout.current_ms(), expected_ms, "after a silence of {silent_ms} ms");
        }
    }

    #[test]
    fn timeout_never_exceeds_the_sync_limit() {
        assert_eq!(timeout(9000).current_ms(), 5000);
        let mut timeout = timeout(500);
        let doubled = [(); 5].map(|()| {
            timeout.double(Millis(0));
            timeout.current_ms()
        });
        assert_eq!(doubled, [1000, 2000, 4000, 5000, 5000]);
    }

    #[test]
    fn delay_is_forgotten_after_two_periods() {
        let mut timeout = timeout(500);
        timeout.observe(Millis(0), 400);
        timeout.observe(Millis(PERIOD_MS), 0);
        assert_eq!(timeout.current_ms(), 800);
        timeout.observe(Millis(2 * PERIOD_MS), 0);
        assert_eq!(timeout.current_ms(), 500);
    }

    #[test]
    fn late_timer_fires_once_and_raises_the_timeout() {
        let mut timeout = timeout(500);
        let mut timer = HeartbeatTimer::start(&timeout, Millis(0));
        let fired = [99, 500, 599].map(|now| timer.fire(&mut timeout, Millis(now)));
        assert_eq!(fired, [false, true, false]);
        assert_eq!(timeout.current_ms(), 800);
    }
}
