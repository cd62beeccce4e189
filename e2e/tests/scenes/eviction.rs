//! The API server checks the precondition of an eviction.

use anyhow::ensure;
use e2e::api_proxy::Fault;
use e2e::scene::PATIENCE;
use e2e::story::pods;
use e2e::wait::wait_for;
use serde_json::json;

use crate::ensemble::{NAME, spec, tell};

#[test]
fn eviction_with_the_uid_of_another_pod_is_refused() {
    tell("eviction", |scene| {
        let kubectl = scene.kubectl;
        let uid = || anyhow::Ok(pods(kubectl)?.pop().map(|pod| pod.uid));
        scene.apply(NAME, &spec(1, json!({})))?;
        scene.wait_until_done(NAME)?;
        let before = uid()?;

        scene.set(Fault::PodReplaced);
        scene.apply(NAME, &spec(1, json!({ "rollout": { "restartNonce": "1" } })))?;
        let is_evicted =
            || scene.operators[0].proxy.seen().writes.contains_key("POST pods/eviction");
        wait_for(PATIENCE, "the answer to the eviction", || {
            let plan = kubectl.get(&["zab", NAME])?["status"]["plan"].to_string();
            Ok((is_evicted() || plan.contains("UID in the precondition")).then_some(()))
        })?;
        ensure!(!is_evicted() && uid()? == before, "a pod with another UID was evicted");

        scene.set(Fault::None);
        scene.wait_until_done(NAME)?;
        ensure!(is_evicted() && uid()? != before, "the pod with the right UID was not evicted");
        Ok(())
    });
}
