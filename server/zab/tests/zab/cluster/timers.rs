//! The virtual clock, and the ticks that it causes.

use zab::{Input, Millis, QuorumPeer, ServerId};

use super::Cluster;

impl Cluster {
    /// Advances time by `duration_ms` and fires all events on the way.
    pub(crate) fn run(&mut self, duration_ms: u64) {
        let end = self.now.plus(duration_ms);
        self.stabilize();
        while let Some(next) = self.next_wake().filter(|at| *at <= end) {
            self.now = self.now.max(next);
            self.tick();
            self.stabilize();
        }
        self.now = end;
    }

    /// Returns the earliest timer deadline of any server.
    pub(crate) fn next_wake(&self) -> Option<Millis> {
        let running = self.servers.values().filter(|server| !server.paused);
        running.filter_map(|server| server.peer.as_ref()?.wake_at()).min()
    }

    /// Sends a tick to each server whose deadline has passed.
    pub(crate) fn tick(&mut self) {
        let ids: Vec<ServerId> = self.servers.keys().copied().collect();
        for id in ids {
            let now = self.now;
            let due = |member: &Option<QuorumPeer>| {
                member.as_ref().and_then(QuorumPeer::wake_at).is_some_and(|at| at <= now)
            };
            if !self.server(id).paused && due(&self.server(id).peer) {
                self.handle(id, Input::Tick);
                assert!(
                    !due(&self.server(id).peer),
                    "s{id} still has an expired deadline after a tick"
                );
            }
        }
    }
}
