//! Framing: an int32 length, then that many bytes.
//!
//! Used on client connections (limit `jute.maxbuffer`) and election connections (limit 512 KiB).

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// The longest election message, in bytes, without its length.
pub const ELECTION_FRAME_LIMIT: usize = 512 * 1024;

/// A length that no frame may have. The stream cannot be read any further.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("frame length {length}: expected 0 to {limit} bytes")]
pub struct FrameError {
    /// The length on the wire.
    pub length: i32,
    /// The longest frame allowed here.
    pub limit: usize,
}

/// Bytes of the body of the frame at the beginning of `bytes`, whether or not that has come; `None`
/// when not even its length is there.
#[inline]
pub fn length(bytes: &[u8], limit: usize) -> Result<Option<usize>, FrameError> {
    let Some(length) = bytes.first_chunk().map(|head| i32::from_be_bytes(*head)) else {
        return Ok(None);
    };
    match usize::try_from(length) {
        Ok(size) if size <= limit => Ok(Some(size)),
        _ => Err(FrameError { length, limit }),
    }
}

/// The body of the frame at the beginning of `bytes`, borrowed; `None` when it is not all there.
/// The next frame begins `4 + body.len()` bytes further on.
pub fn peek(bytes: &[u8], limit: usize) -> Result<Option<&[u8]>, FrameError> {
    Ok(length(bytes, limit)?.and_then(|size| bytes[4..].get(..size)))
}

/// Takes the frame at the beginning of `buffer` out of it without copying; `None` when it is not
/// all there, in which case `buffer` is left as it was.
pub fn take(buffer: &mut BytesMut, limit: usize) -> Result<Option<Bytes>, FrameError> {
    let Some(size) = peek(buffer, limit)?.map(<[u8]>::len) else {
        return Ok(None);
    };
    buffer.advance(4);
    Ok(Some(buffer.split_to(size).freeze()))
}

/// Appends a frame whose body is whatever `body` appends.
///
/// # Panics
/// When the body is longer than `i32::MAX`.
#[inline(always)]
pub fn write(out: &mut BytesMut, body: impl FnOnce(&mut BytesMut)) {
    let start = out.len();
    out.put_i32(0);
    body(out);
    let length = i32::try_from(out.len() - start - 4).expect("no frame holds 2 GiB");
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}
