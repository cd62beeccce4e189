//! Finds the moment before a subtree was deleted.
//!
//! The protocol has no recursive delete. A client deletes the descendants first and the root last,
//! so the subtree was last complete before the first of those deletes.

use jute::OpCode;
use jute::txn::{LogPayload, Txn};
use zab::Zxid;

use super::reader::{Reader, decode};
use crate::catalog::Catalog;
use crate::error::Result;

/// The longest pause within one recursive delete. It allows for a reconnection.
const PAUSE_MS_MAX: i64 = 30_000;

/// A recursive delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deletion {
    /// The last transaction before it.
    pub before: Zxid,
    /// The time of its first delete, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The session that deleted the znodes, unless the server did.
    pub session: Option<i64>,
    /// The number of znodes of the subtree that it deleted.
    pub znodes: u64,
}

/// Returns the latest deletion of `root` and its timeline. `progress` gets the bytes that are read.
///
/// # Errors
/// If a log segment after the start of the deletion is unreadable.
pub fn find_deletion(
    reader: &Reader,
    catalog: &Catalog,
    timeline: Option<&str>,
    root: &str,
    progress: &dyn Fn(u64),
) -> Result<Option<(Deletion, String)>> {
    let ranges = catalog.ranges();
    for range in ranges.iter().rev().filter(|it| timeline.is_none_or(|id| id == it.timeline)) {
        let segments = Vec::from_iter(range.segments.iter().rev().copied().cloned());
        let mut search = Search::new(root);
        'segments: for (segment, transactions) in reader.segments(&segments) {
            let transactions = transactions?;
            for (index, (_, payload)) in transactions.iter().enumerate().rev() {
                let previous = index.checked_sub(1).map(|index| transactions[index].0);
                let before = previous.unwrap_or(segment.after.zxid);
                if search.step_back(&decode(reader, segment, payload)?, before) == Step::Done {
                    break 'segments;
                }
            }
            progress(segment.object.bytes);
        }
        if let Some(found) = search.found {
            return Ok(Some((found, range.timeline.to_owned())));
        }
    }
    Ok(None)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Continue,
    Done,
}

/// Reads transactions from the newest to the oldest.
struct Search<'a> {
    root: &'a str,
    found: Option<Deletion>,
    /// The time of the session's oldest delete so far, within the subtree or not.
    active_ms: i64,
}

impl<'a> Search<'a> {
    const fn new(root: &'a str) -> Self {
        Self { root, found: None, active_ms: 0 }
    }

    fn step_back(&mut self, payload: &LogPayload<'_>, before: Zxid) -> Step {
        let LogPayload { header, txn, .. } = payload;
        if txn.is_failed() {
            return Step::Continue;
        }
        let deleted = deleted_paths(txn);
        let inside = deleted.iter().filter(|path| is_within(path, self.root)).count() as u64;
        // The server deletes a container soon after a client has deleted its last child.
        let session = (header.op != OpCode::DeleteContainer).then_some(header.client_id);
        let time_ms = header.time_ms;
        let znodes = match &self.found {
            None if deleted.contains(&self.root) => inside,
            None => return Step::Continue,
            Some(Deletion { session: None, znodes, .. }) if inside > 0 => znodes + inside,
            Some(Deletion { session: None, .. }) if creates(txn, self.root) => return Step::Done,
            Some(Deletion { session: None, .. }) => return Step::Continue,
            Some(_) if self.active_ms - time_ms > PAUSE_MS_MAX => return Step::Done,
            Some(_) if creates(txn, self.root) => return Step::Done,
            Some(found) if found.session != session => return Step::Continue,
            Some(_) if deleted.is_empty() => return Step::Done,
            Some(found) => found.znodes + inside,
        };
        self.active_ms = time_ms;
        if inside > 0 {
            self.found = Some(Deletion { before, time_ms, session, znodes });
        }
        Step::Continue
    }
}

fn deleted_paths<'a>(txn: &Txn<'a>) -> Vec<&'a str> {
    match txn {
        Txn::Delete(delete) => vec![delete.path],
        Txn::Multi(members) => members.iter().flat_map(|it| deleted_paths(&it.txn)).collect(),
        _ => Vec::new(),
    }
}

fn creates(txn: &Txn<'_>, path: &str) -> bool {
    match txn {
        Txn::Create(create) => create.path == path,
        Txn::CreateContainer(create) => create.path == path,
        Txn::CreateTtl(create) => create.path == path,
        Txn::Multi(members) => members.iter().any(|member| creates(&member.txn, path)),
        _ => false,
    }
}

fn is_within(path: &str, root: &str) -> bool {
    path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use jute::txn::{DeleteTxn, SetDataTxn, TxnHeader};

    use super::*;

    /// Searches a history of `(session, second, operation, path)` with zxids from 1. Returns the
    /// zxid before the deletion of `/a`, and the number of deleted znodes.
    fn search(history: &[(i64, i64, OpCode, &str)]) -> Option<(i64, u64)> {
        let mut search = Search::new("/a");
        for (before, &(client_id, second, op, path)) in history.iter().enumerate().rev() {
            let txn = match op {
                OpCode::SetData => Txn::SetData(SetDataTxn { path, data: None, version: 1 }),
                OpCode::Error => Txn::Error { code: -111 },
                _ => Txn::Delete(DeleteTxn { path }),
            };
            let (zxid, time_ms) = (before as i64 + 1, second * 1000);
            let header = TxnHeader { client_id, cxid: 0, zxid, time_ms, op };
            let payload = LogPayload { header, txn, digest: None };
            if search.step_back(&payload, Zxid(zxid - 1)) == Step::Done {
                break;
            }
        }
        search.found.map(|found| (found.before.0, found.znodes))
    }

    #[test]
    fn deletion_starts_with_the_first_delete_of_its_session() {
        use OpCode::{Delete, DeleteContainer, Error, SetData};
        let interleaved = [
            (2, 0, Delete, "/a/by-another-session"),
            (1, 0, Delete, "/ab"),
            (1, 0, Delete, "/a/x"),
            (2, 1, SetData, "/a/y"),
            (1, 1, Error, ""),
            (1, 2, Delete, "/a/y"),
            (1, 2, Delete, "/a"),
            (2, 3, Delete, "/a/later"),
        ];
        assert_eq!(search(&interleaved), Some((2, 3)));
        let after_a_pause =
            [(1, 0, Delete, "/a/x"), (1, 31, Delete, "/a/y"), (1, 32, Delete, "/a")];
        assert_eq!(search(&after_a_pause), Some((1, 2)));
        let after_a_write = [(1, 0, Delete, "/a/x"), (1, 0, SetData, "/b"), (1, 0, Delete, "/a")];
        assert_eq!(search(&after_a_write), Some((2, 1)));
        let container =
            [(1, 0, Delete, "/a/x"), (1, 0, Delete, "/a/y"), (0, 60, DeleteContainer, "/a")];
        assert_eq!(search(&container), Some((0, 3)));
        assert_eq!(search(&[(1, 0, Delete, "/a/x")]), None);
    }
}
