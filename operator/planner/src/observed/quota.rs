//! Interprets ResourceQuotas, and the API server's refusals on their behalf.

use k8s_openapi::api::core::v1::ResourceQuota;

use crate::model::drift::quantity;

/// Returns how many more Services `quotas` allow, if they limit them.
pub fn services_left(quotas: &[ResourceQuota]) -> Option<usize> {
    let left = |quota: &ResourceQuota, name: &str| {
        let hard = quantity(&quota.spec.as_ref()?.hard.as_ref()?.get(name)?.0)?;
        let used = quota.status.as_ref().and_then(|it| quantity(&it.used.as_ref()?.get(name)?.0));
        // The API server admits nothing until the use is counted.
        usize::try_from((hard - used.unwrap_or(hard)).max(0) / quantity("1")?).ok()
    };
    let limits = quotas.iter().flat_map(|it| [left(it, "services"), left(it, "count/services")]);
    limits.flatten().min()
}

/// Whether `refusal` comes from a quota that is full, but not overdrawn. Such a quota admits the
/// replacement of an object once that object is deleted.
pub fn admits_replacement(refusal: &str) -> bool {
    // For example: "exceeded quota: q, requested: a=1,b=1Gi, used: a=3,b=3Gi, limited: a=3,b=3Gi".
    let amounts = |label: &str| -> Option<Vec<i128>> {
        let list = refusal.split_once("exceeded quota: ")?.1.split_once(label)?.1;
        list.split(", ").next()?.split(',').map(|it| quantity(it.split_once('=')?.1)).collect()
    };
    let [Some(requested), Some(used), Some(limits)] =
        [", requested: ", ", used: ", ", limited: "].map(amounts)
    else {
        return false;
    };
    requested.iter().zip(&used).zip(&limits).all(|((new, used), limit)| new.max(used) <= limit)
}
