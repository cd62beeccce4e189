//! Admits large requests with [permits](crate::shard::limits::permits).
//!
//! A permit is never taken away. A client that stops in the middle of a request loses its permit
//! with its connection, when its session times out.

use bytes::Bytes;
use jute::request::{RequestHeader, SetDataRequest};
use jute::{Decode as _, Encode as _, OpCode, OpKind, Reader};
use tree::keeper::MULTI_READ_BYTES_MAX;

use crate::request::ConnectionId;
use crate::shard::Shard;
use crate::shard::connection::{Connection, ConnectionState};
use crate::shard::io::{PREFIX_BYTES, ProtocolError};
use crate::shard::limits::permits::Permits;
use crate::shard::state::ShardState;

/// The multiple of `small_frame_bytes_max` that may arrive without a permit. Requests up to that
/// size never wait for the uploads of other clients.
const FREE_ARRIVAL_MULTIPLE: usize = 4;

impl Shard {
    /// Grants free permits to queued connections and wakes them.
    #[inline]
    pub(in crate::shard) fn grant_permits(&mut self) {
        while let Some((id, bytes)) = self.state.admission.arriving.grant_next() {
            self.resume_queued(id).to_arrive = bytes;
        }
        while let Some((id, bytes)) = self.state.admission.processing.grant_next() {
            self.resume_queued(id).to_process = bytes;
        }
    }

    fn resume_queued(&mut self, id: ConnectionId) -> &mut Permits {
        let connection =
            self.connections.get_mut(&id).expect("a closed connection has left the permit queues");
        self.state.wake(connection);
        connection.permits.is_queued = false;
        &mut connection.permits
    }
}

impl ShardState {
    /// Returns the size of the largest frame that is read from a connection.
    #[inline]
    pub(in crate::shard) fn frame_bytes_max(&self, connection: &Connection) -> usize {
        let read_bytes_max = if connection.is_clickhouse() { MULTI_READ_BYTES_MAX } else { 0 };
        self.limits.frame_bytes_max.max(read_bytes_max)
    }

    /// Returns what to handle of a ClickHouse request that exceeds `jute.maxbuffer`.
    ///
    /// A write becomes a `setData` without a path, which fails in its turn with `BadArguments`.
    /// After a closed connection or a `MarshallingError`, ClickHouse would give up its session and
    /// retry for minutes.
    ///
    /// # Errors
    /// Fails unless the request is a multi read or a write.
    pub(in crate::shard) fn check_oversized(&self, frame: Bytes) -> Result<Bytes, ProtocolError> {
        let header = RequestHeader::decode(&mut Reader::new(&frame))?;
        match OpCode::from_code(header.op) {
            Some(OpCode::MultiRead) => Ok(frame),
            Some(op) if op.kind() == OpKind::Write => {
                let header = RequestHeader { op: OpCode::SetData.code(), ..header };
                let body = SetDataRequest { path: "".into(), data: None, version: -1 };
                Ok([header.to_bytes(), body.to_bytes()].concat().into())
            }
            _ => Err(ProtocolError(format!(
                "frame length {}: expected 0 to {} bytes",
                frame.len(),
                self.limits.frame_bytes_max
            ))),
        }
    }

    /// Returns whether the connection may go on with a large frame, of which `arrived_bytes` are in
    /// its buffer. If not, the connection is queued for a permit. If the frame is complete, the
    /// caller must consume it, and then release the permits.
    ///
    /// # Errors
    /// Fails before the handshake, because a connect request is never large.
    pub(in crate::shard) fn admit(
        &mut self,
        connection: &mut Connection,
        frame_bytes: usize,
        arrived_bytes: usize,
    ) -> Result<bool, ProtocolError> {
        if connection.state == ConnectionState::New {
            return Err(ProtocolError(format!(
                "invalid frame length {frame_bytes}: expected a connect request"
            )));
        }
        let is_complete = arrived_bytes >= PREFIX_BYTES + frame_bytes;
        let free_bytes = FREE_ARRIVAL_MULTIPLE.saturating_mul(self.limits.small_frame_bytes_max);
        let Connection { id, address, permits, .. } = connection;
        let (pool, permit) = match is_complete {
            true => (&mut self.admission.processing, &mut permits.to_process),
            false if arrived_bytes <= free_bytes => return Ok(true),
            false => (&mut self.admission.arriving, &mut permits.to_arrive),
        };
        if *permit == 0 {
            if !pool.take_or_queue((*id, *address), frame_bytes) {
                permits.is_queued = true;
                return Ok(false);
            }
            *permit = frame_bytes;
        }
        Ok(true)
    }
}
