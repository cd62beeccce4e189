//! tree: the replicated state machine. It uses no I/O, clock, randomness or threads.
//!
//! A write has two steps:
//! 1. The leader *prepares* the request. [`Prep`] validates it against the tree and the outstanding
//!    changes, and encodes the outcome as a transaction. The transaction fixes everything that
//!    could vary: the name of a sequential znode, the new version, the time, or the error.
//! 2. Every server *applies* the transactions in order. [`DataTree::apply`] is deterministic, so
//!    equal histories produce equal trees. An inapplicable transaction proves that the servers have
//!    diverged, and causes a panic.
//!
//! Reads are served from the tree under [`SharedTree::read`]. Watches are kept outside the tree, in
//! one [`WatchTable`] per I/O shard, and are triggered by the [`Change`]s that applying produces. A
//! [`FrozenTree`] is an immutable view, from which a snapshot is written while the tree keeps
//! changing.
//!
//! Formats and semantics are those of Apache ZooKeeper 3.9. This crate treats a zxid as an opaque
//! increasing number.

mod cost;
mod memory;

pub mod acl;
pub mod keeper;
pub mod path;

pub mod users;

mod scopes;

mod collections;

mod znodes;

mod budget;
mod change;
mod estimate;
mod pressure;

mod tree;

mod quota;
mod shared_tree;
mod unknown_acls;

mod apply;
mod prep;
mod read;

pub mod snapshot;
pub mod watch;

pub use acl::AclList;
pub use apply::incremental_apply::IncrementalApply;
pub use apply::{ApplyMode, TxnResult};
pub use budget::Budget;
pub use change::{Change, ChangeKind};
pub use estimate::znode_memory_bytes;
pub use prep::{ExceededQuota, Prep, PrepOptions, PrepRequest, RefusedWrites};
pub use pressure::MemoryPressure;
pub use quota::{Allowance, Quota, QuotaTotals};
pub use read::EphemeralList;
pub use scopes::Scopes;
pub use shared_tree::SharedTree;
pub use snapshot::{TreeReader, TreeWriter};
pub use tree::{DataTree, FrozenTree, TtlChanges};
pub use watch::recent_changes::{ChangeCursor, RecentChanges};
pub use watch::watch_acl_cache::WatchAclCache;
pub use watch::watch_filter::WatchFilter;
pub use watch::watch_list::{Rearmed, WatchList};
pub use watch::{JournalEntry, WatchKind, WatchTable, WatcherId, WatcherStatus};
pub use znodes::digest::{Checksums, VERSION as DIGEST_VERSION, add_to_digest};
pub use znodes::large_znodes::ZnodePart;
pub use znodes::node::{ChildNames, NameList, Owner, SharedData, Znode};
pub use znodes::sequence::{RAISING_CHILD, SEQUENCE_END, raised_counter_max};
