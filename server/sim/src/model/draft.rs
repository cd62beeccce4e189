//! The uncommitted changes of one transaction on top of the model. They take effect together or not
//! at all.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jute::ErrorCode;

use super::quota::{self, Quota, Usage};
use super::state::{Change, ChangeType, Model, parent};
use super::step::Step;
use super::znode::{AclEntries, Owner, Znode};

/// The zxid, time and session of a transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct TxnContext {
    pub(super) zxid: i64,
    pub(super) time_ms: i64,
    pub(super) session: i64,
}

/// A view of the model with the changes of one transaction applied.
#[derive(Debug)]
pub(super) struct Draft<'a> {
    pub(super) model: &'a Model,
    pub(super) context: TxnContext,
    znodes: BTreeMap<Arc<str>, Option<Znode>>,
    sessions: BTreeMap<i64, Option<i32>>,
    changes: Vec<Change>,
    quotas: Vec<(String, Option<Quota>)>,
    /// The index of the current operation of a multi.
    pub(super) member: usize,
    /// The index and the code of the error in the logged transaction. The rules consult it where
    /// more than one result is correct.
    pub(super) logged_error: Option<(usize, i32)>,
}

/// The changes that a draft has collected.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) znodes: BTreeMap<Arc<str>, Option<Znode>>,
    pub(super) sessions: BTreeMap<i64, Option<i32>>,
    pub(super) changes: Vec<Change>,
    /// The state of a subtree's quota after each step that may have changed it.
    pub(super) quotas: Vec<(String, Option<Quota>)>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(model: &'a Model, context: TxnContext) -> Self {
        let (znodes, sessions) = (BTreeMap::new(), BTreeMap::new());
        let (changes, quotas) = (Vec::new(), Vec::new());
        Self { model, context, znodes, sessions, changes, quotas, member: 0, logged_error: None }
    }

    pub(super) fn outcome(self) -> Outcome {
        let Self { znodes, sessions, changes, quotas, .. } = self;
        Outcome { znodes, sessions, changes, quotas }
    }

    /// Whether the logged transaction has this error for the current operation.
    pub(super) fn has_logged(&self, code: ErrorCode) -> bool {
        self.logged_error == Some((self.member, code.code()))
    }

    /// Counts the subtree that contains `path` again, if it has a stats znode.
    fn update_quota(&mut self, path: &str) {
        let subtree = quota::subtree(path);
        let stats_path = quota::stats_path(subtree);
        let mut quota = None;
        if let Some(mut stats) = self.get(&stats_path).cloned() {
            let used = self.usage(subtree);
            let text = format!("count={},bytes={}", used.count, used.bytes);
            stats.data = Some(Arc::from(text.as_bytes()));
            self.put(&stats_path, Some(stats));
            let limits = self.get(&quota::limits_path(subtree)).and_then(|it| it.data.as_deref());
            quota = limits.map(|text| Quota::new(text, used));
        } else if path != stats_path {
            return;
        }
        self.quotas.push((subtree.to_owned(), quota));
    }

    fn usage(&self, path: &str) -> Usage {
        let Some(znode) = self.get(path) else { return Usage::default() };
        let below = znode.children.iter().map(|name| self.usage(&format!("{path}/{name}")));
        below.fold(Usage { count: 1, bytes: znode.data_bytes() }, |sum, child| Usage {
            count: sum.count + child.count,
            bytes: sum.bytes + child.bytes,
        })
    }

    pub(super) fn get(&self, path: &str) -> Option<&Znode> {
        // The empty path is an alias of the root.
        let path = if path.is_empty() { "/" } else { path };
        match self.znodes.get(path) {
            Some(drafted) => drafted.as_ref(),
            None => self.model.get(path),
        }
    }

    pub(super) fn is_alive(&self, session: i64) -> bool {
        match self.sessions.get(&session) {
            Some(drafted) => drafted.is_some(),
            None => self.model.session_timeout_ms(session).is_some(),
        }
    }

    /// Returns the paths of a session's ephemeral znodes, sorted.
    pub(super) fn owned_by(&self, session: i64) -> BTreeSet<String> {
        let is_its =
            |path: &&Arc<str>| self.get(path).is_some_and(|it| it.owner == Owner::Session(session));
        let drafted = self.znodes.keys();
        self.model
            .ever_owned_by(session)
            .chain(drafted)
            .filter(is_its)
            .map(|it| it.to_string())
            .collect()
    }

    fn put(&mut self, path: &str, znode: Option<Znode>) {
        self.znodes.insert(Arc::from(path), znode);
    }

    /// Applies one step. Returns an error message if the step is impossible in this state.
    pub(super) fn apply(&mut self, step: &Step) -> Result<(), String> {
        let TxnContext { zxid, time_ms, session } = self.context;
        match step {
            Step::Create { path, data, acl, owner, children_created } => {
                let new = Znode::new(data.clone(), acl.clone(), *owner, zxid, time_ms);
                self.create(path, new, *children_created)
            }
            Step::Delete { path } => self.delete(path),
            Step::SetData { path, data, version } => {
                let Some(mut znode) = self.get(path).cloned() else {
                    return Err(format!("cannot set the data of missing znode {path}"));
                };
                (znode.data, znode.version) = (data.clone(), *version);
                (znode.modified_zxid, znode.modified_ms) = (zxid, time_ms);
                let (acl, parent_acl) = (znode.acl.clone(), Arc::from([]));
                self.record_change(ChangeType::DataChanged, path, acl, parent_acl);
                self.put(path, Some(znode));
                self.update_quota(path);
                Ok(())
            }
            Step::SetAcl { path, acl, version } => {
                let Some(mut znode) = self.get(path).cloned() else {
                    return Err(format!("cannot set the ACL of missing znode {path}"));
                };
                (znode.acl, znode.acl_version) = (acl.clone(), *version);
                self.put(path, Some(znode));
                Ok(())
            }
            Step::Check { .. } => Ok(()),
            Step::OpenSession { timeout_ms } => {
                self.sessions.insert(session, Some(*timeout_ms));
                Ok(())
            }
            Step::CloseSession { paths } => {
                paths.iter().try_for_each(|path| self.delete(path))?;
                self.sessions.insert(session, None);
                Ok(())
            }
        }
    }

    fn create(&mut self, path: &str, new: Znode, children_created: i32) -> Result<(), String> {
        let Some((parent_path, mut parent)) =
            parent(path).and_then(|it| Some((it, self.get(it)?.clone())))
        else {
            return Err(format!("cannot create {path}: its parent is missing"));
        };
        if self.get(path).is_some() {
            return Err(format!("cannot create {path}: it already exists"));
        }
        parent.children_created += 1;
        if parent.children_created != children_created {
            return Err(format!(
                "{path} is child number {} of its parent, but the transaction has \
                 {children_created}",
                parent.children_created
            ));
        }
        parent.children_zxid = self.context.zxid;
        let name = path.rsplit('/').next().unwrap_or_default();
        Arc::make_mut(&mut parent.children).insert(Arc::from(name));
        self.record_change(ChangeType::Created, path, new.acl.clone(), parent.acl.clone());
        self.put(parent_path, Some(parent));
        self.put(path, Some(new));
        self.update_quota(path);
        Ok(())
    }

    fn delete(&mut self, path: &str) -> Result<(), String> {
        let Some(znode) = self.get(path).cloned() else {
            return Err(format!("cannot delete missing znode {path}"));
        };
        if !znode.children.is_empty() {
            return Err(format!("cannot delete {path}: it has children"));
        }
        let Some((parent_path, mut parent)) =
            parent(path).and_then(|it| Some((it, self.get(it)?.clone())))
        else {
            return Err(format!("cannot delete {path}: its parent is missing"));
        };
        parent.children_zxid = self.context.zxid;
        let name = path.rsplit('/').next().unwrap_or_default();
        Arc::make_mut(&mut parent.children).remove(name);
        self.record_change(ChangeType::Deleted, path, znode.acl, parent.acl.clone());
        self.put(parent_path, Some(parent));
        self.put(path, None);
        self.update_quota(path);
        Ok(())
    }

    fn record_change(
        &mut self,
        message: ChangeType,
        path: &str,
        acl: AclEntries,
        parent_acl: AclEntries,
    ) {
        let (zxid, path) = (self.context.zxid, Arc::from(path));
        self.changes.push(Change { zxid, change_type: message, path, acl, parent_acl });
    }
}
