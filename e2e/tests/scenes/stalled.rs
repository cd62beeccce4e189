//! A step that keeps failing sets `Stalled`, although each single failure looks temporary.

use anyhow::ensure;
use serde_json::json;

use crate::ensemble::{NAME, spec, tell, waits_for_a_person};

/// The API server answers with status 500 while the Service of an admission webhook is missing.
#[test]
fn a_step_that_keeps_failing_sets_stalled_until_it_succeeds() {
    tell("stalled", |scene| {
        let kubectl = scene.kubectl;
        let namespace = kubectl.namespace();
        let uid = &kubectl.get(&["namespace", namespace])?["metadata"]["uid"];
        // With this owner the webhook is deleted even if the test fails.
        let owner =
            json!({ "apiVersion": "v1", "kind": "Namespace", "name": namespace, "uid": uid });
        let webhook = json!({
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "ValidatingWebhookConfiguration",
            "metadata": { "name": namespace, "ownerReferences": [owner] },
            "webhooks": [{
                "name": "missing.zab.dev",
                "clientConfig": { "service": { "namespace": namespace, "name": "missing" } },
                "namespaceSelector": {
                    "matchLabels": { "kubernetes.io/metadata.name": namespace },
                },
                "rules": [{
                    "apiGroups": ["apps"], "apiVersions": ["v1"],
                    "operations": ["CREATE"], "resources": ["statefulsets"],
                }],
                "admissionReviewVersions": ["v1"], "failurePolicy": "Fail", "sideEffects": "None",
            }],
        });
        kubectl.apply(&webhook.to_string())?;
        scene.apply(NAME, &spec(1, json!({})))?;
        let said = waits_for_a_person(kubectl, "StepFailed")?;
        for part in ["apply StatefulSet example", "missing.zab.dev", "No progress", "Next: "] {
            ensure!(said.contains(part), "{part:?} is missing in: {said}");
        }
        kubectl.run(&["delete", "validatingwebhookconfiguration", namespace])?;
        scene.wait_until_done(NAME)
    });
}
