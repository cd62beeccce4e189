//! Watches of the connections of one I/O shard.
//!
//! A shard learns of changes some time after the tree shows them, without any lock between reading
//! and watching. So a watch remembers the zxid of the tree it was set on (the caller reads data and
//! zxid under one [`read`](crate::SharedTree::read)) and fires only for changes after it: no change
//! is missed, none that the client has already seen is told.
//!
//! As in ZooKeeper there are data and child watches, and a persistent watch counts as both. A
//! recursive watch is a data watch on all that is below: it never tells `NodeChildrenChanged`. A
//! change tells each watcher once per table; for a deletion, whoever was told by the data watches
//! is passed over by the child watches. A one-shot watch is used up even when the watcher may not
//! read the znode and so is not told.
//!
//! A path that nobody watches has no entry. A path with one watch, the most common, holds it
//! inline.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;

use foldhash::quality::FixedState;
use hashbrown::{HashMap, HashTable};
use jute::OwnedId;
use jute::data::permission;
use jute::event::EventType;

use crate::acl::AclList;
use crate::change::{Change, ChangeKind};
use crate::path;

/// Who watches: a connection of the shard, named by the shard. Never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WatcherId(pub u64);

/// The kinds of watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WatchKind {
    /// One-shot, set by getData and exists: creation, deletion, change of data.
    Data,
    /// One-shot, set by getChildren: deletion, change of the children.
    Child,
    /// Both of the above, until removed.
    Persistent,
    /// Creation, deletion and change of data of the znode and all below, until removed.
    PersistentRecursive,
}

impl WatchKind {
    const fn is_one_shot(self) -> bool {
        matches!(self, Self::Data | Self::Child)
    }

    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// An event on its way to a watcher.
#[derive(Clone, Copy, Debug)]
pub struct WatchEvent<'a> {
    /// What happened.
    pub event: EventType,
    /// The path that is told: the znode of the change, or its parent.
    pub path: &'a str,
    /// The transaction; goes into the header of the notification.
    pub zxid: i64,
    /// Decides who is told.
    pub(crate) acl: &'a AclList,
}

impl WatchEvent<'_> {
    /// True when a connection with these identities may be told. Ask before sending.
    #[must_use]
    pub fn may_be_told_to(&self, ids: &[OwnedId]) -> bool {
        self.acl.check(permission::READ, ids).is_ok()
    }
}

#[derive(Clone, Copy, Debug)]
struct Watch {
    watcher: WatcherId,
    kind: WatchKind,
    zxid: i64,
}

/// The watches on one path, by watcher and kind, with the zxid they were set at.
#[derive(Debug)]
enum Watches {
    One(Watch),
    Many(BTreeMap<(WatcherId, WatchKind), i64>),
}

impl Watches {
    fn insert(&mut self, watch: Watch) {
        match self {
            Self::One(first) => {
                let many = [*first, watch].map(|it| ((it.watcher, it.kind), it.zxid));
                *self = Self::Many(BTreeMap::from(many));
            }
            Self::Many(many) => {
                many.insert((watch.watcher, watch.kind), watch.zxid);
            }
        }
    }

    /// Removes a watch; true when none is left.
    fn remove(&mut self, watcher: WatcherId, kind: WatchKind) -> bool {
        match self {
            Self::One(watch) => watch.watcher == watcher && watch.kind == kind,
            Self::Many(many) => {
                many.remove(&(watcher, kind));
                many.is_empty()
            }
        }
    }

    fn for_each(&self, mut visit: impl FnMut(Watch)) {
        match self {
            Self::One(watch) => visit(*watch),
            Self::Many(many) => {
                for ((watcher, kind), zxid) in many {
                    visit(Watch { watcher: *watcher, kind: *kind, zxid: *zxid });
                }
            }
        }
    }
}

/// A path and the watches on it.
#[derive(Debug)]
struct Watched {
    path: Arc<str>,
    hash: u64,
    watches: Watches,
}

impl Watched {
    fn is(&self, hash: u64, path: &str) -> bool {
        self.hash == hash && *self.path == *path
    }
}

/// Hashes paths name by name, so that one pass over a path yields the hashes of all that is above
/// it: a path of n names would else be hashed n times over, for each event.
#[derive(Debug, Default)]
struct PathHashing {
    state: FixedState,
    /// Bytes hashed, which tests look at.
    #[cfg(test)]
    bytes: std::cell::Cell<usize>,
}

