//! Deletes the objects that retention no longer keeps.

use futures::{StreamExt as _, TryStreamExt as _};

use crate::error::Result;
use crate::object_storage::Store;
use crate::retention::Removal;

/// Requests are small, so their latency limits the speed.
const CONCURRENT_REQUESTS: usize = 16;

/// Deletes `removal` from the archive `ensemble`, and calls `on_deleted` for each object.
///
/// The manifests go first, so that an interruption leaves no backup that lacks its snapshot or its
/// log. The next run removes the rest.
pub async fn prune(
    store: &Store,
    ensemble: &str,
    removal: &Removal,
    mut on_deleted: impl FnMut(),
) -> Result<()> {
    for backup in &removal.backups {
        for key in [&backup.manifest_key(), &backup.snapshot.key] {
            store.delete(key).await?;
            on_deleted();
        }
    }
    let segments = removal.segments.iter().map(|segment| segment.object.key.clone());
    let markers = removal.markers.iter().map(|marker| marker.key(ensemble));
    // The markers go last, because they are young and a store's retention period may protect them.
    let keys = segments.chain(removal.leftovers.iter().map(|it| it.key.clone())).chain(markers);
    let requests = keys.map(|key| async move { store.delete(&key).await });
    let mut requests = futures::stream::iter(requests).buffer_unordered(CONCURRENT_REQUESTS);
    while requests.try_next().await?.is_some() {
        on_deleted();
    }
    Ok(())
}
