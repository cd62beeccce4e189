//! Finds out whether the API server enforces `spec.deletionProtection`.
//!
//! An operator that watches only some namespaces may not read admission policies, and no operator
//! may delete a `ZabCluster`, not even in a dry run. The chart's policy therefore also refuses one
//! harmless request: a dry run of a status update by a certain field manager.

use std::fmt::Debug;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::serde::de::DeserializeOwned;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, Resource, ResourceExt};
use serde_json::json;

use crate::kubernetes::api_server::with_timeout;

/// The field manager that the policy refuses. The refusal repeats the name.
const PROBE: &str = "zab-deletion-protection-probe";
/// How long an answer holds for all resources. Each request is in the audit log.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(25);

/// The last answer, and the time of the last request.
#[derive(Default)]
pub struct DeletionPolicy(Mutex<(Option<bool>, Option<Instant>)>);

impl DeletionPolicy {
    /// Returns whether the policy is in effect. Returns `None` if `resource` does not have
    /// `spec.deletionProtection`, or the API server has never answered.
    pub async fn is_enforced<K>(
        &self,
        client: &Client,
        resource: &K,
        deletion_protection: Option<bool>,
    ) -> Option<bool>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + DeserializeOwned + Debug,
    {
        deletion_protection.filter(|is_set| *is_set)?;
        let (known, asked) = *self.0.lock().expect("the mutex is not poisoned");
        if known.is_some() && asked.is_some_and(|at| at.elapsed() < ANSWER_AGE_MAX) {
            return known;
        }
        let api: Api<K> = Api::namespaced(client.clone(), &resource.namespace()?);
        let params = PatchParams::apply(PROBE).dry_run();
        let (name, patch) = (resource.name_any(), Patch::Merge(json!({})));
        let answer = match with_timeout(api.patch_status(&name, &params, &patch)).await {
            Ok(_) => Some(false),
            Err(error) if error.has_code(&[422]) && error.message().contains(PROBE) => Some(true),
            Err(_) => known,
        };
        *self.0.lock().expect("the mutex is not poisoned") = (answer, Some(Instant::now()));
        answer
    }
}
