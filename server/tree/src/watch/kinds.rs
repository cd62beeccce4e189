//! The kinds of watches, and which of them a change triggers.

use std::ops::RangeInclusive;

use jute::event::EventType;

use crate::change::ChangeKind;

/// The kind of a watch. The order keeps the kinds that one event triggers next to each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WatchKind {
    /// Like `Child`, and also fires when the data of a child changes. Keeper's list with Stats and
    /// data sets it.
    ChildData,
    /// A one-shot watch, set by getChildren. Fires on deletion or a change to the list of children.
    Child,
    /// Fires for the events of both `Data` and `Child`, until it is removed.
    Persistent,
    /// A one-shot watch, set by getData or exists. Fires on creation, deletion or a data change.
    Data,
    /// Fires on creation, deletion or a data change anywhere in the subtree, until it is removed.
    PersistentRecursive,
}

/// All kinds, in order.
pub(super) const KINDS: [WatchKind; 5] = [
    WatchKind::ChildData,
    WatchKind::Child,
    WatchKind::Persistent,
    WatchKind::Data,
    WatchKind::PersistentRecursive,
];

pub(super) type Kinds = RangeInclusive<WatchKind>;

/// The kinds that fire when a znode is deleted, when it is created or its data changes, when its
/// list of children changes, when the data of a child changes, and when a descendant changes.
pub(super) const ALL_KINDS: Kinds = WatchKind::ChildData..=WatchKind::PersistentRecursive;
pub(super) const DATA_KINDS: Kinds = WatchKind::Persistent..=WatchKind::PersistentRecursive;
const CHILD_KINDS: Kinds = WatchKind::ChildData..=WatchKind::Persistent;
const CHILD_DATA_KINDS: Kinds = WatchKind::ChildData..=WatchKind::ChildData;
pub(super) const ANCESTOR_KINDS: Kinds =
    WatchKind::PersistentRecursive..=WatchKind::PersistentRecursive;

impl WatchKind {
    pub(super) const fn is_one_shot(self) -> bool {
        matches!(self, Self::Data | Self::Child | Self::ChildData)
    }
}

/// Returns the event for the changed znode itself, and the kinds of watches that get it.
pub(super) const fn own_event(change: ChangeKind) -> (EventType, Kinds) {
    match change {
        ChangeKind::Created => (EventType::NodeCreated, DATA_KINDS),
        ChangeKind::DataChanged => (EventType::NodeDataChanged, DATA_KINDS),
        ChangeKind::Deleted => (EventType::NodeDeleted, ALL_KINDS),
    }
}

/// Returns the kinds of watches on the parent of the changed znode that get `NodeChildrenChanged`.
pub(super) const fn parent_kinds(change: ChangeKind) -> Kinds {
    match change {
        ChangeKind::Created | ChangeKind::Deleted => CHILD_KINDS,
        ChangeKind::DataChanged => CHILD_DATA_KINDS,
    }
}
