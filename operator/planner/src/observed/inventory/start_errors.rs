//! Interprets the kubelet's messages about a pod that it cannot start. Only they show a missing
//! Secret, because the operator may not list Secrets, and perhaps not read the one in question.

use serde_json::Value;

use super::{ContainerState, Kind, ObjectKey, Pod};
use crate::model::revision::Revision;
use crate::names;

/// The reason of the kubelet's event about a volume that it cannot mount.
pub const FAILED_MOUNT: &str = "FailedMount";
/// The reasons of a container that may be waiting for a volume. It is `Unknown` after a reboot.
const CREATING: [&str; 5] =
    ["Pending", "ContainerCreating", "PodInitializing", "Unknown", FAILED_MOUNT];

impl Pod {
    /// Whether the kubelet may be waiting for a volume of the pod. Only events show that.
    pub fn is_being_created(&self) -> bool {
        self.node.is_some() && !self.terminating && CREATING.iter().any(|it| self.has_reason(it))
    }

    /// Whether the pod cannot start because the Secret or the ConfigMap of a volume is missing.
    pub fn lacks_volume_source(&self) -> bool {
        !self.missing.is_empty() && self.has_reason(FAILED_MOUNT)
    }

    fn has_reason(&self, wanted: &str) -> bool {
        matches!(&self.process, ContainerState::Stopped { reason, .. } if reason == wanted)
    }

    /// Notes an error of the kubelet. A later one replaces it, unless only this names an object.
    pub fn add_start_error(&mut self, reason: &str, message: &str) {
        let revision = self.content.as_deref().and_then(|text| Revision::read(text).ok());
        let mut missing = not_found(message);
        missing.retain(|key| revision.as_ref().is_some_and(|it| needs(it, key)));
        if self.is_being_created() && (self.missing.is_empty() || !missing.is_empty()) {
            self.process =
                ContainerState::Stopped { reason: reason.into(), message: message.into() };
        }
        self.missing.extend(missing);
    }
}

/// Returns the objects that `message` names in the form `secret "NAME" not found`.
pub fn not_found(message: &str) -> Vec<ObjectKey> {
    let named = message.match_indices("\" not found").filter_map(|(end, _)| {
        let (before, name) = message[..end].rsplit_once(" \"")?;
        let kind = match before.rsplit([' ', '[']).next()? {
            "configmap" => Kind::ConfigMap,
            // The error of a CSI volume quotes the API server, which uses the plural.
            "secret" | "secrets" => Kind::Secret,
            _ => return None,
        };
        Some(ObjectKey { kind, name: name.to_owned() })
    });
    named.collect()
}

/// Whether `key` is an object of the user without which no pod of `revision` starts.
pub fn needs(revision: &Revision, key: &ObjectKey) -> bool {
    let cluster = revision.pods["metadata"]["labels"][names::ENSEMBLE_LABEL].as_str();
    let own = [names::tls_secret, names::members_config_map];
    !own.iter().any(|own| own(cluster.unwrap_or_default()) == key.name)
        && refers_to(&revision.pods["spec"], &key.kind.to_string().to_lowercase(), &key.name)
}

/// Each reference in a pod spec has its kind in the name of its field, as `secretKeyRef` does.
fn refers_to(value: &Value, kind: &str, name: &str) -> bool {
    let mut items = value.as_array().into_iter().flatten();
    let mut fields = value.as_object().into_iter().flatten();
    items.any(|item| refers_to(item, kind, name))
        || fields.any(|(field, it)| {
            let is_named =
                (it["name"] == name || it["secretName"] == name) && it["optional"] != true;
            is_named && field.to_lowercase().contains(kind) || refers_to(it, kind, name)
        })
}
