//! Sets and fires the watches of a shard's connections, and handles watch requests.

use jute::event::{AddWatchMode, EventType, KeeperState, WatcherType};
use jute::request::{AddWatchRequest, WatchesRequest, xid};
use jute::response::{ErrorResponse, ReplyHeader};
use jute::{Encode, ErrorCode, OpCode, Reader, Text};
use tree::watch::WatchEvent;
use tree::{Change, DataTree, Rearmed, WatchKind, WatchList, WatcherId, WatcherStatus};

use crate::buffers::output_buffer::{Body, OutputBuffer};
use crate::io::Changes;
use crate::reads::decode_record;
use crate::request::ConnectionId;
use crate::shard::Shard;
use crate::shard::connection::pending::Pending;
use crate::shard::connection::set_watches::{
    SET_WATCHES_CHUNK_BYTES, SetWatchesCursor, large_set_watches_op,
};
use crate::shard::connection::{Connection, ConnectionState, watcher};
use crate::shard::io::REQUEST_HEADER_BYTES;
use crate::shard::state::ShardState;
use crate::shard::stats::{WatchCursor, WatchPage};

/// The zxid in the events that `setWatches` generates, as in Apache ZooKeeper.
const SYNTHETIC_EVENT_ZXID: i64 = -1;

/// The size of an event frame without its prefix and path.
const EVENT_HEADER_BYTES: usize = 28;

/// The event bytes (a few hundred events) that are batched into one socket write while more events
/// are certain to follow.
const EVENT_BATCH_BYTES: usize = 16 << 10;

/// The number of watched paths that are removed per time slice, which takes about 1 ms.
const UNWATCH_CHUNK_PATHS: usize = 2000;

/// The size of one page of watches, which takes about 1 ms to list. Each watch counts as its path
/// plus `PAGE_ENTRY_BYTES`.
const PAGE_BYTES: usize = 256 << 10;
const PAGE_ENTRY_BYTES: usize = 128;

impl Shard {
    /// Lists one page of the paths that each connection watches, connection by connection. Paths
    /// with only a child watch are left out, as in the reports of Apache ZooKeeper.
    #[must_use]
    pub fn data_watches(&self, from: WatchCursor) -> WatchPage {
        let (mut page, mut bytes) = (Vec::new(), 0);
        for (id, connection) in self.connections.range(from.connection..) {
            let Some(session) = connection.session else { continue };
            let first = if *id == from.connection { from.position } else { 0 };
            let mut listed = None;
            for (position, kind, path) in self.state.watches.watches_from(watcher(*id), first) {
                if listed == Some(position) {
                    continue;
                }
                if bytes >= PAGE_BYTES {
                    return (page, Some(WatchCursor { connection: *id, position }));
                }
                bytes += PAGE_ENTRY_BYTES + path.len();
                if !matches!(kind, WatchKind::Child | WatchKind::ChildData) {
                    page.push((session, path.into()));
                    listed = Some(position);
                }
            }
        }
        (page, None)
    }

    /// Removes one chunk of the watches of a closed connection. Returns true if more remain.
    /// [`closed`](Self::closed) removes all remaining watches at once.
    pub fn unwatch_chunk(&mut self, id: ConnectionId) -> bool {
        self.state.stop_reports(id);
        self.state.watches.remove_some(watcher(id), UNWATCH_CHUNK_PATHS)
    }

    /// Fires the watches for `changes`, and closes the connections of the users that they delete.
    /// Returns the changes that did not fit in the time slice.
    #[inline]
    pub(in crate::shard) fn fire(&mut self, tree: &DataTree, changes: Changes) -> Option<Changes> {
        // A shard that is not serving is closing all connections, and the server may have many
        // changes to catch up on.
        if !self.state.core.is_serving() {
            return None;
        }
        if self.state.watches.path_count() == 0 {
            self.after_firing(changes.as_slice());
            return None;
        }
        let Self { state, connections, .. } = self;
        // Move the table out, so that the callback can borrow the rest of the state.
        let mut watches = std::mem::take(&mut state.watches);
        let mut fired = 0;
        while let Some(change) = changes.as_slice().get(fired)
            && state.has_slice_budget()
        {
            let mut notified = [0; 4];
            watches.fire(change, &mut |WatcherId(id), event| {
                let connection = connections.get_mut(&ConnectionId(id));
                connection.map_or(WatcherStatus::Closed, |connection| {
                    state.deliver_event(tree, connection, change, &event, &mut notified)
                })
            });
            let tallies = state.activity.notified.iter_mut().zip(notified);
            tallies.filter(|(_, count)| *count > 0).for_each(|(tally, count)| tally.add(count));
            fired += 1;
        }
        state.watches = watches;
        self.after_firing(&changes.as_slice()[..fired]);
        changes.after(fired)
    }

