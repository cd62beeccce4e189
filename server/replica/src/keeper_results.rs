//! Adapts results to ClickHouse, and matches the operations of a request with those of its multi.
//!
//! The leader turns a write of Keeper's extensions into ordinary members: a check if it changes
//! nothing, and any number of deletes followed by a check for a recursive removal.

use jute::keeper::{KeeperWrite, Member};
use jute::{ErrorCode, OpCode};
use tree::TxnResult;

use crate::request::Request;

/// Returns each operation of a successful request with its first result.
pub(crate) fn pair<'a>(
    request: &'a Request,
    mut results: &'a [TxnResult],
) -> impl Iterator<Item = (Member<'a>, &'a TxnResult)> {
    request.members().map_while(move |member| {
        let first = results.first()?;
        let deletes = match member.op() {
            OpCode::RemoveRecursive => results.iter().position(|it| *it != TxnResult::Delete)?,
            _ => 0,
        };
        results = &results[deletes + 1..];
        Some((member, first))
    })
}

/// Returns the result that the client of a write with extensions expects, unless that is `result`
/// itself. A failed request has one error for each operation already.
pub(crate) fn for_client(request: &Request, result: &TxnResult) -> Option<TxnResult> {
    let TxnResult::Multi(results) = result else { return None };
    if matches!(results.first(), Some(TxnResult::Error { .. })) || !request.is_keeper_write() {
        return None;
    }
    let mut each = pair(request, results).map(|(member, result)| match member {
        Member::Keeper(KeeperWrite::CreateIfNotExists(create)) => {
            TxnResult::Create { path: create.path.or_empty().into() }
        }
        Member::Keeper(KeeperWrite::RemoveRecursive(_) | KeeperWrite::TryRemove(_)) => {
            TxnResult::Delete
        }
        _ => result.clone(),
    });
    if request.op == OpCode::Multi { Some(TxnResult::Multi(each.collect())) } else { each.next() }
}

/// Returns a failed `result` with only codes that ClickHouse knows. It crashes on any other code.
/// After `BadArguments`, it fails the query and keeps its session.
pub(crate) fn with_known_codes(result: &TxnResult) -> Option<TxnResult> {
    match result {
        // These are the codes that ZooKeeper has added since release 3.4.
        TxnResult::Error { code: ..=-120 | -14..=-12 } => {
            Some(TxnResult::Error { code: ErrorCode::BadArguments.code() })
        }
        TxnResult::Multi(results) if matches!(results.first(), Some(TxnResult::Error { .. })) => {
            let each = results.iter().map(|it| with_known_codes(it).unwrap_or_else(|| it.clone()));
            Some(TxnResult::Multi(each.collect()))
        }
        _ => None,
    }
}
