//! `spec.storage`: the persistent volumes of the servers.

use std::collections::BTreeMap;

use kube_derive::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::names;
use crate::status::StorageStatus;

/// The persistent volumes of the servers.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Volume for the snapshots and, unless `log` is set, the transaction log. It is kept when its
    /// pod or the ZabCluster is deleted.
    #[serde(default)]
    pub data: DataVolume,
    /// Optional separate volume for the transaction log, which every write waits for. It is
    /// retained and deleted together with the data volume. A server needs both: after losing one,
    /// it must start with both empty and resync from the leader. This field cannot be added or
    /// removed after the ensemble has bootstrapped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<Claim>,
}

impl Storage {
    /// Returns the name and settings of each PVC of `pod`.
    pub fn claims(&self, pod: &str) -> impl Iterator<Item = (String, &Claim)> {
        let data = (names::volume_claim(pod), &self.data.claim);
        let log = self.log.as_ref().map(|log| (names::log_claim(pod), log));
        [data].into_iter().chain(log)
    }

    /// Returns the storage classes.
    pub fn classes(&self) -> StorageStatus {
        StorageStatus {
            data_class_name: self.data.claim.storage_class_name.clone(),
            log_class_name: self.log.as_ref().and_then(|log| log.storage_class_name.clone()),
            changing: false,
        }
    }

    /// Whether `other` has the same volumes in the same storage classes. Sizes are ignored.
    pub fn has_same_classes(&self, other: &Self) -> bool {
        self.log.is_some() == other.log.is_some() && self.classes() == other.classes()
    }
}

/// What happens to the volume of a server that is removed by a scale-down.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum WhenScaled {
    /// The volume is kept, and reused if the server is added again.
    #[default]
    Retain,
    /// The volume is deleted after the server has left the ensemble.
    Delete,
}

/// The data volume of a server.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DataVolume {
    /// The size and storage class.
    #[serde(flatten)]
    pub claim: Claim,
    /// Additional labels of the PersistentVolumeClaims.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Additional annotations of the PersistentVolumeClaims.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// What happens to the volumes of a server that is removed by a scale-down: `Retain` or
    /// `Delete`.
    #[serde(default)]
    pub when_scaled: WhenScaled,
}

/// The size and storage class of a volume.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(crates(kube_core = "::kube_core"))]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("isQuantity(self.size) && quantity(self.size).isGreaterThan(quantity('0'))")
        .message("size must be a quantity above 0, such as 10Gi")
        .field_path(".size"),
)]
pub struct Claim {
    /// Size of each volume. Existing volumes are expanded if their storage class allows it. They
    /// are never shrunk.
    #[serde(default = "default_volume_size")]
    #[schemars(length(min = 1, max = 32))]
    pub size: String,
    /// Storage class of the volumes. Defaults to the Kubernetes cluster's default class. Setting
    /// another class replaces the volumes one server at a time, which needs at least 3 voters.
    /// Removing the field keeps the existing volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,
}

impl Default for Claim {
    fn default() -> Self {
        Self { size: default_volume_size(), storage_class_name: None }
    }
}

fn default_volume_size() -> String {
    "10Gi".to_owned()
}
