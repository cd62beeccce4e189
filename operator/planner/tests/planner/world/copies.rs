//! Backups of volumes and of whole sites, and the check that a server makes of its volume.
//!
//! A backup is a snapshot of the disk, so the server cannot see that it is a copy.

use std::collections::BTreeMap;

use planner::names::{self, DYNAMIC_CFG_KEY};
use planner::observed::inventory::{Kind, Volume};
use planner::observed::memory::Memory;
use planner::observed::server_report::VolumeState;

use super::{World, key};
use crate::ensemble::{Doubt, Voting};

/// The seconds after which a server in a new pod votes without an answer from the operator.
const OPERATOR_WAIT_SECONDS: i64 = 120;

/// The volumes of one server at some time.
#[derive(Clone, Debug)]
pub(crate) struct VolumeBackup {
    pub(crate) pod: String,
    claims: BTreeMap<String, Volume>,
    writes: u64,
    known: Voting,
}

impl World {
    /// Returns a backup of the volumes of `pod`, if they have data.
    pub(crate) fn back_up(&self, pod: &str) -> Option<VolumeBackup> {
        let claims = self.volumes.iter().filter(|(claim, _)| names::pod(claim) == Some(pod));
        Some(VolumeBackup {
            pod: pod.to_owned(),
            claims: claims.map(|(claim, volume)| (claim.clone(), volume.clone())).collect(),
            writes: *self.servers.data.get(pod)?,
            known: self.servers.known.get(pod).filter(|known| known.0 > 0)?.clone(),
        })
    }

    /// Replaces the PVCs of a server with new ones that have the content of `backup`.
    pub(crate) fn restore(&mut self, backup: &VolumeBackup) {
        self.lose_volume(&backup.pod);
        for (claim, volume) in &backup.claims {
            let version = self.unique().to_string();
            let (uid, resource_version) = (format!("volume-{version}"), version);
            let copy = Volume { uid, resource_version, ..volume.clone() };
            self.volumes.insert(claim.clone(), Volume { is_provisioned_empty: false, ..copy });
            self.servers.written.insert(claim.clone());
        }
        self.servers.data.insert(backup.pod.clone(), backup.writes);
        self.servers.known.insert(backup.pod.clone(), backup.known.clone());
        self.servers.restored.insert(backup.pod.clone());
    }

    /// Whether the operator has seen every server in sync on its present PVCs.
    pub(crate) fn has_only_originals(&self) -> bool {
        let mut volumes = self.volumes.values();
        volumes.all(|it| it.annotations.get(names::CLAIM_UID_ANNOTATION) == Some(&it.uid))
    }

    /// Replaces the spec, the status and all objects with those of `old`.
    pub(crate) fn restore_objects(&mut self, old: &Self) {
        for pod in Vec::from_iter(self.pods.keys().cloned()) {
            self.lose_volume(&pod);
        }
        (self.cluster, self.objects) = (old.cluster.clone(), old.objects.clone());
        self.pki.secrets.clone_from(&old.pki.secrets);
        (self.memory, self.proven) = (Memory::default(), old.proven.clone());
    }

    /// Begins the check of the server that starts in `pod`. Returns whether it withholds its vote.
    pub(super) fn begin_volume_check(&mut self, pod: &str, is_asked: bool) -> bool {
        let (pod_uid, servers) = (self.pods[pod].uid.clone(), &mut self.servers);
        let has_history = servers.known.get(pod).is_some_and(|known| known.0 > 0);
        if !is_asked || !has_history || servers.checked.get(pod) == Some(&pod_uid) {
            servers.checked.insert(pod.to_owned(), pod_uid);
            return false;
        }
        // A backup can reach a volume that began empty only as a copy of its files.
        let is_new = self.volumes[&names::volume_claim(pod)].is_provisioned_empty;
        let has_own_files = !(is_new && servers.restored.contains(pod));
        let doubt =
            Doubt { pod_uid, state: VolumeState::Unchecked, since: self.now, has_own_files };
        servers.doubts.insert(pod.to_owned(), doubt);
        true
    }

    /// Lets the servers that doubt their volumes read the operator's answers.
    pub(super) fn continue_volume_checks(&mut self) {
        let map = self.objects.get(&key(Kind::ConfigMap, "x-members"));
        let file = map.and_then(|it| it["data"][DYNAMIC_CFG_KEY].as_str()).unwrap_or_default();
        let servers = &mut self.servers;
        for pod in self.pods.keys() {
            let has_leader = servers.serves(pod, self.now);
            let (Some(doubt), Some(server)) =
                (servers.doubts.get_mut(pod), servers.running.get_mut(pod))
            else {
                continue;
            };
            let says =
                |kind| file.contains(&format!(" volume.{}={kind}:{} ", server.id, doubt.pod_uid));
            let is_unchecked = doubt.state == VolumeState::Unchecked;
            // The manual requires a running operator during a restore.
            let is_overdue =
                self.now >= doubt.since + OPERATOR_WAIT_SECONDS && !servers.restored.contains(pod);
            if has_leader || is_unchecked && !says("copy") && (says("original") || is_overdue) {
                server.votes = true;
                servers.checked.insert(pod.clone(), doubt.pod_uid.clone());
                servers.doubts.remove(pod);
                servers.restored.remove(pod);
            } else if says("restored") {
                (doubt.state, server.votes) = (VolumeState::Restored, true);
            } else if is_unchecked && says("copy") {
                doubt.state = VolumeState::Copy;
            }
        }
    }
}
