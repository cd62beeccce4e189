//! Helpers to encode client requests, decode responses, and produce a change for watch tests.

use std::convert::Infallible;

use bytes::{Bytes, BytesMut};
use jute::request::{ConnectRequest, RequestHeader};
use jute::response::ReplyHeader;
use jute::txn::{SetDataTxn, Txn, TxnHeader};
use jute::{Decode, Encode, OpCode, Reader, Trailing};
use tree::{ApplyMode, Change, DataTree};

/// The maximum size of a frame to decode.
const FRAME_BYTES_MAX: usize = 1 << 30;

/// Returns the connect request frame for a new session with a timeout of 5 seconds.
#[must_use]
pub fn connect() -> BytesMut {
    connect_with_timeout(5000)
}

/// Like [`connect`], with the given session timeout.
#[must_use]
pub fn connect_with_timeout(timeout_ms: i32) -> BytesMut {
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        timeout_ms,
        session_id: 0,
        password: None,
        read_only: Trailing(None),
    };
    let mut out = BytesMut::new();
    jute::frame::write(&mut out, |out| request.encode(out));
    out
}

/// Like [`connect`], for a ClickHouse client with `use_xid_64`. The frame's length does not count
/// the byte after the version.
#[must_use]
pub fn connect_with_long_xids() -> BytesMut {
    let plain = connect();
    let version = jute::keeper::XID_64_VERSION.to_be_bytes();
    [&plain[..4], &version, &[0], &plain[8..]].concat()[..].into()
}

/// Like [`push_request`], with a 64-bit xid.
pub fn push_long_request(xid: i64, op: OpCode, body: &impl Encode, out: &mut BytesMut) {
    jute::frame::write(out, |out| {
        xid.encode(out);
        op.encode(out);
        body.encode(out);
    });
}

/// Appends a request frame to `out`.
pub fn push_request(xid: i32, op: OpCode, body: &(impl Encode + ?Sized), out: &mut BytesMut) {
    jute::frame::write(out, |out| {
        RequestHeader { xid, op: op.code() }.encode(out);
        body.encode(out);
    });
}

/// Splits a server's output into the reply header and the body of each frame.
///
/// # Panics
/// If the output has an invalid frame or header.
#[must_use]
pub fn decode_replies(mut output: BytesMut) -> Vec<(ReplyHeader, Bytes)> {
    let mut replies = Vec::new();
    while let Some(frame) = jute::frame::take(&mut output, FRAME_BYTES_MAX).expect("a valid frame")
    {
        let mut reader = Reader::new(&frame);
        let header = ReplyHeader::decode(&mut reader).expect("a reply header");
        replies.push((header, Bytes::copy_from_slice(reader.take_rest())));
    }
    replies
}

/// Returns a write function for a socket that accepts all bytes and appends them to `taken`.
pub fn socket(taken: &mut BytesMut) -> impl FnMut(&[u8]) -> Result<usize, Infallible> {
    |bytes| {
        taken.extend_from_slice(bytes);
        Ok(bytes.len())
    }
}

/// Applies a setData on the root from an unrelated session, and returns the resulting changes.
pub fn change_root(tree: &mut DataTree, zxid: i64) -> Vec<Change> {
    let header = TxnHeader { client_id: 9, cxid: 1, zxid, time_ms: 0, op: OpCode::SetData };
    let txn = Txn::SetData(SetDataTxn { path: "/", data: None, version: 1 });
    let mut changes = Vec::new();
    tree.apply(&header, &txn, ApplyMode::Live, &mut changes);
    changes
}
