//! Brings one user's stored credentials and connection Secret up to date, in that order.

use std::fmt::Display;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};
use planner::crd::spec::CommonMetadata;
use planner::model::connection::{self, Endpoint, SecretOwner};
use planner::names::{PASSWORD_KEY, USERNAME_KEY};
use planner::users::account::Account;
use planner::users::certificate::CertificateRequest;
use planner::users::password::{self, CHANGE_ANNOTATION, Change, PasswordSource, Published};
use planner::users::quota::StoredQuota;
use planner::users::reasons::{Problem, UserReason};
use planner::users::status::Credentials;
use secrecy::ExposeSecret as _;

use super::certificate::Issued;
use super::kept::KeptPassword;
use super::observe::{User, usable_password, value};
use super::passwords::{Passwords, StoredUser};
use super::servers::Servers;
use super::znodes::{Znodes, describe};
use crate::connection::{Wanted, owner};
use crate::runtime::write_window::WriteWindow;

/// Why a user's reconcile ended early.
pub(super) enum Interruption {
    /// The user is not ready, for this reason.
    Problem(Problem),
    /// The user is not ready until an administrator acts, so a quick retry is of no use.
    Blocked(Problem),
    /// A new observation resolves the cause, so the status stays as it is.
    Retry,
}

impl From<Problem> for Interruption {
    fn from(problem: Problem) -> Self {
        Self::Problem(problem)
    }
}

fn failed(action: &str, detail: impl Display) -> Interruption {
    Problem::new(UserReason::StepFailed, format!("Failed to {action}: {detail:#}.")).into()
}

/// The passwords and certificates of one user during one reconcile.
pub(super) struct UserCredentials<'a> {
    user: &'a User,
    metadata: &'a CommonMetadata,
    account: &'a Account,
    secret: Option<&'a Secret>,
    passwords: Passwords,
    /// The password that the connection Secret has, or that the user's predecessor had.
    pub current: Option<Published>,
    /// The password that the connection Secret should have.
    pub chosen: Option<Published>,
    /// The certificate that the connection Secret has.
    current_certificate: Option<Issued>,
    /// The certificate that it should have. It equals the current one until the servers accept a
    /// new one.
    certificate: Option<Issued>,
}

impl<'a> UserCredentials<'a> {
    /// Reads the current password of `user`, and chooses the next one.
    pub(super) fn choose(
        user: &'a User,
        metadata: &'a CommonMetadata,
        predecessor: Option<&KeptPassword>,
        now_s: i64,
    ) -> Result<Self, Interruption> {
        let account = user.account.as_ref().map_err(Clone::clone)?;
        let secret = &user.secrets.as_ref().ok_or(Interruption::Retry)?.connection;
        let secret = secret.as_ref().map_err(|it| Interruption::Blocked(it.clone()))?.as_ref();
        if let Some(secret) = secret {
            check_copy(account, secret)
                .and_then(|()| check_owner(user, secret))
                .inspect_err(|_| user.forget_secrets())?;
        }
        let mut passwords = Passwords::new(&account.username);
        let current = secret.and_then(|secret| {
            let password = usable_password(value(secret, PASSWORD_KEY)?).ok()?;
            // A password that Java cannot use is replaced, unless `spec.passwordSecret` decides.
            if user.given().is_none() && password::has_property_reference(password.expose_secret())
            {
                return None;
            }
            let password = passwords.add(password);
            let change = secret.annotations().get(CHANGE_ANNOTATION);
            let change = change.and_then(|text| serde_json::from_str(text).ok());
            let unknown = || Change { nonce: account.nonce.clone(), time_s: now_s };
            Some(Published { password, change: change.unwrap_or_else(unknown) })
        });
        let current = current.or_else(|| {
            let KeptPassword { password, change, .. } = predecessor?.clone();
            Some(Published { password: passwords.add(password), change })
        });
        let source = match user.given() {
            Some(Ok(given)) => PasswordSource::Given(passwords.add(given.clone())),
            Some(Err(_)) => PasswordSource::Unavailable,
            None => PasswordSource::Generated(
                (passwords.generate()).map_err(|error| failed("generate a password", error))?,
            ),
        };
        let chosen = password::choose(account, current.as_ref(), source, now_s);
        let current_certificate = secret.and_then(|it| Issued::read(it, &account.username));
        let certificate = current_certificate.clone();
        Ok(Self {
            user,
            metadata,
            account,
            secret,
            passwords,
            current,
            chosen,
            current_certificate,
            certificate,
        })
    }

