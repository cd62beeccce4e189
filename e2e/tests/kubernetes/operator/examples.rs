//! Loads the manifests of `docs/examples`, so that tests apply what the manual shows.

use anyhow::{Context as _, Result};
use e2e::commands::Kubectl;
use serde_json::Value;

/// Returns the object of `kind` in `docs/examples/<file>`.
pub(crate) fn example(kubectl: &Kubectl, file: &str, kind: &str) -> Result<Value> {
    let path = e2e::repository().join("docs/examples").join(file);
    let filename = format!("--filename={}", path.display());
    let objects = kubectl.run(&["create", "--dry-run=client", "--output=json", &filename])?;
    let objects = serde_json::Deserializer::from_str(&objects).into_iter();
    let objects: Vec<Value> = objects.collect::<Result<_, _>>()?;
    let object = objects.into_iter().find(|object| object["kind"] == kind);
    object.with_context(|| format!("{file} has no {kind}"))
}

/// Returns the spec of the `ZabCluster` in `docs/examples/<file>`, with no delay between server
/// restarts.
pub(crate) fn example_spec(kubectl: &Kubectl, file: &str) -> Result<Value> {
    let mut spec = example(kubectl, file, "ZabCluster")?["spec"].take();
    spec["rollout"]["minReadySeconds"] = 0.into();
    Ok(spec)
}
