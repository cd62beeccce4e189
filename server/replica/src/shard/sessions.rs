//! Starts, keeps and ends the connections of sessions: the handshake, authentication, heartbeats,
//! leases, holding through an election, and draining.

mod authentication;
mod draining;
mod handshake;
mod heartbeats;
mod hold_and_resume;
pub(super) mod lease;
