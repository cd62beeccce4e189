//! The API server client. Every request has a timeout and is never retried.
//!
//! By default, the client library retries rejected requests for minutes. A retried write would act
//! on stale observations. A rejection or timeout is therefore final, and the next reconcile starts
//! with a new observation.

use std::error::Error as _;
use std::fmt::Debug;
use std::iter::successors;
use std::time::Duration;

use anyhow::Context as _;
use k8s_openapi::serde::Serialize;
use k8s_openapi::serde::de::DeserializeOwned;
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams};
use kube::client::AuthError;
use kube::core::Status;
use kube::{Api, Client, Config, Resource, ResourceExt};
use planner::error::ObserveError;
use planner::model::drift;
use planner::names::FIELD_MANAGER;
use planner::outcome::FailureKind;
use serde_json::{Value, json};
use thiserror::Error;
use tokio::time::timeout;

/// The timeout for a read. A healthy API server responds in milliseconds.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a write. A dead admission webhook with `failurePolicy: Ignore` delays each write
/// by its own timeout, 10 s by default.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(13);
/// The timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The words with which admission answers 403 until it has learned of a new CRD or a new quota.
/// That takes up to 30 s.
const NOT_READY: [&str; 2] = ["cannot find RESTMapping", "status unknown for quota"];

/// Why a request to the API server failed.
#[derive(Debug, Error)]
pub enum RequestError {
    /// The request was rejected or did not get through.
    #[error("{}", with_causes(.0))]
    Failed(#[from] kube::Error),
    /// The request timed out. A write may still have been applied.
    #[error("the API server did not respond within {} s", .0.as_secs())]
    Timeout(Duration),
}

impl RequestError {
    /// Returns the API server's error response, if there was one.
    pub fn status(&self) -> Option<&Status> {
        match self {
            Self::Failed(kube::Error::Api(status)) => Some(status),
            Self::Failed(_) | Self::Timeout(_) => None,
        }
    }

    /// Whether the API server has answered with one of these status codes.
    pub fn has_code(&self, codes: &[u16]) -> bool {
        self.status().is_some_and(|status| codes.contains(&status.code))
    }

    /// Returns the class of the error. A version conflict (409), a deleted object (404) and an
    /// exhausted disruption budget (429) are transient: they result from concurrent changes.
    pub fn kind(&self) -> FailureKind {
        match self.status().map(|status| status.code) {
            Some(404 | 409 | 429) => FailureKind::Transient,
            Some(code) if code < 500 => FailureKind::Refused,
            Some(_) | None => FailureKind::Unavailable,
        }
    }

