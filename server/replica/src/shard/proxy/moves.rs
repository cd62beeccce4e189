//! The server's side of moving a session through `zab proxy`. [`jute::moves`] has the messages.
//!
//! **Leaving.** `GoAway` is queued like a read, after the connection's last response. It therefore
//! runs when the shard has fired the watches for exactly the changes in the tree.
//!
//! **Arriving.** Each watch goes into the shard's table and into a table of the session's own. The
//! recent changes fire the session's table, in time slices, and the shard's table sends the
//! connection nothing meanwhile. When the replay has caught up, both tables have the same watches.

use bytes::Bytes;
use jute::event::EventType;
use jute::moves::{self, GoAway, Message, Obstacle, Watch, WatchType};
use jute::request::RequestHeader;
use jute::{Decode as _, Reader};
use tree::{Change, DataTree, WatchKind, WatchTable};

use crate::cost::BYTES_PER_COST_UNIT;
use crate::reads::KeeperUse;
use crate::shard::connection::pending::Pending;
use crate::shard::connection::set_watches::SET_WATCHES_CHUNK_BYTES;
use crate::shard::connection::{Connection, watcher};
use crate::shard::io::{ProtocolError, REQUEST_HEADER_BYTES};
use crate::shard::state::ShardState;
use crate::shard::state::proxies::{Arrival, to_wire};

/// The encoded size of a watch without its path.
const WATCH_HEADER_BYTES: usize = 8;

/// The cost of setting one watch in both tables, in cost units.
const WATCH_COST: usize = 4;

impl ShardState {
    /// Whether a request is a message of a move. For a direct client, its opcode is unknown.
    pub(crate) fn is_move(&self, connection: &Connection, header: RequestHeader) -> bool {
        header.op == moves::OP && self.proxies.connections.contains(&connection.id)
    }

    /// Handles a message that the proxy got from the session's previous server.
    pub(crate) fn receive_move(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        frame: Bytes,
    ) -> Result<(), ProtocolError> {
        let is_idle = connection.pending.is_empty();
        let is_small = frame.len() <= SET_WATCHES_CHUNK_BYTES;
        match Message::decode_all(&frame[REQUEST_HEADER_BYTES..])? {
            Message::Watches(watches) if is_idle && (is_small || watches.len() == 1) => {
                self.add_arriving_watches(tree, connection, &watches);
            }
            Message::GoAway(go_away) if is_idle && go_away.zxid <= tree.last_zxid() => {
                connection.keeper = match go_away {
                    GoAway { uses_keeper: true, .. } => KeeperUse::Served,
                    GoAway { asked_for_keeper: true, .. } => KeeperUse::Asked,
                    _ => KeeperUse::None,
                };
                self.enqueue_alone(connection, frame.clone());
            }
            _ => {
                return Err(ProtocolError(
                    "invalid message from a proxy: expected those of the session's previous \
                     server, before any request"
                        .to_owned(),
                ));
            }
        }
        Ok(())
    }

