//! The credentials of this server, which are reloaded when their files change.

pub mod authentication;
pub mod certificates;
