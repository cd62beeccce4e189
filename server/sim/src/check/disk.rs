//! Tracks what is durable on each disk, and checks that committed transactions cannot be lost.

use bytes::Bytes;
use zab::{Epoch, Epochs, Zxid};

use super::ghosts::{Check, DiskGhost, name};
use crate::history::{EMPTY, NodeId};

impl Check {
    /// Records that the core requested a save of `epochs`. The new current epoch requires the log
    /// as it is now to be durable.
    pub(crate) fn on_save_epochs(&mut self, host: usize, epochs: Epochs) {
        let server = &mut self.servers[host];
        let tip = server.tip();
        // Keep the highest epochs. A server that has forgotten its saved epochs must be caught by
        // the protocol checks.
        let before = server.disk.pending_epochs.back().map_or(server.disk.epochs, |(it, _)| *it);
        let epochs = Epochs {
            accepted: epochs.accepted.max(before.accepted),
            current: epochs.current.max(before.current),
        };
        server.disk.pending_epochs.push_back((epochs, tip));
    }

    /// Records that the store accepted a transaction.
    pub(crate) fn on_written(&mut self, host: usize, zxid: Zxid, payload: &Bytes) {
        let before = self.servers[host].disk.written;
        if !zxid.follows(self.histories.zxid(before)) {
            let message =
                format!("{} logs {zxid} after {}", name(host), self.histories.zxid(before));
            self.fail("LogWithoutGaps", message);
        }
        let node = self.histories.append(before, zxid, payload);
        self.servers[host].disk.written = node;
    }

    /// Records that the store reported all accepted transactions as durable.
    pub(crate) fn on_synced(&mut self, host: usize) {
        let disk = &mut self.servers[host].disk;
        if disk.floor != disk.written {
            (disk.watermarked, disk.floor) = (disk.floor, disk.written);
        }
    }

    /// Whether a damaged disk that recovered to `last` lost durable data that the store cannot
    /// detect. That is its newest write, or everything since a misdirected write: nothing on the
    /// disk records that those were durable.
    pub(crate) fn is_undetectable_loss(
        &self,
        host: usize,
        last: Zxid,
        wrote_elsewhere: bool,
    ) -> bool {
        let disk = &self.servers[host].disk;
        let found = self.histories.up_to(disk.written, last);
        self.histories.zxid(found) == last
            && !self.histories.contains(found, disk.floor)
            && (wrote_elsewhere || self.histories.contains(found, disk.watermarked))
    }

    /// Checks the epochs that the store reported as durable.
    pub(crate) fn on_epochs_saved(&mut self, host: usize, epochs: Epochs) {
        let disk = &mut self.servers[host].disk;
        let (_, covered) = disk.pending_epochs.pop_front().unwrap_or((epochs, EMPTY));
        let (floor, before) = (disk.floor, disk.epochs);
        disk.epochs = epochs;
        if epochs.accepted < epochs.current || epochs.accepted < before.accepted {
            let message = format!("{} saved {epochs:?} after {before:?}", name(host));
            self.fail("EpochsOnDisk", message);
        }
        if epochs.current > before.current && !self.histories.contains(floor, covered) {
            let (durable, needed) = (self.histories.zxid(floor), self.histories.zxid(covered));
            let message = format!(
                "{} saves current epoch {} while its log is durable to {durable}, not to {needed}",
                name(host),
                epochs.current
            );
            self.fail("HistoryBeforeEpoch", message);
        }
        let server = &mut self.servers[host];
        server.adopted = server.adopted.max(epochs.current);
        if epochs.current > Epoch(0) && (!server.is_copy || epochs.current == epochs.accepted) {
            server.is_untrusted = false;
            server.is_copy = false;
        }
    }

    /// SnapshotIsDurable: a snapshot starts only when the log is synced up to its zxid. Returns
    /// whether it is.
    pub(crate) fn on_snapshot(&mut self, host: usize, zxid: Zxid) -> bool {
        self.check_synced("SnapshotIsDurable", host, zxid)
    }

    /// BackupIsDurable: a serving server lets a backup read only what is synced.
    pub(crate) fn on_backup_end(&mut self, host: usize, zxid: Zxid) {
        if self.servers[host].is_serving() {
            self.check_synced("BackupIsDurable", host, zxid);
        }
    }

