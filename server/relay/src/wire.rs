//! The headers of frames, whose xid has 32 bits, or 64 for a ClickHouse client that asks for it.

use bytes::{BufMut as _, BytesMut};
use jute::{Decode as _, Reader, frame};

use crate::io::{Close, Reason};

/// The size of the length that precedes a frame.
pub(crate) const PREFIX_BYTES: usize = 4;

/// The width of a connection's xids.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Xids {
    #[default]
    Short,
    Long,
}

/// The start of a request. Its sizes include the length prefix.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub(crate) xid: i64,
    pub(crate) op: i32,
    pub(crate) header_bytes: usize,
    pub(crate) frame_bytes: usize,
}

/// The start of a response or an event. Its sizes include the length prefix.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reply {
    pub(crate) xid: i64,
    pub(crate) zxid: i64,
    pub(crate) err: i32,
    pub(crate) header_bytes: usize,
    pub(crate) frame_bytes: usize,
}

impl Reply {
    /// Whether a busy server sent this unasked, to keep a waiting client connected.
    pub(crate) fn is_heartbeat(&self) -> bool {
        self.xid == i64::from(jute::request::xid::PING) && self.zxid == -1
    }

    pub(crate) fn is_event(&self) -> bool {
        self.xid == i64::from(jute::request::xid::NOTIFICATION)
    }

    pub(crate) fn is_move(&self) -> bool {
        self.xid == i64::from(jute::moves::XID)
    }
}

impl Xids {
    const fn bytes(self) -> usize {
        match self {
            Self::Short => size_of::<i32>(),
            Self::Long => size_of::<i64>(),
        }
    }

    /// Reads the header at the start of `input`, once it has arrived.
    pub(crate) fn request(self, input: &[u8], limit: usize) -> Result<Option<Request>, Close> {
        let header_bytes = PREFIX_BYTES + self.bytes() + size_of::<i32>();
        let Some(frame_bytes) = frame_bytes(input, header_bytes, limit)? else { return Ok(None) };
        let reader = &mut Reader::new(&input[PREFIX_BYTES..]);
        let (xid, op) = (self.decode(reader)?, i32::decode(reader)?);
        Ok(Some(Request { xid, op, header_bytes, frame_bytes }))
    }

    /// Reads the header at the start of `input`, once it has arrived.
    pub(crate) fn reply(self, input: &[u8]) -> Result<Option<Reply>, Close> {
        let header_bytes = PREFIX_BYTES + self.bytes() + size_of::<i64>() + size_of::<i32>();
        let limit = i32::MAX as usize;
        let Some(frame_bytes) = frame_bytes(input, header_bytes, limit)? else { return Ok(None) };
        let reader = &mut Reader::new(&input[PREFIX_BYTES..]);
        let (xid, zxid, err) = (self.decode(reader)?, i64::decode(reader)?, i32::decode(reader)?);
        Ok(Some(Reply { xid, zxid, err, header_bytes, frame_bytes }))
    }

    fn decode(self, reader: &mut Reader<'_>) -> Result<i64, jute::DecodeError> {
        match self {
            Self::Short => i32::decode(reader).map(i64::from),
            Self::Long => i64::decode(reader),
        }
    }

    /// Appends a request of the proxy's own.
    pub(crate) fn write(self, xid: i32, op: i32, body: &[u8], out: &mut BytesMut) {
        frame::write(out, |out| {
            out.put_int(xid.into(), self.bytes());
            out.put_i32(op);
            out.put_slice(body);
        });
    }
}

/// Takes a frame that the proxy must read whole, with its length prefix.
pub(crate) fn take_frame(input: &mut BytesMut, limit: usize) -> Result<Option<BytesMut>, Close> {
    let length = frame::peek(input, limit)?.map(<[u8]>::len);
    Ok(length.map(|length| input.split_to(PREFIX_BYTES + length)))
}

/// Returns the size of the first frame, once its header has arrived.
fn frame_bytes(input: &[u8], header_bytes: usize, limit: usize) -> Result<Option<usize>, Close> {
    let Some(length) = frame::length(input, limit)? else { return Ok(None) };
    let least = header_bytes - PREFIX_BYTES;
    if length < least {
        let why = format!("frame length {length}: expected a header of {least} bytes");
        return Err(Reason::Malformed.because(why));
    }
    Ok((input.len() >= header_bytes).then_some(PREFIX_BYTES + length))
}