    #[inline]
    fn after_firing(&mut self, changes: &[Change]) {
        changes.iter().for_each(|change| self.state.proxies.recent.push(change));
        self.close_deleted_users(changes);
    }
}

impl ShardState {
    /// Delivers an event to a connection that may see it, and counts it in `notified`, which has
    /// the order of [`Activity::notified`](crate::shard::Activity::notified).
    pub(in crate::shard) fn deliver_event(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        change: &Change,
        event: &WatchEvent<'_>,
        notified: &mut [u64; 4],
    ) -> WatcherStatus {
        if connection.state == ConnectionState::Closing {
            self.slice_cost += event.cost;
            return WatcherStatus::Closed;
        }
        // A session that is moving here gets this event from its replay, after the earlier ones.
        if self.proxies.arrivals.contains_key(&connection.id) {
            self.slice_cost += event.cost;
            return WatcherStatus::Active;
        }
        let (is_permitted, cost) =
            self.watch_delivery.check(event, connection.read_ids(), tree.scopes());
        self.slice_cost += cost;
        if is_permitted {
            notified[match event.event {
                EventType::NodeCreated => 0,
                EventType::NodeDeleted => 1,
                EventType::NodeDataChanged => 2,
                _ => 3,
            }] += 1;
            self.add_event(connection, change, event);
        }
        WatcherStatus::Active
    }

    fn add_event(&mut self, connection: &mut Connection, change: &Change, event: &WatchEvent<'_>) {
        debug_assert!(!self.core.is_holding(), "an event shows only a committed change");
        debug_assert!(change.path.starts_with(event.path), "an event is for the znode or a parent");
        let before = connection.output.allocated_bytes();
        // The event's path is that of the znode or of its parent, which is a prefix of it.
        write_event(&mut connection.output, event.zxid, event.event, |body| {
            body.path(&change.path, event.path.len())
        });
        self.count_event(connection, event.path, EVENT_HEADER_BYTES + event.path.len());
        self.memory_growth.add(connection.output.allocated_bytes() - before);
        self.count_unrequested(connection, 1);
        if self.watch_delivery.is_batching_events() && connection.output.len() < EVENT_BATCH_BYTES {
            self.watch_delivery.defer_wakeup();
        } else {
            self.wake(connection);
        }
    }

    /// Sets a watch for a connection that saw the tree at `zxid`.
    pub(in crate::shard) fn watch(
        &mut self,
        kind: WatchKind,
        path: &str,
        connection: &Connection,
        zxid: i64,
    ) {
        self.watches.set_processed(self.core.last_processed().0);
        let before = self.watches.bytes();
        self.watches.add(kind, path, watcher(connection.id), zxid);
        self.memory_growth.add(self.watches.bytes() - before);
    }

    /// Answers a watch request that is ordered after the transaction `zxid`. Returns whether it
    /// failed.
    pub(in crate::shard) fn watch_request(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        xid: i32,
        op: OpCode,
        reader: &mut Reader<'_>,
        zxid: i64,
    ) -> bool {
        let outcome = match op {
            OpCode::SetWatches | OpCode::SetWatches2 => {
                let body = reader.rest();
                let cursor = connection
                    .set_watches
                    .take()
                    .map_or_else(|| SetWatchesCursor::new(op, body), |saved| Ok(*saved));
                cursor
                    .and_then(|cursor| self.set_watches(tree, connection, cursor, body, zxid))
                    .map(|()| None)
            }
            OpCode::AddWatch => decode_record(reader)
                .and_then(|request| self.add_watch(connection, &request, zxid))
                .map(|()| Some(ErrorResponse { err: 0 })),
            OpCode::RemoveWatches => decode_record(reader)
                .and_then(|request| {
                    self.check_or_remove_watches(connection.id, &request, WatchAction::Remove)
                })
                .map(|()| None),
            _ => decode_record(reader)
                .and_then(|request| {
                    self.check_or_remove_watches(connection.id, &request, WatchAction::Check)
                })
                .map(|()| None),
        };
        let is_error = outcome.is_err();
        self.respond(connection, xid, zxid, |response| {
            if let Some(body) = outcome? {
                body.encode(response.out);
            }
            Ok(())
        });
        is_error
    }

    /// Runs one chunk of the connection's first pending request, if that is a large `setWatches`.
    /// Returns false once the request must be answered. Answering it detects any error again.
    pub(in crate::shard) fn set_watches_chunk(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
    ) -> bool {
        let Some(Pending::Read { frame, .. }) = connection.pending.first() else { return false };
        let Some(op) = large_set_watches_op(frame) else { return false };
        let body = frame.slice(REQUEST_HEADER_BYTES..);
        let saved = connection.set_watches.as_deref().copied();
        let Ok(mut cursor) = saved.map_or_else(|| SetWatchesCursor::new(op, &body), Ok) else {
            return false;
        };
        let end = cursor.offset() + SET_WATCHES_CHUNK_BYTES;
        self.wake(connection);
        while cursor.offset() < end {
            let Ok(Some((list, path))) = cursor.next(&body) else { return false };
            if self.rearm(tree, connection, list, &path, cursor.since, tree.last_zxid()).is_err() {
                return false;
            }
            connection.set_watches = Some(Box::new(cursor));
        }
        true
    }

