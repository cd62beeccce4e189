//! Produces responses in session order, from the tree or from the core's replies.

use bytes::Bytes;
use jute::request::{PathRequest, RequestHeader};
use jute::{Decode, Encode, ErrorCode, OpCode, OpKind, Reader, Text};
use tree::{DataTree, TxnResult};
use zab::Zxid;

use crate::buffers::output_buffer::Body;
use crate::cost::{BYTES_PER_COST_UNIT, IDENTITY_BYTES_PER_COST_UNIT, READ_COST};
use crate::io::Outcome;
use crate::keeper_results::{for_client, with_known_codes};
use crate::reads::{
    KeeperUse, ReadContext, ReadResponses, ReadSizes, decode_record, is_large_read,
};
use crate::request::Request;
use crate::shard::connection::Connection;
use crate::shard::connection::pending::{Pending, Responder};
use crate::shard::io::{Micros, REQUEST_HEADER_BYTES};
use crate::shard::state::ShardState;
use crate::shard::state::core_view::HoldState;

/// The zxid in the response to an unknown opcode, as in Apache ZooKeeper.
const NO_ZXID: i64 = -1;

/// Returns the operation of a request, unless this server does not have it.
#[inline]
pub(crate) fn served_op(tree: &DataTree, header: RequestHeader) -> Option<OpCode> {
    OpCode::from_code(header.op).filter(|op| !op.is_keeper_extension() || tree.keeper().is_some())
}

impl ShardState {
    /// Handles the core's reply to a request and sends all responses that are now in order. Replies
    /// can arrive out of order, because a `sync` takes a different path than a write.
    ///
    /// # Panics
    /// Panics if the reply matches no request of this connection.
    pub(crate) fn on_reply(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        xid: i32,
        zxid: Zxid,
        outcome: Outcome,
    ) {
        assert!(!self.core.is_holding(), "a write is acknowledged only under a leader");
        self.answer_held_syncs(tree, connection, zxid);
        // Requests may share an xid. The writes are answered in order, and so are the `sync`s. A
        // read-only server answers both together.
        let is_for_op = |op| match outcome {
            Outcome::Error(ErrorCode::NotReadOnly) => true,
            Outcome::Synced => op == OpCode::Sync,
            Outcome::Txn(_) | Outcome::Error(_) => op != OpCode::Sync,
        };
        let is_request = |pending: &Pending| match pending {
            Pending::Write { request, response: None, .. } => {
                request.xid == xid && is_for_op(request.op)
            }
            _ => false,
        };
        if connection.pending.first().is_some_and(is_request)
            && let Some(Pending::Write { request, arrived, .. }) = self.dequeue(connection)
        {
            let took_us = self.now.0.saturating_sub(arrived.0);
            self.latency.add_write(took_us);
            if self.is_replicated(&outcome) {
                self.round_trip.on_write(took_us, self.admission.own_load().requests == 0);
            }
            self.respond_to_write(tree, connection, &request, zxid, &outcome);
            return self.advance(tree, connection);
        }
        // The request was sent before the server lost its leader, and the core handled it
        // afterwards.
        if connection.pending.is_empty() {
            return;
        }
        let early = connection.pending.iter_mut().find(|pending| is_request(pending));
        match early.expect("the core replies only to pending requests") {
            Pending::Write { response, .. } => *response = Some(Box::new((zxid, outcome))),
            Pending::Read { .. } => unreachable!("the search matches only writes"),
        }
    }

    /// Whether `outcome` has needed other servers. Closing a local session does not.
    fn is_replicated(&self, outcome: &Outcome) -> bool {
        !self.limits.is_standalone
            && matches!(outcome, Outcome::Txn(it) if !matches!(it, TxnResult::CloseSession))
    }

    /// Handles the core's responses to the oldest delegated reads, and sends those that are now in
    /// order.
    pub(crate) fn on_read_responses(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        zxid: Zxid,
        responses: Vec<ReadResponses>,
    ) {
        self.answer_held_syncs(tree, connection, zxid);
        let mut responses = responses.into_iter();
        while let Some(Pending::Read { responder: Responder::Core, .. }) =
            connection.pending.first()
            && let Some(group) = responses.next()
            && let Some(Pending::Read { frame, .. }) = self.dequeue(connection)
        {
            self.forward_read_responses(tree, connection, frame, zxid, group);
        }
        connection.pending.store_read_responses(zxid, responses);
        self.advance(tree, connection);
    }

    /// Answers the `sync`s before a held write that turned out to be committed.
    ///
    /// That write follows every write that was acknowledged before those `sync`s were sent. Sending
    /// them again would let the reads behind them see it too early.
    #[inline]
    fn answer_held_syncs(&mut self, tree: &DataTree, connection: &mut Connection, zxid: Zxid) {
        if matches!(self.core.hold, HoldState::Resuming) {
            connection.pending.complete_leading_syncs(zxid);
            self.advance(tree, connection);
        }
    }

