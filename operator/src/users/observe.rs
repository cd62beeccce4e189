//! Reads the `ZabUser` resources of an ensemble and their Secrets from the API server.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use planner::crd::user::tenant_target;
use planner::crd::{ZabCluster, ZabUser};
use planner::model::connection;
use planner::names::{self, ENSEMBLE_LABEL, PASSWORD_KEY, USERNAME_KEY};
use planner::users::account::{Account, admit};
use planner::users::password;
use planner::users::reasons::{Problem, UserReason};
use planner::users::tenants::{self, Enforced};
use secrecy::SecretString;
use tokio::time::{Instant, timeout_at};

use crate::kubernetes::api_server::{RequestError, with_timeout};
use crate::runtime::inventory_cache::Key;

/// The number of users whose Secrets are read at the same time.
const CONCURRENT_READS: usize = 8;
/// How often the Secrets of a tenant are read. An ensemble may have hundreds of tenants.
const TENANT_PERIOD_S: i64 = 600;
/// How long one reconcile reads the Secrets of tenants. The rest of its write window is for writes.
const TENANT_READS_MAX: Duration = Duration::from_secs(5);

/// A `ZabUser` with its Secrets.
pub(super) struct User {
    /// The resource.
    pub resource: ZabUser,
    /// The account, or the reason why the resource is refused.
    pub account: Result<Account, Problem>,
    /// The Secrets. A tenant's are unknown if the read has failed, so that no other user waits.
    pub secrets: Option<Secrets>,
    cache: SecretCache,
}

/// The Secrets of a user.
#[derive(Clone)]
pub(super) struct Secrets {
    /// The Secret that has the name of the connection Secret, or why it could not be read.
    pub connection: Result<Option<Secret>, Problem>,
    /// The password from `spec.passwordSecret`, if that is set.
    pub given: Option<Result<SecretString, Problem>>,
    /// The versions of both.
    pub versions: [Option<String>; 2],
}

/// The Secrets of an ensemble's tenants by UID, each with a hash of what makes a new read due.
#[derive(Clone, Default)]
pub(super) struct SecretCache(Arc<Mutex<HashMap<String, (String, Secrets)>>>);

impl SecretCache {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, (String, Secrets)>> {
        self.0.lock().expect("the mutex is not poisoned")
    }
}

impl User {
    /// Returns the password from `spec.passwordSecret`, if that is set and was read.
    pub(super) fn given(&self) -> Option<&Result<SecretString, Problem>> {
        self.secrets.as_ref()?.given.as_ref()
    }

    /// Whether the user is a tenant.
    pub(super) fn is_tenant(&self) -> bool {
        tenant_target(&self.resource.spec.cluster).is_some()
    }

    /// Makes the next reconcile read the Secrets again.
    pub(super) fn forget_secrets(&self) {
        self.cache.lock().remove(&self.resource.uid().unwrap_or_default());
    }
}

/// Lists the users in `namespace` whose `spec.cluster` is `name`. Returns `None` if the operator
/// may not list them.
pub(super) async fn resources(
    client: &Client,
    (namespace, name): &Key,
) -> Result<Option<Vec<ZabUser>>, RequestError> {
    let api: Api<ZabUser> = Api::namespaced(client.clone(), namespace);
    let mut users = match with_timeout(api.list(&ListParams::default())).await {
        Ok(users) => users.items,
        // Without the CRD there are no users.
        Err(error) if error.has_code(&[404]) => Vec::new(),
        Err(error) if error.has_code(&[403]) => return Ok(None),
        Err(error) => return Err(error),
    };
    users.retain(|user| user.spec.cluster == *name && user.metadata.deletion_timestamp.is_none());
    Ok(Some(users))
}

/// Admits the owner's `resources`, and reads their Secrets. A Secret that cannot be read affects
/// only its user.
pub(super) async fn users(
    client: &Client,
    cluster: &ZabCluster,
    resources: Vec<ZabUser>,
) -> Result<Vec<User>, RequestError> {
    if resources.is_empty() {
        return Ok(Vec::new());
    }
    let api: Api<Secret> =
        Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let superuser = with_timeout(api.get_opt(&names::super_secret(&cluster.name_any()))).await?;
    let superuser = superuser.as_ref().and_then(|secret| value(secret, USERNAME_KEY));
    let mut accounts = admit(&resources, superuser.and_then(|name| str::from_utf8(name).ok()));
    if !Enforced::by_spec(&cluster.spec).quotas {
        accounts.iter_mut().flatten().for_each(|account| account.quota = None);
    }
    let reads =
        stream::iter(resources.into_iter().zip(accounts)).map(|(resource, account)| async {
            let secrets = Some(read_secrets(client, &resource).await?);
            Ok(User { resource, account, secrets, cache: SecretCache::default() })
        });
    reads.buffered(CONCURRENT_READS).try_collect().await
}

