//! Reads the `ZabUser` resources of an ensemble and their Secrets from the API server.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use k8s_openapi::api::core::v1::Secret;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use planner::crd::ZabUser;
use planner::model::connection;
use planner::names::{self, ENSEMBLE_LABEL, PASSWORD_KEY, USERNAME_KEY};
use planner::users::account::{Account, admit};
use planner::users::password;
use planner::users::reasons::{Problem, UserReason};
use secrecy::SecretString;

use crate::api_server::{RequestError, with_timeout};
use crate::inventory_cache::Key;

/// The number of users whose Secrets are read at the same time.
const CONCURRENT_READS: usize = 8;

/// A `ZabUser` with its Secrets.
pub(super) struct User {
    /// The resource.
    pub resource: ZabUser,
    /// The account, or the reason why the resource is refused.
    pub account: Result<Account, Problem>,
    /// The Secret that has the name of the connection Secret, or why it could not be read.
    pub secret: Result<Option<Secret>, Problem>,
    /// The password from `spec.passwordSecret`, if that is set.
    pub given: Option<Result<SecretString, Problem>>,
    /// The versions of the resource and its Secrets.
    pub versions: [Option<String>; 3],
}

/// Lists the users of the ensemble `key`. Returns `None` if the operator may not list them.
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

/// Admits the `resources` of the ensemble `key`, and reads their Secrets. A Secret that cannot be
/// read affects only its user.
pub(super) async fn users(
    client: &Client,
    (namespace, name): &Key,
    resources: Vec<ZabUser>,
) -> Result<Vec<User>, RequestError> {
    if resources.is_empty() {
        return Ok(Vec::new());
    }
    let api: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let superuser = with_timeout(api.get_opt(&names::super_secret(name))).await?;
    let superuser = superuser.as_ref().and_then(|secret| value(secret, USERNAME_KEY));
    let accounts = admit(&resources, superuser.and_then(|name| str::from_utf8(name).ok()));
    let reads = stream::iter(resources.into_iter().zip(accounts));
    let reads = reads.map(|(resource, account)| read_user(&api, resource, account));
    reads.buffered(CONCURRENT_READS).try_collect().await
}

async fn read_user(
    api: &Api<Secret>,
    resource: ZabUser,
    account: Result<Account, Problem>,
) -> Result<User, RequestError> {
    let name = connection::user_secret(&resource).name.unwrap_or_default();
    let secret = get(api, &name).await?;
    let version = |secret: &Result<Option<Secret>, Problem>| match secret {
        Ok(secret) => secret.as_ref()?.resource_version(),
        Err(problem) => Some(problem.message.clone()),
    };
    let (mut given, mut given_version) = (None, None);
    if let Some(reference) = &resource.spec.password_secret {
        let secret = get(api, &reference.name).await?;
        let key = reference.key.as_deref().unwrap_or(PASSWORD_KEY);
        given_version = version(&secret);
        given = Some(secret.and_then(|it| given_password(&reference.name, key, it.as_ref())));
    }
    let versions = [resource.resource_version(), version(&secret), given_version];
    Ok(User { resource, account, secret, given, versions })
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
