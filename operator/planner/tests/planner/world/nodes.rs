//! The state of the nodes.

use std::collections::BTreeSet;

use planner::observed::nodes::Unread;

#[derive(Clone, Debug, Default)]
pub(crate) struct WorldNodes {
    /// The zones that have nodes. Pods without a zone run in the first.
    pub(crate) zones: Vec<String>,
    pub(crate) unread: Option<Unread>,
    /// The UIDs of the PVCs whose node is gone.
    pub(crate) gone: BTreeSet<String>,
    /// The pods that have lost a node, or whose volumes a user has asked to replace.
    pub(crate) replaceable: BTreeSet<String>,
}
