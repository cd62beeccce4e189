//! `setquota`, `listquota` and `delquota`. A quota is a pair of znodes below `/zookeeper/quota`.

use std::collections::BTreeMap;

use anyhow::Result;
use client::{Error, ErrorCode};
use serde_json::json;
use tree::path::{QUOTA, ZOOKEEPER};

use crate::data::context::Context;
use crate::data::walk::Walk;
use crate::data::write::create_parents;
use crate::data::{acl_text, path};
use crate::exit::{Cause, Code};
use crate::request_error::Explain;
use crate::session::{ANY_VERSION, Session};

pub(super) const LIMITS: &str = "zookeeper_limits";
const USAGE: &str = "zookeeper_stats";
/// The keys of the options `-n`, `-b`, `-N` and `-B`.
const KEYS: [&str; 4] = ["count", "bytes", "countHardLimit", "byteHardLimit"];
const UNLIMITED: i64 = -1;

/// The data of a quota's znode.
#[derive(Debug, serde::Serialize)]
struct Values(BTreeMap<String, i64>);

impl Values {
    fn parse(data: &[u8]) -> Self {
        let text = String::from_utf8_lossy(data);
        let pairs = text.split([',', ';']).filter_map(|pair| {
            let mut parts = pair.split('=');
            Some((parts.next()?.to_owned(), parts.next()?.parse().ok()?))
        });
        Self(pairs.collect())
    }

    fn get(&self, key: &str) -> i64 {
        self.0.get(key).copied().unwrap_or(UNLIMITED)
    }

    /// The extra `=` hides the hard limits from parsers that know only the first two keys.
    fn text(&self) -> String {
        let others = self.0.iter().filter(|(key, _)| !KEYS[..2].contains(&key.as_str()));
        let others: String = others.map(|(key, value)| format!(";{key}={value}")).collect();
        let separator = if others.is_empty() { "" } else { "=" };
        format!("count={},bytes={}{separator}{others}", self.get("count"), self.get("bytes"))
    }
}

/// The znodes of one quota. They are outside of every chroot.
struct Quota {
    session: Session,
    /// The limited znode.
    target: String,
    directory: String,
}

impl Quota {
    fn new(session: &Session, path: &str) -> Self {
        let target = session.absolute(path);
        Self { session: session.at_root(), directory: format!("{QUOTA}{target}"), target }
    }

    fn path(&self, name: &str) -> String {
        path::join(&self.directory, name)
    }

    /// Returns the values of the znode `name` and its version, if it exists.
    async fn read(&self, name: &str) -> Result<Option<(Values, i32)>> {
        match self.session.data(&self.path(name)).await {
            Err(Error::Zookeeper(ErrorCode::NoNode)) => Ok(None),
            result => {
                let (data, stat) = result.explain("read", &self.path(name))?;
                Ok(Some((Values::parse(&data.unwrap_or_default()), stat.version)))
            }
        }
    }

    async fn existing(&self, name: &str) -> Result<(Values, i32)> {
        let missing = || Code::NotFound.error(format!("{} has no quota", self.target));
        self.read(name).await?.ok_or_else(missing)
    }

    async fn write_limits(&self, limits: &Values, version: i32) -> Result<()> {
        let path = self.path(LIMITS);
        let answer = self.session.set_data(&path, Some(limits.text().as_bytes()), version).await;
        answer.map(|_| ()).explain("set", &path)
    }

    /// Fails if a znode above or below the target has a quota, because servers apply only one.
    async fn check_nesting(&self) -> Result<()> {
        let nested = |other: &str| {
            let message = format!("{other} has a quota, and quotas cannot be nested");
            let is_parent = other.len() < self.target.len();
            let cause = Cause::NestedQuota { other: other.to_owned(), is_parent };
            Code::Conflict.error_with(message, Some(cause))
        };
        for ancestor in tree::path::ancestors(&self.target).filter(|ancestor| *ancestor != "/") {
            if Self::new(&self.session, ancestor).read(LIMITS).await?.is_some() {
                return Err(nested(ancestor));
            }
        }
        if self.session.stat(&self.directory).await.is_err() {
            return Ok(());
        }
        let mut walk = Walk::new(&self.session, &self.directory);
        while let Some(entries) = walk.next().await? {
            if let Some(entry) = entries.iter().find(|entry| path::name(&entry.path) == LIMITS) {
                return Err(nested(&entry.path[QUOTA.len()..entry.path.len() - LIMITS.len() - 1]));
            }
        }
        Ok(())
    }
}

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("limit").required(true).multiple(true))]
pub(super) struct SetQuota {
    /// The soft limit of znodes
    #[arg(short = 'n', group = "limit", value_parser = clap::value_parser!(i64).range(1..))]
    count: Option<i64>,
    /// The soft limit of bytes
    #[arg(short = 'b', group = "limit", value_parser = clap::value_parser!(i64).range(0..))]
    bytes: Option<i64>,
    /// The hard limit of znodes
    #[arg(short = 'N', group = "limit", value_parser = clap::value_parser!(i64).range(1..))]
    hard_count: Option<i64>,
    /// The hard limit of bytes
    #[arg(short = 'B', group = "limit", value_parser = clap::value_parser!(i64).range(0..))]
    hard_bytes: Option<i64>,
    #[arg(value_parser = path::parse)]
    path: String,
}

