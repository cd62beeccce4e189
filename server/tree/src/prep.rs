//! The leader's half of a write: turns a request into a transaction.
//!
//! All validation happens here, once, and the transaction records the exact outcome. The errors,
//! and the order in which they are checked, match Apache ZooKeeper. A failed request also becomes a
//! transaction, of type error. That gives it a zxid and carries the error to the server that
//! received the request.
//!
//! Requests are prepared faster than their transactions commit. They are therefore checked against
//! [`Outstanding`], an overlay on the tree that holds the changes that are prepared but not yet
//! applied.
//!
//! A sequential znode is numbered by its parent's internal `cversion`, which counts only creations.
//! Unlike in Apache ZooKeeper, sequential creates fail once that counter has ended.

mod options;
mod outstanding;
mod request;

mod limits;

mod txn_builder;

mod close_session;
mod keeper;
mod multi;
mod raise_counters;

use bytes::{Bytes, BytesMut};
use jute::data::permission;
use jute::txn::{ErrorTxn, TxnDigest, TxnHeader};
use jute::{Encode, ErrorCode, OpCode, OwnedId};

use crate::budget::Budget;
use crate::cost::PRUNED_PER_OPERATION;
use crate::path;
use crate::tree::DataTree;
use crate::znodes::digest;
use close_session::CloseSessionPrep;
use limits::Limits;
use multi::MultiPrep;
use outstanding::Outstanding;
use txn_builder::TxnBuilder;

pub use limits::{ExceededQuota, RefusedWrites};
pub use options::PrepOptions;
pub use request::PrepRequest;

/// The size of the buffer that consecutive transactions share, to avoid an allocation per
/// transaction. Transactions are dropped in creation order, so no buffer is retained for long.
const CHUNK_BYTES: usize = 64 * 1024;

/// The space to reserve for a transaction beyond the size of its request. It covers the header, the
/// digest, and the ACL and counters of a create.
const EXTRA_BYTES: usize = 128;

/// Whether a request gets a buffer of its own. A shared one is then at least three quarters full.
fn is_large(request: &PrepRequest<'_>) -> bool {
    request.body.len() > CHUNK_BYTES / 4
}

/// The progress of a request that can affect many znodes and is prepared incrementally.
#[derive(Debug)]
enum PartialPrep {
    Multi(MultiPrep),
    CloseSession(CloseSessionPrep),
}

/// Prepares requests into transactions, in zxid order.
#[derive(Debug, Default)]
pub struct Prep {
    outstanding: Outstanding,
    limits: Limits,
    /// The buffer for the next transactions.
    chunk: BytesMut,
    /// The partly prepared request and its transaction so far. No outstanding change is pruned
    /// while this is set, so transactions that are applied in the meantime do not affect it.
    unfinished: Option<(PartialPrep, BytesMut)>,
}

impl Prep {
    /// Creates a `Prep` with no outstanding changes.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a `Prep` with no outstanding changes and with the given settings.
    #[must_use]
    pub fn with_options(options: PrepOptions) -> Self {
        let mut prep = Self::default();
        prep.limits.options = options;
        prep
    }

    /// Changes [`PrepOptions::memory_bytes_max`].
    pub const fn set_memory_bytes_max(&mut self, bytes: u64) {
        self.limits.options.memory_bytes_max = Some(bytes);
    }

    /// Says whether the following requests come from a local session. Such a session is not in the
    /// tree. It may write, but it cannot create ephemeral znodes.
    pub const fn set_local_session(&mut self, is_local: bool) {
        self.outstanding.is_local_session = is_local;
    }

    /// Prepares a request and returns its log payload: the header, the transaction and, unless the
    /// request failed, the digest of the resulting tree.
    ///
    /// `tree` must contain every transaction reported to [`applied`](Prep::applied). Every later
    /// transaction in it must have been prepared here.
    ///
    /// An undecodable body fails with `MarshallingError`, and an operation that is not a write
    /// fails with `Unimplemented`.
    pub fn prepare(&mut self, tree: &DataTree, request: &PrepRequest<'_>) -> Bytes {
        self.prepare_some(tree, request, &mut Budget::new(usize::MAX))
            .expect("the budget is unlimited")
    }

    /// Like [`prepare`](Prep::prepare), but returns `None` if `budget` runs out first. The caller
    /// must then pass the same request again before any other.
    pub fn prepare_some(
        &mut self,
        tree: &DataTree,
        request: &PrepRequest<'_>,
        budget: &mut Budget,
    ) -> Option<Bytes> {
        if matches!(request.op, OpCode::Multi | OpCode::CloseSession)
            || (request.op.is_keeper_extension() && self.limits.options.keeper_extensions)
        {
            return self.prepare_incrementally(tree, request, budget);
        }
        let op = if request.op == OpCode::RaiseCounters { OpCode::Multi } else { request.op };
        let mut out = self.begin(request, op);
        let result = self.build_txn(tree, request, budget, &mut out);
        Some(self.finish(tree, request, result, out))
    }

