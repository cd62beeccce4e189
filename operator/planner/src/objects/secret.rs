//! The Secret with the password of `super`. By it the operator changes the members, and so may
//! people who can read it.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Object;
use crate::desired::Desired;
use crate::inventory::Kind;
use crate::names;

/// The Secret without its data, which stands in no plan: whoever makes it thinks of a password.
pub fn password(desired: &Desired) -> Object {
    let name = Some(names::super_secret(&desired.name));
    let secret = Secret {
        metadata: ObjectMeta { name, ..ObjectMeta::default() },
        type_: Some("Opaque".to_owned()),
        ..Secret::default()
    };
    Object::new(desired, Kind::Secret, &secret)
}

/// The latest change of the password, as stored in an annotation of the Secret. Servers read the
/// digest only when they start. Without the annotation, all of them count as current.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PasswordChange {
    /// A short hash of the new password's digest; empty if the operator generated the password.
    #[serde(rename = "fingerprint")]
    pub fingerprint: String,
    /// The UIDs of the pods that were running at the time.
    #[serde(rename = "stalePods")]
    pub stale_pods: BTreeSet<String>,
    /// Whether the operator noticed the change because the leader rejected the password.
    #[serde(rename = "wasRejected")]
    pub was_rejected: bool,
}

impl PasswordChange {
    /// The change that the Secret `live` records.
    pub fn read(live: &Value) -> Self {
        let text = live["metadata"]["annotations"][names::PASSWORD_CHANGE_ANNOTATION].as_str();
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Records the change in a Secret, or in a patch of one.
    pub fn write(&self, secret: &mut Value) {
        let text = serde_json::to_string(self).expect("a change is plain data");
        secret["metadata"]["annotations"][names::PASSWORD_CHANGE_ANNOTATION] = json!(text);
    }
}

/// What a plan may know of the Secret's data. It replaces that data in the inventory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digests {
    /// The digest of the password, if the Secret has a usable password.
    pub expected: Option<String>,
    /// The digest that servers get when they start.
    pub stored: Option<String>,
}

impl Digests {
    /// The digests of the Secret `live` in an inventory.
    pub fn read(live: &Value) -> Self {
        Self::deserialize(&live["data"]).unwrap_or_default()
    }

    /// Replaces the data of the Secret `live`, so that the password reaches no plan.
    pub fn replace_data(&self, live: &mut Value) {
        live["data"] = json!(self);
    }
}
