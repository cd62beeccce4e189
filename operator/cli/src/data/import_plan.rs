//! Compares the znodes of a source with the ensemble, one batch of znodes at a time.

use anyhow::Result;
use client::{Error, ErrorCode, OwnedAcl, Stat};

use super::import_acl::Importer;
use super::import_source::{Znode, ZnodeSource};
use super::walk::{BATCH_BYTES, WINDOW, join_batch};
use super::{acl_text, path};
use crate::exit::Code;
use crate::request_error::Explain;
use crate::request_limit::request_bytes;
use crate::session::{ANY_VERSION, Session};

/// How a znode of the source relates to the ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Missing,
    Same,
    /// The znode exists. Each part that differs has the version that was compared.
    Different {
        data: Option<i32>,
        acl: Option<i32>,
    },
}

#[derive(Debug)]
pub(super) struct Item {
    /// The znode, with its path in the ensemble.
    pub(super) znode: Znode,
    pub(super) has_children: bool,
    pub(super) state: State,
    /// The Stat in the ensemble, unless the znode is missing or its ACL hides it.
    pub(super) stat: Option<Stat>,
    /// Whether an interrupted command has left its temporary ACL on the znode.
    pub(super) is_unfinished: bool,
}

impl Item {
    /// Returns the size of the request that writes the data, or 0 if the ensemble has that data.
    pub(super) fn request_bytes(&self, session: &Session) -> u64 {
        let acl = match self.state {
            State::Missing => self.znode.acl.as_slice(),
            State::Different { data: Some(_), .. } => &[],
            State::Different { data: None, .. } | State::Same => return 0,
        };
        request_bytes(&session.on_server(&self.znode.path), self.znode.data.as_deref(), acl)
    }
}

pub(super) struct Plan<'a> {
    session: &'a Session,
    importer: &'a Importer,
    source: &'a mut dyn ZnodeSource,
    /// The path of the source's root in the ensemble.
    pub(super) target: String,
    /// The ACL that new znodes get instead of the source's. Existing znodes then keep theirs.
    acl: Option<&'a [OwnedAcl]>,
    upcoming: Option<Znode>,
    /// Whether the descendants of a missing znode count as missing without a read. While the znodes
    /// are written, other clients can create those.
    pub(super) infers_missing: bool,
    /// The depth of the highest missing ancestor of the next znode, if it has one.
    missing_depth: Option<usize>,
}

impl<'a> Plan<'a> {
    pub(super) fn new(
        session: &'a Session,
        importer: &'a Importer,
        source: &'a mut dyn ZnodeSource,
        target: Option<&str>,
        acl: Option<&'a [OwnedAcl]>,
    ) -> Result<Self> {
        let target = target.unwrap_or(source.root()).to_owned();
        let upcoming = source.next()?;
        Ok(Self {
            session,
            importer,
            source,
            target,
            acl,
            upcoming,
            infers_missing: false,
            missing_depth: None,
        })
    }

    /// Returns the next znodes, or none at the end of the source.
    pub(super) async fn next(&mut self) -> Result<Vec<Item>> {
        let (mut items, mut bytes) = (Vec::new(), 0);
        while items.len() < WINDOW
            && bytes < BATCH_BYTES
            && let Some(znode) = self.upcoming.take()
        {
            self.upcoming = self.source.next()?;
            let has_children = self.upcoming.as_ref().is_some_and(|next| next.depth > znode.depth);
            bytes += znode.data.as_ref().map_or(0, Vec::len);
            items.push(Item {
                znode: self.adapt(znode)?,
                has_children,
                state: State::Missing,
                stat: None,
                is_unfinished: false,
            });
        }
        let missing_depth = self.missing_depth.filter(|_| self.infers_missing);
        let is_below = |item: &&Item| missing_depth.is_some_and(|depth| item.znode.depth > depth);
        let inferred = items.iter().take_while(is_below).count();
        let unknown = &mut items[inferred..];
        let results = join_batch(unknown.iter_mut().map(|item| self.compare(item))).await;
        for (Item { znode, state, .. }, result) in unknown.iter().zip(results) {
            result.explain("read", &znode.path)?;
            let above = self.missing_depth.filter(|depth| *depth < znode.depth);
            self.missing_depth = above.or((*state == State::Missing).then_some(znode.depth));
        }
        Ok(items)
    }

    fn adapt(&self, znode: Znode) -> Result<Znode> {
        let acl = self.acl.map_or(znode.acl, <[_]>::to_vec);
        if acl_text::has_hidden_hash(&acl) {
            return Err(Code::Usage.error(format!(
                "the ACL of {} lacks its digest hashes, so it would lock its users out. Export \
                 again with the ADMIN permission, or pass --acl",
                znode.path
            )));
        }
        let path = match path::below(self.source.root(), &znode.path) {
            None | Some("") => self.target.clone(),
            Some(rest) => path::join(&self.target, rest),
        };
        Ok(Znode { path, acl, ..znode })
    }

    /// Completes an item that counts as missing so far.
    async fn compare(&self, item: &mut Item) -> client::Result<()> {
        let znode = &item.znode;
        let read = async {
            let data = unless_denied(self.session.data(&znode.path).await)?;
            Ok((data, unless_denied(self.session.acl(&znode.path).await)?))
        };
        let (data, acl) = match read.await {
            Err(Error::Zookeeper(ErrorCode::NoNode)) => return Ok(()),
            result => result?,
        };
        // Every ACL that allows reading the data also allows reading the ACL.
        item.stat = acl.as_ref().map(|(_, stat)| *stat);
        item.is_unfinished =
            acl.as_ref().is_some_and(|(found, _)| self.importer.is_temporary(found, &znode.acl));
        // A part that cannot be read counts as different, unless the command itself has written it.
        let data = match data {
            Some((data, stat)) => {
                (data.as_deref() != znode.data.as_deref()).then_some(stat.version)
            }
            None if item.is_unfinished => None,
            None => Some(ANY_VERSION),
        };
        let acl = match acl {
            _ if self.acl.is_some() || item.is_unfinished => None,
            Some((acl, stat)) => (!acl_text::is_same(&acl, &znode.acl)).then_some(stat.aversion),
            None => Some(ANY_VERSION),
        };
        item.state =
            if (data, acl) == (None, None) { State::Same } else { State::Different { data, acl } };
        Ok(())
    }
}

fn unless_denied<T>(result: client::Result<T>) -> client::Result<Option<T>> {
    match result {
        Err(Error::Zookeeper(ErrorCode::NoAuth)) => Ok(None),
        result => result.map(Some),
    }
}
