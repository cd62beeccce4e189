//! Checks a write against the quotas and against the limit on the tree's memory.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

use jute::ErrorCode;

use super::options::PrepOptions;
use crate::path;
use crate::quota::Quota;
use crate::tree::DataTree;

/// A write that exceeded a quota, for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExceededQuota {
    /// The root of the subtree that has the quota.
    pub path: Arc<str>,
    /// The unit of `used` and `limit`: `znodes` or `bytes`.
    pub unit: &'static str,
    /// The usage, including the write.
    pub used: i64,
    /// The limit.
    pub limit: i64,
    /// Whether the limit is a hard limit.
    pub is_hard: bool,
    /// Whether the write was refused.
    pub is_refused: bool,
}

impl fmt::Display for ExceededQuota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, unit, used, limit, .. } = self;
        let (kind, outcome) = match (self.is_hard, self.is_refused) {
            (false, _) => ("soft", "accepted"),
            (true, false) => ("hard", "accepted because enforceQuota is off"),
            (true, true) => ("hard", "refused"),
        };
        write!(f, "a write exceeds the {kind} quota of {path:?} and is {outcome}: ")?;
        write!(f, "{used} {unit}, limit {limit}")
    }
}

/// The numbers of writes that a limit has refused.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RefusedWrites {
    /// The writes that the limit on the tree's memory refused.
    pub by_memory: u64,
    /// The writes that a hard quota refused, by [namespace](path::namespace).
    pub by_quota: BTreeMap<String, u64>,
}

#[derive(Debug, Default)]
pub(super) struct Limits {
    pub(super) options: PrepOptions,
    pub(super) refused: RefusedWrites,
    /// The last write that exceeded a quota, until it is reported.
    pub(super) exceeded: Option<ExceededQuota>,
    /// The memory that each outstanding transaction adds, in zxid order.
    growth: VecDeque<(i64, u64)>,
    /// The sum of `growth`.
    growth_bytes: u64,
}

impl Limits {
    /// Checks a write at `path` that adds `count` znodes and `bytes` of data.
    ///
    /// As in Apache ZooKeeper, the usage excludes the outstanding writes and the earlier members of
    /// the same multi. A write that shrinks its data is also refused if the usage stays too high.
    #[inline]
    pub(super) fn check_quota(
        &mut self,
        tree: &DataTree,
        path: &str,
        count: i64,
        bytes: i64,
    ) -> Result<(), ErrorCode> {
        if tree.quota_paths.is_empty() {
            return Ok(());
        }
        tree.quota_of(path).map_or(Ok(()), |quota| self.check_against(&quota, count, bytes))
    }

    fn check_against(&mut self, quota: &Quota, count: i64, bytes: i64) -> Result<(), ErrorCode> {
        for (allowance, added, unit) in
            [(quota.count, count, "znodes"), (quota.bytes, bytes, "bytes")]
        {
            let (limit, is_hard) = (allowance.limit, allowance.is_hard);
            let Some(used) = allowance.used.map(|used| used.wrapping_add(added)) else { continue };
            if added == 0 || limit < 0 || used <= limit {
                continue;
            }
            let (path, is_refused) = (quota.path.clone(), is_hard && self.options.enforce_quota);
            self.exceeded = Some(ExceededQuota { path, unit, used, limit, is_hard, is_refused });
            if is_refused {
                let namespace = path::namespace(&quota.path).to_owned();
                *self.refused.by_quota.entry(namespace).or_default() += 1;
                return Err(ErrorCode::QuotaExceeded);
            }
        }
        Ok(())
    }

    /// Reserves `bytes` of the tree's memory until the transaction `zxid` is applied.
    pub(super) fn reserve(
        &mut self,
        tree: &DataTree,
        zxid: i64,
        bytes: u64,
    ) -> Result<(), ErrorCode> {
        let Some(bytes_max) = self.options.memory_bytes_max.filter(|_| bytes > 0) else {
            return Ok(());
        };
        if tree.memory_bytes() + self.growth_bytes + bytes > bytes_max {
            self.refused.by_memory += 1;
            return Err(ErrorCode::QuotaExceeded);
        }
        self.growth_bytes += bytes;
        match self.growth.back_mut() {
            Some((last, sum)) if *last == zxid => *sum += bytes,
            _ => self.growth.push_back((zxid, bytes)),
        }
        Ok(())
    }

    /// Releases the reservations of all transactions up to `zxid`.
    pub(super) fn release(&mut self, zxid: i64) {
        while let Some((_, bytes)) = self.growth.pop_front_if(|(first, _)| *first <= zxid) {
            self.growth_bytes -= bytes;
        }
    }

    /// Releases the reservation of the newest transaction, which has failed.
    pub(super) fn cancel(&mut self, zxid: i64) {
        if let Some((_, bytes)) = self.growth.pop_back_if(|(last, _)| *last == zxid) {
            self.growth_bytes -= bytes;
        }
    }
}
