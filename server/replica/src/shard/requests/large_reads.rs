//! Runs reads whose responses take more than one chunk to build.
//!
//! Such a read holds a frozen tree, which retains everything that is overwritten or deleted
//! meanwhile. A shard therefore runs one at a time, in its own time slices, whether or not the
//! client reads its output. The other large reads are queued, and restart from the beginning when
//! they reach the front. Only their own connections wait for them.

use bytes::Bytes;
use jute::request::RequestHeader;
use jute::{Decode, OpCode, Reader};
use tree::DataTree;

use crate::buffers::output_buffer::OutputBuffer;
use crate::cost::MULTI_READ_OP_COST;
use crate::reads::incremental_read::IncrementalRead;
use crate::reads::read_budget::{MultiReadLimits, Progress, ReadError};
use crate::shard::Shard;
use crate::shard::connection::pending::{Pending, Responder};
use crate::shard::connection::{Connection, ConnectionState};
use crate::shard::io::REQUEST_HEADER_BYTES;
use crate::shard::limits::large_read_queue::{ActiveRead, Class, Decision};
use crate::shard::state::{ShardState, Step};

impl Shard {
    /// Whether a large read is waiting for [`run_read_chunk`](Self::run_read_chunk).
    #[must_use]
    pub fn has_active_read(&self) -> bool {
        self.state.large_reads.active().is_some()
    }

    /// Runs one chunk of the active large read, if there is one.
    pub fn run_read_chunk(&mut self, tree: &DataTree) {
        let Self { state, connections, .. } = self;
        let Some(mut active) = state.large_reads.take_active() else { return };
        if let Some(connection) = connections.get_mut(&active.connection)
            && connection.state != ConnectionState::Closing
        {
            state.large_reads.queue().charge_chunk(&mut active.class);
            let before = active.read.response().allocated_bytes();
            let progress = active.read.run_chunk(state.limits.read_chunk_cost(), &mut 0);
            state.memory_growth.add(active.read.response().allocated_bytes() - before);
            match progress {
                Ok(Progress::Partial) => {
                    let free_bytes =
                        state.memory_growth.bytes_max().max(state.usage.unshared_bytes());
                    let needs_turn = active.read.response().allocated_bytes() > free_bytes;
                    let (queue, waiter) =
                        (state.large_reads.queue(), (connection.id, connection.address));
                    if queue.decide(waiter, &mut active.class, needs_turn) == Decision::Continue {
                        state.large_reads.set_active(active);
                        return self.check_memory_if_due(tree);
                    }
                    connection.output.fill_gap(|_| ());
                }
                end => state.finish_large_read(connection, &mut active, end.map(drop)),
            }
            state.wake(connection);
        }
        state.large_reads.queue().end_turn();
        state.deferred_drop.add(active);
        self.after_step(Step::Shard(tree));
    }

    /// Starts the next queued large read if none is active and the tree is readable.
    #[inline]
    pub(in crate::shard) fn start_queued_read(&mut self, tree: &DataTree) {
        let Self { state, connections, .. } = self;
        while state.large_reads.can_start_next()
            && state.may_read(tree)
            && let Some((first, class)) = state.large_reads.queue().pop()
        {
            if let Some(connection) = connections.get_mut(&first)
                && let Some(Pending::Read { frame, .. }) = connection.pending.first()
            {
                let (xid, read) =
                    new_incremental_read(tree, connection, frame, state.limits.multi_read);
                let read = read.expect("a queued read was validated when it first started");
                state.activate_read(tree, connection, xid, read, class);
            } else {
                state.large_reads.queue().end_turn();
            }
        }
    }
}

