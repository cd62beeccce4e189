//! Loads the znodes of pipelined reads into the CPU cache before the reads are answered.

use jute::request::RequestHeader;
use jute::{Decode as _, OpCode, Reader};
use tree::DataTree;

use crate::shard::io::PREFIX_BYTES;
use crate::shard::limits::RECEIVE_CHUNK;

/// The size of the frame at which the search for reads ends. It bounds the bytes that are hashed.
const FRAME_BYTES_MAX: usize = 1024;

/// Prefetches the znodes that the first chunk of `input` reads. A single request gains nothing.
#[inline]
pub(crate) fn prefetch_reads(tree: &DataTree, input: &[u8]) {
    if frames(input).nth(1).is_some() {
        tree.prefetch(frames(input).take(RECEIVE_CHUNK.requests).filter_map(read_path));
    }
}

fn frames(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let frame = jute::frame::peek(input, FRAME_BYTES_MAX).ok()??;
        input = &input[PREFIX_BYTES + frame.len()..];
        Some(frame)
    })
}

fn read_path(frame: &[u8]) -> Option<&[u8]> {
    let mut reader = Reader::new(frame);
    match OpCode::from_code(RequestHeader::decode(&mut reader).ok()?.op)? {
        OpCode::GetData | OpCode::Exists | OpCode::GetChildren | OpCode::GetChildren2 => {
            reader.buffer().ok()?
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use jute::Encode as _;

    use super::*;

    #[test]
    fn paths_come_only_from_complete_reads() {
        let mut input = BytesMut::new();
        let requests = [
            (OpCode::GetData, Some("/a")),
            (OpCode::Delete, Some("/b")),
            (OpCode::Exists, None),
            (OpCode::GetChildren2, Some("/c")),
            (OpCode::GetData, Some("/d")),
        ];
        for (op, path) in requests {
            jute::frame::write(&mut input, |out| {
                RequestHeader { xid: 1, op: op.code() }.encode(out);
                path.encode(out);
            });
        }
        let paths = frames(&input[..input.len() - 1]).filter_map(read_path);
        assert_eq!(Vec::from_iter(paths), [b"/a", b"/c"]);
    }
}
