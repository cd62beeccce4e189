//! Tests event delivery and memory accounting in the watch table.

mod model;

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
        WatcherStatus::Active
    });
    events
}

#[test]
fn watch_does_not_fire_for_a_change_already_seen() {
    let mut table = WatchTable::new(0);
    table.add(WatchKind::Data, "/a", WATCHER, 7);
    table.add(WatchKind::PersistentRecursive, "/", WATCHER, 8);
    assert!(fired(&mut table, &change(7, ChangeKind::DataChanged, "/a")).is_empty());
    let event = fired(&mut table, &change(8, ChangeKind::DataChanged, "/a"));
    assert_eq!(event, ["1 NodeDataChanged /a"]);
    // The one-shot watch is consumed. The recursive watch fires for changes after its zxid.
    let event = fired(&mut table, &change(9, ChangeKind::Deleted, "/a"));
    assert_eq!(event, ["1 NodeDeleted /a"]);
    assert!(!table.contains(WatchKind::Data, "/a", WATCHER));
    assert!(table.contains(WatchKind::PersistentRecursive, "/", WATCHER));
}

#[test]
fn setting_a_watch_again_loses_no_change_in_flight() {
    let mut table = WatchTable::new(0);
    table.add(WatchKind::Child, "/a", WATCHER, 5);
    table.add(WatchKind::Child, "/a", WATCHER, 7);
    let event = fired(&mut table, &change(6, ChangeKind::Created, "/a/b"));
    assert_eq!(event, ["1 NodeChildrenChanged /a"]);
    assert!(fired(&mut table, &change(8, ChangeKind::Created, "/a/c")).is_empty());
}

#[test]
fn table_drops_paths_and_watchers_without_watches() {
    let mut table = WatchTable::new(0);
    for watcher in (0..50).map(WatcherId) {
        for kind in KINDS {
            table.add(kind, "/a", watcher, 0);
            table.add(kind, "/b", watcher, 0);
        }
    }
    assert_eq!(table.watch_count(), 500);
    assert!(table.remove(WatchKind::Data, "/b", WatcherId(3)));
    assert!(!table.remove(WatchKind::Data, "/b", WatcherId(3)));
    assert_eq!(fired(&mut table, &change(1, ChangeKind::Deleted, "/a")).len(), 50);
    assert_eq!(table.watch_count(), 349);
    (0..50).map(WatcherId).for_each(|watcher| table.remove_watcher(watcher));
    let counts = (table.path_count(), table.watcher_count(), table.watch_count());
    assert_eq!((counts, table.by_kind), ((0, 0, 0), [0; KINDS.len()]));
}

#[test]
fn watcher_memory_counts_its_watches_and_their_paths() {
    let mut table = WatchTable::new(0);
    table.add(WatchKind::Data, "/a", WATCHER, 0);
    let short = table.bytes_of(WATCHER) - WATCHER_BYTES;
    table.add(WatchKind::Child, "/a", WATCHER, 0);
    assert_eq!(table.bytes_of(WATCHER), WATCHER_BYTES + 2 * short);
    assert!(table.remove(WatchKind::Child, "/a", WATCHER));
    let long = "/long".repeat(1000);
    table.add(WatchKind::Data, &long, WATCHER, 0);
    let both = table.bytes_of(WATCHER);
    assert!((5000..5100).contains(&(both - WATCHER_BYTES - short)), "{both}");
    table.add(WatchKind::Data, &long, WatcherId(2), 0);
    assert_eq!(table.bytes(), both + WATCHER_BYTES + WATCH_BYTES, "a shared path counts once");
    assert!(table.remove(WatchKind::Data, &long, WATCHER));
    assert_eq!(table.bytes_of(WATCHER), WATCHER_BYTES + short);
    table.add(WatchKind::Child, "/a", WATCHER, 0);
    table.remove_watcher(WATCHER);
    assert_eq!(table.bytes(), both - short);
    // A one-shot watch is removed when it fires.
    fired(&mut table, &change(1, ChangeKind::Deleted, &long));
    assert_eq!(table.bytes(), 0);
}

#[test]
fn event_hashing_is_linear_in_the_path_depth() {
    let hashed = |names: usize| {
        let path = "/name".repeat(names);
        let mut table = WatchTable::new(0);
        table.add(WatchKind::PersistentRecursive, "/", WATCHER, 0);
        table.paths.hashing.bytes.set(0);
        let event = fired(&mut table, &change(1, ChangeKind::DataChanged, &path));
        assert_eq!(event.len(), 1);
        table.paths.hashing.bytes.get()
    };
    assert!(hashed(10_000) <= 10 * hashed(1000) + 100, "{}", hashed(10_000));
    assert!(hashed(1000) <= 4 * 1000, "{}", hashed(1000));
}