/// Admits the tenants from allowed namespaces, and reads those of their Secrets that are due.
pub(super) async fn tenants(
    client: &Client,
    cluster: &ZabCluster,
    resources: Vec<ZabUser>,
    (locals, cache): (&[User], &SecretCache),
) -> Vec<User> {
    let locals = Vec::from_iter(locals.iter().flat_map(|it| &it.account));
    let (now_s, count) = (Timestamp::now().as_second(), resources.len() as i64);
    let deadline = Instant::now() + TENANT_READS_MAX;
    let mut earlier = std::mem::take(&mut *cache.lock());
    let reads = resources.into_iter().zip(0..).map(|(resource, index)| {
        let account = tenants::admit(&resource, &cluster.spec, &locals);
        // Each tenant has its own moment in the period, so the reads are spread evenly.
        let period = (now_s + index * TENANT_PERIOD_S / count) / TENANT_PERIOD_S;
        let version = (resource.metadata.generation, resource.annotations(), period);
        let (uid, version) = (resource.uid().unwrap_or_default(), names::hash32(&version));
        let known = earlier.remove(&uid).filter(|it| it.0 == version).map(|it| it.1);
        async move {
            let secrets = match known {
                None if Instant::now() < deadline => {
                    let read = timeout_at(deadline, read_secrets(client, &resource)).await;
                    read.ok().and_then(Result::ok)
                }
                known => known,
            };
            if let Some(secrets) = secrets.clone().filter(|it| !matches!(it.given, Some(Err(_)))) {
                cache.lock().insert(uid, (version, secrets));
            }
            User { resource, account, secrets, cache: cache.clone() }
        }
    });
    stream::iter(Vec::from_iter(reads)).buffered(CONCURRENT_READS).collect().await
}

/// Reads the Secrets of `user`, which are always in its own namespace.
async fn read_secrets(client: &Client, user: &ZabUser) -> Result<Secrets, RequestError> {
    let api = &Api::namespaced(client.clone(), &user.namespace().unwrap_or_default());
    let connection = get(api, &connection::user_secret(user).name.unwrap_or_default()).await?;
    let version = |secret: &Result<Option<Secret>, Problem>| match secret {
        Ok(secret) => secret.as_ref()?.resource_version(),
        Err(problem) => Some(problem.message.clone()),
    };
    let (mut given, mut given_version) = (None, None);
    if let Some(reference) = &user.spec.password_secret {
        let secret = get(api, &reference.name).await?;
        let key = reference.key.as_deref().unwrap_or(PASSWORD_KEY);
        given_version = version(&secret);
        given = Some(secret.and_then(|it| given_password(&reference.name, key, it.as_ref())));
    }
    Ok(Secrets { versions: [version(&connection), given_version], connection, given })
}

/// Reads a Secret. The inner error is a refusal by RBAC, and the outer error is temporary.
pub(super) async fn get(
    api: &Api<Secret>,
    name: &str,
) -> Result<Result<Option<Secret>, Problem>, RequestError> {
    match with_timeout(api.get_opt(name)).await {
        Err(error) if error.has_code(&[403]) => {
            let message = format!("Failed to read Secret {name}: {}.", error.message());
            Ok(Err(Problem::new(UserReason::StepFailed, message)))
        }
        read => read.map(Ok),
    }
}

fn given_password(name: &str, key: &str, secret: Option<&Secret>) -> Result<SecretString, Problem> {
    let invalid = |detail: &str| {
        let message = format!("Secret {name} from spec.passwordSecret {detail}.");
        Problem::new(UserReason::PasswordSecretInvalid, message)
    };
    let secret = secret.ok_or_else(|| invalid("does not exist"))?;
    // The password is copied to the connection Secret, whose readers must not get the superuser's
    // password, a private key or the password of another user.
    if secret.labels().contains_key(ENSEMBLE_LABEL) {
        return Err(invalid("belongs to the operator; use a Secret of your own"));
    }
    let bytes = value(secret, key).ok_or_else(|| invalid(&format!("has no key {key:?}")))?;
    if password::has_property_reference(&String::from_utf8_lossy(bytes)) {
        return Err(invalid(
            "has a password with ${...}, which Java would replace with a system property when it \
             reads jaas.conf; choose another password",
        ));
    }
    usable_password(bytes).map_err(|detail| invalid(&format!("has a password that {detail}")))
}

/// Returns `bytes` as a password, or what is wrong with them.
pub(super) fn usable_password(bytes: &[u8]) -> Result<SecretString, &'static str> {
    password::validate(bytes).map(|()| String::from_utf8_lossy(bytes).as_ref().into())
}

/// Returns the value of `key` in `secret`.
pub(super) fn value<'a>(secret: &'a Secret, key: &str) -> Option<&'a [u8]> {
    Some(&secret.data.as_ref()?.get(key)?.0)
}