    fn add_arriving_watches(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        watches: &[Watch<'_>],
    ) {
        let new = || Arrival { watches: WatchTable::new(self.limits.hash_seed), cursor: None };
        let mut arrival = self.proxies.arrivals.remove(&connection.id).unwrap_or_else(new);
        let before = arrival.watches.bytes();
        for watch in watches {
            let Some(kind) = from_wire(watch.kind) else {
                self.send_missed(connection, EventType::NodeChildrenChanged, watch.path);
                continue;
            };
            arrival.watches.add(kind, watch.path, watcher(connection.id), 0);
            self.watch(kind, watch.path, connection, tree.last_zxid());
        }
        self.slice_cost += WATCH_COST * watches.len();
        self.memory_growth.add(arrival.watches.bytes() - before);
        self.proxies.arrivals.insert(connection.id, arrival);
    }

    /// Runs the connection's first pending request for one time slice, if it belongs to a move.
    /// Returns whether it does. The tree must be readable.
    pub(crate) fn continue_move(&mut self, tree: &DataTree, connection: &mut Connection) -> bool {
        let Some(Pending::Read { frame, .. }) = connection.pending.first() else { return false };
        let reader = &mut Reader::new(frame);
        if !RequestHeader::decode(reader).is_ok_and(|header| self.is_move(connection, header)) {
            return false;
        }
        // The request that `close_if_drained` queues has no message.
        let result = match Message::decode(reader) {
            Ok(Message::GoAway(GoAway { zxid, .. })) => self.replay(tree, connection, zxid),
            _ => self.go_away(tree, connection),
        };
        if let Err(obstacle) = result {
            self.send_move(connection, &Message::Refused(obstacle));
            self.close(connection);
        }
        self.wake(connection);
        true
    }

    /// Sends the connection its watches and `GoAway`, and closes it.
    fn go_away(&mut self, tree: &DataTree, connection: &mut Connection) -> Result<(), Obstacle> {
        if !self.has_global_session(tree, connection) {
            return Err(Obstacle::LocalSession);
        }
        if self.watches.bytes_of(watcher(connection.id)) > moves::WATCH_BYTES_MAX {
            return Err(Obstacle::TooManyWatches);
        }
        // The proxy of a session that is still arriving has the previous server's messages.
        if !self.proxies.arrivals.contains_key(&connection.id) {
            self.report_members(tree, connection);
            self.send_watches(connection);
            let go_away = connection.go_away(tree.last_zxid());
            self.send_move(connection, &Message::GoAway(go_away));
        }
        self.close(connection);
        Ok(())
    }

    /// Lists the watches in messages that the next server can handle in one time slice each.
    fn send_watches(&mut self, connection: &mut Connection) {
        let bytes_max = self.limits.frame_bytes_max.min(SET_WATCHES_CHUNK_BYTES) / 2;
        let table = std::mem::take(&mut self.watches);
        let (mut watches, mut bytes) = (Vec::new(), 0);
        for (_, kind, path) in table.watches_from(watcher(connection.id), 0) {
            if kind == WatchKind::ChildData {
                // The client then reads the children again, and sets the watch on the next server.
                self.send_missed(connection, EventType::NodeChildrenChanged, path);
                continue;
            }
            if bytes > 0 && bytes + path.len() > bytes_max {
                self.send_move(connection, &Message::Watches(std::mem::take(&mut watches)));
                bytes = 0;
            }
            bytes += WATCH_HEADER_BYTES + path.len();
            watches.push(Watch { kind: to_wire(kind), path });
        }
        if !watches.is_empty() {
            self.send_move(connection, &Message::Watches(watches));
        }
        self.watches = table;
    }

    /// Sends the next of the events that the connection missed after `zxid`, or `Restored`.
    fn replay(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        zxid: i64,
    ) -> Result<(), Obstacle> {
        if let Some(Arrival { mut watches, cursor }) = self.proxies.arrivals.remove(&connection.id)
        {
            let cursor = cursor.or_else(|| self.proxies.recent.after(zxid));
            let mut cursor = cursor.ok_or(Obstacle::MissedEvents)?;
            while !self.proxies.recent.is_at_end(cursor) {
                if !self.has_slice_budget() {
                    let arrival = Arrival { watches, cursor: Some(cursor) };
                    self.proxies.arrivals.insert(connection.id, arrival);
                    return Ok(());
                }
                let change = self.proxies.recent.read(&mut cursor).ok_or(Obstacle::MissedEvents)?;
                self.replay_change(tree, connection, &mut watches, &change);
            }
        }
        self.dequeue(connection);
        self.send_move(connection, &Message::Restored);
        Ok(())
    }

    fn replay_change(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        own: &mut WatchTable,
        change: &Change,
    ) {
        self.slice_cost += 1 + change.path.len() / BYTES_PER_COST_UNIT;
        own.fire(change, &mut |watcher, event| {
            let consumed: &[WatchKind] = match event.event {
                EventType::NodeDeleted => &[WatchKind::Data, WatchKind::Child],
                EventType::NodeChildrenChanged => &[WatchKind::Child],
                _ => &[WatchKind::Data],
            };
            for kind in consumed {
                self.watches.remove(*kind, event.path, watcher);
            }
            self.deliver_event(tree, connection, change, &event, &mut [0; 4])
        });
    }

    fn send_move(&mut self, connection: &mut Connection, message: &Message<'_>) {
        self.slice_cost += self.write_message(connection, message) / BYTES_PER_COST_UNIT;
        self.count_sent(connection, 1);
    }
}

/// Returns `None` for a kind that fires in place of moving.
const fn from_wire(kind: WatchType) -> Option<WatchKind> {
    match kind {
        WatchType::Data => Some(WatchKind::Data),
        WatchType::Child => Some(WatchKind::Child),
        WatchType::Persistent => Some(WatchKind::Persistent),
        WatchType::PersistentRecursive => Some(WatchKind::PersistentRecursive),
        WatchType::ChildData => None,
    }
}
