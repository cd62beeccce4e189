//! Sends the writes of an import.

use anyhow::Result;
use client::{Answer, CreateMode, Error, ErrorCode, OwnedAcl};
use jute::OpCode;
use tree::Owner;

use super::import_acl::{self, Importer};
use super::import_plan::{Item, State};
use super::import_source::Znode;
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

/// A write in flight.
struct Sent {
    answer: Answer,
    action: &'static str,
    path: String,
    /// Whether the import can continue if another client has created the znode in the meantime.
    may_exist: bool,
    /// The size of a request that has data.
    bytes: u64,
}

impl Sent {
    fn change(answer: Answer, action: &'static str, path: String) -> Self {
        Self { answer, action, path, may_exist: false, bytes: 0 }
    }
}

pub(super) struct Writer<'a> {
    session: &'a Session,
    importer: Importer,
    ancestors: Vec<Ancestor>,
    keeps_existing: bool,
    sent: Vec<Sent>,
    /// The znodes that another client created after they were found missing.
    pub(super) preempted: Vec<String>,
}

impl<'a> Writer<'a> {
    pub(super) async fn new(session: &'a Session, keeps_existing: bool) -> Result<Self> {
        let identities = session.known_identities().await?;
        let importer = Importer { identities };
        let (ancestors, sent, preempted) = (Vec::new(), Vec::new(), Vec::new());
        Ok(Self { session, importer, ancestors, keeps_existing, sent, preempted })
    }

    /// Starts the writes that give a znode the source's data and ACL.
    pub(super) fn start(&mut self, item: Item) {
        let bytes = item.request_bytes(self.session);
        let Znode { path, depth, data, acl, owner } = item.znode;
        self.close_to(depth);
        let parent_inherits = self.ancestors.last().is_some_and(|parent| parent.inherits);
        let mut temporary = None;
        match item.state {
            State::Same => {}
            State::Missing => {
                temporary = self.importer.temporary_acl(&acl, item.has_children, parent_inherits);
                let first = temporary.as_ref().unwrap_or(&acl);
                let (mode, ttl_ms) = match owner {
                    Owner::Container => (CreateMode::Container, 0),
                    Owner::Ttl { ttl_ms } => (CreateMode::PersistentTtl, ttl_ms),
                    Owner::Persistent | Owner::Session(_) => (CreateMode::Persistent, 0),
                };
                let answer = self.session.start_create(
                    OpCode::Create,
                    &path,
                    data.as_deref(),
                    first,
                    mode,
                    ttl_ms,
                );
                let may_exist = self.keeps_existing && temporary.is_none();
                self.sent.push(Sent {
                    answer,
                    action: "create",
                    path: path.clone(),
                    may_exist,
                    bytes,
                });
            }
            State::Different { data: data_version, acl: acl_version } => {
                if let Some(version) = data_version {
                    let answer = self.session.start_set_data(&path, data.as_deref(), version);
                    self.sent.push(Sent { bytes, ..Sent::change(answer, "set", path.clone()) });
                }
                if let Some(version) = acl_version {
                    temporary = self.importer.temporary_acl(&acl, item.has_children, false);
                    let first = temporary.as_ref().unwrap_or(&acl);
                    let answer = self.session.set_acl(&path, first, version);
                    self.sent.push(Sent::change(answer, SET_ACL, path.clone()));
                }
            }
        }
        let inherits = import_acl::inherits(&acl);
        self.ancestors.push(Ancestor { path, inherits, final_acl: temporary.map(|_| acl) });
    }

    /// Waits for all writes in flight, and returns the first failure.
    pub(super) async fn wait(&mut self) -> Result<()> {
        let mut result = Ok(());
        let mut lost = Vec::new();
        for Sent { answer, action, path, may_exist, bytes } in self.sent.drain(..) {
            match answer.await {
                Err(Error::Zookeeper(ErrorCode::NodeExists)) if may_exist => {
                    self.preempted.push(path);
                }
                Err(Error::ConnectionLoss) => lost.push((bytes, action, path)),
                answer => result = result.and(answer.map(|_| ()).explain(action, &path)),
            }
        }
        result?;
        // A request that is too large also loses the responses to the small ones around it.
        let Some((bytes, action, path)) = lost.into_iter().max() else { return Ok(()) };
        Err(self.session.limit.explain_loss(bytes).await).explain(action, &path)
    }

    /// Replaces the remaining temporary ACLs. It is needed after a failure too.
    pub(super) async fn finish(&mut self) -> Result<()> {
        self.close_to(0);
        self.wait().await
    }

    fn close_to(&mut self, depth: usize) {
        for Ancestor { path, final_acl, .. } in self.ancestors.drain(depth..).rev() {
            if let Some(acl) = final_acl {
                let answer = self.session.set_acl(&path, &acl, ANY_VERSION);
                self.sent.push(Sent::change(answer, SET_ACL, path));
            }
        }
    }
}
