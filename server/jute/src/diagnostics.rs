//! What a transaction's header says about its origin.

use crate::op_code::OpCode;
use crate::txn::TxnHeader;

/// Whether the leader has closed a session on its own initiative. A client's request has an xid.
#[must_use]
pub fn is_expiry(header: &TxnHeader) -> bool {
    header.op == OpCode::CloseSession && header.cxid == 0
}
