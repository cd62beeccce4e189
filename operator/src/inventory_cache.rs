//! Caches the inventory of each resource until a watch reports a change. In steady state, a
//! reconcile therefore scrapes the servers but does not read from the API server.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use planner::observed::inventory::Inventory;

/// The namespace and name of a resource.
pub type Key = (String, String);

/// The cached inventory of each resource.
#[derive(Clone, Default)]
pub struct InventoryCache(Arc<Mutex<HashMap<Key, Entry>>>);

#[derive(Default)]
struct Entry {
    /// The number of changes that watches have reported.
    changes: u64,
    /// The `resourceVersion` of the resource, and the inventory that was read with it.
    read: Option<(String, Inventory)>,
    /// The process uptime at which the Secrets were last checked.
    secret_checked: Option<Duration>,
}

/// The number of changes that had been reported for a resource when an observation began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheGeneration(u64);

impl InventoryCache {
    /// Drops the cached inventory of one resource.
    pub fn invalidate(&self, key: &Key) {
        let mut entries = self.0.lock().expect("the mutex is not poisoned");
        let entry = entries.entry(key.clone()).or_default();
        entry.changes += 1;
        entry.read = None;
    }

    /// Drops all cached inventories.
    pub fn invalidate_all(&self) {
        for entry in self.0.lock().expect("the mutex is not poisoned").values_mut() {
            entry.changes += 1;
            entry.read = None;
        }
    }

    /// Returns the current generation. Call this before reading an inventory that will be passed to
    /// [`Self::insert`].
    pub fn generation(&self, key: &Key) -> CacheGeneration {
        CacheGeneration(
            self.0
                .lock()
                .expect("the mutex is not poisoned")
                .entry(key.clone())
                .or_default()
                .changes,
        )
    }

    /// Caches `inventory`, unless the resource was invalidated since `generation` or the inventory
    /// has parts that no watch covers.
    pub fn insert(
        &self,
        key: &Key,
        generation: CacheGeneration,
        version: String,
        mut inventory: Inventory,
    ) {
        // `managedFields` makes up most of an object. It is needed only to correct drift, which
        // always follows a fresh read.
        let all = [&mut inventory.group.objects, &mut inventory.pools.observers.objects];
        for (_, object) in all.into_iter().flatten().flatten() {
            Arc::make_mut(object)["metadata"]["managedFields"].take();
        }
        let mut entries = self.0.lock().expect("the mutex is not poisoned");
        let entry = entries.entry(key.clone()).or_default();
        if entry.changes == generation.0 && inventory.is_watched(&key.1) {
            entry.read = Some((version, inventory));
        }
    }

    /// Returns the cached inventory, if it is still valid and was read with this `version` of the
    /// resource.
    pub fn get(&self, key: &Key, version: &str) -> Option<Inventory> {
        let entries = self.0.lock().expect("the mutex is not poisoned");
        let (read, inventory) = entries.get(key)?.read.as_ref()?;
        (read == version).then(|| inventory.clone())
    }

    /// Returns the number of resources that have an entry.
    pub fn resources(&self) -> usize {
        self.0.lock().expect("the mutex is not poisoned").len()
    }

    /// Whether the Secrets were last read at least `interval` ago. If so, the interval restarts.
    pub fn is_secret_check_due(&self, key: &Key, uptime: Duration, interval: Duration) -> bool {
        let mut entries = self.0.lock().expect("the mutex is not poisoned");
        let checked = entries.entry(key.clone()).or_default().secret_checked.get_or_insert(uptime);
        let is_due = uptime.saturating_sub(*checked) >= interval;
        if is_due {
            *checked = uptime;
        }
        is_due
    }

    /// Removes the entry of a deleted resource.
    pub fn forget(&self, key: &Key) {
        self.0.lock().expect("the mutex is not poisoned").remove(key);
    }
}
