//! Applies a multi or a closeSession incrementally. The payload is decoded as it is applied, so the
//! duration of one step does not depend on the size of the transaction.
//!
//! Between two steps, the tree holds a partly applied transaction and [`DataTree::is_consistent`]
//! returns false.

use bytes::{Buf, Bytes};
use jute::txn::{MultiMember, TxnDigest, TxnHeader, is_bodiless};
use jute::{Decode, DecodeError, OpCode, Reader};

use crate::apply::{ApplyMode, TxnResult, unapplied};
use crate::budget::Budget;
use crate::change::Change;
use crate::collections::path_set::PathSet;
use crate::tree::DataTree;
use crate::znodes::node_map::PREFETCH_PATHS_MAX;

/// The progress of applying one multi or closeSession to a tree.
#[derive(Debug)]
pub struct IncrementalApply {
    header: TxnHeader,
    /// The undecoded part of the payload, starting at the next multi member or listed path.
    rest: Bytes,
    /// The number of members or paths left in `rest`.
    count: usize,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Multi { failed: Option<usize>, results: Vec<TxnResult> },
    CloseSession { owned: PathSet },
}

impl IncrementalApply {
    /// Whether transactions of type `op` can be applied incrementally.
    #[must_use]
    pub const fn is_for(op: OpCode) -> bool {
        matches!(op, OpCode::Multi | OpCode::CloseSession)
    }

    /// Starts to apply a log payload whose type satisfies [`is_for`](Self::is_for).
    ///
    /// # Errors
    /// If the payload cannot be decoded.
    pub fn new(mut payload: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(&payload);
        let header = TxnHeader::read(&mut reader)?;
        let has_list = header.op == OpCode::Multi || !is_bodiless(reader.rest());
        let count = if has_list { reader.length()?.unwrap_or(0) } else { 0 };
        let kind = match header.op {
            OpCode::Multi => {
                let failed = first_error(reader.clone(), count)?;
                Kind::Multi { failed, results: Vec::with_capacity(count) }
            }
            _ => Kind::CloseSession { owned: PathSet::new() },
        };
        payload.advance(reader.offset());
        Ok(Self { header, rest: payload, count, kind })
    }

    /// Returns the transaction's header.
    #[must_use]
    pub const fn header(&self) -> TxnHeader {
        self.header
    }

    /// Continues to apply the transaction in [`ApplyMode::Live`] until `budget` is spent. Returns
    /// the result once the transaction is complete, and `None` before that.
    ///
    /// # Errors
    /// If the payload cannot be decoded. The tree is unusable after an error.
    pub fn resume(
        &mut self,
        tree: &mut DataTree,
        budget: &mut Budget,
        changes: &mut Vec<Change>,
    ) -> Result<Option<TxnResult>, DecodeError> {
        let TxnHeader { zxid, client_id: session, .. } = self.header;
        tree.expect_newer(zxid);
        if std::mem::take(&mut tree.is_consistent)
            && let Kind::CloseSession { owned } = &mut self.kind
        {
            *owned = tree.take_ephemerals(session);
        }
        while self.has_more() {
            if budget.is_spent() {
                return Ok(None);
            }
            if let Kind::CloseSession { owned } = &self.kind
                && owned.len().is_multiple_of(PREFETCH_PATHS_MAX)
            {
                tree.prefetch(owned.iter().take(PREFETCH_PATHS_MAX).map(|path| path.as_bytes()));
            }
            budget.spend(self.apply_next(tree, changes)?);
        }
        let result = match &mut self.kind {
            Kind::Multi { results, .. } => TxnResult::Multi(std::mem::take(results)),
            Kind::CloseSession { .. } => {
                tree.sessions.remove(&session);
                TxnResult::CloseSession
            }
        };
        tree.finish_txn(zxid);
        tree.is_consistent = true;
        Ok(Some(result))
    }

    /// Returns the digest that the leader logged, if any. Call it after the last step, because the
    /// digest ends the payload.
    #[must_use]
    pub fn logged_digest(&self) -> Option<TxnDigest> {
        debug_assert!(!self.has_more(), "only the digest is left to decode");
        TxnDigest::decode_all(&self.rest).ok()
    }

    fn has_more(&self) -> bool {
        self.count > 0 || matches!(&self.kind, Kind::CloseSession { owned } if owned.len() > 0)
    }

    /// Applies the next member or listed path. After the end of a closeSession's list, deletes one
    /// unlisted ephemeral znode instead. Returns the number of bytes processed.
    fn apply_next(
        &mut self,
        tree: &mut DataTree,
        changes: &mut Vec<Change>,
    ) -> Result<usize, DecodeError> {
        if self.count == 0
            && let Kind::CloseSession { owned } = &mut self.kind
            && let Some(path) = owned.pop_first()
        {
            let _gone_already = tree.delete(self.header.zxid, &path, ApplyMode::Live, changes);
            return Ok(path.len());
        }
        let mut reader = Reader::new(&self.rest);
        match &mut self.kind {
            Kind::Multi { failed, results } => {
                let MultiMember { op, txn } = MultiMember::decode(&mut reader)?;
                results.push(match *failed {
                    Some(failed) => unapplied(&txn, results.len(), failed),
                    None => tree.apply_one(&self.header, op, &txn, ApplyMode::Live, changes),
                });
            }
            Kind::CloseSession { owned } => {
                let path = <&str>::decode(&mut reader)?;
                owned.remove(path);
                let _gone_already = tree.delete(self.header.zxid, path, ApplyMode::Live, changes);
            }
        }
        let bytes = reader.offset();
        self.rest.advance(bytes);
        self.count -= 1;
        Ok(bytes)
    }
}

/// Returns the index of the first error among the members of a multi, without decoding their
/// bodies.
fn first_error(mut members: Reader<'_>, count: usize) -> Result<Option<usize>, DecodeError> {
    for index in 0..count {
        if OpCode::decode(&mut members)? == OpCode::Error {
            return Ok(Some(index));
        }
        members.buffer()?;
    }
    Ok(None)
}
