//! Grants identities to a shard's connections, and collects their failed authentications.

use jute::OwnedId;
use tree::acl::Superuser;

use super::auth_settings::{AuthFailure, AuthSettings};
use crate::shard::connection::Connection;

/// The failures that are kept until the caller takes them. Further ones are only counted, because
/// clients decide how many there are.
const FAILURES_MAX: usize = 64;

/// Keeps each connection's admission consistent with its identities.
#[derive(Debug, Default)]
pub(crate) struct Authenticator {
    /// The identity that bypasses ACL checks.
    superuser: Option<Superuser>,
    settings: AuthSettings,
    has_stored_users: bool,
    failures: Vec<AuthFailure>,
}

impl Authenticator {
    pub(crate) fn new(superuser: Option<Superuser>) -> Self {
        Self { superuser, ..Self::default() }
    }

    pub(crate) fn superuser(&self) -> Option<&Superuser> {
        self.superuser.as_ref()
    }

    pub(crate) fn configure(&mut self, settings: AuthSettings) {
        self.settings = settings;
    }

    pub(crate) fn settings(&self) -> &AuthSettings {
        &self.settings
    }

    /// Whether a stored user has ever logged in. Until then, no change can delete one that is
    /// connected.
    pub(crate) fn has_stored_users(&self) -> bool {
        self.has_stored_users
    }

    pub(crate) fn on_opened(&self, connection: &mut Connection) {
        if self.superuser == Some(Superuser::Everyone) {
            connection.skip_acl_ids = Some([Superuser::id()].into());
        }
        connection.is_admitted = self.settings.admits(&connection.auth);
    }

    /// Adds proven identities to a connection. Returns false and adds none if it would have too
    /// many.
    pub(crate) fn grant(&mut self, connection: &mut Connection, ids: Vec<OwnedId>) -> bool {
        let has_user = ids.iter().any(|id| id.scheme == "user");
        if !connection.add_identities(ids) {
            return false;
        }
        self.has_stored_users |= has_user;
        connection.is_admitted = self.settings.admits(&connection.auth);
        true
    }

    pub(crate) fn record_failure(&mut self, connection: &Connection, reason: String) {
        if self.failures.len() < FAILURES_MAX {
            let (address, session) = (connection.address, connection.session.unwrap_or_default());
            self.failures.push(AuthFailure { address, session, reason });
        }
    }

    pub(crate) fn take_failures(&mut self) -> Vec<AuthFailure> {
        std::mem::take(&mut self.failures)
    }
}
