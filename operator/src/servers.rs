//! Requests to an ensemble's servers: scrapes, superuser sessions with their password, and
//! membership changes.

pub mod password;
pub mod scrape;

pub mod session;

pub mod members;
