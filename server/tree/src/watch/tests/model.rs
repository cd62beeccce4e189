//! Compares the watch table with a map that stores every watch with its path and zxid.

use std::collections::{BTreeMap, BTreeSet};

use jute::event::EventType;
use proptest::prelude::*;

use crate::acl::AclList;
use crate::change::{Change, ChangeKind};
use crate::path;
use crate::watch::path_table::path_bytes;
use crate::watch::{
    KINDS, WATCH_BYTES, WATCHER_BYTES, WatchKind, WatchTable, WatcherId, WatcherStatus,
};

type Watch = (WatcherId, String, WatchKind);
type Event = (WatcherId, EventType, String, usize);

#[derive(Clone, Debug)]
enum Step {
    /// Sets a watch this many transactions ahead of the processed changes.
    Add(Watch, i64),
    Remove(Watch),
    Close(WatcherId),
    /// Fires the changes of one transaction. The watcher reports that it is closed.
    Transaction(Vec<(ChangeKind, String)>, WatcherId),
}

#[derive(Default)]
struct Model(BTreeMap<Watch, i64>);

impl Model {
    fn fire(&mut self, change: &Change, closed: WatcherId) -> Vec<Event> {
        let event = match change.kind {
            ChangeKind::Created => EventType::NodeCreated,
            ChangeKind::DataChanged => EventType::NodeDataChanged,
            ChangeKind::Deleted => EventType::NodeDeleted,
        };
        let mut events = self.trigger(event, &change.path, change, closed);
        if let Some(parent) = path::parent(&change.path) {
            events.extend(self.trigger(EventType::NodeChildrenChanged, parent, change, closed));
        }
        events
    }

    fn trigger(
        &mut self,
        event: EventType,
        at: &str,
        by: &Change,
        closed: WatcherId,
    ) -> Vec<Event> {
        let is_child_event = event == EventType::NodeChildrenChanged;
        let mut costs = BTreeMap::new();
        self.0.retain(|(watcher, path, kind), set_at| {
            let matches = match kind {
                WatchKind::ChildData => {
                    path == at && (is_child_event || event == EventType::NodeDeleted)
                }
                _ if is_child_event && by.kind == ChangeKind::DataChanged => false,
                WatchKind::Data => path == at && !is_child_event,
                WatchKind::Child => {
                    path == at && (is_child_event || event == EventType::NodeDeleted)
                }
                WatchKind::Persistent => path == at,
                WatchKind::PersistentRecursive => {
                    !is_child_event && (path == at || path::ancestors(at).any(|it| it == path))
                }
            };
            if !matches || by.zxid <= *set_at {
                return true;
            }
            *costs.entry(*watcher).or_insert(0) += 1;
            *watcher != closed
                && matches!(kind, WatchKind::Persistent | WatchKind::PersistentRecursive)
        });
        costs.into_iter().map(|(watcher, cost)| (watcher, event, at.to_owned(), cost)).collect()
    }
}

fn watcher() -> impl Strategy<Value = WatcherId> + Clone {
    prop::sample::select(vec![0, 1, 2, 3, 200, 1 << 40, u64::MAX]).prop_map(WatcherId)
}

/// Enough paths for several pages, with lengths on both sides of the limit for short paths.
fn any_path() -> impl Strategy<Value = String> + Clone {
    let names = vec!["a".to_owned(), "b".into(), "é".into(), "x".repeat(252), "y".repeat(253)];
    prop::collection::vec(prop::sample::select(names), 0..4)
        .prop_map(|names| format!("/{}", names.join("/")))
}

fn step() -> impl Strategy<Value = Step> {
    let watch = (watcher(), any_path(), prop::sample::select(KINDS.to_vec()));
    let kinds = vec![ChangeKind::Created, ChangeKind::DataChanged, ChangeKind::Deleted];
    let changes = prop::collection::vec((prop::sample::select(kinds), any_path()), 0..3);
    prop_oneof![
        60 => (watch.clone(), 0..3_i64).prop_map(|(watch, ahead)| Step::Add(watch, ahead)),
        20 => watch.prop_map(Step::Remove),
        1 => watcher().prop_map(Step::Close),
        15 => (changes, watcher()).prop_map(|(changes, closed)| Step::Transaction(changes, closed)),
    ]
}

fn assert_same_watches(table: &WatchTable, model: &Model) {
    let watchers: BTreeSet<_> = model.0.keys().map(|(watcher, ..)| *watcher).collect();
    let paths: BTreeSet<_> = model.0.keys().map(|(_, path, _)| path).collect();
    assert_eq!(
        (table.watch_count(), table.watcher_count(), table.path_count()),
        (model.0.len(), watchers.len(), paths.len())
    );
    for watcher in &watchers {
        let own = model.0.keys().filter(|watch| watch.0 == *watcher);
        let bytes: usize = own.map(|(_, path, _)| WATCH_BYTES + path_bytes(path.len())).sum();
        assert_eq!(table.bytes_of(*watcher), WATCHER_BYTES + bytes);
    }
    let listed = watchers.into_iter().flat_map(|watcher| {
        table.watches_from(watcher, 0).map(move |(_, kind, path)| (watcher, path.to_owned(), kind))
    });
    assert_eq!(listed.collect::<BTreeSet<_>>(), model.0.keys().cloned().collect());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn table_matches_the_model(seed: u64, steps in prop::collection::vec(step(), 0..600)) {
        let (mut table, filter) = WatchTable::with_filter(seed);
        let (mut model, mut zxid) = (Model::default(), 0);
        for step in steps {
            match step {
                Step::Add(watch, ahead) => {
                    table.set_processed(zxid);
                    table.add(watch.2, &watch.1, watch.0, zxid + ahead);
                    model.0.entry(watch).or_insert(zxid + ahead);
                }
                Step::Remove(watch) => {
                    let was_set = model.0.remove(&watch).is_some();
                    prop_assert_eq!(table.contains(watch.2, &watch.1, watch.0), was_set);
                    prop_assert_eq!(table.remove(watch.2, &watch.1, watch.0), was_set);
                }
                Step::Close(watcher) => {
                    table.remove_watcher(watcher);
                    model.0.retain(|watch, _| watch.0 != watcher);
                    assert_same_watches(&table, &model);
                }
                Step::Transaction(changes, closed) => {
                    zxid += 1;
                    for (kind, path) in changes {
                        let (acl, parent_acl) = (AclList::OPEN, AclList::OPEN);
                        let change = Change { zxid, kind, path: path.into(), acl, parent_acl };
                        let (mut events, may_fire) = (Vec::new(), filter.may_fire(&change));
                        table.fire(&change, &mut |watcher, event| {
                            events.push((watcher, event.event, event.path.to_owned(), event.cost));
                            if watcher == closed {
                                WatcherStatus::Closed
                            } else {
                                WatcherStatus::Active
                            }
                        });
                        prop_assert!(may_fire || events.is_empty());
                        prop_assert_eq!(events, model.fire(&change, closed));
                    }
                }
            }
        }
        assert_same_watches(&table, &model);
        model.0.keys().for_each(|(watcher, ..)| table.remove_watcher(*watcher));
        prop_assert_eq!(table.bytes(), 0);
    }
}
