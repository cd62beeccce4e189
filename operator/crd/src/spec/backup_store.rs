//! The store of an archive, which `spec.backup` writes and `spec.bootstrap.fromBackup` reads.

use kube_derive::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::pods::opaque_object;

/// The name of a Kubernetes object.
const NAME: &str = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$";
/// The name of a bucket or a container, which is the host of the store's URL.
const BUCKET: &str = r"^[A-Za-z0-9][A-Za-z0-9._-]*$";
/// A path that needs no encoding in a URL, and has no `..`.
const PREFIX: &str = r"^/?([A-Za-z0-9_][A-Za-z0-9._=-]*/?)*$";
/// A URL without a password or a token, which would be visible in the spec.
const ENDPOINT: &str = r"^https?://[^@?#\s]+$";

/// Where the archive is. Set exactly one of `s3`, `gcs`, `azure` and `volume`.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    crates(kube_core = "::kube_core"),
    validation = Rule::new("[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(isSet, isSet)")
        .message("set exactly one of s3, gcs, azure and volume"),
    validation = Rule::new("!has(self.s3) && !has(self.gcs) && !has(self.azure) || has(self.workloadIdentity) != (has(self.s3) && has(self.s3.credentialsSecret) || has(self.gcs) && has(self.gcs.credentialsSecret) || has(self.azure) && has(self.azure.credentialsSecret))")
        .message("set exactly one of credentialsSecret and workloadIdentity"),
    validation = Rule::new("!has(self.volume) || !has(self.workloadIdentity)")
        .message("a volume needs no credentials; remove workloadIdentity"),
)]
pub struct BackupStore {
    /// A bucket in Amazon S3 or in a compatible store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Store>,
    /// A bucket in Google Cloud Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcs: Option<GcsStore>,
    /// A container in Azure Blob Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure: Option<AzureStore>,
    /// An existing PersistentVolumeClaim. Deleting the namespace deletes it too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeStore>,
    /// Uses the cloud identity of a service account instead of `credentialsSecret`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workload_identity: Option<WorkloadIdentity>,
}

impl BackupStore {
    /// Returns the name of the Secret with the credentials.
    pub fn credentials_secret(&self) -> Option<&str> {
        let s3 = self.s3.as_ref().and_then(|it| it.credentials_secret.as_deref());
        let gcs = self.gcs.as_ref().and_then(|it| it.credentials_secret.as_deref());
        s3.or(gcs).or(self.azure.as_ref().and_then(|it| it.credentials_secret.as_deref()))
    }

    /// Returns the name of the Secret with the CAs of the endpoint.
    pub fn ca_secret(&self) -> Option<&str> {
        let s3 = self.s3.as_ref().and_then(|it| it.ca_secret.as_deref());
        s3.or(self.azure.as_ref().and_then(|it| it.ca_secret.as_deref()))
    }

    /// Returns the names of all Secrets that the store refers to.
    pub fn secrets(&self) -> Vec<&str> {
        self.credentials_secret().into_iter().chain(self.ca_secret()).collect()
    }
}

/// A bucket in Amazon S3 or in a compatible store.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct S3Store {
    /// Name of the bucket. It must exist.
    #[schemars(length(min = 1, max = 222), regex(pattern = BUCKET))]
    pub bucket: String,
    /// Path in the bucket. Each ensemble has its own directory below it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), regex(pattern = PREFIX))]
    pub prefix: Option<String>,
    /// Region of the bucket. Defaults to `us-east-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = BUCKET))]
    pub region: Option<String>,
    /// URL of a compatible store, such as `https://minio.example.org:9000`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), regex(pattern = ENDPOINT))]
    pub endpoint: Option<String>,
    /// Name of a Secret with the keys `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and, optionally,
    /// `AWS_SESSION_TOKEN`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub credentials_secret: Option<String>,
    /// Name of a Secret whose key `ca.crt` has the CAs of the endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub ca_secret: Option<String>,
}

/// A bucket in Google Cloud Storage.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GcsStore {
    /// Name of the bucket. It must exist.
    #[schemars(length(min = 1, max = 222), regex(pattern = BUCKET))]
    pub bucket: String,
    /// Path in the bucket. Each ensemble has its own directory below it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), regex(pattern = PREFIX))]
    pub prefix: Option<String>,
    /// Name of a Secret whose key `GOOGLE_SERVICE_ACCOUNT_KEY` has the JSON key of a Google service
    /// account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub credentials_secret: Option<String>,
}

/// A container in Azure Blob Storage.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AzureStore {
    /// Name of the storage account.
    #[schemars(length(min = 1, max = 63), regex(pattern = BUCKET))]
    pub account: String,
    /// Name of the container. It must exist.
    #[schemars(length(min = 1, max = 63), regex(pattern = BUCKET))]
    pub container: String,
    /// Path in the container. Each ensemble has its own directory below it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), regex(pattern = PREFIX))]
    pub prefix: Option<String>,
    /// URL of the blob service. Defaults to that of the account in Azure's public cloud.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), regex(pattern = ENDPOINT))]
    pub endpoint: Option<String>,
    /// Name of a Secret with the key `AZURE_STORAGE_ACCOUNT_KEY` or `AZURE_STORAGE_SAS_TOKEN`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub credentials_secret: Option<String>,
    /// Name of a Secret whose key `ca.crt` has the CAs of the endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub ca_secret: Option<String>,
}

/// An existing PersistentVolumeClaim.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeStore {
    /// Name of the claim, in the same namespace. The operator never changes or deletes it.
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub claim_name: String,
    /// Path in the volume. Each ensemble has its own directory below it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), regex(pattern = PREFIX))]
    pub prefix: Option<String>,
}

/// A cloud identity that is bound to a service account.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WorkloadIdentity {
    /// Name of the service account, in the same namespace.
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub service_account_name: String,
}

/// An environment variable of a pod that uses a store.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Variable {
    /// Name of the variable.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Value of the variable, as in a container spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// Source of the value, as in a container spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "opaque_object")]
    pub value_from: Option<Value>,
}
