//! A tree is initial until a transaction changes one of its znodes.

use jute::OpCode;
use jute::data::Acl;
use jute::txn::{CreateTxn, DeleteTxn, SetAclTxn, SetDataTxn, Txn, TxnHeader};
use tree::{ApplyMode, DataTree, path};

fn is_initial_after(txns: Vec<(OpCode, Txn<'_>)>) -> bool {
    let mut tree = DataTree::new(0);
    tree.set_config(b"version=100000000", 1 << 32, 5);
    let session = (OpCode::CreateSession, Txn::CreateSession { timeout_ms: 4_000 });
    for (zxid, (op, txn)) in (0x1_0000_0001..).zip([session].into_iter().chain(txns)) {
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time_ms: 9, op };
        tree.apply(&header, &txn, ApplyMode::Live, &mut Vec::new());
    }
    tree.is_initial()
}

#[test]
fn only_sessions_leave_a_tree_initial() {
    assert!(is_initial_after(vec![(OpCode::CloseSession, Txn::CloseSession { paths: None })]));
    for path in [path::ROOT, path::ZOOKEEPER, path::QUOTA, path::CONFIG] {
        let data = Txn::SetData(SetDataTxn { path, data: Some(b""), version: 1 });
        assert!(!is_initial_after(vec![(OpCode::SetData, data)]), "{path}");
        let acl = Txn::SetAcl(SetAclTxn { path, acl: vec![Acl::OPEN], version: 1 });
        assert!(!is_initial_after(vec![(OpCode::SetAcl, acl)]), "{path}");
    }
    for path in ["/a", "/zookeeper/a", "/zookeeper/quota/a"] {
        let acl = vec![Acl::OPEN];
        let create = CreateTxn { path, data: None, acl, ephemeral: false, parent_cversion: -1 };
        let delete = (OpCode::Delete, Txn::Delete(DeleteTxn { path }));
        assert!(!is_initial_after(vec![(OpCode::Create, Txn::Create(create)), delete]), "{path}");
    }
}
