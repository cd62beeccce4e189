//! Watches of a shard's connections: setting, firing, and the requests about them.

use jute::event::{AddWatchMode, EventType, KeeperState, WatcherType};
use jute::request::{AddWatchRequest, WatchesRequest, xid};
use jute::response::{ErrorResponse, ReplyHeader};
use jute::{Encode, ErrorCode, OpCode, Reader, Text};
use tree::watch::WatchEvent;
use tree::{Change, DataTree, Listener, Rearmed, WatchKind, WatchList, WatcherId};

use super::Shard;
use super::books::Books;
use super::connection::{Connection, State, watcher};
use super::figures::REQUEST_HEADER_BYTES;
use super::pending::Pending;
use super::rearming::{REARMED_BYTES, Rearming, takes_turns};
use crate::io::Changes;
use crate::reads::record;
use crate::request::ConnectionId;
use crate::unwritten::{Body, Unwritten};

/// The zxid in the header of events that are made up by setWatches, as Java gives it.
const MADE_UP_ZXID: i64 = -1;

/// Bytes of an event's frame besides the path.
const EVENT_HEADER_BYTES: usize = 32;

/// Bytes of events that are gathered for one write while more are sure to follow: some hundred.
const GATHERED_BYTES: usize = 16 << 10;

/// Bytes of a path that take as long to give to a watcher as the rest of an event.
const TOLD_BYTES: usize = 256;

/// Watched paths that are forgotten in one turn: about a millisecond.
const UNWATCHED_PATHS: usize = 2000;

impl Shard {
    /// Takes back some watches of a connection that is sent nothing any more; true while it has
    /// others. What is left when it is [`closed`](Self::closed) goes at once.
    pub fn unwatch_some(&mut self, connection: ConnectionId) -> bool {
        self.books.watches.remove_some(watcher(connection), UNWATCHED_PATHS)
    }

    /// Tells the watchers of these changes, and returns those that the turn has no time for.
    #[inline]
    pub(super) fn fire(&mut self, changes: Changes) -> Option<Changes> {
        // All are being closed, and the server may have much to catch up with.
        if !self.books.serving || self.books.watches.path_count() == 0 {
            return None;
        }
        let Self { books, connections, .. } = self;
        // Taken out meanwhile, so that the rest of the books can be written.
        let mut watches = std::mem::take(&mut books.watches);
        let mut told = 0;
        while let Some(change) = changes.as_slice().get(told)
            && books.has_time()
        {
            watches.fire(change, &mut |WatcherId(id), event| {
                let it = connections.get_mut(&ConnectionId(id));
                it.map_or(Listener::Leaves, |it| books.tell(it, change, &event))
            });
            told += 1;
        }
        books.watches = watches;
        changes.after(told)
    }
}

impl Books {
    /// Tells a connection of an event. It is closed instead if it has others wait too long, has not
    /// read the events of earlier batches, or is told more by one than it can keep.
    fn tell(&mut self, it: &mut Connection, change: &Change, event: &WatchEvent<'_>) -> Listener {
        if it.state == State::Closing {
            self.turn_effort += event.effort;
            return Listener::Leaves;
        }
        let may_be_told = self.audience.includes(event, it.rights());
        let effort = event.effort + self.audience.take_effort() + event.path.len() / TOLD_BYTES;
        self.turn_effort += effort;
        if !self.spell.bear(&mut it.part, effort, self.limits.spell_effort) {
            self.counters.costly_watchers_closed += 1;
        } else if !may_be_told {
            return Listener::Stays;
        } else if it.events.has_room(self.batch) {
            self.add_event(it, change, event);
            return Listener::Stays;
        } else {
            self.counters.unread_events_closed += 1;
        }
        self.close(it);
        Listener::Leaves
    }

    fn add_event(&mut self, it: &mut Connection, change: &Change, event: &WatchEvent<'_>) {
        let (before, made_before) = (it.output.len(), it.output.made_bytes());
        // The path of the znode, or of its parent, with which it begins.
        notify(&mut it.output, event.zxid, event.event, |body| {
            body.path(&change.path, event.path.len())
        });
        it.events.add(it.output.len() - before);
        self.unseen_bytes += it.output.made_bytes() - made_before;
        self.count_sent(it, 1);
        if self.gathers_events() && it.output.len() < GATHERED_BYTES {
            self.has_events_put_off = true;
        } else {
            self.wake(it);
        }
    }

