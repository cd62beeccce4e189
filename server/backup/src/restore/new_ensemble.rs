//! Turns an archived tree into the first state of a new ensemble.

use jute::OpCode;
use jute::txn::{Txn, TxnHeader};
use tree::{ApplyMode, DataTree};
use zab::{Epoch, Zxid};

use crate::catalog::{self, Catalog};
use crate::error::{Error, Result};
use crate::object_storage::Store;

/// The distance from the highest archived epoch to the restored one. The lost ensemble may have had
/// elections that the archive missed, and a server refuses a client that has seen a higher zxid
/// than its own. It does not even tell that client that its session has expired.
const EPOCH_GAP: u32 = 10_000;

/// The highest epoch of a restore. It leaves half of all epochs for later elections.
pub const EPOCH_MAX: Epoch = Epoch(1 << 30);

/// Returns the epoch for a restore from `chosen`. The store's other archives count too, because one
/// may be that of an earlier restore, whose clients have seen its epochs.
///
/// # Errors
/// If the store fails. Archives that these credentials may not read are left out.
pub async fn default_epoch(store: &Store, chosen: &Catalog) -> Result<Epoch> {
    let others = match catalog::ensembles(store).await {
        Err(Error::Denied { .. }) => Vec::new(),
        ids => ids?,
    };
    let mut highest = chosen.highest_zxid();
    for id in others.iter().filter(|id| **id != chosen.ensemble) {
        match catalog::load(store, id).await {
            Err(Error::Denied { .. }) => {}
            other => highest = highest.max(other?.highest_zxid()),
        }
    }
    Ok(epoch_after(highest.epoch()))
}

pub(super) fn epoch_after(highest: Epoch) -> Epoch {
    Epoch(highest.0.saturating_add(EPOCH_GAP))
}

/// What [`start_ensemble`] has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Start {
    /// The zxid at which the new ensemble starts.
    pub zxid: Zxid,
    /// The number of sessions that were closed.
    pub sessions: u64,
    /// The number of ephemeral znodes that were deleted with them.
    pub ephemerals: u64,
}

/// Closes all sessions, removes the old members, and moves the tree to `epoch`.
///
/// The new zxid keeps the counter of the restored one. Servers that were restored to different
/// points therefore have different zxids, and their leader replaces the data of the others.
pub fn start_ensemble(tree: &mut DataTree, epoch: Epoch) -> Start {
    let zxid = Zxid::new(epoch, Zxid(tree.last_zxid()).counter());
    let (sessions, ephemerals) = (tree.sessions().len() as u64, tree.ephemeral_count() as u64);
    // Apache ZooKeeper's data can have ephemeral znodes whose session no longer exists.
    let owners = tree.ephemerals().map(|(session, _)| session);
    let all = Vec::from_iter(tree.sessions().map(|(session, _)| session).chain(owners));
    for client_id in all {
        let op = OpCode::CloseSession;
        let header = TxnHeader { client_id, cxid: 0, zxid: zxid.0, time_ms: 0, op };
        tree.apply(&header, &Txn::CloseSession { paths: None }, ApplyMode::Replay, &mut Vec::new());
    }
    tree.clear_config();
    Start { zxid, sessions, ephemerals }
}
