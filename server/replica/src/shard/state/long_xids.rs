//! Translates between the 64-bit xids of a ClickHouse client (`use_xid_64`) and the 32-bit xids of
//! the server and its log.
//!
//! Each request gets a 32-bit xid when it is read from the input. Its response gets the client's
//! xid back when it is written to the socket. The reserved xids are negative and keep their value.

use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _, BytesMut};
use jute::keeper::XID_64_VERSION;

use crate::shard::io::{PREFIX_BYTES, ProtocolError, REQUEST_HEADER_BYTES};

/// The bytes that a 64-bit xid adds to a frame.
const EXTRA_BYTES: usize = 4;

/// The most output that is translated at a time.
const CHUNK_BYTES: usize = 16 * 1024;

/// Converts the connect request of `frame_bytes` at the start of `input` to ZooKeeper's form.
/// Returns whether it asks for 64-bit xids, or `None` if its last byte has not arrived.
pub(crate) fn read_handshake(
    input: &mut BytesMut,
    frame_bytes: usize,
) -> Result<Option<bool>, ProtocolError> {
    const FLAG_AT: usize = PREFIX_BYTES + 4;
    let refuse = |setting: &str| {
        Err(ProtocolError(format!("unsupported handshake: turn off ClickHouse's {setting}")))
    };
    match (&input[PREFIX_BYTES..][..frame_bytes]).try_get_i32() {
        Ok(XID_64_VERSION) => {}
        Ok(version) if version == XID_64_VERSION + 1 => {
            return refuse("pass_opentelemetry_tracing_context");
        }
        _ => return Ok(Some(false)),
    }
    // The frame's length does not count the flag for compression, which follows the version.
    if input.len() <= PREFIX_BYTES + frame_bytes {
        return Ok(None);
    }
    if input[FLAG_AT] != 0 {
        return refuse("use_compression");
    }
    input.copy_within(..FLAG_AT, 1);
    input.advance(1);
    Ok(Some(true))
}

/// The translation for one connection.
#[derive(Debug, Default)]
pub(crate) struct LongXids {
    /// The client's xid of each request whose response was not translated yet.
    pending: BTreeMap<i32, i64>,
    last_xid: i32,
    /// Whether the connect response has passed, which has no xid.
    is_connected: bool,
    /// The bytes of the current output frame that were not translated yet.
    frame_bytes_left: usize,
    /// The translated output that the socket has not taken.
    translated: BytesMut,
    /// The size that `translated` had in the connection's output.
    source_bytes: usize,
}

impl LongXids {
    /// Replaces the xid of the complete frame at the start of `input`, and returns its new size.
    /// The length prefix that remains is not valid.
    pub(crate) fn shorten(
        &mut self,
        input: &mut BytesMut,
        frame_bytes: usize,
    ) -> Result<usize, ProtocolError> {
        if frame_bytes < REQUEST_HEADER_BYTES + EXTRA_BYTES {
            return Err(ProtocolError(format!(
                "invalid frame length {frame_bytes}: expected a 64-bit xid and an opcode"
            )));
        }
        let (long, op) = {
            let mut header = &input[PREFIX_BYTES..];
            (header.get_i64(), header.get_i32())
        };
        let short = match i32::try_from(long) {
            // The response to a ping has the reserved xid, whatever the request had.
            _ if op == jute::OpCode::Ping.code() => jute::request::xid::PING,
            Ok(reserved) if reserved < 0 => reserved,
            _ => {
                self.last_xid = self.last_xid % i32::MAX + 1;
                self.pending.insert(self.last_xid, long);
                self.last_xid
            }
        };
        input.advance(EXTRA_BYTES);
        (&mut input[PREFIX_BYTES..]).put_i32(short);
        Ok(frame_bytes - EXTRA_BYTES)
    }

    /// Passes the translation of `output` to `write`, and returns the number of bytes of `output`
    /// that are done. Until the socket has taken all of a chunk, that chunk stays in `output`.
    pub(crate) fn write<E>(
        &mut self,
        output: &[u8],
        write: &mut impl FnMut(&[u8]) -> Result<usize, E>,
    ) -> Result<usize, E> {
        if self.translated.is_empty() {
            self.source_bytes = self.translate(&output[..output.len().min(CHUNK_BYTES)]);
        }
        while !self.translated.is_empty() {
            match write(&self.translated)? {
                0 => return Ok(0),
                written => self.translated.advance(written),
            }
        }
        Ok(self.source_bytes)
    }

    /// Translates `chunk` up to an incomplete header, and returns the number of bytes consumed.
    fn translate(&mut self, chunk: &[u8]) -> usize {
        let mut rest = chunk;
        loop {
            let (body, after) = rest.split_at(self.frame_bytes_left.min(rest.len()));
            self.translated.extend_from_slice(body);
            (rest, self.frame_bytes_left) = (after, self.frame_bytes_left - body.len());
            if rest.len() < PREFIX_BYTES + 4 {
                return chunk.len() - rest.len();
            }
            let length = rest.get_u32();
            if std::mem::replace(&mut self.is_connected, true) {
                let short = rest.get_i32();
                self.translated.put_u32(length + EXTRA_BYTES as u32);
                self.translated.put_i64(self.pending.remove(&short).unwrap_or(short.into()));
                self.frame_bytes_left = length as usize - 4;
            } else {
                self.translated.put_u32(length);
                self.frame_bytes_left = length as usize;
            }
        }
    }
}
