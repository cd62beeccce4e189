//! What all ports share: name resolution, listening, and the limits on handshakes.

pub mod handshake_slots;
pub mod handshake_thread;
pub mod pod_addresses;
pub mod resolver;
pub(crate) mod tcp_timeout;

pub mod listening;