impl ShardState {
    /// Runs the first chunk of a large read, and responds if that completes it.
    /// Otherwise the read becomes active or is queued. The connection must have no other pending
    /// request.
    pub(in crate::shard) fn start_large_read(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        frame: &Bytes,
    ) {
        let (xid, mut read) = new_incremental_read(tree, connection, frame, self.limits.multi_read);
        let progress = match &mut read {
            Ok(read) => read.run_chunk(self.limits.read_chunk_cost(), &mut self.slice_cost),
            Err(error) => Err(*error),
        };
        match (read, progress) {
            (Ok(read), Ok(Progress::Partial)) => {
                let waiting = Pending::Read {
                    frame: frame.clone(),
                    arrived: self.now,
                    responder: Responder::Incremental,
                };
                self.enqueue(connection, frame.len(), waiting);
                if self.large_reads.is_idle() {
                    return self.activate_read(tree, connection, xid, read, Class::NEW);
                }
                self.large_reads.queue().push((connection.id, connection.address));
            }
            (mut read, progress) => {
                connection.last_sent_zxid = connection.last_sent_zxid.max(tree.last_zxid());
                let mut read = progress.and(read.as_mut().map_err(|error| *error));
                let is_error = read.is_err();
                if let Ok(read) = &mut read {
                    self.set_read_watches(tree, connection, read);
                }
                self.write_large_response(
                    xid,
                    connection.last_sent_zxid,
                    read,
                    &mut connection.output,
                );
                self.count_sent(connection, 1);
                self.sample_read(connection, frame, self.activity.responses.last, is_error);
            }
        }
    }

    /// Makes `read` the active read. A gap in the output keeps the events of later changes behind
    /// its response.
    fn activate_read(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        xid: i32,
        mut read: IncrementalRead,
        class: Class,
    ) {
        self.set_read_watches(tree, connection, &mut read);
        connection.last_sent_zxid = connection.last_sent_zxid.max(tree.last_zxid());
        connection.output.add_gap();
        self.large_reads.set_active(Box::new(ActiveRead {
            connection: connection.id,
            xid,
            zxid: connection.last_sent_zxid,
            read,
            class,
        }));
    }

    /// Sets the watches of a read that sees `tree`. A read that restarts sets them again.
    fn set_read_watches(
        &mut self,
        tree: &DataTree,
        connection: &Connection,
        read: &mut IncrementalRead,
    ) {
        for (kind, path) in read.take_watches() {
            self.slice_cost += MULTI_READ_OP_COST;
            self.watch(kind, &path, connection, tree.last_zxid());
        }
    }

    fn finish_large_read(
        &mut self,
        connection: &mut Connection,
        active: &mut ActiveRead,
        end: Result<(), ReadError>,
    ) {
        let ActiveRead { xid, zxid, read, .. } = active;
        connection
            .output
            .fill_gap(|output| self.write_large_response(*xid, *zxid, end.map(|()| read), output));
        self.count_sent(connection, 1);
        if let Some(Pending::Read { frame, .. }) = self.dequeue(connection) {
            self.sample_read(connection, &frame, self.activity.responses.last, end.is_err());
        }
        self.close_if_drained(connection);
    }

    fn write_large_response(
        &mut self,
        xid: i32,
        zxid: i64,
        read: Result<&mut IncrementalRead, ReadError>,
        output: &mut OutputBuffer,
    ) {
        let before = output.len();
        match read {
            Ok(read) => read.write_response(xid, zxid, output),
            Err(error) => {
                self.counters.responses_refused += u64::from(error == ReadError::TooLarge);
                output.response(xid, zxid, |_| Err(error.code()));
            }
        }
        self.activity.responses.add(output.frame_bytes_since(before));
    }
}

fn new_incremental_read(
    tree: &DataTree,
    connection: &Connection,
    frame: &Bytes,
    limits: MultiReadLimits,
) -> (i32, Result<IncrementalRead, ReadError>) {
    let header = RequestHeader::decode(&mut Reader::new(frame))
        .expect("the request header was decoded before");
    let op = OpCode::from_code(header.op).expect("the opcode was recognized before");
    let (request, caller) = (frame.slice(REQUEST_HEADER_BYTES..), connection.session_and_ids());
    (
        header.xid,
        IncrementalRead::new(tree, op, request, caller, connection.is_clickhouse(), limits),
    )
}
