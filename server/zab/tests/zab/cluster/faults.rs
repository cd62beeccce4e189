//! Network faults and pauses.

use zab::ServerId;

use super::{Cluster, End, Event, Packet, pair};

impl Cluster {
    /// Partitions two servers. No messages arrive, and neither server is notified.
    pub(crate) fn cut(&mut self, a: ServerId, b: ServerId) {
        self.cuts.insert(pair(a, b));
        self.notifications.remove(&(a, b));
        self.notifications.remove(&(b, a));
    }

    pub(crate) fn is_cut(&self, a: ServerId, b: ServerId) -> bool {
        self.cuts.contains(&pair(a, b))
    }

    /// Delays the packets from `from` to `to`, but not those in the other direction.
    pub(crate) fn cut_one_way(&mut self, from: ServerId, to: ServerId) {
        self.one_way_cuts.insert((from, to));
    }

    pub(super) fn is_delayed(&self, from: ServerId, to: ServerId) -> bool {
        self.is_cut(from, to) || self.one_way_cuts.contains(&(from, to))
    }

    pub(super) fn waits_for_paused_server(&self, event: Event) -> bool {
        let id = match event {
            Event::Notification(_, id) | Event::Disk(id) => id,
            Event::Packet((id, _)) | Event::Flushed((id, _)) => id,
            Event::Dial(position) => self.dials[position].0.0,
        };
        self.servers.get(&id).is_some_and(|server| server.paused)
    }

    pub(crate) fn heal(&mut self) {
        self.one_way_cuts.clear();
        self.cuts.clear();
    }

    /// Resets all connections between two servers. Both servers are notified.
    pub(crate) fn reset(&mut self, a: ServerId, b: ServerId) {
        let ends: Vec<End> = self
            .far_ends
            .iter()
            .filter(|(end, far)| pair(end.0, far.0) == pair(a, b))
            .map(|(end, _)| *end)
            .collect();
        for end in ends {
            self.far_ends.remove(&end);
            let queue = self.packets.entry(end).or_default();
            queue.clear();
            queue.push_back(Packet::Down);
        }
    }
}