    /// Whether a connection may set this watch: there is room for it, or it is set already. One
    /// that may not is refused with what asks for it, so its client does not count on it, nor names
    /// it when it comes back.
    pub(super) fn may_watch(&self, connection: ConnectionId, kind: WatchKind, path: &str) -> bool {
        let (watches, watcher) = (&self.watches, watcher(connection));
        let has_bytes = self.limits.have_room_for_watch(watches.bytes_of(watcher), watches.bytes());
        (has_bytes && watches.has_room_for(kind, path, watcher))
            || watches.contains(kind, path, watcher)
    }

    /// Sets a watch for a connection that was shown the tree at `zxid`.
    pub(super) fn watch(&mut self, kind: WatchKind, path: &str, it: &Connection, zxid: i64) {
        self.watches.add(kind, path, watcher(it.id), zxid);
    }

    /// Answers a request about watches, which stands behind the transaction `zxid`.
    pub(super) fn watch_request(
        &mut self,
        tree: &DataTree,
        it: &mut Connection,
        xid: i32,
        op: OpCode,
        reader: &mut Reader<'_>,
        zxid: i64,
    ) {
        let outcome = match op {
            OpCode::SetWatches | OpCode::SetWatches2 => {
                let body = reader.rest();
                let rest = it.rearming.take().map_or_else(|| Rearming::new(op, body), Ok);
                rest.and_then(|rest| self.set_watches(tree, it, rest, body, zxid)).map(|()| None)
            }
            OpCode::AddWatch => record(reader)
                .and_then(|request| self.add_watch(it, &request, zxid))
                .map(|()| Some(ErrorResponse { err: 0 })),
            OpCode::RemoveWatches => record(reader)
                .and_then(|request| self.some_watches(it.id, &request, WatchTableUse::Remove))
                .map(|()| None),
            _ => record(reader)
                .and_then(|request| self.some_watches(it.id, &request, WatchTableUse::Check))
                .map(|()| None),
        };
        self.answer(it, xid, zxid, |answer| {
            if let Some(body) = outcome? {
                body.encode(answer.out);
            }
            Ok(())
        });
    }

    /// Does a piece of a `setWatches` that is first in line, if it is a long one.
    /// False when it is time for its answer, which finds again what is wrong with it.
    pub(super) fn rearm_piece(&mut self, tree: &DataTree, it: &mut Connection) -> bool {
        let Some(Pending::Read { frame, .. }) = it.pending.first() else { return false };
        let Some(op) = takes_turns(frame) else { return false };
        let body = frame.slice(REQUEST_HEADER_BYTES..);
        let Ok(mut rest) = it.rearming.map_or_else(|| Rearming::new(op, &body), Ok) else {
            return false;
        };
        let end = rest.offset + REARMED_BYTES;
        self.wake(it);
        while rest.offset < end && it.state != State::Closing {
            let Ok(Some((list, path))) = rest.next(&body) else { return false };
            if self.rearm(tree, it, list, &path, rest.since, tree.last_zxid()).is_err() {
                return false;
            }
            it.rearming = Some(rest);
        }
        true
    }

    /// Does all that is left of a `setWatches`.
    ///
    /// # Errors
    /// `MarshallingError` at the first null that Java cannot take; what stands before it is done.
    fn set_watches(
        &mut self,
        tree: &DataTree,
        it: &mut Connection,
        mut rest: Rearming,
        body: &[u8],
        zxid: i64,
    ) -> Result<(), ErrorCode> {
        while it.state != State::Closing
            && let Some((list, path)) = rest.next(body)?
        {
            self.rearm(tree, it, list, &path, rest.since, zxid)?;
        }
        Ok(())
    }

