//! Decides how fast a snapshot is written.
//!
//! A sync of the log waits for what the disk has queued before it. While clients write, a snapshot
//! is therefore written in small steps, with pauses that leave the disk to the log.

use std::time::Duration;

use tree::MemoryPressure;

/// The size of a step at full speed.
const FULL_STEP_BYTES: usize = 1024 * 1024;

/// The size of a step while clients write. A disk that writes 125 MB/s takes 1 ms for it.
const PACED_STEP_BYTES: usize = 128 * 1024;

/// The shortest pause after such a step.
const PAUSE_MIN: Duration = Duration::from_millis(2);

/// The pauses also take this many times as long as the steps, so a slow disk gets longer ones.
const PAUSE_FACTOR: u32 = 3;

/// Only a step with a sync shows the disk's speed, so its pause is spread over this many steps.
const SPREAD_STEPS: u32 = 32;

/// The time without a write after which the log counts as idle.
const IDLE_TIME: Duration = Duration::from_secs(1);

/// A snapshot is written at least this many times as fast as the log. It then ends long before the
/// next one is due, and the log cannot fill the volume meanwhile.
const LEAD_FACTOR_MIN: u64 = 8;

/// The progress of one snapshot, and of the log beside it.
#[derive(Debug, Default)]
pub(super) struct SnapshotPace {
    snapshot_bytes: u64,
    log_bytes: u64,
    /// The time for which the log still counts as in use.
    until_idle: Duration,
    /// The pauses that earlier steps still call for.
    owed: Duration,
}

impl SnapshotPace {
    /// Returns the pause before the next step, and the size of that step. The previous step `took`
    /// this long, and the log has grown by `log_bytes` since the snapshot began.
    pub(super) fn next(
        &mut self,
        took: Duration,
        log_bytes: u64,
        pressure: MemoryPressure,
    ) -> (Duration, usize) {
        if std::mem::replace(&mut self.log_bytes, log_bytes) < log_bytes {
            self.until_idle = IDLE_TIME;
        }
        self.owed = self.owed - self.owed / SPREAD_STEPS + took * PAUSE_FACTOR;
        let (pause, bytes) = if pressure != MemoryPressure::Low || self.until_idle.is_zero() {
            (Duration::ZERO, FULL_STEP_BYTES)
        } else if self.snapshot_bytes < LEAD_FACTOR_MIN * log_bytes {
            (Duration::ZERO, PACED_STEP_BYTES)
        } else {
            (PAUSE_MIN + self.owed / SPREAD_STEPS, PACED_STEP_BYTES)
        };
        self.snapshot_bytes += bytes as u64;
        self.until_idle = self.until_idle.saturating_sub(took + pause);
        (pause, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_pauses_only_while_clients_write_and_nothing_needs_it_sooner() {
        let (took, mut pace) = (Duration::from_millis(2), SnapshotPace::default());
        let (full, low) = ((Duration::ZERO, FULL_STEP_BYTES), MemoryPressure::Low);
        assert_eq!(pace.next(took, 0, low), full);
        let (pause, bytes) = pace.next(took, 100, low);
        assert!(pause >= PAUSE_MIN && bytes == PACED_STEP_BYTES);
        assert!(pace.next(100 * took, 101, low).0 > 5 * pause, "a slow disk gets longer pauses");
        assert_eq!(pace.next(took, 200, MemoryPressure::High), full);
        assert_eq!(pace.next(took, 400_000, low), (Duration::ZERO, PACED_STEP_BYTES));
        let mut idle = SnapshotPace::default();
        assert!((0..300).map(|_| idle.next(took, 100, low)).last().is_some_and(|it| it == full));
    }
}
