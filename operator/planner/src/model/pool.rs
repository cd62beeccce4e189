//! [`DesiredPool`]: a `ZabObserverPool` with the defaults that it inherits from its ensemble.

use std::collections::BTreeSet;

use kube_core::ResourceExt;

use crate::crd::ZabObserverPool;
use crate::crd::spec::{ClientService, Resources, Storage};
use crate::crd::status::StorageStatus;
use crate::model::desired::Desired;
use crate::model::ensemble::{Placement, PodSlot, ZoneName};
use crate::model::quorum::spread;
use crate::names;

/// The desired state of an observer pool.
#[derive(Clone, Debug, PartialEq)]
pub struct DesiredPool {
    /// The name of the pool.
    pub name: String,
    /// The UID of the pool, which owns all of its objects.
    pub uid: String,
    /// The `metadata.generation` of the pool.
    pub generation: i64,
    /// The pool's zones, or a single unnamed zone if it specifies none.
    pub zones: Vec<ZoneName>,
    /// The topology key and the topology value of each zone.
    pub placement: Placement,
    /// The pod name and zone of each observer, grouped by zone.
    pub slots: Vec<PodSlot>,
    /// CPU and memory, if they override those of the ensemble.
    pub resources: Option<Resources>,
    /// The storage of each observer.
    pub storage: Storage,
    /// The storage classes that the specs of the pool and of its ensemble ask for.
    pub classes: StorageStatus,
    /// The client Service.
    pub service: ClientService,
    /// `spec.skipWindowNonce`.
    pub skip_window_nonce: String,
    /// The settings that the user has exempted from checks, on the pool or on its ensemble.
    pub unchecked: BTreeSet<String>,
}

impl DesiredPool {
    /// Reads a pool that belongs to the ensemble `desired`.
    pub fn read(pool: &ZabObserverPool, desired: &Desired) -> Self {
        let (name, spec) = (pool.name_any(), &pool.spec);
        let of_ensemble = &desired.servers.placement;
        let values = spec.zones.iter().map(|zone| {
            let known = || of_ensemble.values.get(&zone.name).cloned();
            let value = zone.topology_value.clone().or_else(known);
            (zone.name.clone(), value.unwrap_or_else(|| zone.name.clone()))
        });
        let topology_key = of_ensemble.topology_key.clone();
        let placement = Placement { topology_key, values: values.collect() };
        let mut zones: Vec<ZoneName> =
            spec.zones.iter().map(|zone| Some(zone.name.clone())).collect();
        if zones.is_empty() {
            zones.push(None);
        }
        let replicas = usize::try_from(spec.replicas).unwrap_or(0);
        let mut slots = Vec::new();
        for (zone, count) in zones.iter().zip(spread(replicas, zones.len())) {
            let set = names::observer_set(&name, zone.as_deref());
            let pods = (0..count).map(|ordinal| format!("{set}-{ordinal}"));
            slots.extend(pods.map(|pod| PodSlot { pod, zone: zone.clone() }));
        }
        let mut storage = desired.storage.clone();
        storage.data.claim = spec.storage.clone().unwrap_or(storage.data.claim);
        let mut classes = desired.classes.clone();
        if let Some(own) = &spec.storage {
            classes.data_class_name.clone_from(&own.storage_class_name);
        }
        let recorded = pool.status.as_ref().and_then(|status| status.storage.as_ref());
        Self {
            name,
            // The API server always sets the UID and the generation.
            uid: pool.uid().unwrap_or_default(),
            generation: pool.metadata.generation.unwrap_or_default(),
            zones,
            placement,
            slots,
            resources: spec.resources.clone(),
            storage,
            classes: classes.following(recorded),
            service: spec.service.clone(),
            skip_window_nonce: spec.skip_window_nonce.clone(),
            unchecked: &names::unchecked(pool.annotations()) | &desired.unchecked,
        }
    }
}
