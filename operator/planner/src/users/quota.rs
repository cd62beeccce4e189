//! The hard quotas of users, and the text of their znodes below `/zookeeper/quota`.

use crate::crd::spec::Quota;
use crate::crd::user::QuotaStatus;
use crate::model::drift::quantity;

use super::acl::QUOTAS;

/// The key that tells the operator's limits from an administrator's. Servers and zkCli keep it.
const MANAGED: &str = "zabOperator";
/// The step in which the status reports the use. Each change is a write to the API server.
const STEP_PERCENT: i64 = 5;

/// A number of znodes and a size of their data: either the limits of a quota, or its use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    /// The number of znodes.
    pub znodes: Option<i64>,
    /// The size of their data.
    pub bytes: Option<i64>,
}

impl Amount {
    /// Returns the limits that `quota` asks for.
    pub fn of(quota: &Quota) -> Self {
        let thousandths = quota.bytes.as_ref().and_then(|text| quantity(&text.0));
        let bytes = thousandths.map(|it| i64::try_from(it / 1000).unwrap_or(i64::MAX));
        Self { znodes: quota.znodes, bytes }
    }

    /// Returns the data of a limits znode with these hard limits.
    pub fn to_text(self) -> String {
        let [znodes, bytes] = [self.znodes, self.bytes].map(|it| it.unwrap_or(-1));
        format!("count=-1,bytes=-1=;byteHardLimit={bytes};countHardLimit={znodes};{MANAGED}=1")
    }
}

/// A quota as the ensemble has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredQuota {
    /// The hard limits.
    pub limits: Amount,
    /// The use. It is unknown without the stats znode, and the servers then enforce no limit.
    pub used: Amount,
    /// Whether the operator has set the limits.
    pub is_managed: bool,
}

impl StoredQuota {
    /// Returns the paths of the limits znode and the stats znode of the quota on `path`.
    pub fn znodes(path: &str) -> [String; 2] {
        ["limits", "stats"].map(|name| format!("{QUOTAS}{path}/zookeeper_{name}"))
    }

    /// Parses the data of those znodes.
    pub fn parse(limits: &[u8], stats: &[u8]) -> Self {
        let amount =
            |data, znodes, bytes| Amount { znodes: value(data, znodes), bytes: value(data, bytes) };
        Self {
            limits: amount(limits, "countHardLimit", "byteHardLimit"),
            used: amount(stats, "count", "bytes"),
            is_managed: value(limits, MANAGED).is_some(),
        }
    }

    /// Returns `status.quota` of a user.
    pub fn status(&self) -> QuotaStatus {
        let percent = |used: Option<i64>, limit: Option<i64>| {
            let percent = used?.saturating_mul(100).checked_div(limit?).unwrap_or(100);
            Some(percent - percent % STEP_PERCENT)
        };
        let znodes_percent = percent(self.used.znodes, self.limits.znodes);
        let bytes_percent = percent(self.used.bytes, self.limits.bytes);
        QuotaStatus {
            znodes: self.limits.znodes,
            bytes: self.limits.bytes,
            znodes_percent,
            bytes_percent,
            used_percent: znodes_percent.max(bytes_percent),
        }
    }
}

/// Returns the value of `key` in the data of a quota's znode. A negative value means none.
fn value(data: &[u8], key: &str) -> Option<i64> {
    let mut pairs = str::from_utf8(data).ok()?.split([',', ';']);
    let text = pairs.find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='))?;
    text.trim_end_matches('=').parse().ok().filter(|it| *it >= 0)
}
