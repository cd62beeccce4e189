//! Applies transactions to the tree. The result depends only on the tree and the transaction.
//!
//! In *live* mode, the transaction is the next one for this tree and must be applicable. If it is
//! not, this server's tree differs from the leader's, and the server panics.
//!
//! In *replay* mode, the tree may already contain the transaction. Apache ZooKeeper's snapshots are
//! fuzzy: they are written while the tree changes, so they hold some changes after their zxid.
//! Replay tolerates znodes that already exist or are already deleted, and these rules make the tree
//! converge by the end of the replay:
//! - A parent's `cversion` and `pzxid` only increase.
//! - A delete updates the parent's `pzxid` even if the znode is already deleted. It also removes
//!   the znode's descendants, which were created later and are recreated by the replay.
//! - A create replaces a znode that this or a later transaction has created, with its descendants.
//!   That znode may lack its ACL (ZOOKEEPER-3306, ZOOKEEPER-4846), or have the data of an earlier
//!   znode with its path, which the replay has just written. The replay repeats its whole history.
//! - `last_zxid` advances only after the whole transaction is applied, including session changes
//!   and all members of a multi (ZOOKEEPER-3127, ZOOKEEPER-3144).

pub(crate) mod incremental_apply;

use std::sync::Arc;

use bytes::BytesMut;
use jute::data::{Acl, Stat, StatPersisted};
use jute::multi::{self, MultiResult};
use jute::response::{Create2Response, GetDataResponse, PathResponse};
use jute::txn::{MultiMember, Txn, TxnHeader};
use jute::{Encode, ErrorCode, OpCode};

use crate::acl::AclList;
use crate::change::{Change, ChangeKind};
use crate::path;
use crate::tree::DataTree;
use crate::znodes::node::{self, Owner};
use crate::znodes::node_map::text;
use crate::znodes::node_store::NewNode;
use crate::znodes::record;
use crate::znodes::sequence::SEQUENCE_END;

/// How strictly a transaction is checked against the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyMode {
    /// The transaction is newer than the tree and must be applicable.
    Live,
    /// The tree may already contain this transaction and later ones. Used for the log or sync
    /// stream that follows a snapshot.
    Replay,
}

/// The result of a transaction, with everything that the response to its request needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnResult {
    /// The result of Create.
    Create {
        /// The path, with its sequence number if it has one.
        path: Arc<str>,
    },
    /// The result of Create2, CreateContainer or CreateTtl.
    Create2 {
        /// The path, with its sequence number if it has one.
        path: Arc<str>,
        /// The Stat of the new znode.
        stat: Stat,
    },
    /// The result of Delete.
    Delete,
    /// The result of SetData.
    SetData {
        /// The Stat after the change.
        stat: Stat,
    },
    /// The result of Reconfig.
    Reconfig {
        /// The new configuration.
        text: Arc<[u8]>,
        /// The Stat of the configuration znode after the change.
        stat: Stat,
    },
    /// The result of SetAcl.
    SetAcl {
        /// The Stat after the change.
        stat: Stat,
    },
    /// The result of Check.
    Check,
    /// The result of CreateSession.
    CreateSession,
    /// The result of CloseSession.
    CloseSession,
    /// The result of a failed write.
    Error {
        /// An [`ErrorCode`], or 0 for the members of a failed multi that precede the failing one.
        code: i32,
    },
    /// The result of Multi, with one entry per member. In a failed multi, all entries are errors.
    Multi(Vec<TxnResult>),
}

impl TxnResult {
    /// Returns the `err` field of the reply header. It is 0 for a failed multi, whose errors are in
    /// the body.
    #[must_use]
    pub const fn err(&self) -> i32 {
        match self {
            Self::Error { code } => *code,
            _ => 0,
        }
    }

    /// Encodes the record that follows the reply header. Writes nothing for an error, or for an
    /// operation without a response body.
    pub fn encode_body(&self, out: &mut BytesMut) {
        match self {
            Self::Create { path } => PathResponse { path }.encode(out),
            Self::Create2 { path, stat } => Create2Response { path, stat: *stat }.encode(out),
            Self::SetData { stat } | Self::SetAcl { stat } => stat.encode(out),
            Self::Reconfig { text, stat } => {
                GetDataResponse { data: Some(text), stat: *stat }.encode(out);
            }
            Self::Multi(members) => {
                members.iter().for_each(|member| member.as_multi_result().encode(out));
                multi::END.encode(out);
            }
            Self::Delete
            | Self::Check
            | Self::CreateSession
            | Self::CloseSession
            | Self::Error { .. } => {}
        }
    }

