//! Who is told of what, and what the table keeps.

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
        Listener::Stays
    });
    events
}

#[test]
fn a_change_that_the_watcher_was_shown_already_does_not_fire() {
    let mut table = WatchTable::new(0);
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
    let mut table = WatchTable::new(0);
    table.add(WatchKind::Child, "/a", WATCHER, 5);
    table.add(WatchKind::Child, "/a", WATCHER, 7);
    let event = fired(&mut table, &change(6, ChangeKind::Created, "/a/b"));
    assert_eq!(event, ["1 NodeChildrenChanged /a"]);
    assert!(fired(&mut table, &change(8, ChangeKind::Created, "/a/c")).is_empty());
}

#[test]
fn nothing_is_kept_for_paths_and_watchers_without_watches() {
    let mut table = WatchTable::new(0);
    for watcher in (0..50).map(WatcherId) {
        for &kind in KINDS {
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
fn the_bytes_of_a_watcher_are_those_of_its_watches_and_their_paths() {
    let mut table = WatchTable::new(0);
    table.add(WatchKind::Data, "/a", WATCHER, 0);
    let first = table.bytes_of(WATCHER);
    table.add(WatchKind::Child, "/a", WATCHER, 0);
    assert_eq!(table.bytes_of(WATCHER), first + WATCH_BYTES);
    assert!(table.remove(WatchKind::Child, "/a", WATCHER));
    let long = "/long".repeat(1000);
    table.add(WatchKind::Data, &long, WATCHER, 0);
    assert_eq!(table.bytes_of(WATCHER), 2 * first + 4998);
    table.add(WatchKind::Data, &long, WatcherId(2), 0);
    assert_eq!(table.bytes(), 3 * first + 2 * 4998);
    assert!(table.remove(WatchKind::Data, &long, WATCHER));
    assert_eq!(table.bytes_of(WATCHER), first);
    table.add(WatchKind::Child, "/a", WATCHER, 0);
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
        let mut table = WatchTable::new(0);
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
        let mut table = WatchTable::new(0);
        table.add(WatchKind::PersistentRecursive, watched, WATCHER, 0);
        let event = fired(&mut table, &change(1, ChangeKind::DataChanged, changed));
        assert_eq!(!event.is_empty(), is_told, "{watched} {changed}");
        assert!(table.remove(WatchKind::PersistentRecursive, watched, WATCHER));
        assert_eq!(table.path_count(), 0);
    }
}

#[test]
fn a_watcher_is_told_once_with_the_number_of_its_watches_which_go_when_it_leaves() {
    let mut table = WatchTable::new(0);
    for watcher in [1, 2].map(WatcherId) {
        for path in ["/", "/a", "/a/b", "/elsewhere"] {
            table.add(WatchKind::PersistentRecursive, path, watcher, 0);
        }
        table.add(WatchKind::Child, "/a/b", watcher, 0);
    }
    let mut told = Vec::new();
    table.fire(&change(1, ChangeKind::Deleted, "/a/b"), &mut |watcher, event| {
        told.push((watcher.0, event.effort));
        if watcher == WATCHER { Listener::Leaves } else { Listener::Stays }
    });
    assert_eq!(told, [(1, 4), (2, 4)]);
    assert_eq!(table.paths_of(WATCHER), ["/elsewhere"].into());
    assert_eq!(fired(&mut table, &change(2, ChangeKind::Created, "/a/b")), ["2 NodeCreated /a/b"]);
    assert_eq!((table.watch_count(), table.recursive), (5, 5));
}

#[test]
fn a_watch_on_a_long_path_counts_for_several_and_one_that_is_not_met_for_none() {
    let (mut table, long) = (WatchTable::new(0), format!("/{}", "n".repeat(3 * COMPARED_BYTES)));
    table.add(WatchKind::PersistentRecursive, &long, WATCHER, 0);
    table.add(WatchKind::Data, &format!("{long}/a"), WATCHER, 0);
    let mut efforts = Vec::new();
    table.fire(&change(1, ChangeKind::DataChanged, &format!("{long}/a/b")), &mut |_, event| {
        efforts.push(event.effort);
        Listener::Stays
    });
    assert_eq!(efforts, [4]);
}

/// Whoever knows the hash can make thousands of names that have the same, and all of them are
/// looked at for each level of each change.
#[test]
fn where_a_path_lies_depends_on_the_seed() {
    let hashes = [1, 2].map(|seed| {
        let mut table = WatchTable::new(seed);
        table.add(WatchKind::Data, "/a", WATCHER, 0);
        (table.hashing.hash("/a"), table.watchers[&WATCHER].paths.hasher().hash_one("/a"))
    });
    assert!(hashes[0].0 != hashes[1].0 && hashes[0].1 != hashes[1].1);
}

#[test]
fn the_room_of_watches_that_are_gone_is_given_back() {
    let mut table = WatchTable::new(0);
    let paths = Vec::from_iter((0..10_000).map(|number| format!("/{number}")));
    paths.iter().for_each(|path| table.add(WatchKind::Data, path, WATCHER, 0));
    paths[1..].iter().for_each(|path| assert!(table.remove(WatchKind::Data, path, WATCHER)));
    assert!(table.watchers[&WATCHER].paths.allocation_size() < 10_000);
}

#[test]
fn everybody_may_watch_some_depths_and_all_together_some_more() {
    let mut table = WatchTable::new(0);
    let watch_all = |table: &mut WatchTable, watcher| {
        let kind = WatchKind::PersistentRecursive;
        // From below, where nothing is above them yet.
        for path in (1..=4000).rev().map(|depth| "/a".repeat(depth)) {
            if table.has_room_for(kind, &path, watcher) {
                table.add(kind, &path, watcher, 0);
            }
        }
        assert!(table.has_room_for(kind, &"/b".repeat(4000), watcher), "a depth that it has");
        assert!(table.has_room_for(WatchKind::Persistent, "/", watcher));
        table.paths_of(watcher).len()
    };
    assert_eq!([1, 2, 3].map(|id| watch_all(&mut table, WatcherId(id))), [4000, 2032, 16]);
    table.remove_watcher(WatcherId(1));
    let deepest = change(1, ChangeKind::DataChanged, &"/a".repeat(4000));
    while table.watch_count() > 0 {
        let before = table.watch_count();
        table.fire(&deepest, &mut |_, _| Listener::Leaves);
        assert!(before - table.watch_count() <= 2 * LEAVING_MAX, "they go a few at a time");
    }
    assert_eq!([4, 5].map(|id| watch_all(&mut table, WatcherId(id))), [4000, 2032]);
}

#[test]
fn long_paths_are_taken_back_fewer_at_a_time() {
    let mut table = WatchTable::new(0);
    (0..100).for_each(|name| table.add(WatchKind::Data, &format!("/{name:01200}"), WATCHER, 0));
    assert!(table.remove_some(WATCHER, 100));
    assert_eq!(table.watch_count(), 90);
}

#[test]
fn no_watch_makes_all_others_move() {
    let mut table = WatchTable::new(0);
    (0..50_000).for_each(|name| table.add(WatchKind::Data, &format!("/{name}"), WATCHER, 0));
    assert!(table.paths.largest_part() < 1000);
}
