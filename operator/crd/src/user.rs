//! The spec and status of `ZabUser`.

#![expect(unreachable_pub, reason = "the derive copies each struct into a function")]

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube_derive::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::spec::Quota;
use super::status::Binding;

/// The desired credentials and chroot of one application.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    crates(kube = "::kube_derive", kube_core = "::kube_core"),
    group = "zab.dev",
    version = "v1",
    kind = "ZabUser",
    plural = "zabusers",
    singular = "zabuser",
    shortname = "zabu",
    namespaced,
    status = "ZabUserStatus",
    derive = "PartialEq",
    attr = "x_kube(crates(kube_core = \"::kube_core\"))",
    doc = "An application's account in a ZabCluster: a password, a private chroot and a \
           connection Secret.",
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.cluster",
        description = "Name of the ZabCluster that the user belongs to"
    ),
    printcolumn(
        name = "Username",
        type_ = "string",
        json_path = ".status.username",
        description = "Name that the application authenticates with",
        priority = 1
    ),
    printcolumn(
        name = "Chroot",
        type_ = "string",
        json_path = ".status.chroot",
        description = "Znode that belongs to the user"
    ),
    printcolumn(
        name = "Secret",
        type_ = "string",
        json_path = ".status.binding.name",
        description = "Name of the connection Secret"
    ),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason",
        description = "Reason of the Ready condition"
    ),
    printcolumn(
        name = "Quota-%",
        type_ = "integer",
        json_path = ".status.quota.usedPercent",
        description = "Use of the quota in percent, rounded down to a multiple of 5"
    ),
    printcolumn(
        name = "Password-age",
        type_ = "date",
        json_path = ".status.passwordChangeTime",
        description = "Time since the password changed",
        priority = 1
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp",
        description = "Time since creation"
    ),
    validation = Rule::new("self.metadata.name.size() <= 63")
        .message("metadata.name must have at most 63 characters, because it is used as a label")
        .reason(Reason::FieldValueInvalid),
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    crates(kube_core = "::kube_core"),
    validation = Rule::new("has(self.username) == has(oldSelf.username) && (!has(self.username) || self.username == oldSelf.username)")
        .message("username is immutable; delete the ZabUser and create a new one")
        .field_path(".username"),
    validation = Rule::new("has(self.chroot) == has(oldSelf.chroot) && (!has(self.chroot) || self.chroot == oldSelf.chroot)")
        .message("chroot is immutable; delete the ZabUser and create a new one")
        .field_path(".chroot"),
    validation = Rule::new("!has(self.passwordSecret) || !has(self.rotation) || !has(self.rotation.nonce) && !has(self.rotation.intervalSeconds)")
        .message("rotation.nonce and rotation.intervalSeconds apply only to generated passwords; \
                  remove them, and change the password in passwordSecret to rotate it")
        .field_path(".rotation"),
    validation = Rule::new("!self.cluster.contains('/') || !has(self.username) && !has(self.chroot) && !has(self.adopt) && !has(self.quota)")
        .message("a user whose cluster names a namespace is a tenant, and cannot set username, \
                  chroot, adopt or quota")
        .field_path(".cluster"),
)]
pub struct ZabUserSpec {
    /// Name of the ZabCluster, in the same namespace. With `<namespace>/<name>`, the user is a
    /// tenant of that ZabCluster, whose `spec.tenants` must allow this namespace. Immutable.
    #[schemars(length(min = 1, max = 104))]
    #[x_kube(
        validation = Rule::new("self == oldSelf").message("cluster is immutable; create a new ZabUser for the other ZabCluster"),
        validation = Rule::new("!self.contains('/') || self.matches('^[a-z0-9-]+/[a-z0-9-]+$')")
            .message("cluster must be the name of a ZabCluster, or <namespace>/<name>"),
    )]
    pub cluster: String,

    /// Name that the application authenticates with. ACLs refer to it as `user:<username>`.
    /// Defaults to `metadata.name`. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[A-Za-z0-9][A-Za-z0-9._-]*$"))]
    pub username: Option<String>,

    /// Znode that belongs to the user. Defaults to `/apps/<username>`. A chroot directly below `/`
    /// keeps all clients from deleting znodes directly below `/`. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 255), regex(pattern = r"^(/[A-Za-z0-9_][A-Za-z0-9._-]*)+$"))]
    #[x_kube(
        validation = Rule::new("!(self + '/').startsWith('/zookeeper/')")
            .message("chroot must be outside /zookeeper, which belongs to the servers"),
    )]
    pub chroot: Option<String>,

    /// If true, the user takes over a chroot that already exists. The operator replaces the ACL of
    /// every znode at and below the chroot, so other clients lose their access.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopt: Option<bool>,

    /// Hard limits on the chroot. The ZabCluster needs `enforceQuota` in `spec.config`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<Quota>,

    /// Secret with the password. If unset, the operator generates one. Changing the password in
    /// that Secret rotates it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_secret: Option<PasswordSecret>,

    /// When the password changes, and how long the previous one stays valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<Rotation>,

    /// If set, the connection Secret also has a client certificate, which logs in as the user
    /// without a password. The ZabCluster needs `spec.tls`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<UserCertificate>,

    /// Additional metadata of the connection Secret, for example for a tool that restarts pods when
    /// the Secret changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_template: Option<SecretTemplate>,

    /// If true, the API server refuses to delete this ZabUser, unless its namespace is being
    /// deleted. The DeletionProtected condition says whether the policy for that is installed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletion_protection: Option<bool>,
}