    fn check_synced(&mut self, check: &'static str, host: usize, zxid: Zxid) -> bool {
        let durable = self.histories.zxid(self.servers[host].disk.floor);
        if zxid > durable {
            let message =
                format!("{} needs {zxid}, but its log is durable to {durable}", name(host));
            self.fail(check, message);
        }
        zxid <= durable
    }

    /// Checks a truncation before the store performs it.
    pub(crate) fn on_truncating(&mut self, host: usize, after: Zxid) {
        let disk = &self.servers[host].disk;
        // The store syncs before it truncates, so the truncated log is the least that a crash can
        // leave.
        let floor = self.histories.up_to(disk.floor, after);
        self.servers[host].disk.floor = floor;
        self.check_quorum("CommittedLogDurability", || format!("{} truncates its log", name(host)));
    }

    /// Records that the store finished a truncation.
    pub(crate) fn on_truncated(&mut self, host: usize, after: Zxid) {
        let written = self.histories.up_to(self.servers[host].disk.written, after);
        let disk = &mut self.servers[host].disk;
        (disk.written, disk.floor, disk.watermarked) = (written, written, written);
    }

    /// Records that the store starts to install a snapshot. Returns the snapshot's history.
    pub(crate) fn on_installing(&mut self, host: usize, zxid: Zxid) -> NodeId {
        let floor = self.histories.up_to(self.servers[host].disk.floor, zxid);
        let server = &mut self.servers[host];
        let target = server.installing.pop_front().unwrap_or(EMPTY);
        server.disk.floor = floor;
        server.disk.alternative = Some(target);
        target
    }

    /// Records that the store finished installing a snapshot.
    pub(crate) fn on_installed(&mut self, host: usize, target: NodeId) {
        let disk = &mut self.servers[host].disk;
        (disk.written, disk.floor, disk.alternative) = (target, target, None);
        disk.watermarked = target;
        self.check_quorum("CommittedLogDurability", || {
            format!("{} installs a snapshot", name(host))
        });
    }

    /// Records that the disk was replaced with an empty one.
    pub(crate) fn on_wiped(&mut self, host: usize) {
        let server = &mut self.servers[host];
        server.is_untrusted = true;
        server.is_copy = false;
        server.disk = DiskGhost::default();
    }

    /// Records that the empty disk was filled from a snapshot.
    pub(crate) fn on_disk_restored(&mut self, host: usize, disk: DiskGhost) {
        // The copy has forgotten its epochs. One that never had a transaction may be used again.
        // Any other one is the current epoch of another voter, which wins the vote of all voters.
        let broadcast = &self.broadcast_epochs;
        self.leaders.retain(|epoch, leader| *leader != host || broadcast.contains(epoch));
        self.servers[host].is_copy = true;
        self.servers[host].disk = disk;
    }

    /// Checks the history and the epochs that a store recovered.
    pub(crate) fn on_recovered(
        &mut self,
        host: usize,
        last: Zxid,
        recent: &[(Zxid, Bytes)],
        epochs: Epochs,
    ) {
        let disk = &self.servers[host].disk;
        let (floor, written, alternative) = (disk.floor, disk.written, disk.alternative);
        let old = self.histories.up_to(written, last);
        let found = if self.histories.zxid(old) == last && self.histories.contains(old, floor) {
            Some(old)
        } else {
            // The only other valid outcome is the history of a snapshot that was being installed.
            alternative.filter(|node| self.histories.zxid(*node) == last)
        };
        let Some(node) = found else {
            let (low, high) = (self.histories.zxid(floor), self.histories.zxid(written));
            let message = format!(
                "{} recovered a log that ends at {last}, but {low} was durable and {high} was \
                 written",
                name(host)
            );
            return self.fail("RecoveredHistory", message);
        };
        if let Some(pair) = recent.windows(2).find(|pair| !pair[1].0.follows(pair[0].0)) {
            let message =
                format!("{} recovered {} directly after {}", name(host), pair[1].0, pair[0].0);
            return self.fail("LogWithoutGaps", message);
        }
        let mut entry = node;
        for (zxid, payload) in recent.iter().rev() {
            if self.histories.zxid(entry) != *zxid || self.histories.payload(entry) != payload {
                let known = self.histories.zxid(entry);
                let message = format!(
                    "{} recovered {zxid} in its log of {} transactions, expected {known}",
                    name(host),
                    recent.len()
                );
                return self.fail("RecoveredHistory", message);
            }
            entry = self.histories.parent(entry);
        }
        self.check_epochs_found(host, epochs);
        let disk = &mut self.servers[host].disk;
        (disk.written, disk.floor, disk.alternative) = (node, node, None);
        disk.watermarked = node;
        disk.epochs = epochs;
        disk.pending_epochs.clear();
        self.on_started(host, node);
        self.check_quorum("CommittedLogDurability", || format!("{} has recovered", name(host)));
    }

