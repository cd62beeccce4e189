//! What deciding is asked.

use jute::txn::TxnHeader;
use jute::{OpCode, OwnedId};

/// Bytes by which a transaction may be longer than its request at most: what few words in a request
/// stand for. A server of Java takes a record of one frame (`jute.maxbuffer`) and as much again,
/// from its peers and from its own log.
pub(super) const GROWTH_BYTES_MAX: usize = 512 * 1024;

/// A write request of a client, or of the server itself (createSession, closeSession).
#[derive(Clone, Copy, Debug)]
pub struct PrepRequest<'a> {
    /// The session that asks.
    pub session: i64,
    /// The client's number of the request.
    pub cxid: i32,
    /// What it asks for.
    pub op: OpCode,
    /// The record behind the request header, undecoded. Of CreateSession: the granted timeout as
    /// an int32.
    pub body: &'a [u8],
    /// What the connection has proved of its identity.
    pub auth: &'a [OwnedId],
    /// The zxid the transaction gets: the next one, used also when the request fails.
    pub zxid: i64,
    /// The leader's wall clock, milliseconds since 1970.
    pub time_ms: i64,
}

impl PrepRequest<'_> {
    /// The header of the transaction, of type `op`.
    pub(super) fn header(&self, op: OpCode) -> TxnHeader {
        TxnHeader {
            client_id: self.session,
            cxid: self.cxid,
            zxid: self.zxid,
            time_ms: self.time_ms,
            op,
        }
    }
}

/// Fills in the length of the list that follows the header of `transaction`.
pub(super) fn set_count(transaction: &mut [u8], count: usize) {
    set_length(&mut transaction[TxnHeader::SIZE..], count);
}

/// Fills in a length at the beginning of `out`.
pub(super) fn set_length(out: &mut [u8], length: usize) {
    let length = i32::try_from(length).expect("a frame is shorter than 2 GiB");
    out[..4].copy_from_slice(&length.to_be_bytes());
}
