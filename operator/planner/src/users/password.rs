//! Decides which password a user's connection Secret gets, and which passwords the servers accept.
//!
//! **Invariant: the servers accept a password before the Secret has it, and as long as the Secret
//! has it.** The caller therefore stores [`accepted`] first and writes the Secret second. A crash
//! in between leaves an accepted password that no client knows, and that expires with the overlap.

use serde::{Deserialize, Serialize};

use super::account::Account;

/// The annotation of a user's connection Secret that holds its [`Change`], as JSON.
pub const CHANGE_ANNOTATION: &str = "zab.dev/rotation";

/// The most passwords of one user that the servers accept. Each failed write of the Secret adds
/// one, because the write may still take effect.
pub const ACCEPTED_MAX: usize = 5;

/// Stands for a password, so that none reaches this crate. Equal passwords have equal ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PasswordId(pub usize);

/// The latest change of a password. It is stored in the Secret, so it changes together with the
/// password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The last value of `spec.rotation.nonce` that was acted on.
    #[serde(rename = "nonce")]
    pub nonce: String,
    /// The time of the change, in seconds since the Unix epoch.
    #[serde(rename = "time")]
    pub time_s: i64,
}

/// The password of a connection Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Published {
    /// The password.
    pub password: PasswordId,
    /// When and why the Secret got it.
    pub change: Change,
}

impl Published {
    /// Returns the time at which the previous password stops working.
    pub fn overlap_end_s(&self, account: &Account) -> i64 {
        self.change.time_s.saturating_add(account.overlap_s)
    }

    /// Returns the time at which a generated password is replaced.
    pub fn rotation_time_s(&self, account: &Account) -> Option<i64> {
        account.interval_s.map(|interval_s| self.change.time_s.saturating_add(interval_s))
    }
}

/// Where a user's next password comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PasswordSource {
    /// This random password, if a new one is due.
    Generated(PasswordId),
    /// This password from `spec.passwordSecret`.
    Given(PasswordId),
    /// `spec.passwordSecret` is unusable, so the current password stays.
    Unavailable,
}

/// Returns the password that the Secret should have, if there is any.
pub fn choose(
    account: &Account,
    current: Option<&Published>,
    source: PasswordSource,
    now_s: i64,
) -> Option<Published> {
    let is_due = |current: &Published| {
        // Removing the nonce is not a request for a new password.
        (!account.nonce.is_empty() && account.nonce != current.change.nonce)
            || current.rotation_time_s(account).is_some_and(|time_s| time_s <= now_s)
    };
    let password = match source {
        PasswordSource::Generated(new) if current.is_none_or(is_due) => new,
        PasswordSource::Given(given) if current.is_none_or(|it| it.password != given) => given,
        PasswordSource::Generated(_) | PasswordSource::Given(_) | PasswordSource::Unavailable => {
            return current.cloned();
        }
    };
    Some(Published { password, change: Change { nonce: account.nonce.clone(), time_s: now_s } })
}

/// Returns the passwords that the servers must accept before the Secret changes from `current` to
/// `chosen`. Like `stored`, the passwords that they accept now, the list starts with the oldest.
pub fn accepted(
    account: &Account,
    stored: &[PasswordId],
    current: Option<&Published>,
    chosen: &Published,
    now_s: i64,
) -> Vec<PasswordId> {
    let current = current.map(|it| it.password);
    if current == Some(chosen.password) && chosen.overlap_end_s(account) <= now_s {
        return vec![chosen.password];
    }
    accepted_with_previous(stored, current.as_ref(), &chosen.password)
}

/// Like [`accepted`], while the previous credential stays valid. It serves certificates too.
pub fn accepted_with_previous<T: Clone + PartialEq>(
    stored: &[T],
    current: Option<&T>,
    chosen: &T,
) -> Vec<T> {
    let mut accepted = match current {
        Some(current) if current != chosen => {
            // The credentials after the current one were meant for the Secret, and a delayed write
            // may still put one there.
            let later = stored.iter().skip_while(|it| *it != current).skip(1);
            [current].into_iter().chain(later).cloned().collect()
        }
        // If the Secret was deleted, applications still use one of the stored credentials.
        Some(_) | None => stored.to_vec(),
    };
    if !accepted.contains(chosen) {
        // The first two can be in use. The third is the oldest that never reached the Secret.
        while accepted.len() >= ACCEPTED_MAX {
            accepted.remove(2);
        }
        accepted.push(chosen.clone());
    }
    accepted
}

/// Checks a password that an administrator has chosen. Clients encode other characters in different
/// ways.
///
/// # Errors
/// Returns what is wrong, without quoting the password.
pub fn validate(password: &[u8]) -> Result<(), &'static str> {
    match password {
        [] => Err("is empty"),
        [.., b'\n'] => Err("ends with a line break"),
        _ if password.iter().all(|byte| (b' '..=b'~').contains(byte)) => Ok(()),
        _ => Err("has characters other than printable ASCII"),
    }
}

/// Whether Java would replace a part of `password` in a JAAS file with a system property. The
/// syntax has no escape for that. Java leaves `${{...}}` and an unclosed `${` as they are.
pub fn has_property_reference(mut password: &str) -> bool {
    while let Some((_, rest)) = password.split_once("${") {
        if !rest.starts_with('{') {
            return rest.contains('}');
        }
        password = rest.split_once("}}").map_or("", |(_, after)| after);
    }
    false
}
