//! Keeps serving while the local disk stalls, and sends the clients away if the stall lasts.
//!
//! A committed transaction is on the disks of a quorum, so the server applies it without waiting
//! for its own. It keeps the unsynced transactions in memory, up to `unsynced_bytes_max`.
//!
//! Before that bound or its time limit is reached, the server closes its connections a few at a
//! time, each after its last response. A leader transfers leadership only afterwards, because it
//! cannot follow the next leader without saving that leader's epoch.

use zab::{Membership, Millis};

use super::{Replica, Role};
use crate::applying::disk_wait::Drain;
use crate::io::{DRAIN_STEPS, HoldFailure, Now, Output, Report, ShardOutput};

/// Closing the connections takes `syncLimit` divided by this, which is a second by default.
const DRAIN_DIVISOR: u64 = 10;

/// The time limit of a leader or an observer, as a multiple of `syncLimit`. No other server waits
/// for their disks, and a reconnect costs their clients more than the stall does.
const LIMIT_SYNC_LIMITS: u64 = 2;

impl Replica {
    /// Whether a committed transaction has waited for the local disk for `syncLimit`.
    #[must_use]
    pub fn is_disk_behind(&self, now: Millis) -> bool {
        self.disk_wait_ms(now) >= self.config.zab.sync_limit_ms()
    }

    fn disk_wait_ms(&self, now: Millis) -> u64 {
        self.disk_wait.since().map_or(0, |since| now.since(since))
    }

    /// Whether the server has given up its clients until its disk responds again.
    #[must_use]
    pub fn is_disk_stalled(&self) -> bool {
        self.disk_wait.drain.is_some()
    }

    /// Returns the last transaction that a backup may read from the log files. The tree may be
    /// ahead of it.
    #[must_use]
    pub fn last_stored(&self) -> zab::Zxid {
        self.applied().min(self.zab.durable())
    }

    /// Lets Zab deliver ahead of the disk, unless the server is behind with applying.
    #[inline]
    pub(super) fn limit_delivery(&mut self, now: Now, outputs: &mut Vec<Output>) {
        let is_behind = self.backlog.is_behind(&self.config) || self.backlog.is_withholding();
        let features = &self.config.features;
        let bytes =
            if is_behind || features.standby { 0 } else { features.unsynced_bytes_max as u64 };
        if std::mem::replace(&mut self.delivery_limit_bytes, bytes) != bytes {
            self.zab.set_unsynced_bytes_max(now.monotonic, bytes, &mut self.from_zab);
            self.process_zab_outputs(now, outputs);
        }
    }

    /// Returns when [`Self::check_disk`] has to run even without an input.
    pub(super) fn disk_deadline(&self) -> Option<Millis> {
        match self.disk_wait.drain {
            Some(Drain::Running { next_at, .. }) => Some(next_at),
            Some(Drain::Done) => None,
            None if matches!(self.role, Role::Looking) => None,
            None => Some(self.disk_wait.since()?.plus(self.stall_limit_ms())),
        }
    }

    fn drain_ms(&self) -> u64 {
        self.config.zab.sync_limit_ms() / DRAIN_DIVISOR
    }

    /// A follower must be done before its leader disconnects it. So must a standby, whose clients
    /// already wait.
    fn stall_limit_ms(&self) -> u64 {
        let sync_limit_ms = self.config.zab.sync_limit_ms();
        let is_follower = matches!(self.role, Role::Learner(_))
            && self.zab.configurations().membership(self.config.zab.id) == Membership::Voter;
        match is_follower || self.config.features.standby {
            true => sync_limit_ms - self.drain_ms(),
            false => LIMIT_SYNC_LIMITS * sync_limit_ms,
        }
    }

    /// Starts, continues or ends the reaction to a stall. Call it after each input.
    #[inline]
    pub(super) fn check_disk(&mut self, now: Now, outputs: &mut Vec<Output>) {
        let (committed, durable) = (self.zab.committed(), self.zab.durable());
        // An acknowledgement that the apply backlog withholds is no fault of the disk.
        let awaited = (committed > durable && !self.backlog.is_withholding()).then_some(committed);
        if self.disk_wait.update(now.monotonic, durable, awaited)
            && self.disk_wait.drain.take().is_some()
        {
            outputs.push(Output::Shard(ShardOutput::DrainEnded));
            outputs.push(Output::Report(Report::DiskRecovered));
        }
        let waited_ms = self.disk_wait_ms(now.monotonic);
        if waited_ms > 0 && waited_ms >= self.drain_ms() {
            self.react_to_stall(now, waited_ms, outputs);
        }
    }

    fn react_to_stall(&mut self, now: Now, for_ms: u64, outputs: &mut Vec<Output>) {
        // The other half of the bound lets the clients get their last responses.
        let bytes_max = self.config.features.unsynced_bytes_max as u64;
        let is_filling = bytes_max > 0
            && self.zab.unwritten_bytes() > bytes_max / 2
            && self.disk_wait.is_unusual(for_ms);
        if self.disk_wait.drain.is_none()
            && !matches!(self.role, Role::Looking)
            && (is_filling || for_ms >= self.stall_limit_ms())
        {
            let (steps_left, next_at) = (DRAIN_STEPS, now.monotonic);
            self.disk_wait.drain = Some(Drain::Running { steps_left, next_at });
            outputs.push(Output::Report(Report::DiskStalled { for_ms }));
        }
        match self.disk_wait.drain {
            None => return,
            Some(Drain::Running { steps_left, next_at }) if now.monotonic >= next_at => {
                self.drain_step(now, steps_left, outputs);
            }
            Some(_) => {}
        }
        // At the bound, the writes of all servers wait for a leader's disk.
        if matches!(self.disk_wait.drain, Some(Drain::Done)) || self.zab.is_delivery_blocked() {
            self.zab.transfer_for_stalled_disk(now.monotonic, for_ms, &mut self.from_zab);
            self.process_zab_outputs(now, outputs);
        }
    }

    /// Closes the next connections. The last step closes those that still wait for a response.
    fn drain_step(&mut self, now: Now, steps_left: usize, outputs: &mut Vec<Output>) {
        if let Some(steps_left) = steps_left.checked_sub(1) {
            let next_at = now.monotonic.plus(self.drain_ms().div_ceil(DRAIN_STEPS as u64).max(1));
            self.disk_wait.drain = Some(Drain::Running { steps_left, next_at });
            outputs.push(Output::Shard(ShardOutput::Draining));
        } else {
            self.disk_wait.drain = Some(Drain::Done);
            self.abandon_hold(HoldFailure::DiskStalled, outputs);
            outputs.push(Output::Shard(ShardOutput::CutOff));
        }
    }
}