#[test]
fn recursive_watch_fires_only_for_its_subtree() {
    for (watched, changed, fires) in [
        ("/", "/a/b/c", true),
        ("/a", "/a/b/c", true),
        ("/a/b", "/a/b/c", true),
        ("/a/b/c", "/a/b/c", true),
        ("/a/b/c", "/a/b", false),
        ("/a/bc", "/a/b/c", false),
        ("/ab", "/a/b", false),
        ("/", "/", true),
    ] {
        let mut table = WatchTable::new(0);
        table.add(WatchKind::PersistentRecursive, watched, WATCHER, 0);
        let event = fired(&mut table, &change(1, ChangeKind::DataChanged, changed));
        assert_eq!(!event.is_empty(), fires, "{watched} {changed}");
        assert!(table.remove(WatchKind::PersistentRecursive, watched, WATCHER));
        assert_eq!(table.path_count(), 0);
    }
}

#[test]
fn watcher_is_notified_once_and_loses_triggered_watches_when_closed() {
    let mut table = WatchTable::new(0);
    for watcher in [1, 2].map(WatcherId) {
        for path in ["/", "/a", "/a/b", "/elsewhere"] {
            table.add(WatchKind::PersistentRecursive, path, watcher, 0);
        }
        table.add(WatchKind::Child, "/a/b", watcher, 0);
    }
    let mut notified = Vec::new();
    table.fire(&change(1, ChangeKind::Deleted, "/a/b"), &mut |watcher, event| {
        notified.push((watcher.0, event.cost));
        if watcher == WATCHER { WatcherStatus::Closed } else { WatcherStatus::Active }
    });
    assert_eq!(notified, [(1, 4), (2, 4)]);
    assert_eq!(table.paths_of(WATCHER), ["/elsewhere"].into());
    assert_eq!(fired(&mut table, &change(2, ChangeKind::Created, "/a/b")), ["2 NodeCreated /a/b"]);
    assert_eq!((table.watch_count(), table.by_kind), (5, [0, 0, 0, 0, 5]));
}

#[test]
fn event_cost_grows_with_path_length_and_ignores_untriggered_watches() {
    let (mut table, long) =
        (WatchTable::new(0), format!("/{}", "n".repeat(3 * PATH_BYTES_PER_EVENT)));
    table.add(WatchKind::PersistentRecursive, &long, WATCHER, 0);
    table.add(WatchKind::Data, &format!("{long}/a"), WATCHER, 0);
    let mut costs = Vec::new();
    table.fire(&change(1, ChangeKind::DataChanged, &format!("{long}/a/b")), &mut |_, event| {
        costs.push(event.cost);
        WatcherStatus::Active
    });
    assert_eq!(costs, [4]);
}

/// With a known hash function, an attacker could craft thousands of colliding names, and every
/// change would compare all of them at each depth.
#[test]
fn path_hash_depends_on_the_seed() {
    let [one, other] = [1, 2].map(|seed| WatchTable::new(seed).paths.hashing.hash("/a"));
    assert_ne!(one, other);
}

#[test]
fn closed_watcher_loses_its_nested_watches_a_few_at_a_time() {
    let mut table = WatchTable::new(0);
    for depth in 1..=2000 {
        table.add(WatchKind::PersistentRecursive, &"/a".repeat(depth), WATCHER, 0);
    }
    let deepest = change(1, ChangeKind::DataChanged, &"/a".repeat(2000));
    table.fire(&deepest, &mut |_, _| WatcherStatus::Closed);
    assert_eq!(table.watch_count(), 2000 - CLOSED_REMOVALS_MAX);
}

#[test]
fn watches_on_long_paths_are_removed_fewer_at_a_time() {
    let mut table = WatchTable::new(0);
    (0..100).for_each(|name| table.add(WatchKind::Data, &format!("/{name:01200}"), WATCHER, 0));
    assert!(table.remove_some(WATCHER, 100));
    assert_eq!(table.watch_count(), 90);
}

/// A time slice sets at most 2,000 watches, and a resize allocates all of its new memory at once.
#[test]
fn table_grows_in_small_steps() {
    let mut table = WatchTable::new(0);
    for slice in 0..130 {
        let before = table.paths.ids.capacity();
        for name in 0..2000 {
            table.add(WatchKind::Data, &format!("/{slice}-{name}"), WATCHER, 0);
        }
        let more = table.paths.ids.capacity() - before;
        assert!(more < 10_000, "capacity grew by {more} in slice {slice}");
    }
}

#[test]
fn zxid_of_a_watch_is_stored_only_until_the_changes_in_flight_have_passed() {
    let mut table = WatchTable::new(0);
    table.set_processed(5);
    table.add(WatchKind::Data, "/a", WATCHER, 5);
    assert_eq!(table.start_zxids.bytes(), 0);
    table.add(WatchKind::Data, "/b", WATCHER, 7);
    fired(&mut table, &change(7, ChangeKind::DataChanged, "/c"));
    assert_ne!(table.start_zxids.bytes(), 0);
    fired(&mut table, &change(8, ChangeKind::DataChanged, "/c"));
    assert_eq!(table.start_zxids.bytes(), 0);
}

#[test]
fn watch_ignores_changes_in_flight_after_the_tree_is_replaced_by_an_older_one() {
    let mut table = WatchTable::new(0);
    table.set_processed(100);
    table.set_processed(5);
    table.add(WatchKind::Data, "/a", WATCHER, 6);
    assert!(fired(&mut table, &change(6, ChangeKind::DataChanged, "/a")).is_empty());
}
