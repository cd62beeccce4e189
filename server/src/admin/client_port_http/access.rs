//! Admits only the superuser.
//!
//! A backup holds every znode and every ACL. The ACL of `/` therefore grants nothing here, since
//! any client can change it by default. The superuser also passes `enforce.auth` in a session.

use axum::http::StatusCode;
use jute::OwnedId;
use secrecy::{ExposeSecret as _, SecretString};
use tree::acl;

use super::response::Refusal;
use crate::admin::auth::Superusers;

/// Returns the superuser's name for the log. `subjects` are the ids of a verified certificate.
pub(super) fn authorize(
    superusers: Superusers<'_>,
    credentials: Option<&SecretString>,
    subjects: &[String],
    action: &str,
) -> Result<String, Refusal> {
    let ids = identities(superusers, credentials, subjects);
    if let Some(id) = ids.iter().find(|id| superusers.include(id)) {
        return Ok(acl::user_name(id).to_owned());
    }
    let why = if superusers.digest.is_none() && superusers.subject.is_none() {
        "this server has none; set DigestAuthenticationProvider.superDigest or \
         X509AuthenticationProvider.superUser"
    } else if ids.iter().any(|id| id.scheme == "digest") {
        "the user or the password does not match DigestAuthenticationProvider.superDigest"
    } else if !subjects.is_empty() {
        "the certificate is not that of X509AuthenticationProvider.superUser; give the \
         superuser's password or certificate"
    } else {
        "the request has no credentials; give the superuser's password or certificate"
    };
    let message = format!("only the superuser may {action}, but {why}");
    Err(Refusal::new(StatusCode::UNAUTHORIZED, message))
}

/// Returns the identities of a caller for ACL checks.
pub(super) fn identities(
    superusers: Superusers<'_>,
    credentials: Option<&SecretString>,
    subjects: &[String],
) -> Vec<OwnedId> {
    let digest = credentials.and_then(|it| superusers.digest_identity(it.expose_secret()));
    let x509 = subjects.iter().map(|it| OwnedId { scheme: "x509".to_owned(), id: it.clone() });
    digest.into_iter().chain(x509).collect()
}
