//! A reference model that keeps the state after every committed transaction.
//!
//! Each response carries the zxid of the state that it was read from. It must equal the model's
//! state at that zxid, so no linearizability search is needed. The model also records all write
//! requests, and checks that each transaction is the correct result of its request in the preceding
//! state.
//!
//! The model shares only the wire records with the server. It reimplements ZooKeeper's rules on a
//! plain map, so that a bug in the server's tree cannot cancel itself out.

mod quota;
mod znode;

mod response;
mod step;

mod state;

mod draft;
mod reads;
mod rules;

mod checker;

pub(crate) use quota::{limits_path, stats_path};
pub(crate) use reads::ReadContext;
pub(crate) use response::Response;
pub(crate) use state::{
    Change, ChangeType, Committed, LocalSession, Model, WriteRequest, digests, parent,
};
pub(crate) use znode::{AclEntry, Identity, permits};