    fn as_multi_result(&self) -> MultiResult<'_> {
        match self {
            Self::Create { path } => MultiResult::Create(PathResponse { path }),
            Self::Create2 { path, stat } => {
                MultiResult::Create2(Create2Response { path, stat: *stat })
            }
            Self::Delete => MultiResult::Delete,
            Self::SetData { stat } => MultiResult::SetData(*stat),
            Self::Check => MultiResult::Check,
            Self::Error { code } => MultiResult::Error(*code),
            Self::SetAcl { .. }
            | Self::Reconfig { .. }
            | Self::CreateSession
            | Self::CloseSession
            | Self::Multi(_) => {
                unreachable!("this operation is not allowed in a multi")
            }
        }
    }
}

/// Returns the result of the member at `index` in a multi whose first error is at `failed`. An
/// Apache ZooKeeper leader logs the earlier members as they were prepared, although they are not
/// applied.
pub(crate) fn unapplied(txn: &Txn<'_>, index: usize, failed: usize) -> TxnResult {
    let code = match txn {
        Txn::Error { code } => *code,
        _ if index < failed => 0,
        _ => ErrorCode::RuntimeInconsistency.code(),
    };
    TxnResult::Error { code }
}

/// The fields that all kinds of create transactions share.
struct Create<'a> {
    path: &'a str,
    data: Option<&'a [u8]>,
    acl: &'a [Acl<'a>],
    owner: Owner,
    parent_cversion: i32,
}

impl DataTree {
    /// Applies a transaction, appends its changes to `changes` for the watch tables, and returns
    /// its result. The tree copies the data that it keeps, so it never retains the transaction's
    /// buffer.
    ///
    /// # Panics
    /// In [`ApplyMode::Live`], if the transaction is not newer than the tree or is not applicable.
    /// Either means that the servers have diverged.
    pub fn apply(
        &mut self,
        header: &TxnHeader,
        txn: &Txn<'_>,
        mode: ApplyMode,
        changes: &mut Vec<Change>,
    ) -> TxnResult {
        if mode == ApplyMode::Live {
            self.expect_newer(header.zxid);
        }
        let result = match txn {
            Txn::Multi(members) => self.apply_multi(header, members, mode, changes),
            txn => self.apply_one(header, header.op, txn, mode, changes),
        };
        self.finish_txn(header.zxid);
        result
    }

    pub(crate) fn expect_newer(&self, zxid: i64) {
        let last = self.last_zxid;
        assert!(zxid > last, "transaction {zxid:#x} is not newer than the tree at {last:#x}");
    }

    fn apply_multi(
        &mut self,
        header: &TxnHeader,
        members: &[MultiMember<'_>],
        mode: ApplyMode,
        changes: &mut Vec<Change>,
    ) -> TxnResult {
        let is_error = |member: &MultiMember<'_>| matches!(member.txn, Txn::Error { .. });
        let Some(failed) = members.iter().position(is_error) else {
            let apply = |member: &MultiMember<'_>| {
                self.apply_one(header, member.op, &member.txn, mode, changes)
            };
            return TxnResult::Multi(members.iter().map(apply).collect());
        };
        let members = members.iter().enumerate();
        TxnResult::Multi(members.map(|(index, it)| unapplied(&it.txn, index, failed)).collect())
    }

