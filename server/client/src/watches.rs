//! Tracks a client's watches, so that they can be restored after a reconnect.

use std::collections::BTreeSet;

use jute::event::{AddWatchMode, EventType, WatcherType};
use jute::request::{SetWatches, SetWatches2};

/// The maximum size of the paths in one SetWatches request. It is far below any frame limit.
const BATCH_BYTES: usize = 128 * 1024;

/// The list of a SetWatches request that a watch belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// Set by `getData`, or by `exists` on an existing znode.
    Data,
    /// Set by `exists` on a missing znode.
    Exist,
    /// Set by `getChildren`.
    Child,
}

/// What a successful request does to the watches of its path.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    Arm(Kind),
    Add(AddWatchMode),
    Remove(WatcherType),
}

/// The persistent watches, and the one-shot watches that have not fired yet.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    armed: BTreeSet<(Kind, String)>,
    persistent: BTreeSet<String>,
    recursive: BTreeSet<String>,
}

impl Watches {
    /// Records a watch that the server has set.
    pub(crate) fn arm(&mut self, kind: Kind, path: String) {
        self.armed.insert((kind, path));
    }

    /// Records the effect of a request that has succeeded.
    pub(crate) fn apply(&mut self, change: Change, path: String) {
        match change {
            Change::Arm(kind) => self.arm(kind, path),
            Change::Add(AddWatchMode::Persistent) => _ = self.persistent.insert(path),
            Change::Add(AddWatchMode::PersistentRecursive) => _ = self.recursive.insert(path),
            Change::Remove(removed) => {
                let covers = |kind| removed == kind || removed == WatcherType::Any;
                if covers(WatcherType::Data) {
                    self.fired(EventType::NodeDataChanged, &path);
                }
                if covers(WatcherType::Children) {
                    self.fired(EventType::NodeChildrenChanged, &path);
                }
                if covers(WatcherType::Persistent) {
                    self.persistent.remove(&path);
                }
                if covers(WatcherType::PersistentRecursive) {
                    self.recursive.remove(&path);
                }
            }
        }
    }

    /// Returns the requests that restore the persistent watches, one for each. They are separate
    /// from the other requests, because servers before ZooKeeper 3.6 do not know SetWatches2.
    pub(crate) fn to_persistent_requests(&self, zxid: i64) -> Vec<SetWatches2<'_>> {
        let request = |persistent, recursive| SetWatches2 {
            relative_zxid: zxid,
            data: Some(vec![]),
            exist: Some(vec![]),
            child: Some(vec![]),
            persistent: Some(persistent),
            persistent_recursive: Some(recursive),
        };
        let persistent = self.persistent.iter().map(|path| request(vec![path.into()], vec![]));
        let recursive = self.recursive.iter().map(|path| request(vec![], vec![path.into()]));
        persistent.chain(recursive).collect()
    }

    /// Removes the watches that an event has triggered.
    pub(crate) fn fired(&mut self, event: EventType, path: &str) {
        let used: &[Kind] = match event {
            EventType::NodeCreated | EventType::NodeDataChanged => &[Kind::Data, Kind::Exist],
            EventType::NodeDeleted => &[Kind::Data, Kind::Exist, Kind::Child],
            EventType::NodeChildrenChanged => &[Kind::Child],
            _ => &[],
        };
        for kind in used {
            self.armed.remove(&(*kind, path.to_owned()));
        }
    }

    /// Returns the requests that restore the one-shot watches. The server immediately fires the
    /// watches whose znodes changed after `zxid`.
    pub(crate) fn to_requests(&self, zxid: i64) -> Vec<SetWatches<'_>> {
        let empty = || SetWatches {
            relative_zxid: zxid,
            data: Some(vec![]),
            exist: Some(vec![]),
            child: Some(vec![]),
        };
        let mut requests = Vec::new();
        let mut free_bytes = 0;
        for (kind, path) in &self.armed {
            let size = path.len() + 4;
            if size > free_bytes {
                requests.push(empty());
                free_bytes = BATCH_BYTES;
            }
            free_bytes = free_bytes.saturating_sub(size);
            let request =
                requests.last_mut().expect("a request is pushed whenever the current one is full");
            let list = match kind {
                Kind::Data => &mut request.data,
                Kind::Exist => &mut request.exist,
                Kind::Child => &mut request.child,
            };
            list.get_or_insert_default().push(path.into());
        }
        requests
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watches() -> Watches {
        let mut watches = Watches::default();
        watches.arm(Kind::Data, "/a".into());
        watches.arm(Kind::Child, "/a".into());
        watches.arm(Kind::Exist, "/b".into());
        watches
    }

    #[test]
    fn all_armed_watches_are_set_again() {
        let watches = watches();
        let only = |path: &'static str| Some(vec![path.into()]);
        let (data, exist, child) = (only("/a"), only("/b"), only("/a"));
        let expected = SetWatches { relative_zxid: 7, data, exist, child };
        assert_eq!(watches.to_requests(7), [expected]);
        assert_eq!(Watches::default().to_requests(7), []);
    }

    #[test]
    fn event_removes_the_watches_it_triggers() {
        let left = |event, path| {
            let mut watches = watches();
            watches.fired(event, path);
            watches.armed.len()
        };
        assert_eq!(left(EventType::NodeDeleted, "/a"), 1);
        assert_eq!(left(EventType::NodeChildrenChanged, "/a"), 2);
        assert_eq!(left(EventType::NodeCreated, "/b"), 2);
        assert_eq!(left(EventType::NodeDataChanged, "/c"), 3);
    }

    #[test]
    fn persistent_watch_is_restored_until_it_is_removed() {
        let mut watches = watches();
        watches.apply(Change::Add(AddWatchMode::Persistent), "/a".into());
        watches.apply(Change::Add(AddWatchMode::PersistentRecursive), "/a".into());
        watches.fired(EventType::NodeDataChanged, "/a");
        assert_eq!(watches.to_persistent_requests(1).len(), 2);
        watches.apply(Change::Remove(WatcherType::Persistent), "/a".into());
        let left = watches.to_persistent_requests(1);
        assert_eq!((left.len(), &left[0].persistent_recursive), (1, &Some(vec!["/a".into()])));
        watches.apply(Change::Remove(WatcherType::Any), "/a".into());
        assert_eq!((watches.to_persistent_requests(1).len(), watches.armed.len()), (0, 1));
    }

    #[test]
    fn many_watches_take_several_requests() {
        let mut watches = Watches::default();
        let long = "x".repeat(1000);
        (0..300).for_each(|n| watches.arm(Kind::Data, format!("/{long}{n}")));
        let requests = watches.to_requests(1);
        assert_eq!(requests.len(), 3);
        assert_eq!(
            requests.iter().flat_map(|request| &request.data).map(Vec::len).sum::<usize>(),
            300
        );
    }
}
