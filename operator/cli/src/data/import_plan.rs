//! Compares the znodes of a source with the ensemble, one batch of znodes at a time.

use anyhow::Result;
use client::{Error, ErrorCode, OwnedAcl};
use futures::future::{join, join_all};

use super::import_source::{Znode, ZnodeSource};
use super::walk::BATCH_BYTES;
use super::walk::WINDOW;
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
}

impl Item {
    /// Returns the size of the request that writes the data, or 0 if the ensemble has that data.
    pub(super) fn request_bytes(&self, session: &Session) -> u64 {
        let acl = match self.state {
            State::Missing => self.znode.acl.as_slice(),
            State::Different { data: Some(_), .. } => &[],
            State::Different { data: None, .. } | State::Same => return 0,
        };
        request_bytes(&session.absolute(&self.znode.path), self.znode.data.as_deref(), acl)
    }
}

pub(super) struct Plan<'a> {
    session: &'a Session,
    source: &'a mut dyn ZnodeSource,
    /// The path of the source's root in the ensemble.
    pub(super) target: String,
    /// The ACL that new znodes get instead of the source's. Existing znodes then keep theirs.
    acl: Option<&'a [OwnedAcl]>,
    upcoming: Option<Znode>,
}

impl<'a> Plan<'a> {
    pub(super) fn new(
        session: &'a Session,
        source: &'a mut dyn ZnodeSource,
        target: Option<&str>,
        acl: Option<&'a [OwnedAcl]>,
    ) -> Result<Self> {
        let target = target.unwrap_or(source.root()).to_owned();
        let upcoming = source.next()?;
        Ok(Self { session, source, target, acl, upcoming })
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
            items.push(Item { znode: self.adapt(znode)?, has_children, state: State::Missing });
        }
        let states = join_all(items.iter().map(|item| self.compare(&item.znode))).await;
        for (item, state) in items.iter_mut().zip(states) {
            item.state = state.explain("read", &item.znode.path)?;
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

    async fn compare(&self, znode: &Znode) -> client::Result<State> {
        let (data, acl) = join(self.session.data(&znode.path), self.session.acl(&znode.path)).await;
        // A part that cannot be read counts as different.
        let data = match data {
            Ok((data, stat)) => (data.as_deref() != znode.data.as_deref()).then_some(stat.version),
            Err(Error::Zookeeper(ErrorCode::NoNode)) => return Ok(State::Missing),
            Err(Error::Zookeeper(ErrorCode::NoAuth)) => Some(ANY_VERSION),
            Err(error) => return Err(error),
        };
        let acl = match acl {
            _ if self.acl.is_some() => None,
            Ok((acl, stat)) => (!acl_text::is_same(&acl, &znode.acl)).then_some(stat.aversion),
            Err(Error::Zookeeper(ErrorCode::NoNode)) => return Ok(State::Missing),
            Err(Error::Zookeeper(ErrorCode::NoAuth)) => Some(ANY_VERSION),
            Err(error) => return Err(error),
        };
        Ok(if (data, acl) == (None, None) { State::Same } else { State::Different { data, acl } })
    }
}
