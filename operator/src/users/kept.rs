//! Keeps a copy of the users' passwords for as long as the ensemble's volumes.
//!
//! A connection Secret is deleted with its `ZabUser`, also when the CRDs or all manifests are
//! deleted by mistake. Each copy names the `ZabCluster` that it was written for. A copy is dropped
//! when its `ZabUser` is deleted while that `ZabCluster` exists, because that revokes the password.
//! A copy from an earlier `ZabCluster` goes to the next `ZabUser` with the same username, if that
//! is created within a week of the new `ZabCluster`.
//!
//! The password of a tenant stays in its own namespace. With sites, a tenant has a copy without a
//! password, which tells it from the tenants of other sites.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::api::{ListParams, ObjectMeta, Patch, PatchParams, PostParams};
use kube::{Api, Client, Resource as _, ResourceExt};
use planner::crd::ZabCluster;
use planner::model::drift;
use planner::names::{self, ENSEMBLE_LABEL, FIELD_MANAGER};
use planner::users::account::{self, Account};
use planner::users::password::Change;
use planner::users::reasons::{Problem, UserReason};
use secrecy::{ExposeSecret as _, SecretString};
use serde_json::{Value, json};

use super::observe::{self, User, value};
use crate::kubernetes::api_server::{RequestError, with_timeout};
use crate::runtime::write_window::WriteWindow;

/// How long a recreated `ZabCluster` waits for its users. A user that is still missing was retired,
/// and a later user with its name must not get its password.
const CLAIM_PERIOD: SignedDuration = SignedDuration::from_hours(7 * 24);

/// The copy of one password. It is stored as JSON, with the username as its key.
#[derive(Clone)]
pub(super) struct KeptPassword {
    /// The UID of the `ZabCluster`.
    pub cluster: String,
    /// The UID of the `ZabUser`.
    pub user: String,
    /// The password.
    pub password: SecretString,
    /// When and why the connection Secret got the password.
    pub change: Change,
}

impl KeptPassword {
    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut fields: BTreeMap<String, Value> = serde_json::from_slice(bytes).ok()?;
        let change = serde_json::from_value(fields.remove("change")?).ok()?;
        let text = |name: &str| Some(fields.get(name)?.as_str()?.to_owned());
        let password = text("password")?.into();
        Some(Self { cluster: text("cluster")?, user: text("user")?, password, change })
    }

    fn to_bytes(&self) -> ByteString {
        let (Self { cluster, user, change, .. }, password) = (self, self.password.expose_secret());
        let fields =
            json!({ "cluster": cluster, "user": user, "password": password, "change": change });
        ByteString(fields.to_string().into())
    }
}

/// Why the copies were not written.
pub(super) enum Failure {
    /// The next reconcile may succeed.
    Temporary,
    /// An administrator must act, as this message says.
    Refused(String),
}

/// The Secret with the copies.
pub(super) struct KeptPasswords<'a> {
    client: &'a Client,
    cluster: &'a ZabCluster,
    /// The Secret if it exists, or why the operator cannot use it.
    secret: Result<Option<Secret>, Problem>,
    /// The copies by username.
    pub copies: BTreeMap<String, KeptPassword>,
}

impl<'a> KeptPasswords<'a> {
    /// Reads the copies. There are none if the operator may not read the Secret.
    pub(super) async fn read(
        client: &'a Client,
        cluster: &'a ZabCluster,
    ) -> Result<Self, RequestError> {
        let api = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
        let name = secret_name(cluster);
        let secret = match observe::get(&api, &name).await? {
            Ok(Some(it)) if it.labels().get(ENSEMBLE_LABEL) != cluster.metadata.name.as_ref() => {
                let message = format!("Secret {name} belongs to something else.");
                Err(Problem::new(UserReason::SecretTaken, message))
            }
            read => read,
        };
        let entries = secret.iter().flatten().flat_map(|it| it.data.iter().flatten());
        let copies =
            entries.filter_map(|(key, it)| Some((key.clone(), KeptPassword::parse(&it.0)?)));
        let created = cluster.creation_timestamp();
        let is_new = created.is_none_or(|it| Timestamp::now().duration_since(it.0) < CLAIM_PERIOD);
        let copies = copies.filter(|(_, it)| is_new || cluster.uid().as_ref() == Some(&it.cluster));
        Ok(Self { client, cluster, copies: copies.collect(), secret })
    }

    /// Whether the `ZabUser` with the UID `owner` belongs to another site, or to a lost namespace.
    /// Its absence here does not mean that it was deleted.
    pub(super) fn is_foreign(&self, owner: &str) -> bool {
        self.cluster.spec.sites.is_some()
            && self.secret.is_ok()
            && self.copies.values().all(|copy| copy.user != owner)
    }

    /// Returns the copy of a `ZabUser` that had the username of `account`, and that was deleted
    /// with an earlier `ZabCluster`.
    pub(super) fn predecessor(&self, account: &Account) -> Option<&KeptPassword> {
        let copy = self.copies.get(&account.username).filter(|_| !account.is_tenant())?;
        (Some(&copy.cluster) != self.cluster.metadata.uid.as_ref() && copy.user != account.uid)
            .then_some(copy)
    }