    /// Returns a message for the user: the API server's own, if it responded.
    pub fn message(&self) -> String {
        self.status().map_or_else(|| self.to_string(), |status| status.message.clone())
    }
}

impl From<RequestError> for ObserveError {
    fn from(error: RequestError) -> Self {
        Self::Request(error.message())
    }
}

/// Formats an error with all its causes. The errors of `kube` print their own cause, but those of
/// the HTTP client do not, and say only "client error (Connect)" or the like.
fn with_causes(error: &kube::Error) -> String {
    let unprinted = match error {
        kube::Error::HyperError(inner) => inner.source(),
        kube::Error::Service(inner) if !inner.is::<AuthError>() => inner.source(),
        _ => None,
    };
    let causes = successors(unprinted, |&cause| cause.source());
    causes.fold(error.to_string(), |message, cause| format!("{message}: {cause}"))
}

/// Creates a client from the kubeconfig or the in-cluster configuration.
///
/// # Errors
/// Fails if no usable configuration is found.
pub async fn connect() -> anyhow::Result<Client> {
    client(
        Config::infer()
            .await
            .context("failed to load a kubeconfig or the in-cluster configuration")?,
    )
}

/// Creates a client from `config`, with retries disabled.
///
/// # Errors
/// Fails if the configuration is invalid.
pub fn client(mut config: Config) -> anyhow::Result<Client> {
    config.default_retry = false;
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    config.write_timeout = Some(REQUEST_TIMEOUT);
    // A watch may be idle for a long time. `with_timeout` bounds all other reads.
    config.read_timeout = None;
    Client::try_from(config).context("failed to create the Kubernetes client")
}

/// Returns an API for the kind `K` whose objects are untyped.
pub fn untyped<K>(client: &Client, namespace: &str) -> Api<DynamicObject>
where
    K: Resource<DynamicType = ()>,
{
    Api::namespaced_with(client.clone(), namespace, &ApiResource::erase::<K>(&()))
}

/// Applies the `status` of `resource` as the field manager `manager`. With `version`, a delayed
/// write cannot replace a later status.
pub(crate) async fn apply_status<K: Resource<DynamicType = ()>, R>(
    api: &Api<R>,
    resource: &K,
    manager: &str,
    version: Option<String>,
    status: Value,
) -> kube::Result<R>
where
    R: Clone + Debug + DeserializeOwned,
{
    let mut metadata = json!({ "uid": resource.uid() });
    // The API server rejects a null version.
    if let Some(version) = version {
        metadata["resourceVersion"] = version.into();
    }
    let patch = Patch::Apply(json!({
        "apiVersion": K::api_version(&()),
        "kind": K::kind(&()),
        "metadata": metadata,
        "status": status,
    }));
    api.patch_status(&resource.name_any(), &PatchParams::apply(manager).force(), &patch).await
}

/// Applies `wanted` as the field manager `manager`, and accepts what admission makes of it.
pub(crate) async fn apply(
    api: &Api<DynamicObject>,
    manager: &str,
    wanted: &Value,
) -> kube::Result<()> {
    let name = wanted["metadata"]["name"].as_str().unwrap_or_default();
    let stored =
        api.patch(name, &PatchParams::apply(manager).force(), &Patch::Apply(wanted)).await?;
    // No response has `stringData`, and no annotation may be derived from a password.
    let has_password = wanted.get("stringData").is_some();
    match has_password || drift::covers(&json!(stored), &drift::without_preconditions(wanted)) {
        true => Ok(()),
        false => accept(api, &stored, wanted).await,
    }
}

/// Records on `stored` that the API server made it from `wanted`, so that the difference does not
/// count as an edit.
pub(crate) async fn accept<K>(api: &Api<K>, stored: &K, wanted: &Value) -> kube::Result<()>
where
    K: Resource + Clone + Debug + DeserializeOwned + Serialize,
{
    let params = PatchParams { field_manager: Some(FIELD_MANAGER.into()), ..Default::default() };
    let patch = Patch::Merge(drift::acceptance_patch(&json!(stored), wanted));
    api.patch(&stored.name_any(), &params, &patch).await.map(drop)
}

/// Awaits `request` for at most [`REQUEST_TIMEOUT`].
///
/// # Errors
/// Fails if the request is rejected, does not get through, or times out.
pub async fn with_timeout<T>(
    request: impl Future<Output = kube::Result<T>>,
) -> Result<T, RequestError> {
    within(REQUEST_TIMEOUT, request).await
}

/// Awaits `request` for at most `limit`.
///
/// # Errors
/// Fails if the request is rejected, does not get through, or times out.
pub async fn within<T>(
    limit: Duration,
    request: impl Future<Output = kube::Result<T>>,
) -> Result<T, RequestError> {
    match timeout(limit, request).await {
        Ok(Err(kube::Error::Api(mut status)))
            if NOT_READY.iter().any(|it| status.message.contains(it)) =>
        {
            // All controllers retry after a conflict, and report no failure.
            status.code = 409;
            Err(RequestError::Failed(kube::Error::Api(status)))
        }
        Ok(response) => response.map_err(RequestError::Failed),
        Err(_) => Err(RequestError::Timeout(limit)),
    }
}
