//! Checks that the installed CRDs have all fields that this operator uses. They can be outdated if
//! they belong to another Helm release or were installed manually.

use kube::Client;
use planner::crd;
use serde_json::Value;

use crate::kubernetes::api_server::{RequestError, with_timeout};

/// The OpenAPI document of the group `zab.dev`. Any authenticated user may read it.
const OPENAPI_PATH: &str = "/openapi/v3/apis/zab.dev/v1";
/// The start of the name of each kind's schema in that document.
const SCHEMA_PREFIX: &str = "dev.zab.v1.";

/// Returns the fields that this operator knows and the installed CRDs lack.
///
/// # Errors
/// Fails if the OpenAPI document does not exist or cannot be read.
pub async fn missing_fields(client: &Client) -> Result<Vec<String>, RequestError> {
    let request = axum::http::Request::get(OPENAPI_PATH).body(Vec::new());
    let request = request.expect("the request is well-formed");
    let description: Value = with_timeout(client.request(request)).await?;
    let schemas = &description["components"]["schemas"];
    let mut missing = Vec::new();
    for definition in crd::definitions() {
        let kind = &definition.spec.names.kind;
        let fields = crd::missing_fields(&definition, &schemas[format!("{SCHEMA_PREFIX}{kind}")]);
        let suffix = if kind == "ZabCluster" { String::new() } else { format!(" of {kind}") };
        missing.extend(fields.iter().map(|field| format!("{field}{suffix}")));
    }
    Ok(missing)
}

/// Returns the message for `missing` fields, with the command that upgrades the CRDs.
pub fn outdated_message(missing: &[String]) -> String {
    format!(
        "the installed CRDs are older than this operator, so the API server drops these fields: \
         {}. Upgrade the Helm release that owns the CRDs, or run: kubectl apply --server-side \
         --force-conflicts --filename crds",
        missing.join(", "),
    )
}