impl SetQuota {
    pub(super) async fn run(&self, context: Context<'_>, is_zkcli: bool) -> Result<()> {
        let quota = Quota::new(context.session, &self.path);
        let Quota { session, target, .. } = &quota;
        if target == "/" || path::below(ZOOKEEPER, target).is_some() {
            return Err(Code::Usage.error(format!("{target} cannot have a quota")));
        }
        session.stat(target).await.explain("read", target)?;
        let existing = quota.read(LIMITS).await?;
        let version = existing.as_ref().map(|(_, version)| *version);
        let unlimited = || Values(KEYS.iter().map(|key| (key.to_string(), UNLIMITED)).collect());
        let mut limits = existing.map_or_else(unlimited, |(limits, _)| limits);
        let given =
            KEYS.into_iter().zip([self.count, self.bytes, self.hard_count, self.hard_bytes]);
        limits.0.extend(given.filter_map(|(key, value)| Some((key.to_owned(), value?))));
        if let Some(version) = version {
            quota.write_limits(&limits, version).await?;
        } else {
            quota.check_nesting().await?;
            let acl = acl_text::open();
            create_parents(session, &quota.path(LIMITS), &acl).await?;
            for (name, text) in [(LIMITS, limits.text().as_str()), (USAGE, "count=0,bytes=0")] {
                let path = quota.path(name);
                session
                    .create(&path, Some(text.as_bytes()), &acl)
                    .await
                    .explain("create", &path)?;
            }
        }
        let (usage, _) = quota.existing(USAGE).await?;
        for (limit, used) in KEYS.into_iter().zip(["count", "bytes", "count", "bytes"]) {
            let is_exceeded = (0..usage.get(used)).contains(&limits.get(limit));
            if is_exceeded && is_zkcli {
                context.console.line(format_args!(
                    "[Warning]: the {used} quota you create is less than the existing {used}:{}",
                    usage.get(used)
                ))?;
            } else if is_exceeded {
                let usage = usage.text();
                context.console.warn(format_args!("{target} exceeds `{limit}` already: {usage}"));
            }
        }
        Ok(())
    }
}

pub(super) async fn list(context: Context<'_>, path: &str) -> Result<()> {
    let quota = Quota::new(context.session, path);
    let ((limits, _), (usage, _)) = (quota.existing(LIMITS).await?, quota.existing(USAGE).await?);
    if context.console.is_json() {
        return context.console.json(&json!({"path": path, "limits": limits, "usage": usage}));
    }
    context.console.line(format_args!("Output quota for {path} {}", limits.text()))?;
    context.console.line(format_args!("Output stat for {path} {}", usage.text()))
}

#[derive(Debug, clap::Args)]
pub(super) struct DeleteQuota {
    /// Remove only the soft limit of znodes
    #[arg(short = 'n')]
    count: bool,
    /// Remove only the soft limit of bytes
    #[arg(short = 'b')]
    bytes: bool,
    /// Remove only the hard limit of znodes
    #[arg(short = 'N')]
    hard_count: bool,
    /// Remove only the hard limit of bytes
    #[arg(short = 'B')]
    hard_bytes: bool,
    #[arg(value_parser = path::parse)]
    path: String,
}

impl DeleteQuota {
    pub(super) async fn run(&self, context: Context<'_>) -> Result<()> {
        let quota = Quota::new(context.session, &self.path);
        let (mut limits, version) = quota.existing(LIMITS).await?;
        let chosen = [self.count, self.bytes, self.hard_count, self.hard_bytes];
        if chosen.contains(&true) {
            let keys = KEYS.into_iter().zip(chosen).filter(|(_, is_chosen)| *is_chosen);
            limits.0.extend(keys.map(|(key, _)| (key.to_owned(), UNLIMITED)));
            return quota.write_limits(&limits, version).await;
        }
        let paths = [quota.path(LIMITS), quota.path(USAGE)];
        let parents = tree::path::ancestors(&paths[0]).take_while(|parent| *parent != QUOTA);
        for path in paths.iter().map(String::as_str).chain(parents) {
            match quota.session.delete(path, ANY_VERSION).await {
                // Another quota shares this parent.
                Err(Error::Zookeeper(ErrorCode::NotEmpty)) => break,
                Err(Error::Zookeeper(ErrorCode::NoNode)) => {}
                result => _ = result.explain("delete", path)?,
            }
        }
        Ok(())
    }
}