    /// Answers the connection's oldest requests until one has to wait. A write waits for the core.
    /// A read waits for the core, output capacity, the next time slice or a readable tree.
    pub(crate) fn advance(&mut self, tree: &DataTree, connection: &mut Connection) {
        loop {
            match connection.pending.first() {
                None
                | Some(
                    Pending::Write { response: None, .. }
                    | Pending::Read { responder: Responder::Core | Responder::Incremental, .. },
                ) => return,
                Some(Pending::Read { responder: Responder::Shard, .. }) => {
                    if !self.may_read(tree) {
                        return self.blocked_readers.push(connection.id);
                    }
                    if !self.has_slice_budget() {
                        return self.wake(connection);
                    }
                    if connection.output.len() >= self.limits.output_bytes_max
                        || self.set_watches_chunk(tree, connection)
                        || self.continue_move(tree, connection)
                    {
                        return;
                    }
                }
                _ => {}
            }
            match self.dequeue(connection) {
                Some(Pending::Read {
                    frame, responder: Responder::Done(zxid, responses), ..
                }) => {
                    self.forward_read_responses(tree, connection, frame, zxid, *responses);
                }
                Some(Pending::Read { frame, arrived, .. }) => {
                    self.wake(connection);
                    self.read_queued(tree, connection, &frame, tree.last_zxid());
                    self.record_queued_read(connection, &frame, arrived);
                }
                Some(Pending::Write { request, arrived, response: Some(response) }) => {
                    let (zxid, outcome) = *response;
                    self.latency.add_write(self.now.0.saturating_sub(arrived.0));
                    self.respond_to_write(tree, connection, &request, zxid, &outcome);
                }
                Some(Pending::Write { response: None, .. }) | None => return,
            }
        }
    }

    /// Records the latency of a queued read that the shard has just run. If the read continues in
    /// chunks, it keeps its time of arrival and is recorded when it ends.
    fn record_queued_read(&mut self, connection: &mut Connection, frame: &[u8], arrived: Micros) {
        if let Some(Pending::Read { responder: Responder::Incremental, arrived: since, .. }) =
            connection.pending.iter_mut().next()
        {
            *since = arrived;
        } else if let Ok(header) = RequestHeader::decode(&mut Reader::new(frame)) {
            self.latency.record(OpCode::from_code(header.op), self.now.0.saturating_sub(arrived.0));
        }
    }

    /// Answers a read that was queued.
    fn read_queued(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        frame: &Bytes,
        zxid: i64,
    ) {
        match RequestHeader::decode(&mut Reader::new(frame)) {
            Ok(header) => self.read(tree, connection, frame, header, zxid),
            Err(_) => self.close(connection),
        }
    }

    /// Answers one read from a tree that contains at least all transactions up to `zxid`.
    pub(crate) fn read(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        frame: &Bytes,
        header: RequestHeader,
        zxid: i64,
    ) {
        if self.read_simple(tree, connection, frame, header, zxid) {
            return;
        }
        let before = connection.output.allocated_bytes();
        connection.last_sent_zxid = connection.last_sent_zxid.max(zxid);
        match served_op(tree, header) {
            Some(op) if is_large_read(op) => self.start_large_read(tree, connection, frame),
            Some(op) if op.kind() == OpKind::Watch => {
                let reader = &mut Reader::new(&frame[REQUEST_HEADER_BYTES..]);
                let is_error = self.watch_request(tree, connection, header.xid, op, reader, zxid);
                self.sample_read(connection, frame, self.activity.responses.last, is_error);
            }
            Some(OpCode::Sasl) => self.answer_sasl(tree, connection, header.xid, frame),
            _ => {
                self.respond(connection, header.xid, NO_ZXID, |_| Err(ErrorCode::Unimplemented));
                self.sample_read(connection, frame, self.activity.responses.last, true);
                self.close(connection);
            }
        }
        self.charge_read(connection, frame, before);
    }

    /// Like [`read`](Self::read), for the reads that take a single lookup. Returns false and does
    /// nothing for any other request.
    #[inline]
    pub(crate) fn read_simple(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        frame: &[u8],
        header: RequestHeader,
        zxid: i64,
    ) -> bool {
        let before = connection.output.allocated_bytes();
        let reader = &mut Reader::new(&frame[REQUEST_HEADER_BYTES..]);
        let context = ReadContext {
            ids: connection.skip_acl_ids.as_ref().unwrap_or(&connection.auth),
            authenticated: &connection.auth,
        };
        // An earlier response may have carried a higher zxid, and zxids must not decrease.
        let sent_zxid = connection.last_sent_zxid.max(zxid);
        let Some(read) = context.read(tree, header, reader, sent_zxid, &mut connection.output)
        else {
            return false;
        };
        connection.last_sent_zxid = sent_zxid;
        connection.keeper = connection.keeper.max(read.sizes.keeper);
        self.count_read(read.path.or_empty(), read.sizes);
        self.sample_read(connection, frame, read.sizes.response_bytes, read.sizes.is_error);
        self.count_sent(connection, 1);
        if let Some(kind) = read.watch {
            self.watch(kind, read.path.or_empty(), connection, zxid);
        }
        self.charge_read(connection, frame, before);
        true
    }

