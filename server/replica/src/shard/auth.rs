//! The settings and the state with which a shard authenticates clients. The exchanges with a client
//! are in `sessions::authentication`, because they need the shard's state.

pub(super) mod auth_settings;
pub(super) mod stored_users;

pub(super) mod authenticator;