    /// Re-arms a watch of a client that came back, or tells it what that has missed. No client
    /// looks at an error here, and one that is closed comes back with the same: where there is no
    /// room for a watch, the client is told as if something had happened.
    fn rearm(
        &mut self,
        tree: &DataTree,
        it: &mut Connection,
        list: WatchList,
        path: &Text<'_>,
        since: i64,
        zxid: i64,
    ) -> Result<(), ErrorCode> {
        let Some(path) = path.as_str() else {
            return match list {
                // Nothing ever happens at no path.
                WatchList::Persistent | WatchList::PersistentRecursive => Ok(()),
                _ => Err(ErrorCode::MarshallingError),
            };
        };
        let event = match list.rearm(tree, since, path) {
            Rearmed::Missed(event) => Some(event),
            Rearmed::Armed(kind) if self.may_watch(it.id, kind, path) => {
                self.watch(kind, path, it, zxid);
                return Ok(());
            }
            Rearmed::Armed(_) => {
                self.counters.watches_refused += 1;
                list.alarm()
            }
        };
        match event {
            Some(event) => {
                notify(&mut it.output, MADE_UP_ZXID, event, |body| path.encode(body.out));
                self.unseen_bytes += EVENT_HEADER_BYTES + path.len();
                self.count_sent(it, 1);
            }
            // Another server may have room.
            None => self.close(it),
        }
        Ok(())
    }

    fn add_watch(
        &mut self,
        it: &Connection,
        request: &AddWatchRequest<'_>,
        zxid: i64,
    ) -> Result<(), ErrorCode> {
        let kind = match AddWatchMode::from_code(request.mode) {
            Some(AddWatchMode::Persistent) => WatchKind::Persistent,
            Some(AddWatchMode::PersistentRecursive) => WatchKind::PersistentRecursive,
            None => return Err(ErrorCode::MarshallingError),
        };
        // Nothing ever happens at no path: that watch need not be kept.
        if let Some(path) = request.path.as_str() {
            if !self.may_watch(it.id, kind, path) {
                self.counters.watches_refused += 1;
                return Err(ErrorCode::QuotaExceeded);
            }
            self.watch(kind, path, it, zxid);
        }
        Ok(())
    }

    /// Removes the watches that are meant, or only looks whether there are any.
    fn some_watches(
        &mut self,
        connection: ConnectionId,
        request: &WatchesRequest<'_>,
        what: WatchTableUse,
    ) -> Result<(), ErrorCode> {
        let kinds: &[WatchKind] = match WatcherType::from_code(request.watcher_type) {
            Some(WatcherType::Children) => &[WatchKind::Child],
            Some(WatcherType::Data) => &[WatchKind::Data],
            Some(WatcherType::Persistent) => &[WatchKind::Persistent],
            Some(WatcherType::PersistentRecursive) => &[WatchKind::PersistentRecursive],
            Some(WatcherType::Any) => &[
                WatchKind::Child,
                WatchKind::Data,
                WatchKind::Persistent,
                WatchKind::PersistentRecursive,
            ],
            None => return Err(ErrorCode::MarshallingError),
        };
        let path = request.path.as_str().ok_or(ErrorCode::NoWatcher)?;
        let watcher = watcher(connection);
        let mut found = false;
        for kind in kinds {
            found |= match what {
                WatchTableUse::Check => self.watches.contains(*kind, path, watcher),
                WatchTableUse::Remove => self.watches.remove(*kind, path, watcher),
            };
        }
        if found { Ok(()) } else { Err(ErrorCode::NoWatcher) }
    }
}

/// What to do with the watches that are meant.
#[derive(Clone, Copy, Debug)]
enum WatchTableUse {
    Check,
    Remove,
}

/// Adds a [`WatcherEvent`](jute::event::WatcherEvent) that ends with what `path` writes.
fn notify(output: &mut Unwritten, zxid: i64, event: EventType, path: impl FnOnce(&mut Body<'_>)) {
    output.make_room_for_event();
    output.frame(|body| {
        ReplyHeader { xid: xid::NOTIFICATION, zxid, err: 0 }.encode(body.out);
        event.code().encode(body.out);
        KeeperState::SyncConnected.code().encode(body.out);
        path(body);
    });
}