    /// RecoveredState: the tree that a process recovered from its snapshot and log matches the
    /// model.
    pub(crate) fn on_tree_found(&mut self, host: usize, tree: &tree::DataTree) {
        let found = self.servers[host].in_tree();
        if self.histories.contains(self.committed(), found)
            && let Some(message) = self.model.difference(tree)
        {
            self.fail("RecoveredState", format!("{} recovered {message}", name(host)));
        }
    }

    /// Checks the recovered epochs. They must be at least those reported as saved, and at most
    /// those requested.
    fn check_epochs_found(&mut self, host: usize, epochs: Epochs) {
        let disk = &self.servers[host].disk;
        let most = disk.pending_epochs.back().map_or(disk.epochs, |(epochs, _)| *epochs);
        let least = disk.epochs;
        let fits = |found, least, most| found >= least && found <= most;
        let fits = fits(epochs.accepted, least.accepted, most.accepted)
            && fits(epochs.current, least.current, most.current);
        // A server that never saved epochs derives them from its log.
        let fresh = least == Epochs::default() && disk.pending_epochs.is_empty();
        if !fresh && !fits {
            let message =
                format!("{} recovered {epochs:?}, expected {least:?} to {most:?}", name(host));
            self.fail("EpochsOnDisk", message);
        }
    }

    /// DurableImage: a copy of the disk's durable state, recovered to `last`, contains everything
    /// that was reported as durable.
    pub(crate) fn check_durable_image(&mut self, host: usize, last: Zxid) {
        let disk = &self.servers[host].disk;
        let (floor, alternative) = (disk.floor, disk.alternative);
        let found = self.histories.up_to(disk.written, last);
        let is_old = self.histories.zxid(found) == last && self.histories.contains(found, floor);
        let is_new = alternative.is_some_and(|node| self.histories.zxid(node) == last);
        if !is_old && !is_new {
            let floor = self.histories.zxid(floor);
            let message = format!(
                "{} reported {floor} as durable, but would recover {last} after a power loss",
                name(host)
            );
            self.fail("DurableImage", message);
        }
    }

    /// Checks that every committed transaction is on the disks of a majority. A server that lost
    /// its disk has no vote, so it is counted as a holder: every majority of the others still
    /// includes a real one.
    pub(crate) fn check_quorum(&mut self, check: &'static str, reason: impl FnOnce() -> String) {
        let is_durable = |len| self.members.is_majority(|host| self.committed_on(host) >= len);
        let durable = (0..=self.committed.len()).rfind(|len| is_durable(*len)).unwrap_or(0);
        if let Some(lost) = self.committed.get(durable) {
            let message = format!(
                "{} is committed but not on the disks of a majority when {}",
                self.histories.zxid(*lost),
                reason()
            );
            self.fail(check, message);
        }
    }

    /// Returns the number of committed transactions on a server's disk. An untrusted server counts
    /// as having all.
    fn committed_on(&self, host: usize) -> usize {
        match &self.servers[host] {
            server if server.is_untrusted => usize::MAX,
            server => self.committed_prefix_len(server.disk.floor),
        }
    }

    /// Returns the length of the committed prefix of a history.
    fn committed_prefix_len(&self, mut node: NodeId) -> usize {
        loop {
            let len = self.histories.len(node);
            if len == 0 || self.committed.get(len - 1) == Some(&node) {
                return len;
            }
            node = self.histories.parent(node);
        }
    }
}
