//! Loads the znodes of upcoming writes into the CPU's cache.
//!
//! Most of the time of a lookup is spent waiting for memory. Writes come in batches, so the waits
//! of a whole batch can overlap. This changes no state and no output.

use jute::txn::{TxnHeader, op_of};
use jute::{OpCode, Reader};

use super::{Replica, Role};
use crate::io::{Input, PeerMessage};

/// The length of the longest path that is prefetched. Hashing a path is not charged to the chunk
/// budget here, so it must stay cheap.
const PATH_BYTES_MAX: usize = 256;

impl Replica {
    /// Prefetches the znodes that the leader needs to validate the requests in `inputs`. Pass a few
    /// dozen inputs, just before they are handled.
    pub fn prefetch(&self, inputs: &[Input]) {
        if inputs.len() < 2 || !matches!(self.role, Role::Leader(_)) {
            return;
        }
        let paths = inputs.iter().filter_map(|input| match input {
            Input::Request { request, .. }
            | Input::Message { message: PeerMessage::Request(request, _), .. } => {
                leading_path(request.op, &request.body)
            }
            _ => None,
        });
        self.tree.read().prefetch(paths);
    }

    /// Prefetches the znodes of the transactions that the next chunk may apply.
    pub(super) fn prefetch_unapplied(&self) {
        if self.backlog.payloads().len() < 2 || self.is_mid_transaction() {
            return;
        }
        let payloads = self.backlog.payloads().take(self.config.chunk_operations);
        let paths = payloads
            .filter_map(|payload| leading_path(op_of(payload)?, payload.get(TxnHeader::SIZE..)?));
        self.tree.read().prefetch(paths);
    }
}

/// Returns the path of a write to a single znode. Its request and its transaction both start with
/// the path.
fn leading_path(op: OpCode, body: &[u8]) -> Option<&[u8]> {
    match op {
        OpCode::Create | OpCode::Create2 | OpCode::SetData | OpCode::Delete => {
            Reader::with_length_limit(body, PATH_BYTES_MAX).buffer().ok()?
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use jute::Encode;
    use jute::txn::SetDataTxn;

    use super::*;

    #[test]
    fn only_short_paths_of_single_writes_are_prefetched() {
        let body = |path| SetDataTxn { path, data: Some(b"data"), version: 1 }.to_bytes();
        assert_eq!(leading_path(OpCode::SetData, &body("/a")), Some(&b"/a"[..]));
        assert_eq!(leading_path(OpCode::Multi, &body("/a")), None);
        assert_eq!(leading_path(OpCode::SetData, &body("/a")[..5]), None);
        let long = "/".repeat(PATH_BYTES_MAX + 1);
        assert_eq!(leading_path(OpCode::SetData, &body(&long)), None);
    }
}