    /// Processes the rest of a `setWatches` request.
    ///
    /// # Errors
    /// Fails with `MarshallingError` at the first null that Apache ZooKeeper rejects. The watches
    /// before it stay set.
    fn set_watches(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        mut cursor: SetWatchesCursor,
        body: &[u8],
        zxid: i64,
    ) -> Result<(), ErrorCode> {
        while let Some((list, path)) = cursor.next(body)? {
            self.rearm(tree, connection, list, &path, cursor.since, zxid)?;
        }
        Ok(())
    }

    /// Restores one watch of a reconnected client, or sends the event that the client missed.
    fn rearm(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        list: WatchList,
        path: &Text<'_>,
        since: i64,
        zxid: i64,
    ) -> Result<(), ErrorCode> {
        let Some(path) = path.as_str() else {
            return match list {
                // A watch on a null path can never fire.
                WatchList::Persistent | WatchList::PersistentRecursive => Ok(()),
                _ => Err(ErrorCode::MarshallingError),
            };
        };
        match list.rearm(tree, since, path, connection.read_ids()) {
            Rearmed::Armed(kind) => self.watch(kind, path, connection, zxid),
            Rearmed::Dropped => {}
            Rearmed::Missed(event) => self.send_missed(connection, event, path),
        }
        Ok(())
    }

    /// Sends an event that belongs to no transaction.
    pub(in crate::shard) fn send_missed(
        &mut self,
        to: &mut Connection,
        event: EventType,
        path: &str,
    ) {
        write_event(&mut to.output, SYNTHETIC_EVENT_ZXID, event, |body| path.encode(body.out));
        self.count_event(to, path, EVENT_HEADER_BYTES + path.len());
        self.memory_growth.add(EVENT_HEADER_BYTES + path.len());
        self.count_sent(to, 1);
    }

    fn add_watch(
        &mut self,
        connection: &Connection,
        request: &AddWatchRequest<'_>,
        zxid: i64,
    ) -> Result<(), ErrorCode> {
        let kind = match AddWatchMode::from_code(request.mode) {
            Some(AddWatchMode::Persistent) => WatchKind::Persistent,
            Some(AddWatchMode::PersistentRecursive) => WatchKind::PersistentRecursive,
            None => return Err(ErrorCode::MarshallingError),
        };
        // A watch on a null path can never fire, so it is not stored.
        if let Some(path) = request.path.as_str() {
            self.watch(kind, path, connection, zxid);
        }
        Ok(())
    }

    /// Removes the watches that `request` selects, or only checks that there are any.
    fn check_or_remove_watches(
        &mut self,
        id: ConnectionId,
        request: &WatchesRequest<'_>,
        action: WatchAction,
    ) -> Result<(), ErrorCode> {
        let kinds: &[WatchKind] = match WatcherType::from_code(request.watcher_type) {
            Some(WatcherType::Children) => &[WatchKind::Child, WatchKind::ChildData],
            Some(WatcherType::Data) => &[WatchKind::Data],
            Some(WatcherType::Persistent) => &[WatchKind::Persistent],
            Some(WatcherType::PersistentRecursive) => &[WatchKind::PersistentRecursive],
            Some(WatcherType::Any) => &[
                WatchKind::Child,
                WatchKind::ChildData,
                WatchKind::Data,
                WatchKind::Persistent,
                WatchKind::PersistentRecursive,
            ],
            None => return Err(ErrorCode::MarshallingError),
        };
        let path = request.path.as_str().ok_or(ErrorCode::NoWatcher)?;
        let watcher = watcher(id);
        let mut found = false;
        for kind in kinds {
            found |= match action {
                WatchAction::Check => self.watches.contains(*kind, path, watcher),
                WatchAction::Remove => self.watches.remove(*kind, path, watcher),
            };
        }
        if found { Ok(()) } else { Err(ErrorCode::NoWatcher) }
    }
}

/// What to do with the watches that a request selects.
#[derive(Clone, Copy, Debug)]
enum WatchAction {
    Check,
    Remove,
}

/// Appends a [`WatcherEvent`](jute::event::WatcherEvent) whose path is written by `path`.
fn write_event(
    output: &mut OutputBuffer,
    zxid: i64,
    event: EventType,
    path: impl FnOnce(&mut Body<'_>),
) {
    output.reserve_event();
    output.frame(|body| {
        ReplyHeader { xid: xid::NOTIFICATION, zxid, err: 0 }.encode(body.out);
        event.code().encode(body.out);
        KeeperState::SyncConnected.code().encode(body.out);
        path(body);
    });
}
