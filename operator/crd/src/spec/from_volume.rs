//! `spec.bootstrap.fromVolume`: starting a new ensemble with the files of a stopped server.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The name of a StatefulSet or a PVC.
const NAME: &str = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$";
/// A relative path, in which no part begins with two dots.
const PATH: &str = r"^(\.|\.?[^/.][^/]*)(/(\.|\.?[^/.][^/]*))*/?$";

/// The volumes of a server, the source, that a new ensemble gets its data from. They are in the
/// namespace of the `ZabCluster`, and are never changed.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FromVolume {
    /// Name of the source's StatefulSet. The copy begins when it has no replicas or is gone, and no
    /// pod uses the PVCs.
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub stateful_set: String,
    /// Name of the PVC that has the source's `dataDir`.
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub claim_name: String,
    /// Name of the PVC that has the source's `dataLogDir`, if that is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub log_claim_name: Option<String>,
    /// Path of `dataDir` relative to the root of its volume, such as `data` or `.`. Required if the
    /// volume has several directories with snapshots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024), regex(pattern = PATH))]
    pub path: Option<String>,
    /// Path of `dataLogDir` relative to the root of its volume. Required if the volume has several
    /// directories with transaction logs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024), regex(pattern = PATH))]
    pub log_path: Option<String>,
    /// User id with which the files are read. Defaults to the `runAsUser` of the source's
    /// StatefulSet unless that is root, and otherwise to the user of the new servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 2_147_483_647))]
    pub run_as_user: Option<i64>,
    /// SELinux label with which the files are read. On nodes that give each pod its own level, set
    /// that of the source's last pod, because a read-only volume keeps its label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub se_linux_options: Option<Box<SeLinuxOptions>>,
    /// If true, the source may be one member of a larger ensemble. Its files can lack writes that
    /// the ensemble has acknowledged, so prefer `fromZooKeeper`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accept_ensemble_member: Option<bool>,
    /// If true, the copy succeeds although the tree's digest differs from the one that the source
    /// recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ignore_digest: Option<bool>,
}

/// The parts of an SELinux label, as in the security context of a pod.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeLinuxOptions {
    /// SELinux user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// SELinux role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// SELinux type, such as `container_t`.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub type_: Option<String>,
    /// SELinux level with its categories, such as `s0:c12,c34`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<String>,
}

impl FromVolume {
    /// Returns the names of the distinct PVCs, that of `dataDir` first.
    pub fn claims(&self) -> impl Iterator<Item = &String> {
        let log = self.log_claim_name.iter().filter(|log| **log != self.claim_name);
        [&self.claim_name].into_iter().chain(log)
    }
}
