//! Builds the status and the events of a `ZabUser`, and its ensemble's condition for tenants.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use super::account::Account;
use super::reasons::{AccessEvent, Problem, TenantsReason, UserReason};
use crate::crd::status::Binding;
use crate::crd::user::QuotaStatus;
use crate::crd::{ZabCluster, ZabUser, ZabUserStatus};
use crate::events::{Event, EventType};
use crate::model::connection;
use crate::model::reasons::ConditionType;
use crate::status::{condition, deletion_protection, merge};

/// The condition type that every user has.
const READY: &str = "Ready";
/// The condition type of a `ZabCluster` that has `spec.tenants`.
pub const TENANTS_ALLOWED: &str = "TenantsAllowed";
/// The field manager of that condition. Its apply leaves the other controllers' fields alone.
pub const TENANTS_MANAGER: &str = "zab-operator-tenants";

/// The credentials that a reconcile has confirmed. Times are in seconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// When the connection Secret got its password.
    pub change_time_s: i64,
    /// When the previous password stops working, if the servers still accept it.
    pub previous_expiry_time_s: Option<i64>,
    /// When the certificate expires, if the Secret has one.
    pub certificate_expiry_time_s: Option<i64>,
    /// The quota that applies to the user.
    pub quota: Option<QuotaStatus>,
}

/// Returns the status of `user` without the conditions that other controllers have added.
pub fn recorded(user: &ZabUser) -> ZabUserStatus {
    let mut status = user.status.clone().unwrap_or_default();
    status
        .conditions
        .retain(|it| it.type_ == READY || it.type_ == ConditionType::DeletionProtected.as_str());
    status
}

/// Whether the status says that the current spec is applied and needs no change at `now`. Such a
/// user stays ready while its ensemble is unreachable or paused.
pub fn is_up_to_date(user: &ZabUser, now: Timestamp) -> bool {
    let status = recorded(user);
    status.observed_generation == user.metadata.generation
        && status.conditions.iter().any(|it| it.type_ == READY && it.status == "True")
        && status.previous_password_expiry_time.is_none_or(|expiry| expiry.0 > now)
}

/// Returns the status after a reconcile. Without `credentials`, the recorded ones are kept.
/// `is_protected` says whether the API server enforces `spec.deletionProtection`, if that is set.
pub fn status(
    user: &ZabUser,
    credentials: Option<Credentials>,
    problem: Option<&Problem>,
    is_protected: Option<bool>,
    now: Timestamp,
) -> ZabUserStatus {
    let Account { username, chroot, .. } = Account::read(user);
    let secret = connection::user_secret(user).name.unwrap_or_default();
    let mut status = recorded(user);
    let (value, reason, message) = match problem {
        Some(problem) => ("False", problem.reason, problem.message.clone()),
        None => {
            let message =
                format!("Secret {secret} has the credentials of {username} for {chroot}.");
            ("True", UserReason::Provisioned, message)
        }
    };
    let protection = Vec::from_iter(is_protected.map(deletion_protection::finding));
    let generation = user.metadata.generation.unwrap_or_default();
    let protection = merge(&status.conditions, protection, generation, now);
    let ready = (READY, value, reason.as_str(), message);
    status.conditions = vec![condition(ready, &status.conditions, user.metadata.generation, now)];
    status.conditions.extend(protection);
    if let Some(credentials) = credentials {
        let time = |time_s| Timestamp::from_second(time_s).ok().map(Time);
        status.binding = Some(Binding { name: secret });
        status.password_change_time = time(credentials.change_time_s);
        status.previous_password_expiry_time = credentials.previous_expiry_time_s.and_then(time);
        status.certificate_expiry_time = credentials.certificate_expiry_time_s.and_then(time);
        status.quota = credentials.quota;
    }
    status.quota.take_if(|_| reason == UserReason::TenantNotAllowed);
    // A binding must never lead an application to a Secret that belongs to something else.
    status.binding.take_if(|_| reason == UserReason::SecretTaken);
    status.observed_generation = user.metadata.generation;
    (status.username, status.chroot) = (Some(username), Some(chroot));
    status
}

/// Returns the condition `TenantsAllowed` of `cluster`.
pub fn tenants_allowed(
    cluster: &ZabCluster,
    (reason, message): (TenantsReason, String),
    now: Timestamp,
) -> Condition {
    let recorded = cluster.status.as_ref().map(|it| it.conditions.as_slice()).unwrap_or_default();
    let value = if reason == TenantsReason::Allowed { "True" } else { "False" };
    let allowed = (TENANTS_ALLOWED, value, reason.as_str(), message);
    condition(allowed, recorded, cluster.metadata.generation, now)
}

/// Returns the events for a change of a user's status.
pub fn events(before: &ZabUserStatus, after: &ZabUserStatus) -> Vec<Event<String>> {
    let mut events = Vec::new();
    let old_reason =
        before.conditions.iter().find(|it| it.type_ == READY).map(|ready| &ready.reason);
    if let Some(ready) = after.conditions.first().filter(|it| Some(&it.reason) != old_reason) {
        let type_ = if ready.status == "True" { EventType::Normal } else { EventType::Warning };
        events.push(event(type_, &ready.reason, ready.message.clone()));
    }
    let (changed, expiry) = (&before.password_change_time, &after.previous_password_expiry_time);
    // The times are whole seconds, so only the new overlap shows a change within one second.
    let overlap_starts = before.previous_password_expiry_time.is_none() && expiry.is_some();
    if changed.is_some() && (*changed != after.password_change_time || overlap_starts) {
        let overlap = expiry.as_ref().map(|it| format!(" The previous one works until {}.", it.0));
        let note = format!("The password has changed.{}", overlap.unwrap_or_default());
        events.push(event(EventType::Normal, AccessEvent::PasswordRotated, note));
    } else if before.previous_password_expiry_time.is_some() && expiry.is_none() {
        let note = "The previous password no longer works.".to_owned();
        events.push(event(EventType::Normal, AccessEvent::PreviousPasswordExpired, note));
    }
    if let (Some(old), Some(new)) =
        (&before.certificate_expiry_time, &after.certificate_expiry_time)
        && old != new
    {
        let note = format!("The certificate was renewed. The previous one works until {}.", old.0);
        events.push(event(EventType::Normal, AccessEvent::CertificateRenewed, note));
    }
    events
}

/// Returns an event about users, ACLs or connection Secrets.
pub fn event(type_: EventType, reason: impl ToString, note: String) -> Event<String> {
    Event { type_, reason: reason.to_string(), action: "ManageAccess", note, pod: None }
}
