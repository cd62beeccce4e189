//! What happens to what was durable: disks that are harmed, full, or lost.
//!
//! Never more voters than a minority have no good disk at the same time: what only they knew would
//! be lost to everybody, and no server could help it (see `changes`). A server whose store refuses
//! what it finds stays down until its disk is replaced.

use std::sync::Arc;

use store::{Dir, Disk as _, Error, Recovered, Store};
use testkit::disk::Harm;
use zab::Zxid;

use super::servers::End;
use super::{Event, World};
use crate::check::name;
use crate::host::empty_disk;
use crate::planted::Planted;
use crate::profile::Fault;

/// Who can go on without the disk of one more server.
impl World {
    /// Whether this server's disk may go.
    fn may_lose(&self, host: usize) -> bool {
        self.hosts[host].is_founded
            && !self.check.servers[host].is_untrusted
            && self.can_decide_without(|it| it == host, None)
    }

    /// An empty disk, if the others can go on without the one that it has.
    pub(super) fn wipe(&mut self, host: usize) -> bool {
        let may_lose = self.may_lose(host);
        if may_lose {
            if self.runs(host) {
                self.stop(host, End::PowerCut);
            }
            self.replace_disk(host);
        }
        may_lose
    }

    fn replace_disk(&mut self, host: usize) {
        self.trace.line(self.now, || format!("{} loses its disk", name(host)));
        let it = &mut self.hosts[host];
        it.disk = empty_disk(it.config.zab.id);
        it.misplaced = None;
        it.clock.forget();
        (it.harm, it.lost_unsynced) = (None, false);
        self.check.on_wiped(host);
    }

    /// Does something to the medium of a server; or replaces a disk that was harmed before.
    /// Whether the former happened.
    pub(super) fn harm(&mut self, host: usize, fault: Fault) -> bool {
        if let Some(harmed) = (0..self.hosts.len()).find(|host| self.hosts[*host].harm.is_some()) {
            self.wipe(harmed);
            return false;
        }
        if !self.may_lose(host) {
            return false;
        }
        let disk = self.hosts[host].disk.clone();
        let harm = match fault {
            Fault::BitRot => {
                self.random.pick(&[Harm::FlippedBit, Harm::OtherByte, Harm::ZeroedSector])
            }
            Fault::ReadError => Harm::BadSector,
            _ => {
                disk.misdirect_next_write(self.random.number());
                self.hosts[host].harm = Some(fault);
                return true;
            }
        };
        let place = disk.harm_any(harm, &mut self.random);
        self.hosts[host].harm = place.is_some().then_some(fault);
        self.trace.line(self.now, || format!("{}: {harm:?} at {place:?}", name(host)));
        place.is_some()
    }

    /// Leaves little room beside what is there, for a while.
    pub(super) fn fill_disk(&mut self, host: usize) {
        let (left, until) = (self.random.below(8_000), self.until());
        let disk = &self.hosts[host].disk;
        disk.leave_room(Some(left));
        disk.lie_when_full(self.planted == Some(Planted::NoRoomUnnoticed));
        self.schedule(until, Event::Room { host });
    }

    /// What filled a volume is gone.
    pub(super) fn make_room(&mut self, host: usize) {
        self.hosts[host].disk.leave_room(None);
    }
}

/// What a start makes of it.
impl World {
    /// Opens the store of a server that is down. `None` when it stays down.
    pub(super) fn open(&mut self, host: usize) -> Option<(Store, Recovered)> {
        if self.random.one_in(2) {
            self.hosts[host].disk.evict();
        }
        let mut opened = self.try_open(host);
        while let Err(error) = &opened
            && self.goes_on_regardless(host, error)
        {
            opened = self.try_open(host);
        }
        let (store, recovered) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                self.storage_failed(host, &error);
                return None;
            }
        };
        let it = &self.hosts[host];
        let wrote_elsewhere = it.harm == Some(Fault::MisdirectedWrite);
        let is_untold = || self.check.lacks_untold(host, recovered.last, wrote_elsewhere);
        if it.harm.is_some() && it.lost_unsynced && is_untold() {
            // Only we know: the one loss that ARCHITECTURE.md says nobody can tell.
            self.untold += 1;
            drop(store);
            self.replace_disk(host);
            self.stop(host, End::Killed);
            return None;
        }
        Some((store, recovered))
    }

    fn try_open(&self, host: usize) -> Result<(Store, Recovered), Error> {
        Store::open(Arc::new(self.hosts[host].disk.clone()), self.options(host))
    }

    /// The store could not go on, or not begin, on a harmed disk.
    pub(super) fn harm_was_met(&mut self, host: usize) {
        self.hosts[host].disk.mend();
        if !self.runs(host) {
            self.refused += 1;
            // Somebody has to see it first.
            if self.phase != super::Phase::Safety || self.random.one_in(2) {
                self.replace_disk(host);
            }
        }
        self.stop(host, End::Killed);
    }

    /// Planted: deletes all that a snapshot as of `zxid` will replace.
    pub(super) fn lose_old_log(&mut self, host: usize, zxid: Zxid) {
        if self.planted != Some(Planted::OldLogGoesEarly) {
            return;
        }
        let disk = &self.hosts[host].disk;
        let names = |dir, kind: &str| {
            let names = disk.list(dir).unwrap_or_default().into_iter();
            let number = |name: &str| i64::from_str_radix(name.strip_prefix(kind)?, 16).ok();
            let mut names: Vec<_> =
                names.filter_map(|name| Some((Zxid(number(&name)?), name))).collect();
            names.sort();
            names
        };
        let mut logs = names(Dir::Log, "log.");
        let needed_from = logs.iter().rposition(|(first, _)| *first <= zxid.next()).unwrap_or(0);
        logs.truncate(needed_from);
        for (_, name) in names(Dir::Data, "snapshot.") {
            let _ = disk.remove(Dir::Data, &name);
        }
        for (_, name) in logs {
            let _ = disk.remove(Dir::Log, &name);
        }
        let _ = [Dir::Data, Dir::Log].map(|dir| disk.sync_dir(dir));
    }

    /// Planted: cuts a log where the store has refused it; whether there was something to do.
    fn goes_on_regardless(&mut self, host: usize, error: &Error) -> bool {
        let (disk, harm) = (&self.hosts[host].disk, self.hosts[host].harm);
        let is_marked = |what: &str| what.contains("durable up to") || what.contains("complete");
        let (path, offset) = match (self.planted, error) {
            (Some(Planted::DamageCut), Error::Corrupt { path, offset, .. })
                if harm == Some(Fault::BitRot) =>
            {
                (path, Some(*offset))
            }
            (Some(Planted::MarksIgnored), Error::Corrupt { path, offset, what })
                if harm == Some(Fault::MisdirectedWrite) && is_marked(what) =>
            {
                (path, Some(*offset))
            }
            (Some(Planted::UnreadableCut), Error::Io { path, .. }) => (path, None),
            _ => return false,
        };
        let Some(file) = path.file_name().and_then(|it| it.to_str()) else { return false };
        let Some(offset) = offset.or_else(|| disk.unreadable_from(Dir::Log, file)) else {
            return false;
        };
        let bytes = disk.get(Dir::Log, file).filter(|_| file.starts_with("log.") && offset >= 16);
        let Some(mut bytes) = bytes else { return false };
        bytes.truncate(offset as usize);
        // An open file of ours, which promises nothing.
        bytes[8..16].copy_from_slice(b"zab\0\0\0\0\x01");
        disk.put(Dir::Log, file, &bytes);
        true
    }
}