/// Splits the `spec.cluster` of a tenant into the namespace and the name of its ZabCluster. Returns
/// `None` for any other text. The parts become paths of requests, so this repeats the CRD's rule.
pub fn tenant_target(cluster: &str) -> Option<(&str, &str)> {
    let is_name = |text: &str| {
        !text.is_empty() && text.bytes().all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    };
    cluster.split_once('/').filter(|(namespace, name)| is_name(namespace) && is_name(name))
}

/// A client certificate. It is renewed when a third of its lifetime is left.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserCertificate {
    /// Lifetime of the certificate. Defaults to `spec.tls.certificateLifetimeDays` of the
    /// ZabCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3650))]
    pub lifetime_days: Option<i64>,
    /// An arbitrary value. Setting a new one renews the certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub renewal_nonce: Option<String>,
}

/// Additional metadata of a Secret. The operator's own labels take precedence, and keys that start
/// with `zab.dev/` are ignored.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretTemplate {
    /// Labels of the Secret.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Annotations of the Secret.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// A key of a Secret in the same namespace.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PasswordSecret {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9][a-z0-9.-]*$"))]
    pub name: String,
    /// Key with the password. Defaults to `password`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub key: Option<String>,
}

/// Password rotation.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rotation {
    /// An arbitrary value. Setting a new one generates a new password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub nonce: Option<String>,
    /// Age in seconds at which the operator generates a new password. If unset, it never does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 60, max = 315_360_000))]
    pub interval_seconds: Option<i64>,
    /// Seconds for which the previous password stays valid after a change. The next change ends
    /// the overlap early. Defaults to 86400, one day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 315_360_000))]
    pub overlap_seconds: Option<i64>,
}

/// A quota and its use. The users of one tenant namespace share a quota. Each percentage is rounded
/// down to a multiple of 5.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QuotaStatus {
    /// Limit on the number of znodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub znodes: Option<i64>,
    /// Limit on the size of their data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,
    /// Use of the limit on znodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub znodes_percent: Option<i64>,
    /// Use of the limit on bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_percent: Option<i64>,
    /// The higher of the two percentages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used_percent: Option<i64>,
}

/// The state of the user, as last observed by the operator. Updated only when it changes.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(crates(kube_core = "::kube_core"))]
#[serde(rename_all = "camelCase")]
pub struct ZabUserStatus {
    /// The `metadata.generation` that this status describes, or -1 until the operator has seen the
    /// resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Name that the application authenticates with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// Znode that belongs to the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chroot: Option<String>,
    /// The connection Secret with the user's credentials, once it exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binding: Option<Binding>,
    /// When the connection Secret got its current password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_change_time: Option<Time>,
    /// When the previous password stops working. Unset if only the current password works.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_password_expiry_time: Option<Time>,
    /// When the certificate in the connection Secret expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_expiry_time: Option<Time>,
    /// The quota that applies to the user, and its use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<QuotaStatus>,
    /// Conditions of the user.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}