    /// Returns the time at which the certificate is renewed, if there is one.
    pub(super) fn renewal_time_s(&self, request: Option<&CertificateRequest>) -> Option<i64> {
        Some(self.certificate.as_ref()?.validity.renewal_time_s(request?.days))
    }

    /// Chooses the certificate that [`Self::store`] stores.
    pub(super) fn choose_certificate(
        &mut self,
        request: Option<&CertificateRequest>,
        now: Timestamp,
    ) -> Result<(), Interruption> {
        let current = self.current_certificate.as_ref();
        let chosen = request.map(|it| Issued::choose(current, it, &self.account.username, now));
        self.certificate = chosen.transpose().map_err(|it| failed("issue a certificate", it))?;
        Ok(())
    }

    /// Makes every server accept `chosen` and the chosen certificate, and drops the passwords that
    /// have expired.
    pub(super) async fn store(
        &mut self,
        window: WriteWindow<'_>,
        (znodes, servers): (&Znodes<'_>, &Servers),
        chosen: &Published,
        scope_lines: Vec<String>,
        now_s: i64,
    ) -> Result<Credentials, Interruption> {
        let Account { username, uid, .. } = self.account;
        // A stored user that was not revoked is of this resource, its predecessor, another site or
        // the source of a standby.
        let stored = znodes.users.get(username);
        let is_own = stored.is_some_and(|it| it.owner.as_ref() == Some(uid));
        let listed = stored.map(|it| it.certificates.as_slice()).unwrap_or_default();
        let [old, new] = [&self.current_certificate, &self.certificate]
            .map(|it| it.as_ref().map(|it| &it.sha256));
        let certificates =
            new.map(|new| password::accepted_with_previous(listed, old, new)).unwrap_or_default();
        let stored = stored.iter().flat_map(|stored| &stored.verifiers);
        let stored: Vec<_> = stored.map(|it| self.passwords.add_verifier(it)).collect();
        let current = self.current.as_ref();
        let accepted = password::accepted(self.account, &stored, current, chosen, now_s);
        if accepted != stored || certificates != listed || !is_own {
            if !window.is_open() {
                return Err(Interruption::Retry);
            }
            let user = StoredUser {
                owner: Some(uid.clone()),
                verifiers: self.passwords.verifiers(&accepted),
                certificates,
                scope_lines,
                ..StoredUser::default()
            };
            let written = znodes.store_user(username, &user).await;
            written.map_err(|error| failed("store the password", describe(error)))?;
        }
        if current != Some(chosen) || old != new || self.secret.is_none() {
            let applied = servers.wait_until_applied(znodes.last_zxid()).await;
            applied.map_err(|error| failed("publish the new credentials", error))?;
        }
        let previous_expiry_time_s =
            (accepted.len() > 1).then(|| chosen.overlap_end_s(self.account));
        let certificate_expiry_time_s =
            self.certificate.as_ref().map(|it| it.validity.not_after.as_second());
        let quota = znodes.tree.quotas.get(self.account.quota_path());
        Ok(Credentials {
            change_time_s: chosen.change.time_s,
            previous_expiry_time_s,
            certificate_expiry_time_s,
            quota: quota.filter(|it| it.is_managed).map(StoredQuota::status),
        })
    }

    /// Returns the copy of `published` to keep for the `ZabCluster` with the UID `cluster`.
    pub(super) fn copy(&self, cluster: String, published: Published) -> KeptPassword {
        let password = self.passwords.password(published.password);
        KeptPassword { cluster, user: self.account.uid.clone(), password, change: published.change }
    }

    /// Updates everything but the credentials in the connection Secret, if that exists.
    pub(super) async fn refresh(
        &self,
        window: WriteWindow<'_>,
        api: &Api<Secret>,
        endpoint: &Endpoint,
    ) -> Result<(), Interruption> {
        let Some(current) = self.secret.and(self.current.as_ref()) else { return Ok(()) };
        self.publish(window, api, endpoint, current).await
    }

    /// Writes the connection Secret with the password `published`, unless it is up to date.
    pub(super) async fn publish(
        &self,
        window: WriteWindow<'_>,
        api: &Api<Secret>,
        endpoint: &Endpoint,
        published: &Published,
    ) -> Result<(), Interruption> {
        let mut metadata = connection::user_secret(&self.user.resource);
        // The owner's labels could make the owner's tools act on a tenant's namespace.
        if !self.account.is_tenant() {
            metadata = self.metadata.added_to(metadata);
        }
        let name = metadata.name.clone().unwrap_or_default();
        let change = serde_json::to_string(&published.change).expect("a change serializes to JSON");
        metadata.annotations.get_or_insert_default().insert(CHANGE_ANNOTATION.to_owned(), change);
        let mut wanted = Wanted {
            metadata,
            entries: endpoint.entries(Some(&self.account.chroot)),
            credentials: self.passwords.secret_entries(published.password),
        };
        match (&self.certificate, &self.current_certificate) {
            (Some(certificate), _) => certificate.add_to(&mut wanted),
            (None, Some(_)) => Issued::remove_from(&mut wanted),
            // The keys may hold a certificate that the user has added.
            (None, None) => {}
        }
        if self.secret.is_some_and(|live| wanted.is_covered_by(live)) {
            return Ok(());
        }
        self.user.forget_secrets();
        match window.write(wanted.write(api, self.secret)).await {
            Some(Ok(())) => Ok(()),
            Some(Err(error)) if error.status().is_some_and(|it| matches!(it.code, 403 | 422)) => {
                let message = format!("Failed to write Secret {name}: {}.", error.message());
                Err(Interruption::Blocked(Problem::new(UserReason::StepFailed, message)))
            }
            Some(Err(error)) if error.status().is_none_or(|it| !matches!(it.code, 404 | 409)) => {
                Err(failed(&format!("write Secret {name}"), error.message()))
            }
            Some(Err(_)) | None => Err(Interruption::Retry),
        }
    }
}

/// Refuses a tenant's Secret that is a copy of another user's. It has the same labels if the users
/// have the same name, and adopting it would lead its applications to an empty chroot.
fn check_copy(account: &Account, secret: &Secret) -> Result<(), Interruption> {
    let is_own = secret.owner_references().iter().any(|owner| owner.uid == account.uid);
    let username = value(secret, USERNAME_KEY);
    if !account.is_tenant() || is_own || username.is_none_or(|it| it == account.username.as_bytes())
    {
        return Ok(());
    }
    let message = format!(
        "Secret {} has the credentials of another user, whose data is not in the chroot {}. Stop \
         its applications, delete the Secret, and ask the ensemble's owner to move the data, as \
         docs/kubernetes/tenants.md describes.",
        secret.name_any(),
        account.chroot
    );
    Err(Problem::new(UserReason::SecretTaken, message).into())
}

fn check_owner(user: &User, secret: &Secret) -> Result<(), Interruption> {
    match owner(&connection::user_secret(&user.resource), secret) {
        SecretOwner::Resource => Ok(()),
        SecretOwner::Predecessor => Err(Interruption::Retry),
        SecretOwner::Other => {
            let message = format!(
                "Secret {} exists and does not belong to this ZabUser. Delete that Secret, or give \
                 the ZabUser another name.",
                secret.name_any()
            );
            Err(Problem::new(UserReason::SecretTaken, message).into())
        }
    }
}
