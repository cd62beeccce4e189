//! User names with their passwords.

use std::collections::BTreeMap;

use secrecy::{ExposeSecret as _, SecretString};

use super::verifier::{Service, Verifier};

/// The name and password of the connecting side.
#[derive(Clone, Debug)]
pub struct Login {
    user: String,
    password: SecretString,
}

impl Login {
    /// Returns the login of `user`.
    #[must_use]
    pub fn new(user: &str, password: &str) -> Self {
        Self { user: user.to_owned(), password: password.into() }
    }

    /// Returns the user's name.
    #[must_use]
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Returns the user's password.
    #[must_use]
    pub fn password(&self) -> &SecretString {
        &self.password
    }

    pub(super) fn verifier(&self, service: Service) -> Verifier {
        Verifier::for_service(service, &self.user, self.password.expose_secret())
    }
}

/// The users that the accepting side knows.
#[derive(Clone, Debug, Default)]
pub struct Passwords(BTreeMap<String, Login>);

impl Passwords {
    /// Adds a user, or replaces the user's password.
    pub fn insert(&mut self, user: &str, password: &str) {
        self.0.insert(user.to_owned(), Login::new(user, password));
    }

    /// Returns whether `user` has a password.
    #[must_use]
    pub fn contains(&self, user: &str) -> bool {
        self.0.contains_key(user)
    }

    /// Returns the number of users.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether there is no user.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn verifier(&self, service: Service, user: &str) -> Option<Verifier> {
        self.0.get(user).map(|login| login.verifier(service))
    }
}
