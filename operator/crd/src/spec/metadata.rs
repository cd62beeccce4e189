//! `spec.commonMetadata`: labels and annotations for every object of an ensemble.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::names;

type Texts = BTreeMap<String, String>;

/// Argo CD prunes an object that has one of these labels, has no owner, and is not in git.
const TRACKING_LABELS: [&str; 2] = ["app.kubernetes.io/instance", "argocd.argoproj.io/instance"];

/// Labels and annotations for every object that the operator creates for an ensemble.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommonMetadata {
    /// Additional labels. The operator's own labels and those of more specific fields take
    /// precedence.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Additional annotations, with the same precedence.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

impl CommonMetadata {
    /// Whether there is nothing to add.
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty() && self.annotations.is_empty()
    }

    /// Returns the metadata for an object without an owner, such as a PVC.
    pub fn without_tracking(&self) -> Self {
        let mut metadata = self.clone();
        metadata.labels.retain(|key, _| !TRACKING_LABELS.contains(&key.as_str()));
        metadata
    }

    /// Adds the keys that the metadata of `object` lacks. `object` may be a template.
    pub fn add_to(&self, object: &mut Value) {
        for (map, entries) in [("labels", &self.labels), ("annotations", &self.annotations)] {
            for (key, value) in unreserved(entries) {
                let entry = &mut object["metadata"][map][key];
                if entry.is_null() {
                    *entry = json!(value);
                }
            }
        }
    }

    /// Adds the keys that `labels` and `annotations` lack.
    pub fn add_to_maps(&self, labels: &mut Texts, annotations: &mut Texts) {
        for (map, entries) in [(labels, &self.labels), (annotations, &self.annotations)] {
            for (key, value) in unreserved(entries) {
                map.entry(key.clone()).or_insert_with(|| value.clone());
            }
        }
    }

    /// Returns `metadata` with the keys that it lacks.
    pub fn added_to(&self, mut metadata: ObjectMeta) -> ObjectMeta {
        if !self.is_empty() {
            let labels = metadata.labels.get_or_insert_default();
            self.add_to_maps(labels, metadata.annotations.get_or_insert_default());
        }
        metadata
    }
}

fn unreserved(entries: &Texts) -> impl Iterator<Item = (&String, &String)> {
    entries.iter().filter(|(key, _)| !key.starts_with(names::DOMAIN))
}
