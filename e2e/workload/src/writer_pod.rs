//! The pod `writer`, which runs the write workload inside a Kubernetes cluster. Everything goes
//! through kubectl, so pod IPs need not be reachable.

use std::time::Duration;

use anyhow::{Context as _, bail};
use serde_json::{Value, json};
use testkit::wait::wait_for;

use crate::commands::Kubectl;
use crate::writes::Outcome;

/// What the writer pod runs, and where.
#[derive(Clone, Debug)]
pub struct WriterPod {
    /// The image with `zab-workload`.
    pub image: String,
    /// The architecture of the image, if the cluster may have nodes of another one.
    pub architecture: Option<String>,
}

impl WriterPod {
    /// Starts writing under the znode `root` of the ensemble `name`, and waits until the pod runs.
    ///
    /// # Errors
    /// As [`start`].
    pub fn start(
        &self,
        kubectl: &Kubectl,
        name: &str,
        root: &str,
        writes_per_second: u32,
    ) -> anyhow::Result<()> {
        start(kubectl, &self.manifest(name, root, writes_per_second))
    }

    /// Like [`start`](Self::start), with a second workload that goes through a proxy.
    pub(crate) fn start_with_proxy(
        &self,
        kubectl: &Kubectl,
        name: &str,
        root: &str,
    ) -> anyhow::Result<()> {
        start(kubectl, &self.manifest(name, root, 25).replace("[run,", "[run, --with-proxy,"))
    }

    /// Returns the pod as YAML. It ends inside `spec`, so that a caller can add fields.
    #[must_use]
    pub fn manifest(&self, name: &str, root: &str, writes_per_second: u32) -> String {
        let Self { image, architecture } = self;
        let node_selector =
            architecture.as_ref().map_or(Value::Null, |it| json!({ "kubernetes.io/arch": it }));
        format!(
            r#"
apiVersion: v1
kind: Pod
metadata:
  name: writer
spec:
  restartPolicy: Never
  nodeSelector: {node_selector}
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 5
  securityContext: {{runAsNonRoot: true, runAsUser: 65532, seccompProfile: {{type: RuntimeDefault}}}}
  containers:
    - name: writer
      image: {image}
      imagePullPolicy: IfNotPresent
      args: [run, --servers={name}-client:2181, --root={root}, --writes-per-second={writes_per_second}]
      resources: {{requests: {{cpu: 20m, memory: 32Mi}}, limits: {{memory: 256Mi}}}}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {{drop: [ALL]}}
"#
        )
    }
}

/// Applies the manifest of a writer pod, and waits until the pod runs.
///
/// # Errors
/// Fails if the pod is not ready within a minute.
pub fn start(kubectl: &Kubectl, manifest: &str) -> anyhow::Result<()> {
    kubectl.apply(manifest)?;
    let arguments = ["wait", "pod/writer", "--for=condition=Ready", "--timeout=60s"];
    kubectl.run_for(Duration::from_secs(70), &arguments)?;
    Ok(())
}

/// Stops the writer pod and returns the outcome of its verification.
///
/// # Errors
/// Fails if the writer reports no outcome, or takes more than three minutes.
pub fn stop_writing(kubectl: &Kubectl) -> anyhow::Result<Outcome> {
    stop(kubectl).map(|[outcome]| outcome)
}

/// Like [`stop_writing`], for a pod with `N` workloads.
pub(crate) fn stop<const N: usize>(kubectl: &Kubectl) -> anyhow::Result<[Outcome; N]> {
    kubectl.run(&["exec", "writer", "--", "/zab-workload", "stop"]).with_context(|| {
        let log = kubectl.run(&["logs", "writer"]).unwrap_or_else(|error| format!("{error:#}"));
        format!("failed to stop the writer pod; its log: {log}")
    })?;
    let phase = wait_for(Duration::from_secs(180), "the writer pod to exit", || {
        let pod = kubectl.get(&["pod", "writer"])?;
        let phase = pod["status"]["phase"].as_str().unwrap_or_default().to_owned();
        Ok((phase == "Succeeded" || phase == "Failed").then_some(phase))
    })?;
    let log = kubectl.run(&["logs", "writer"])?;
    let outcomes = log.lines().filter(|line| line.starts_with('{')).map(serde_json::from_str);
    let Ok(outcomes) = outcomes.collect::<Result<Vec<Outcome>, _>>()?.try_into() else {
        bail!("the writer pod reached phase {phase} without an outcome: {log}")
    };
    // Free the pod name for the next writer.
    kubectl.run(&["delete", "pod", "writer"])?;
    Ok(outcomes)
}
