//! Sends the writes of an import.

use anyhow::Result;
use client::{Answer, OwnedAcl};

use super::export_file::Znode;
use super::import_acl::{self, Importer};
use super::import_plan::{Item, State};
use crate::request_error::Explain;
use crate::session::{ANY_VERSION, Session};

const SET_ACL: &str = "set the ACL of";

/// An ancestor of the next znode.
struct Ancestor {
    path: String,
    inherits: bool,
    /// The ACL that replaces the temporary one after the last descendant.
    final_acl: Option<Vec<OwnedAcl>>,
}

pub(super) struct Writer<'a> {
    session: &'a Session,
    importer: Importer,
    ancestors: Vec<Ancestor>,
    /// The writes in flight, each with its action and path.
    sent: Vec<(Answer, &'static str, String)>,
}

impl<'a> Writer<'a> {
    pub(super) async fn new(session: &'a Session) -> Result<Self> {
        let identities = session.identities().await.explain("read", "the session's identities")?;
        let importer = Importer { identities };
        Ok(Self { session, importer, ancestors: Vec::new(), sent: Vec::new() })
    }

    /// Starts the writes that give a znode the file's data and ACL.
    pub(super) fn start(&mut self, item: Item) {
        let Znode { path, depth, data, acl } = item.znode;
        self.close_to(depth);
        let parent_inherits = self.ancestors.last().is_some_and(|parent| parent.inherits);
        let mut temporary = None;
        match item.state {
            State::Same => {}
            State::Missing => {
                temporary = self.importer.temporary_acl(&acl, item.has_children, parent_inherits);
                let first = temporary.as_ref().unwrap_or(&acl);
                let answer = self.session.create(&path, data.as_deref(), first);
                self.sent.push((answer, "create", path.clone()));
            }
            State::Different { data: data_version, acl: acl_version } => {
                if let Some(version) = data_version {
                    let answer = self.session.set_data(&path, data.as_deref(), version);
                    self.sent.push((answer, "set", path.clone()));
                }
                if let Some(version) = acl_version {
                    temporary = self.importer.temporary_acl(&acl, item.has_children, false);
                    let first = temporary.as_ref().unwrap_or(&acl);
                    let answer = self.session.set_acl(&path, first, version);
                    self.sent.push((answer, SET_ACL, path.clone()));
                }
            }
        }
        let inherits = import_acl::inherits(&acl);
        self.ancestors.push(Ancestor { path, inherits, final_acl: temporary.map(|_| acl) });
    }

    /// Waits for all writes in flight, and returns the first failure.
    pub(super) async fn wait(&mut self) -> Result<()> {
        let mut result = Ok(());
        for (answer, action, path) in self.sent.drain(..) {
            result = result.and(answer.await.map(|_| ()).explain(action, &path));
        }
        result
    }

    /// Replaces the remaining temporary ACLs. It is needed after a failure too.
    pub(super) async fn finish(mut self) -> Result<()> {
        self.close_to(0);
        self.wait().await
    }

    fn close_to(&mut self, depth: usize) {
        for Ancestor { path, final_acl, .. } in self.ancestors.drain(depth..).rev() {
            if let Some(acl) = final_acl {
                self.sent.push((self.session.set_acl(&path, &acl, ANY_VERSION), SET_ACL, path));
            }
        }
    }
}