    fn prepare_incrementally(
        &mut self,
        tree: &DataTree,
        request: &PrepRequest<'_>,
        budget: &mut Budget,
    ) -> Option<Bytes> {
        // Without this, a continuous stream of large requests would keep anything from being
        // pruned.
        self.prune(budget);
        let is_multi = request.op != OpCode::CloseSession;
        if budget.is_spent()
            && (is_multi || self.outstanding.next_ephemeral(tree, request.session, "").is_some())
        {
            return None;
        }
        let (mut progress, mut out) = self.unfinished.take().unwrap_or_else(|| {
            let mut out = self.begin(request, if is_multi { OpCode::Multi } else { request.op });
            match is_multi {
                true => (PartialPrep::Multi(MultiPrep::new(&mut self.outstanding, &mut out)), out),
                false => (PartialPrep::CloseSession(CloseSessionPrep::new(&mut out)), out),
            }
        });
        let (outstanding, limits) = (&mut self.outstanding, &mut self.limits);
        let result = match &mut progress {
            PartialPrep::Multi(it) => {
                it.resume(outstanding, limits, tree, request, budget, &mut out)
            }
            PartialPrep::CloseSession(it) => {
                it.resume(outstanding, tree, request, budget, &mut out).map(Ok)
            }
        };
        let Some(result) = result else {
            self.unfinished = Some((progress, out));
            return None;
        };
        Some(self.finish(tree, request, result, out))
    }

    /// Returns a buffer for the request's transaction, with a header of type `op`.
    fn begin(&mut self, request: &PrepRequest<'_>, op: OpCode) -> BytesMut {
        assert!(self.unfinished.is_none(), "requests are prepared one at a time");
        let mut out = self.take_buffer(request, request.body.len() + EXTRA_BYTES);
        request.header(op).encode(&mut out);
        out
    }

    /// Appends the digest to a successful transaction, or replaces a failed one with an error
    /// transaction.
    fn finish(
        &mut self,
        tree: &DataTree,
        request: &PrepRequest<'_>,
        result: Result<(), ErrorCode>,
        mut out: BytesMut,
    ) -> Bytes {
        match result {
            Ok(()) => {
                let digest = self.outstanding.digest(tree).cast_signed();
                TxnDigest { version: digest::VERSION, digest }.encode(&mut out);
            }
            Err(code) => {
                out.clear();
                encode_error(request, code, &mut out);
            }
        }
        if is_large(request) {
            // The history counts only the length of a payload. That of a failed request is far
            // below the size of its buffer.
            let is_sparse = out.len() < out.capacity() / 2;
            return if is_sparse { Bytes::copy_from_slice(&out) } else { out.freeze() };
        }
        let payload = out.split().freeze();
        self.chunk = out;
        payload
    }

    /// Whether a session will exist once all outstanding changes are applied.
    #[must_use]
    pub fn is_alive(&self, tree: &DataTree, session: i64) -> bool {
        self.outstanding.is_alive(tree, session)
    }

    /// Whether `path` is a container or a TTL znode that is due for deletion at `wall_ms`, once all
    /// outstanding changes are applied. Preparing its DeleteContainer checks this again.
    #[must_use]
    pub fn is_reapable(&self, tree: &DataTree, path: &str, wall_ms: i64) -> bool {
        let node = self.outstanding.lookup(tree, path).node;
        node.is_some_and(|it| it.num_children == 0 && self.limits.options.is_due(&it.stat, wall_ms))
    }

    /// Whether these identities may reconfigure the ensemble once all outstanding changes are
    /// applied.
    #[must_use]
    pub fn may_reconfigure(&self, tree: &DataTree, auth: &[OwnedId]) -> bool {
        let node = self.outstanding.lookup(tree, path::CONFIG).node;
        node.is_some_and(|it| {
            tree.scopes.check(path::CONFIG, &it.acl, permission::WRITE, auth).is_ok()
        })
    }

