//! Prepares a closeSession, which lists the ephemeral znodes to delete. These are the session's
//! znodes in the tree and in the outstanding changes, except those with an outstanding delete.
//!
//! The session is not required to exist: the leader also closes expired sessions, and closing a
//! session twice is harmless.
//!
//! A closeSession must always succeed, so the list is cut off before it becomes too large for
//! peers. All servers also delete the unlisted znodes of the session, and Apache ZooKeeper logs a
//! warning when it does. It needs the list only when it starts from a snapshot that was written
//! during the close.

use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use jute::Encode;

use super::outstanding::Outstanding;
use super::request::{GROWTH_BYTES_MAX, PrepRequest, set_count};
use crate::budget::Budget;
use crate::path;
use crate::tree::DataTree;
use crate::znodes::node_map::PREFETCH_PATHS_MAX;

/// The progress of preparing one closeSession.
#[derive(Debug, Default)]
pub(super) struct CloseSessionPrep {
    /// The last path that was visited.
    after: Option<Arc<str>>,
    listed: usize,
    /// The size that the list would have so far if it were not cut off.
    bytes: usize,
}

impl CloseSessionPrep {
    /// Starts the transaction in `out`, which must already hold the header.
    pub(super) fn new(out: &mut BytesMut) -> Self {
        out.put_i32(0);
        Self::default()
    }

    /// Continues until `budget` is spent. Returns `None` if more work remains.
    pub(super) fn resume(
        &mut self,
        outstanding: &mut Outstanding,
        tree: &DataTree,
        request: &PrepRequest<'_>,
        budget: &mut Budget,
        out: &mut BytesMut,
    ) -> Option<()> {
        let PrepRequest { session, zxid, .. } = *request;
        let mut paths = Vec::new();
        let is_done = loop {
            let after = self.after.as_deref().unwrap_or_default();
            let Some(path) = outstanding.next_ephemeral(tree, session, after) else { break true };
            if budget.is_spent() {
                break false;
            }
            budget.spend(path.len());
            if paths.len() % PREFETCH_PATHS_MAX == PREFETCH_PATHS_MAX - 1 {
                let owned = tree.freeze_ephemerals(session);
                let next = owned.after(Some(after)).take(PREFETCH_PATHS_MAX);
                tree.prefetch(next.map(|path| path.as_bytes()));
            }
            if outstanding.delete_ephemeral(tree, zxid, session, &path) {
                self.list(&path, out);
                paths.push(path.clone());
            }
            self.after = Some(path);
        };
        // Most of the paths share a parent, so update each parent once per run of siblings.
        for siblings in paths.chunk_by(|a, b| parent(a) == parent(b)) {
            let mut entry = outstanding.lookup(tree, parent(&siblings[0]));
            if let Some(parent) = &mut entry.node {
                parent.stat.pzxid = zxid;
                parent.num_children -=
                    i32::try_from(siblings.len()).expect("a child count fits in an i32");
                outstanding.put(tree, zxid, entry);
            }
        }
        if !is_done {
            return None;
        }
        set_count(out, self.listed);
        outstanding.close_session(zxid, session);
        Some(())
    }

    fn list(&mut self, path: &str, out: &mut BytesMut) {
        self.bytes += 4 + path.len();
        if self.bytes <= GROWTH_BYTES_MAX {
            path.encode(out);
            self.listed += 1;
        }
    }
}

fn parent(path: &str) -> &str {
    path::parent(path).unwrap_or(path::ROOT)
}