    /// Adds the empty copy of a tenant that would otherwise count as another site's. Returns
    /// whether it did. The copy must be written before the tenant is, or no site would revoke it.
    pub(super) fn claim_tenant(&mut self, account: &Account) -> bool {
        let is_missing = account.is_tenant() && self.is_foreign(&account.uid);
        if is_missing {
            let copy = KeptPassword {
                cluster: self.cluster.uid().unwrap_or_default(),
                user: account.uid.clone(),
                password: SecretString::default(),
                change: Change { nonce: String::new(), time_s: 0 },
            };
            self.copies.insert(account.username.clone(), copy);
        }
        is_missing
    }

    /// Drops the copies of deleted users, and writes the Secret if it differs.
    pub(super) async fn write(
        &mut self,
        window: WriteWindow<'_>,
        users: &[User],
        has_unseen_tenants: bool,
    ) -> Result<(), Failure> {
        let cluster = self.cluster.uid().unwrap_or_default();
        self.copies.retain(|username, copy| {
            let exists = has_unseen_tenants && account::is_tenant(username)
                || users.iter().any(|it| it.resource.uid().as_ref() == Some(&copy.user));
            if exists {
                copy.cluster.clone_from(&cluster);
            }
            exists || copy.cluster != cluster
        });
        let live = match &self.secret {
            Ok(None) | Err(_) if self.copies.is_empty() => return Ok(()),
            Ok(live) => live.as_ref(),
            Err(problem) => return Err(Failure::Refused(problem.message.clone())),
        };
        let written = match self.metadata().await {
            Ok(metadata) => window.write(self.update(metadata, live)).await,
            Err(error) => Some(Err(error)),
        };
        match written {
            Some(Ok(())) => Ok(()),
            Some(Err(error)) if error.has_code(&[403, 422]) => {
                let name = secret_name(self.cluster);
                Err(Failure::Refused(format!(
                    "Failed to write Secret {name}: {}.",
                    error.message()
                )))
            }
            Some(Err(_)) | None => Err(Failure::Temporary),
        }
    }

    /// Returns the Secret's metadata. Kubernetes deletes an object when all its owners are gone, so
    /// the owners are the `ZabCluster` and its PVCs.
    async fn metadata(&self) -> Result<ObjectMeta, RequestError> {
        let (name, namespace) = (self.cluster.name_any(), self.cluster.namespace());
        let api: Api<PersistentVolumeClaim> =
            Api::namespaced(self.client.clone(), &namespace.unwrap_or_default());
        let selector = ListParams::default().labels(&format!("{ENSEMBLE_LABEL}={name}"));
        let claims = with_timeout(api.list(&selector)).await?;
        let owners = claims.iter().map(|it| it.owner_ref(&()));
        let owners = [self.cluster.owner_ref(&())].into_iter().chain(owners).flatten();
        Ok(self.cluster.spec.common_metadata.added_to(ObjectMeta {
            name: Some(secret_name(self.cluster)),
            labels: Some(names::labels(&name)),
            owner_references: Some(owners.collect()),
            ..ObjectMeta::default()
        }))
    }

    async fn update(&self, metadata: ObjectMeta, live: Option<&Secret>) -> kube::Result<()> {
        let api: Api<Secret> =
            Api::namespaced(self.client.clone(), &self.cluster.namespace().unwrap_or_default());
        let data = self.copies.iter().map(|(username, copy)| (username.clone(), copy.to_bytes()));
        let field_manager = Some(FIELD_MANAGER.to_owned());
        let Some(live) = live else {
            let secret = Secret { metadata, data: Some(data.collect()), ..Secret::default() };
            let params = PostParams { field_manager, ..PostParams::default() };
            return api.create(&params, &secret).await.map(drop);
        };
        let dropped = live.data.iter().flatten().map(|(key, _)| (key.clone(), None));
        let mut changes: BTreeMap<_, _> = dropped.collect();
        changes.extend(data.map(|(key, it)| (key, Some(it))));
        changes.retain(|key, it| value(live, key) != it.as_ref().map(|it| it.0.as_slice()));
        let has_metadata = drift::covers(&json!(live.metadata), &json!(metadata));
        if changes.is_empty()
            && has_metadata
            && metadata.owner_references == live.metadata.owner_references
        {
            return Ok(());
        }
        let metadata =
            ObjectMeta { uid: live.uid(), resource_version: live.resource_version(), ..metadata };
        let patch = Patch::Merge(json!({ "metadata": metadata, "data": changes }));
        let params = PatchParams { field_manager, ..PatchParams::default() };
        api.patch(&live.name_any(), &params, &patch).await.map(drop)
    }
}

fn secret_name(cluster: &ZabCluster) -> String {
    format!("{}-user-passwords", cluster.name_any())
}