impl PathHashing {
    fn next(&self, above: u64, name: &str) -> u64 {
        #[cfg(test)]
        self.bytes.set(self.bytes.get() + name.len());
        let mut hasher = self.state.build_hasher();
        hasher.write_u64(above);
        hasher.write(name.as_bytes());
        hasher.finish()
    }

    /// The path itself.
    fn hash(&self, path: &str) -> u64 {
        self.each_above(path, |_, _| ())
    }

    /// Visits everything above a path, from the root down, with its hash. That of the path itself.
    fn each_above<'p>(&self, path: &'p str, mut visit: impl FnMut(&'p str, u64)) -> u64 {
        if path == path::ROOT {
            return 0;
        }
        let (mut hash, mut name_at) = (0, usize::from(path.starts_with('/')));
        visit(path::ROOT, hash);
        while let Some(length) = first_slash(&path[name_at..]) {
            hash = self.next(hash, &path[name_at..name_at + length]);
            visit(&path[..name_at + length], hash);
            name_at += length + 1;
        }
        self.next(hash, &path[name_at..])
    }
}

/// The search that is fast in long names takes longer to begin than a short name takes.
fn first_slash(text: &str) -> Option<usize> {
    text.bytes().take(16).position(|byte| byte == b'/').or_else(|| text.find('/'))
}

/// What one watcher watches.
#[derive(Debug, Default)]
struct Watcher {
    /// The kinds, as bits, by path.
    paths: HashMap<Arc<str>, u8, FixedState>,
    /// About what they take.
    bytes: usize,
}

/// What a watched path costs besides its text: entries here and there.
const WATCH_BYTES: usize = 100;

/// The watches of one shard.
#[derive(Debug, Default)]
pub struct WatchTable {
    paths: HashTable<Watched>,
    hashing: PathHashing,
    watchers: HashMap<WatcherId, Watcher, FixedState>,
    /// Watches, of all kinds.
    count: usize,
    /// About what they take, of all watchers together.
    bytes: usize,
    /// While there are none, ancestors need not be looked up.
    recursive: usize,
    /// Reused between events: who is told, and who was told by the data watches.
    told: Vec<Watch>,
}

impl WatchTable {
    /// No watches.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a watch. `zxid` is the last zxid of the tree that the watcher was shown: changes up to
    /// it are not told. A watch that is set already stays as it was, with its older zxid.
    pub fn add(&mut self, kind: WatchKind, path: &str, watcher: WatcherId, zxid: i64) {
        // The empty path is an alias of the root, and events name the root.
        let path = if path.is_empty() { path::ROOT } else { path };
        let hash = self.hashing.hash(path);
        let shared = match self.paths.find(hash, |it| it.is(hash, path)) {
            Some(watched) => watched.path.clone(),
            None => path.into(),
        };
        let Watcher { paths, bytes } = self.watchers.entry(watcher).or_default();
        let kinds = paths.entry(shared.clone()).or_default();
        if *kinds & kind.bit() != 0 {
            return;
        }
        if *kinds == 0 {
            *bytes += WATCH_BYTES + path.len();
            self.bytes += WATCH_BYTES + path.len();
        }
        *kinds |= kind.bit();
        self.count += 1;
        self.recursive += usize::from(kind == WatchKind::PersistentRecursive);
        let watch = Watch { watcher, kind, zxid };
        match self.paths.find_mut(hash, |it| it.is(hash, path)) {
            Some(watched) => watched.watches.insert(watch),
            None => {
                let watched = Watched { path: shared, hash, watches: Watches::One(watch) };
                self.paths.insert_unique(hash, watched, |it| it.hash);
            }
        }
    }

    /// True when the watch is set.
    #[must_use]
    pub fn contains(&self, kind: WatchKind, path: &str, watcher: WatcherId) -> bool {
        let path = if path.is_empty() { path::ROOT } else { path };
        let kinds = self.watchers.get(&watcher).and_then(|it| it.paths.get(path));
        kinds.is_some_and(|kinds| kinds & kind.bit() != 0)
    }