    /// Charges the time and the memory of a read, before which the output had `allocated_bytes`.
    #[inline]
    fn charge_read(&mut self, connection: &Connection, frame: &[u8], allocated_bytes: usize) {
        let allocated = connection.output.allocated_bytes() - allocated_bytes;
        self.memory_growth.add(allocated);
        self.slice_cost += READ_COST
            + (frame.len() + allocated) / BYTES_PER_COST_UNIT
            + usize::from(connection.auth_bytes) / IDENTITY_BYTES_PER_COST_UNIT;
    }

    /// Sends the core's responses to the dequeued read `first` and the reads after it. If the core
    /// left them unanswered, the shard answers them itself.
    fn forward_read_responses(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        first: Bytes,
        zxid: Zxid,
        responses: ReadResponses,
    ) {
        self.wake(connection);
        let ReadResponses { count, output, watch, sizes } = responses;
        if output.is_empty() {
            self.read_queued(tree, connection, &first, zxid.0);
            for _ in 1..count {
                let Some(Pending::Read { frame, .. }) = self.dequeue(connection) else { return };
                self.read_queued(tree, connection, &frame, zxid.0);
            }
            return;
        }
        let mut frame = first;
        for (index, sizes) in sizes.into_iter().enumerate() {
            if index > 0
                && let Some(Pending::Read { frame: next, .. }) = self.dequeue(connection)
            {
                frame = next;
            }
            let body = &mut Reader::new(&frame[REQUEST_HEADER_BYTES..]);
            connection.keeper = connection.keeper.max(sizes.keeper);
            self.count_read(Text::decode(body).unwrap_or(Text::NULL).or_empty(), sizes);
            self.sample_read(connection, &frame, sizes.response_bytes, sizes.is_error);
        }
        connection.last_sent_zxid = connection.last_sent_zxid.max(zxid.0);
        self.memory_growth.add(output.allocated_bytes());
        connection.output.append(output);
        self.count_sent(connection, count);
        if let Some((kind, path)) = watch {
            self.watch(kind, &path, connection, zxid.0);
        }
    }

    /// Records a read of `path` for the metrics.
    #[inline]
    fn count_read(&mut self, path: &str, sizes: ReadSizes) {
        self.counters.responses_refused += u64::from(sizes.is_refused);
        match sizes.is_ping {
            true => self.activity.pings.add(sizes.response_bytes),
            false => self.activity.responses.add(sizes.response_bytes),
        }
        if sizes.znode_bytes > 0 {
            self.activity.reads.add(path.as_bytes(), (path.len() + sizes.znode_bytes) as u64);
        }
    }

    /// Appends a response with the body that `write` produces, or with only its error code.
    pub(crate) fn respond(
        &mut self,
        connection: &mut Connection,
        xid: i32,
        zxid: i64,
        write: impl FnOnce(&mut Body<'_>) -> Result<(), ErrorCode>,
    ) {
        // An earlier read may have carried a higher zxid than this write, and zxids must not
        // decrease.
        let zxid = if zxid < 0 { zxid } else { zxid.max(connection.last_sent_zxid) };
        connection.last_sent_zxid = connection.last_sent_zxid.max(zxid);
        let before = connection.output.len();
        connection.output.response(xid, zxid, write);
        self.activity.responses.add(connection.output.frame_bytes_since(before));
        self.count_sent(connection, 1);
    }

    fn respond_to_write(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        request: &Request,
        zxid: Zxid,
        outcome: &Outcome,
    ) {
        let Request { xid, op, ref body, .. } = *request;
        self.wake(connection);
        let moved = ErrorCode::SessionMoved;
        if let Outcome::Error(code) = outcome
            && *code == moved
        {
            return self.close(connection);
        }
        if let Outcome::Txn(TxnResult::Error { code }) = outcome
            && *code == moved.code()
        {
            // Apache ZooKeeper never sends this error. The client only sees its connection close.
            return self.close(connection);
        }
        let before = connection.output.allocated_bytes();
        let adapted = match outcome {
            Outcome::Txn(result) if connection.keeper != KeeperUse::None => {
                with_known_codes(result).map(Outcome::Txn)
            }
            _ => None,
        };
        self.respond(connection, xid, zxid.0, |response| {
            match adapted.as_ref().unwrap_or(outcome) {
                Outcome::Txn(TxnResult::Error { code }) => {
                    Err(ErrorCode::from_code(*code).unwrap_or(ErrorCode::SystemError))
                }
                Outcome::Txn(result) => {
                    let for_keeper = tree.is_keeper_enabled().then(|| for_client(request, result));
                    for_keeper.flatten().as_ref().unwrap_or(result).encode_body(response.out);
                    Ok(())
                }
                // `sync` echoes the requested path without validating it.
                Outcome::Synced => {
                    let requested: PathRequest<'_> = decode_record(&mut Reader::new(body))?;
                    requested.encode(response.out);
                    Ok(())
                }
                Outcome::Error(code) => Err(*code),
            }
        });
        self.memory_growth.add(connection.output.allocated_bytes() - before);
        self.sample_write(connection, request, outcome, self.activity.responses.last);
        if op == OpCode::CloseSession {
            self.close(connection);
        }
    }
}
