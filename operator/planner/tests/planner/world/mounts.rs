//! A model of the kubelet's mounts of the volumes in `spec.pods`.

use serde_json::Value;

use super::{World, WorldPod};

impl World {
    /// Returns the message of the pod's `FailedMount` event, if it cannot mount a volume.
    pub(super) fn mount_error(&self, pod: &WorldPod) -> Option<String> {
        if self.has_slow_disks {
            let cause = "volumeattachments.storage.k8s.io \"old\" not found";
            return Some(format!("MountVolume.WaitForAttach failed for volume \"pvc\" : {cause}"));
        }
        let missing = self.missing_object.as_deref()?;
        let content: Value = serde_json::from_str(&pod.content).unwrap();
        content["pods"]["spec"]["volumes"].as_array()?.iter().find_map(|volume| {
            let projected = volume["projected"]["sources"].as_array().into_iter().flatten();
            let sources = projected.chain([volume]);
            let mut sources = sources
                .flat_map(|it| [("configmap", &it["configMap"]), ("secret", &it["secret"])])
                .filter(|(_, source)| source["optional"] != true);
            let (kind, _) =
                sources.find(|(_, it)| it["name"] == missing || it["secretName"] == missing)?;
            let volume = &volume["name"];
            Some(format!(
                "MountVolume.SetUp failed for volume {volume} : {kind} {missing:?} not found"
            ))
        })
    }
}