    /// Takes a watch back; false when it was not set.
    pub fn remove(&mut self, kind: WatchKind, path: &str, watcher: WatcherId) -> bool {
        let path = if path.is_empty() { path::ROOT } else { path };
        let found = self.contains(kind, path, watcher);
        if found {
            self.forget(kind, path, watcher);
        }
        found
    }

    /// Takes back all watches of a watcher, in time proportional to their number.
    pub fn remove_watcher(&mut self, watcher: WatcherId) {
        self.remove_some(watcher, usize::MAX);
    }

    /// Takes back what a watcher has on so many paths, whichever; true when it has more.
    pub fn remove_some(&mut self, watcher: WatcherId, count: usize) -> bool {
        let Some(mut it) = self.watchers.remove(&watcher) else { return false };
        for (path, kinds) in it.paths.extract_if(|_, _| true).take(count) {
            it.bytes -= WATCH_BYTES + path.len();
            self.bytes -= WATCH_BYTES + path.len();
            for kind in KINDS.into_iter().filter(|kind| kinds & kind.bit() != 0) {
                self.forget_on_path(kind, &path, watcher);
            }
        }
        let has_more = !it.paths.is_empty();
        self.watchers.extend(has_more.then_some((watcher, it)));
        has_more
    }

    /// Tells the watchers of a change, in the order in which ZooKeeper does: the znode's data
    /// watches, its child watches, the parent's child watches. `tell` must ask
    /// [`WatchEvent::may_be_told_to`] before it sends.
    pub fn fire(&mut self, change: &Change, tell: &mut impl FnMut(WatcherId, WatchEvent<'_>)) {
        if self.paths.is_empty() {
            return;
        }
        let path = &*change.path;
        let event = |event, path, acl| WatchEvent { event, path, zxid: change.zxid, acl };
        match change.kind {
            ChangeKind::Created => {
                self.fire_data(event(EventType::NodeCreated, path, &change.acl), tell);
            }
            ChangeKind::DataChanged => {
                self.fire_data(event(EventType::NodeDataChanged, path, &change.acl), tell);
                return;
            }
            ChangeKind::Deleted => {
                let deleted = event(EventType::NodeDeleted, path, &change.acl);
                let told = self.fire_data(deleted, tell);
                self.fire_child(deleted, &told, tell);
            }
        }
        if let Some(parent) = path::parent(path) {
            let changed = event(EventType::NodeChildrenChanged, parent, &change.parent_acl);
            self.fire_child(changed, &BTreeSet::new(), tell);
        }
    }

    /// Tells the data watches of a znode and the recursive watches above it; returns who was told.
    fn fire_data(
        &mut self,
        event: WatchEvent<'_>,
        tell: &mut impl FnMut(WatcherId, WatchEvent<'_>),
    ) -> BTreeSet<WatcherId> {
        let mut due = std::mem::take(&mut self.told);
        let recursive = |kind| kind == WatchKind::PersistentRecursive;
        let hash = self.hashing.each_above(event.path, |ancestor, hash| {
            if self.recursive > 0 {
                self.collect(ancestor, hash, event.zxid, recursive, &mut due);
            }
        });
        self.collect(event.path, hash, event.zxid, |kind| kind != WatchKind::Child, &mut due);
        let told = due.iter().map(|watch| watch.watcher).collect::<BTreeSet<_>>();
        for watcher in &told {
            tell(*watcher, event);
        }
        self.use_up(event.path, due);
        told
    }

    /// Tells the child watches of a znode, except those who were told already.
    fn fire_child(
        &mut self,
        event: WatchEvent<'_>,
        told: &BTreeSet<WatcherId>,
        tell: &mut impl FnMut(WatcherId, WatchEvent<'_>),
    ) {
        let mut due = std::mem::take(&mut self.told);
        let is_child = |kind| matches!(kind, WatchKind::Child | WatchKind::Persistent);
        let hash = self.hashing.hash(event.path);
        self.collect(event.path, hash, event.zxid, is_child, &mut due);
        let mut last = None;
        for watch in &due {
            // One watcher's kinds lie side by side.
            if last != Some(watch.watcher) && !told.contains(&watch.watcher) {
                tell(watch.watcher, event);
            }
            last = Some(watch.watcher);
        }
        self.use_up(event.path, due);
    }

    fn collect(
        &self,
        path: &str,
        hash: u64,
        zxid: i64,
        counts: impl Fn(WatchKind) -> bool,
        due: &mut Vec<Watch>,
    ) {
        if let Some(watched) = self.paths.find(hash, |it| it.is(hash, path)) {
            watched.watches.for_each(|watch| {
                if counts(watch.kind) && zxid > watch.zxid {
                    due.push(watch);
                }
            });
        }
    }

    fn use_up(&mut self, path: &str, mut due: Vec<Watch>) {
        for watch in due.drain(..) {
            if watch.kind.is_one_shot() {
                self.forget(watch.kind, path, watch.watcher);
            }
        }
        self.told = due;
    }

    fn forget(&mut self, kind: WatchKind, path: &str, watcher: WatcherId) {
        self.forget_on_path(kind, path, watcher);
        let Some(Watcher { paths, bytes }) = self.watchers.get_mut(&watcher) else {
            return;
        };
        if let Some(kinds) = paths.get_mut(path) {
            *kinds &= !kind.bit();
            if *kinds == 0 {
                paths.remove(path);
                *bytes -= WATCH_BYTES + path.len();
                self.bytes -= WATCH_BYTES + path.len();
            }
        }
        if paths.is_empty() {
            self.watchers.remove(&watcher);
        }
    }

    fn forget_on_path(&mut self, kind: WatchKind, path: &str, watcher: WatcherId) {
        let hash = self.hashing.hash(path);
        if let Ok(mut entry) = self.paths.find_entry(hash, |it| it.is(hash, path))
            && entry.get_mut().watches.remove(watcher, kind)
        {
            entry.remove();
        }
        self.count -= 1;
        self.recursive -= usize::from(kind == WatchKind::PersistentRecursive);
    }

    /// Watched paths.
    #[must_use]
    pub fn path_count(&self) -> usize {
        self.paths.len()
    }

    /// Watchers with a watch.
    #[must_use]
    pub fn watcher_count(&self) -> usize {
        self.watchers.len()
    }

    /// Watches.
    #[must_use]
    pub const fn watch_count(&self) -> usize {
        self.count
    }

    /// About how many bytes all watches take.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// About how many bytes the watches of one watcher take.
    #[must_use]
    pub fn bytes_of(&self, watcher: WatcherId) -> usize {
        self.watchers.get(&watcher).map_or(0, |it| it.bytes)
    }

    /// The paths that a watcher watches, in order.
    #[must_use]
    pub fn paths_of(&self, watcher: WatcherId) -> BTreeSet<&str> {
        let it = self.watchers.get(&watcher);
        it.into_iter().flat_map(|it| it.paths.keys()).map(|path| &**path).collect()
    }
}

const KINDS: [WatchKind; 4] =
    [WatchKind::Data, WatchKind::Child, WatchKind::Persistent, WatchKind::PersistentRecursive];

#[cfg(test)]
mod tests {
    use super::*;

    const WATCHER: WatcherId = WatcherId(1);

    fn change(zxid: i64, kind: ChangeKind, path: &str) -> Change {
        let (acl, parent_acl) = (AclList::OPEN, AclList::OPEN);
        Change { zxid, kind, path: path.into(), acl, parent_acl }
    }

    fn fired(table: &mut WatchTable, change: &Change) -> Vec<String> {
        let mut events = Vec::new();
        table.fire(change, &mut |watcher, event| {
            events.push(format!("{} {} {}", watcher.0, event.event, event.path));
        });
        events
    }

    #[test]
    fn a_change_that_the_watcher_was_shown_already_does_not_fire() {
        let mut table = WatchTable::new();
        table.add(WatchKind::Data, "/a", WATCHER, 7);
        table.add(WatchKind::PersistentRecursive, "/", WATCHER, 8);
        assert!(fired(&mut table, &change(7, ChangeKind::DataChanged, "/a")).is_empty());
        let event = fired(&mut table, &change(8, ChangeKind::DataChanged, "/a"));
        assert_eq!(event, ["1 NodeDataChanged /a"]);
        // The one-shot watch is used up; the recursive one sees what comes after its zxid.
        let event = fired(&mut table, &change(9, ChangeKind::Deleted, "/a"));
        assert_eq!(event, ["1 NodeDeleted /a"]);
        assert!(!table.contains(WatchKind::Data, "/a", WATCHER));
        assert!(table.contains(WatchKind::PersistentRecursive, "/", WATCHER));
    }

    #[test]
    fn setting_a_watch_again_loses_no_change_that_is_still_on_its_way() {
        let mut table = WatchTable::new();
        table.add(WatchKind::Child, "/a", WATCHER, 5);
        table.add(WatchKind::Child, "/a", WATCHER, 7);
        let event = fired(&mut table, &change(6, ChangeKind::Created, "/a/b"));
        assert_eq!(event, ["1 NodeChildrenChanged /a"]);
        assert!(fired(&mut table, &change(8, ChangeKind::Created, "/a/c")).is_empty());
    }

    #[test]
    fn nothing_is_kept_for_paths_and_watchers_without_watches() {
        let mut table = WatchTable::new();
        for watcher in (0..50).map(WatcherId) {
            for kind in KINDS {
                table.add(kind, "/a", watcher, 0);
                table.add(kind, "/b", watcher, 0);
            }
        }
        assert_eq!(table.watch_count(), 400);
        assert!(table.remove(WatchKind::Data, "/b", WatcherId(3)));
        assert!(!table.remove(WatchKind::Data, "/b", WatcherId(3)));
        assert_eq!(fired(&mut table, &change(1, ChangeKind::Deleted, "/a")).len(), 50);
        assert_eq!(table.watch_count(), 299);
        (0..50).map(WatcherId).for_each(|watcher| table.remove_watcher(watcher));
        let counts = (table.path_count(), table.watcher_count(), table.watch_count());
        assert_eq!((counts, table.recursive), ((0, 0, 0), 0));
    }

    #[test]
    fn the_bytes_of_a_watcher_are_those_of_its_paths() {
        let mut table = WatchTable::new();
        table.add(WatchKind::Data, "/a", WATCHER, 0);
        let first = table.bytes_of(WATCHER);
        table.add(WatchKind::Child, "/a", WATCHER, 0);
        assert_eq!(table.bytes_of(WATCHER), first);
        let long = "/long".repeat(1000);
        table.add(WatchKind::Data, &long, WATCHER, 0);
        assert_eq!(table.bytes_of(WATCHER), 2 * first + 4998);
        table.add(WatchKind::Data, &long, WatcherId(2), 0);
        assert_eq!(table.bytes(), 3 * first + 2 * 4998);
        assert!(table.remove(WatchKind::Data, &long, WATCHER));
        assert_eq!(table.bytes_of(WATCHER), first);
        table.remove_watcher(WATCHER);
        assert_eq!(table.bytes(), first + 4998);
        // A one-shot watch goes when it has fired.
        fired(&mut table, &change(1, ChangeKind::Deleted, &long));
        assert_eq!(table.bytes(), 0);
    }

    #[test]
    fn an_event_hashes_each_name_above_it_a_few_times_however_many_there_are() {
        let hashed = |names: usize| {
            let path = "/name".repeat(names);
            let mut table = WatchTable::new();
            table.add(WatchKind::PersistentRecursive, "/", WATCHER, 0);
            table.hashing.bytes.set(0);
            let event = fired(&mut table, &change(1, ChangeKind::DataChanged, &path));
            assert_eq!(event.len(), 1);
            table.hashing.bytes.get()
        };
        assert!(hashed(10_000) <= 10 * hashed(1000) + 100, "{}", hashed(10_000));
        assert!(hashed(1000) <= 4 * 1000, "{}", hashed(1000));
    }

    #[test]
    fn watches_are_found_above_a_path_and_nowhere_else() {
        for (watched, changed, is_told) in [
            ("/", "/a/b/c", true),
            ("/a", "/a/b/c", true),
            ("/a/b", "/a/b/c", true),
            ("/a/b/c", "/a/b/c", true),
            ("/a/b/c", "/a/b", false),
            ("/a/bc", "/a/b/c", false),
            ("/ab", "/a/b", false),
            ("/", "/", true),
        ] {
            let mut table = WatchTable::new();
            table.add(WatchKind::PersistentRecursive, watched, WATCHER, 0);
            let event = fired(&mut table, &change(1, ChangeKind::DataChanged, changed));
            assert_eq!(!event.is_empty(), is_told, "{watched} {changed}");
            assert!(table.remove(WatchKind::PersistentRecursive, watched, WATCHER));
            assert_eq!(table.path_count(), 0);
        }
    }
}
