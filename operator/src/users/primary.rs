//! Makes the writes of a site conditional on the ensemble's record of the primary site.
//!
//! The status is only a cache. An operator that returns after its site was given up still has the
//! old one.

use api::sites::SITES_PATH;
use client::{Client, Error, ErrorCode, Watch};
use jute::multi::MultiOp;
use jute::request::CheckVersionRequest;
use planner::stored::sites_json::SharedState;

/// A superuser session that writes for a site.
#[derive(Clone, Copy)]
pub(super) struct Writer<'a> {
    pub(super) session: &'a Client,
    /// The site of this operator, or `None` if the ensemble has no sites.
    pub(super) site: Option<&'a str>,
}

impl Writer<'_> {
    /// Returns the recorded primary site, and the version of the record.
    pub(super) async fn recorded(&self) -> Result<Option<(String, i32)>, Error> {
        let (data, stat) = match self.session.get_data(SITES_PATH, Watch::No).await {
            Err(Error::Zookeeper(ErrorCode::NoNode)) => return Ok(None),
            result => result?,
        };
        let state: SharedState =
            serde_json::from_slice(&data.unwrap_or_default()).unwrap_or_default();
        Ok(state.primary.map(|site| (site, stat.version)))
    }

    /// Returns the operation that fails if the record has changed. Fails with `BadVersion` if this
    /// site is not the primary site.
    async fn check(&self) -> Result<Option<MultiOp<'static>>, Error> {
        let Some(own) = self.site else { return Ok(None) };
        let recorded = self.recorded().await?.filter(|(site, _)| site == own);
        let (_, version) = recorded.ok_or(Error::Zookeeper(ErrorCode::BadVersion))?;
        Ok(Some(MultiOp::Check(CheckVersionRequest { path: SITES_PATH.into(), version })))
    }

    /// Applies `operations` in one transaction with the check of the record.
    pub(super) async fn write(&self, mut operations: Vec<MultiOp<'_>>) -> Result<(), Error> {
        operations.splice(..0, self.check().await?);
        self.session.multi(operations).await.map(drop).map_err(|error| match error {
            Error::MultiFailed { code, .. } => Error::Zookeeper(code),
            error => error,
        })
    }

    /// Replaces an ACL. ZooKeeper's transactions cannot hold this operation, so the check of the
    /// record comes just before it.
    pub(super) async fn set_acl(
        &self,
        path: &str,
        acl: &[client::Acl<'_>],
        version: i32,
    ) -> Result<(), Error> {
        self.check().await?;
        self.session.set_acl(path, acl, version).await.map(drop)
    }
}