    /// Like [`prepare`](Prep::prepare), for a reconfiguration that the caller has already
    /// validated. Checks the client's permission, and prepares writing `text` to
    /// `/zookeeper/config`.
    pub fn reconfigure(
        &mut self,
        tree: &DataTree,
        request: &PrepRequest<'_>,
        text: &[u8],
    ) -> Bytes {
        let mut out = self.take_buffer(request, text.len() + EXTRA_BYTES);
        request.header(request.op).encode(&mut out);
        let (outstanding, budget) = (&mut self.outstanding, &mut Budget::new(usize::MAX));
        let mut builder =
            TxnBuilder { outstanding, limits: &mut self.limits, tree, request, budget };
        let result = builder.reconfigure(text, &mut out);
        self.finish(tree, request, result, out)
    }

    /// Takes the shared buffer, or allocates a new one if that has too little capacity left.
    fn take_buffer(&mut self, request: &PrepRequest<'_>, bytes: usize) -> BytesMut {
        if is_large(request) {
            return BytesMut::with_capacity(bytes);
        }
        let chunk = std::mem::take(&mut self.chunk);
        if chunk.capacity() >= bytes {
            chunk
        } else {
            BytesMut::with_capacity(CHUNK_BYTES.max(bytes))
        }
    }

    /// Returns the error transaction for a request that fails with `code` for a reason outside the
    /// tree.
    #[must_use]
    pub fn refuse(&self, request: &PrepRequest<'_>, code: ErrorCode) -> Bytes {
        let mut out = BytesMut::with_capacity(TxnHeader::SIZE + 4);
        encode_error(request, code, &mut out);
        out.freeze()
    }

    /// Records that the tree contains all transactions up to `zxid`, and prunes a few outstanding
    /// changes.
    pub fn applied(&mut self, zxid: i64) {
        self.outstanding.applied = zxid;
        self.limits.release(zxid);
        if self.unfinished.is_none() {
            self.outstanding.prune(PRUNED_PER_OPERATION);
        }
    }

    /// Prunes the outstanding changes of applied transactions until `budget` is spent. A large
    /// transaction leaves more of them than [`applied`](Prep::applied) prunes.
    pub fn prune(&mut self, budget: &mut Budget) {
        while self.unfinished.is_none() && !self.outstanding.is_pruned() && !budget.is_spent() {
            self.outstanding.prune(PRUNED_PER_OPERATION);
            budget.spend(0);
        }
    }

    /// Discards all outstanding changes. Call it when the server gains or loses leadership.
    pub fn clear(&mut self) {
        self.outstanding = Outstanding::default();
        self.limits.release(i64::MAX);
        self.unfinished = None;
    }

    /// Returns and resets the extra cost of the long paths that were changed, in operations.
    /// Applying a change and finding its watchers both scan the whole path.
    pub fn take_path_operations(&mut self) -> usize {
        std::mem::take(&mut self.outstanding.path_operations)
    }

    /// Returns the numbers of writes that the memory limit and the quotas have refused.
    #[must_use]
    pub const fn refused_writes(&self) -> &RefusedWrites {
        &self.limits.refused
    }

    /// Returns the last write that exceeded a quota since the previous call.
    pub const fn take_exceeded_quota(&mut self) -> Option<ExceededQuota> {
        self.limits.exceeded.take()
    }

    /// Returns the number of outstanding changes that have not been pruned.
    #[must_use]
    pub fn outstanding_len(&self) -> usize {
        self.outstanding.len()
    }

    fn build_txn(
        &mut self,
        tree: &DataTree,
        request: &PrepRequest<'_>,
        budget: &mut Budget,
        out: &mut BytesMut,
    ) -> Result<(), ErrorCode> {
        let outstanding = &mut self.outstanding;
        let mut builder =
            TxnBuilder { outstanding, limits: &mut self.limits, tree, request, budget };
        match request.op {
            OpCode::Create | OpCode::Create2 | OpCode::CreateContainer => {
                builder.create(request.op, &builder.body()?, out)
            }
            OpCode::CreateTtl => builder.create_ttl(&builder.body()?, out),
            // Apache ZooKeeper accepts this from clients too, which lets them delete any persistent
            // znode without permission.
            OpCode::DeleteContainer if request.session == 0 => {
                builder.delete_container(builder.body()?, out)
            }
            OpCode::Delete => builder.delete(&builder.body()?, out),
            OpCode::SetData => builder.set_data(&builder.body()?, out),
            OpCode::SetAcl => builder.set_acl(&builder.body()?, out),
            OpCode::RaiseCounters => builder.raise_counters(&builder.body()?, out),
            OpCode::CreateSession => builder.create_session(builder.body()?, out),
            _ => Err(ErrorCode::Unimplemented),
        }
    }
}

fn encode_error(request: &PrepRequest<'_>, code: ErrorCode, out: &mut BytesMut) {
    request.header(OpCode::Error).encode(out);
    ErrorTxn { err: code.code() }.encode(out);
}
