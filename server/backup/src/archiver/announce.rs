//! Shows each archiver's retention to the others, so that none deletes what another one keeps.
//!
//! An archiver on a node that is cut off keeps running with its old settings, next to the one that
//! replaces it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::session::{Session, wait_until_set};
use crate::error::Result;
use crate::retention::Policy;

/// The number of intervals between two writes of an announcement.
const RENEWAL_INTERVALS: u32 = 4;

/// The number of renewals that an archiver may miss before it counts as stopped.
const MISSED_RENEWALS: u32 = 5;

/// A store may give the time of a write in whole seconds.
const RENEWAL_MIN: Duration = Duration::from_secs(1);

/// How long a stopping archiver tries to delete its announcement.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(3);

fn prefix(session: &Session<'_>) -> String {
    format!("{}/archivers", session.ensemble())
}

/// Returns the lifetime and the policy in the key of an announcement.
fn parse(key: &str) -> Option<(Duration, Policy)> {
    let name = Vec::from_iter(key.rsplit('/').next()?.split('.'));
    let [_, lifetime_ms, keep_for_ms, keep_last] = name[..] else { return None };
    let policy = Policy {
        keep_for_ms: Some(keep_for_ms.parse().ok()?).filter(|it| *it > 0),
        keep_last: Some(keep_last.parse().ok()?).filter(|it| *it > 0),
    };
    Some((Duration::from_millis(lifetime_ms.parse().ok()?), policy))
}

/// Returns the policy that keeps what any running archiver keeps.
pub(super) async fn shared_policy(session: &Session<'_>) -> Result<Policy> {
    let entries = session.context.store().list(&prefix(session)).await?;
    let policies = entries.iter().filter_map(|entry| Some(parse(&entry.key)?.1));
    Ok(policies.fold(session.context.settings.retention, Policy::union))
}

/// Runs until the session has ended.
pub(super) async fn announce(session: &Session<'_>) {
    let context = session.context;
    let renewal = (RENEWAL_INTERVALS * context.settings.interval).max(RENEWAL_MIN);
    let Policy { keep_for_ms, keep_last } = context.settings.retention;
    let key = format!(
        "{}/{}.{}.{}.{}",
        prefix(session),
        context.id,
        (MISSED_RENEWALS * renewal).as_millis(),
        keep_for_ms.unwrap_or(0),
        keep_last.unwrap_or(0)
    );
    let renew = async {
        let mut seen = BTreeMap::new();
        loop {
            if let Err(error) = renew(session, &key, &mut seen).await {
                // The store may have failed for the other archivers too. The uploads report that.
                seen.clear();
                tracing::debug!(%error, "cannot renew the archiver's announcement");
            }
            tokio::time::sleep(renewal).await;
        }
    };
    tokio::select! {
        () = renew => {}
        () = wait_until_set(&session.has_ended) => {}
    }
    if *context.is_stopping.borrow() {
        // The other archivers delete it later if this fails.
        let _ = tokio::time::timeout(WITHDRAW_TIMEOUT, context.store().delete(&key)).await;
    }
}

/// Writes the announcement `key`, and deletes the expired ones. `seen` has the last write of each
/// announcement, and when this archiver noticed it, so that no two clocks are compared.
async fn renew(
    session: &Session<'_>,
    key: &str,
    seen: &mut BTreeMap<String, (i64, Instant)>,
) -> Result<()> {
    let (store, earlier) = (session.context.store(), std::mem::take(seen));
    store.put(key, Bytes::new()).await?;
    for entry in store.list(&prefix(session)).await?.into_iter().filter(|it| it.key != key) {
        let unchanged = earlier.get(&entry.key).filter(|it| it.0 == entry.modified_ms);
        let since = unchanged.map_or_else(Instant::now, |it| it.1);
        if parse(&entry.key).is_some_and(|(lifetime, _)| since.elapsed() > lifetime) {
            store.delete(&entry.key).await?;
        }
        seen.insert(entry.key, (entry.modified_ms, since));
    }
    Ok(())
}