    pub(crate) fn apply_one(
        &mut self,
        header: &TxnHeader,
        op: OpCode,
        txn: &Txn<'_>,
        mode: ApplyMode,
        changes: &mut Vec<Change>,
    ) -> TxnResult {
        let result = match txn {
            Txn::Create(txn) => {
                let owner = match txn.ephemeral {
                    true => Owner::Session(header.client_id),
                    false => Owner::Persistent,
                };
                let (path, data, acl) = (txn.path, txn.data, &txn.acl[..]);
                let parent_cversion = txn.parent_cversion;
                let create = Create { path, data, acl, owner, parent_cversion };
                self.create(header, op, &create, mode, changes)
            }
            Txn::CreateContainer(txn) => {
                let (path, data, acl) = (txn.path, txn.data, &txn.acl[..]);
                let (owner, parent_cversion) = (Owner::Container, txn.parent_cversion);
                let create = Create { path, data, acl, owner, parent_cversion };
                self.create(header, op, &create, mode, changes)
            }
            Txn::CreateTtl(txn) => {
                let (path, data, acl) = (txn.path, txn.data, &txn.acl[..]);
                let parent_cversion = txn.parent_cversion;
                let owner = Owner::Ttl { ttl_ms: txn.ttl_ms };
                let create = Create { path, data, acl, owner, parent_cversion };
                let created = self.create(header, op, &create, mode, changes);
                self.ttl_changes.created += u64::from(created.is_ok());
                created
            }
            Txn::Delete(txn) => self.delete(header.zxid, txn.path, mode, changes),
            Txn::SetData(txn) if op == OpCode::Reconfig => {
                let done = self.set_data(header, txn.path, txn.data, txn.version, changes);
                let text = Arc::from(txn.data.unwrap_or_default());
                done.map(|stat| TxnResult::Reconfig { text, stat })
            }
            Txn::SetData(txn) => {
                let done = self.set_data(header, txn.path, txn.data, txn.version, changes);
                done.map(|stat| TxnResult::SetData { stat })
            }
            Txn::SetAcl(txn) => self.set_acl(txn.path, &txn.acl, txn.version),
            Txn::Check(_) => Ok(TxnResult::Check),
            Txn::CreateSession { timeout_ms } => {
                self.sessions.insert(header.client_id, *timeout_ms);
                Ok(TxnResult::CreateSession)
            }
            Txn::CloseSession { paths } => {
                let listed = paths.as_deref().unwrap_or_default();
                self.close_session(header, listed, mode, changes);
                Ok(TxnResult::CloseSession)
            }
            Txn::Error { code } => Ok(TxnResult::Error { code: *code }),
            Txn::Multi(_) => panic!("transaction {:#x} has a nested multi", header.zxid),
        };
        match (result, mode) {
            (Ok(result), _) => result,
            (Err(code), ApplyMode::Replay) => TxnResult::Error { code: code.code() },
            (Err(code), ApplyMode::Live) => panic!(
                "failed to apply transaction {:#x}, so this server has diverged from the leader: \
                 {code} for {txn:?}",
                header.zxid
            ),
        }
    }

    fn create(
        &mut self,
        header: &TxnHeader,
        op: OpCode,
        create: &Create<'_>,
        mode: ApplyMode,
        changes: &mut Vec<Change>,
    ) -> Result<TxnResult, ErrorCode> {
        let parent_path = path::parent(create.path).ok_or(ErrorCode::BadArguments)?;
        let hash = self.nodes.hash(create.path.as_bytes());
        let found = self.nodes.get_hashed(hash, create.path.as_bytes());
        let mut exists = found.is_some();
        if mode == ApplyMode::Replay && found.is_some_and(|it| it.persisted().czxid >= header.zxid)
        {
            self.remove_subtree(create.path);
            exists = false;
        }
        let mut parent_at = self.nodes.locate(parent_path).ok_or(ErrorCode::NoNode)?;
        let parent = self.nodes.node(parent_at);
        let (parent_acl, old_cversion) = (self.acl(parent).clone(), parent.persisted().cversion);
        let cversion = match create.parent_cversion {
            -1 => old_cversion.wrapping_add(1),
            cversion => cversion,
        };
        let acl = AclList::from_wire(create.acl);
        if exists && mode == ApplyMode::Live {
            return Err(ErrorCode::NodeExists);
        }
        if cversion > old_cversion {
            parent_at = self.nodes.change(parent_at, parent_path, |parent| {
                parent.stat.cversion = cversion;
                parent.stat.pzxid = header.zxid;
            });
            self.counters.raise(parent_path, old_cversion, cversion);
        } else if old_cversion == SEQUENCE_END && cversion < 0 {
            self.wrapped_zxid = Some(header.zxid);
        }
        if exists {
            self.replace_acl(create.path, acl, None);
            return Err(ErrorCode::NodeExists);
        }
        let ephemeral_owner = create.owner.to_persisted();
        let stat =
            StatPersisted { ephemeral_owner, ..record::new_stat(header.zxid, header.time_ms) };
        let parent = Some(self.nodes.open_directory(parent_at, parent_path));
        let (data, number) = (create.data, self.acls.add_use(acl.clone()));
        let name_offset = path::name_offset(parent_path);
        let new = NewNode { path: create.path, name_offset, hash, parent, data, acl: number, stat };
        self.nodes.insert(&new);
        self.nodes.compact();
        let path: Arc<str> = create.path.into();
        self.register_owner(Owner::from_persisted(ephemeral_owner), || path.clone());
        self.count_created(&path, node::data_bytes(data));
        self.scopes.on_written(&path, data);
        changes.push(Change {
            zxid: header.zxid,
            kind: ChangeKind::Created,
            path: path.clone(),
            acl,
            parent_acl,
        });
        Ok(match op {
            OpCode::Create => TxnResult::Create { path },
            _ => TxnResult::Create2 { path, stat: node::visible_stat(&stat, data, 0) },
        })
    }

