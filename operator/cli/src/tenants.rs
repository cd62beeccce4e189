//! `zab tenants`: the chroots of other namespaces, their users, and the use of their quotas.

use anyhow::{Context as _, Result};
use client::{Error, ErrorCode};
use planner::users::account::is_tenant;
use planner::users::acl::{USERS, parent};
use planner::users::quota::StoredQuota;
use planner::users::record::Record;
use serde::Serialize;

use crate::invocation::Invocation;
use crate::kubernetes::Target;
use crate::kubernetes::table::{cell, table};
use crate::request_error::Explain;
use crate::session::Session;

/// One chroot. The quota and its use are those of the whole namespace.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    namespace: String,
    name: String,
    chroot: String,
    /// Whether a user can log in for the chroot.
    has_user: bool,
    /// The number of znodes at and below the chroot.
    znodes: u64,
    quota_znodes: Option<i64>,
    quota_znodes_used: Option<i64>,
    quota_bytes: Option<i64>,
    quota_bytes_used: Option<i64>,
}

pub(crate) fn run(target: &Target, invocation: &Invocation<'_>) -> Result<()> {
    let (invocation, console) = (invocation.select(target)?, invocation.console);
    let runtime = invocation.runtime()?;
    let (endpoint, settings) = invocation.locate(&runtime)?;
    let rows = runtime.block_on(async {
        let (session, _events) = Session::open(&endpoint, settings, console).await?;
        let rows = read(&session.at_root()).await;
        session.close().await;
        rows
    })?;
    console.show(&rows, || text(&rows))
}

async fn read(session: &Session) -> Result<Vec<Row>> {
    let data = async |path: &str| match session.data(path).await {
        Err(Error::Zookeeper(ErrorCode::NoNode)) => Ok(Default::default()),
        read => read.map(|(data, _)| data.unwrap_or_default()).explain("read", path),
    };
    let (record, mut rows) = (data(USERS).await?, Vec::new());
    if record.is_empty() {
        return Ok(rows);
    }
    let record: Record = serde_json::from_slice(&record)
        .with_context(|| format!("the data of {USERS} is not the operator's record"))?;
    let (users, _) = session.children(USERS).await.explain("list", USERS)?;
    for (chroot, owner) in record.chroots.into_iter().filter(|it| is_tenant(&it.1.username)) {
        let znodes = match session.descendants(&chroot).await {
            // The record forgets a deleted chroot in the operator's next pass.
            Err(Error::Zookeeper(ErrorCode::NoNode)) => continue,
            count => count.explain("count", &chroot)? + 1,
        };
        let [limits, stats] = StoredQuota::znodes(parent(&chroot));
        let quota = StoredQuota::parse(&data(&limits).await?, &data(&stats).await?);
        rows.push(Row {
            namespace: crate::data::path::name(parent(&chroot)).to_owned(),
            name: crate::data::path::name(&chroot).to_owned(),
            has_user: users.contains(&owner.username),
            chroot,
            znodes,
            quota_znodes: quota.limits.znodes,
            quota_znodes_used: quota.used.znodes,
            quota_bytes: quota.limits.bytes,
            quota_bytes_used: quota.used.bytes,
        });
    }
    Ok(rows)
}

fn text(rows: &[Row]) -> String {
    if rows.is_empty() {
        return "The ensemble has no tenants.".to_owned();
    }
    let of = |used: Option<i64>, limit: Option<i64>| match limit {
        Some(limit) => format!("{}/{limit}", cell(used)),
        None => cell(used),
    };
    let cells = |row: &Row| {
        [
            row.namespace.clone(),
            if row.has_user { row.name.clone() } else { "(none)".to_owned() },
            row.chroot.clone(),
            row.znodes.to_string(),
            of(row.quota_znodes_used, row.quota_znodes),
            of(row.quota_bytes_used, row.quota_bytes),
        ]
    };
    let header = ["NAMESPACE", "USER", "CHROOT", "ZNODES", "NAMESPACE-ZNODES", "NAMESPACE-BYTES"];
    table(header, rows.iter().map(cells))
}
