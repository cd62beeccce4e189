//! Changes a tree, as a changed log record or a bug would.

use std::collections::BTreeSet;

use jute::OpCode;
use jute::data::Acl;
use jute::txn::{CreateTxn, SetDataTxn, Txn, TxnHeader};
use tree::{ApplyMode, DataTree};

/// The only znode that is damaged. No client reads it, so all responses still match the model.
const DAMAGED_PATH: &str = "/zookeeper";

/// Whether the simulator has damaged this tree, or the one that it was copied from.
pub(crate) fn is_damaged(tree: &DataTree) -> bool {
    tree.get(DAMAGED_PATH).is_some_and(|znode| {
        let stat = znode.persisted();
        stat.version != 0 || stat.cversion != 0 || znode.data() != Some(b"")
    })
}

/// What is changed in a tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TreeDamage {
    /// The data of a znode.
    Value,
    /// A znode exists that the other servers lack.
    Path,
    /// The version of a znode.
    Version,
}

impl TreeDamage {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Value, Self::Path, Self::Version];

    pub(crate) fn apply(self, tree: &mut DataTree) {
        let set = |data, version| SetDataTxn { path: DAMAGED_PATH, data: Some(data), version };
        let (op, txn) = match self {
            Self::Value => (OpCode::SetData, Txn::SetData(set(b"wrong", 0))),
            Self::Version => (OpCode::SetData, Txn::SetData(set(b"", 7))),
            Self::Path => {
                let create = CreateTxn {
                    path: "/zookeeper/wrong",
                    data: None,
                    acl: vec![Acl::OPEN],
                    ephemeral: false,
                    parent_cversion: 1,
                };
                (OpCode::Create, Txn::Create(create))
            }
        };
        let header = TxnHeader { client_id: 0, cxid: 0, zxid: tree.last_zxid(), time_ms: 0, op };
        tree.apply(&header, &txn, ApplyMode::Replay, &mut Vec::new());
    }
}

/// The damage that a run injects.
#[derive(Debug, Default)]
pub(crate) struct WrongTrees {
    /// The host whose tree is damaged at random times.
    pub(crate) host: Option<usize>,
    /// The last zxid of that tree when it was last damaged.
    pub(crate) damaged_at: i64,
    /// The hosts that get this damage whenever they start.
    pub(crate) at_startup: Vec<(usize, TreeDamage)>,
    /// Whether a test has damaged a tree. Its copies outlast the entry in `at_startup`.
    pub(crate) is_scripted: bool,
    /// The hosts that take no part in verdicts, like Apache ZooKeeper or an earlier release.
    pub(crate) earlier_releases: BTreeSet<usize>,
}

impl WrongTrees {
    pub(crate) fn is_enabled(&self) -> bool {
        self.host.is_some() || self.is_scripted
    }
}