    pub(crate) fn delete(
        &mut self,
        zxid: i64,
        path: &str,
        mode: ApplyMode,
        changes: &mut Vec<Change>,
    ) -> Result<TxnResult, ErrorCode> {
        let parent_path = path::parent(path).ok_or(ErrorCode::BadArguments)?;
        let mut found = self.nodes.locate(path);
        if found.is_some_and(|at| self.nodes.record(at).directory().is_some()) {
            match mode {
                ApplyMode::Live => return Err(ErrorCode::NotEmpty),
                ApplyMode::Replay => self.remove_below(path),
            }
            found = self.nodes.locate(path);
        }
        let parent_at = self.nodes.locate(parent_path).ok_or(ErrorCode::NoNode)?;
        let parent = self.nodes.node(parent_at);
        let parent_acl = self.acl(parent).clone();
        // Update the parent only once if a transaction deletes several of its children.
        if parent.persisted().pzxid < zxid {
            self.nodes.change(parent_at, parent_path, |parent| parent.stat.pzxid = zxid);
        }
        let at = found.ok_or(ErrorCode::NoNode)?;
        let acl = self.acl(self.nodes.node(at)).clone();
        let data_bytes = self.remove_node(at, path);
        self.count_deleted(path, data_bytes);
        let path = path.into();
        changes.push(Change { zxid, kind: ChangeKind::Deleted, path, acl, parent_acl });
        Ok(TxnResult::Delete)
    }

    /// Removes an existing znode and its descendants. The Stat of its parent stays as it is.
    #[cold]
    fn remove_subtree(&mut self, path: &str) {
        self.remove_below(path);
        let at = self.nodes.locate(path).expect("the caller has found the znode");
        let data_bytes = self.remove_node(at, path);
        self.count_deleted(path, data_bytes);
    }

    /// Removes all descendants of `path`, children before their parents. It does not recurse,
    /// because a tree can be deeper than the stack allows.
    fn remove_below(&mut self, path: &str) {
        let mut stack: Vec<String> = Vec::new();
        while let Some(at) = self.nodes.locate(stack.last().map_or(path, |it| it)) {
            if let Some(slot) = self.nodes.record(at).directory()
                && let Some(name) = self.nodes.directory(slot).first()
            {
                stack.push([&self.nodes.prefix(slot), text(name)].concat());
                continue;
            }
            let Some(leaf) = stack.pop() else { return };
            let data_bytes = self.remove_node(at, &leaf);
            self.count_deleted(&leaf, data_bytes);
        }
    }

    fn set_data(
        &mut self,
        header: &TxnHeader,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
        changes: &mut Vec<Change>,
    ) -> Result<Stat, ErrorCode> {
        let path = path::or_root(path);
        let node = self.replace_data(path, data, version, header.zxid, header.time_ms);
        let (node, added_bytes) = node.ok_or(ErrorCode::NoNode)?;
        let children = node.directory.map_or(0, |slot| self.nodes.directory(slot).len());
        let stat = node::visible_stat(&node.stat, data, node::length_i32(children));
        self.add_usage(path, 0, added_bytes);
        self.scopes.on_written(path, data);
        changes.push(Change {
            zxid: header.zxid,
            kind: ChangeKind::DataChanged,
            path: path.into(),
            acl: self.acls.get(node.acl).clone(),
            parent_acl: AclList::OPEN,
        });
        Ok(stat)
    }

    fn set_acl(
        &mut self,
        path: &str,
        acl: &[Acl<'_>],
        version: i32,
    ) -> Result<TxnResult, ErrorCode> {
        let node = self.replace_acl(path::or_root(path), AclList::from_wire(acl), Some(version));
        Ok(TxnResult::SetAcl { stat: node.ok_or(ErrorCode::NoNode)?.stat() })
    }

    /// Closes a session and deletes its ephemeral znodes: first those that the transaction lists,
    /// then any others that the session owns. As in Apache ZooKeeper, a listed znode that no longer
    /// exists is skipped in both modes.
    fn close_session(
        &mut self,
        header: &TxnHeader,
        listed: &[&str],
        mode: ApplyMode,
        changes: &mut Vec<Change>,
    ) {
        let owned = self.take_ephemerals(header.client_id);
        for path in listed.iter().copied().chain(owned.iter().map(|path| &**path)) {
            let _gone_already = self.delete(header.zxid, path, mode, changes);
        }
        self.sessions.remove(&header.client_id);
    }
}
