//! Presents a subtree of a restored tree as the source of an import.

use anyhow::Result;
use client::OwnedAcl;
use tree::{ChildNames, DataTree, Owner};

use crate::data::import_source::{Znode, ZnodeSource};
use crate::data::{path, sequence};

/// Iterates over a subtree in depth-first order, with the depth of each znode. It leaves out
/// ephemeral znodes and `/zookeeper`, which belong to the old sessions and servers.
pub(super) struct Walk<'a> {
    tree: &'a DataTree,
    root: String,
    first: Option<tree::Znode<'a>>,
    /// The ancestors of the next znode, each with its remaining children.
    stack: Vec<(String, ChildNames)>,
    /// The number of ephemeral znodes that were left out so far.
    pub(super) ephemerals: u64,
}

impl<'a> Walk<'a> {
    pub(super) fn new(tree: &'a DataTree, root: tree::Znode<'a>) -> Self {
        Self { tree, root: root.path(), first: Some(root), stack: Vec::new(), ephemerals: 0 }
    }

    fn advance(&mut self) -> Option<(tree::Znode<'a>, usize)> {
        loop {
            let node = self.first.take().or_else(|| self.next_child())?;
            if matches!(node.owner(), Owner::Session(_)) {
                self.ephemerals += 1;
            } else if node.path() != tree::path::ZOOKEEPER {
                self.stack.push((node.path(), node.children()));
                return Some((node, self.stack.len() - 1));
            }
        }
    }

    /// Returns the path and the sequence counter of each znode that has a sequential child.
    pub(super) fn counters(mut self) -> impl Iterator<Item = (String, i64)> {
        std::iter::from_fn(move || self.advance()).filter_map(|(node, _)| {
            let counter = i64::from(node.persisted().cversion);
            let mut numbers = node.children().filter_map(|name| sequence::number(&name));
            numbers.any(|number| number < counter).then(|| (node.path(), counter))
        })
    }

    fn next_child(&mut self) -> Option<tree::Znode<'a>> {
        loop {
            let (parent, names) = self.stack.last_mut()?;
            match names.next() {
                Some(name) => return self.tree.get(&path::join(parent, &name)),
                None => self.stack.pop(),
            };
        }
    }
}

impl ZnodeSource for Walk<'_> {
    fn root(&self) -> &str {
        &self.root
    }

    fn next(&mut self) -> Result<Option<Znode>> {
        Ok(self.advance().map(|(node, depth)| Znode {
            path: node.path(),
            depth,
            data: node.data().map(<[u8]>::to_vec),
            acl: self.tree.acl(node).to_wire().iter().map(OwnedAcl::from).collect(),
            owner: node.owner(),
        }))
    }
}
