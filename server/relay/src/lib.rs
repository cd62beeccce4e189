//! The decisions of `zab proxy`, without I/O.
//!
//! A [`Relay`] stands between one client connection and one server connection at a time. It passes
//! bytes in both directions, and keeps each request until its response arrives. It answers nothing
//! itself, so the client's own timeout still protects its locks.
//!
//! ```text
//! Accepting
//!     ↓              granted
//! Searching ───────────────────────→ Preparing ←──────────── granted ────────────┐
//!  ↑  ↑  ↑                            │     │                                    │
//!  │  │  └────────── failed ──────────┘     ↓                                    │
//!  │  └─────── GoAway, or a crash ────── Relaying ───────── silence ─────────→ Silent
//!  │                                      ↑   ↑                               │  │  │
//!  │                                bytes │   └─ bytes, or any other refusal ─┘  │  │
//!  │                                      │                                      │  │
//!  ├───────────── a crash ──────────── Overdue ←──── a write was executed ───────┘  │
//!  │                                      └─ silence for 6 s → Closed               │
//!  └───────────────────────── a crash of the silent server ─────────────────────────┘
//! ```
//!
//! `Searching` and `Silent` make one attempt after another: `Waiting → Dialing → Asking`. A
//! four-letter word goes from `Dialing` to `Word`. Every state can end in `Closed`.
//!
//! After a server's `GoAway` ([`jute::moves`]), the relay resumes the session on another server and
//! sends the unanswered requests again. It also does so when the server crashes or goes silent, if
//! its last report describes all that the client has got, and the leader confirms that none of
//! those requests was executed. Otherwise a crash closes the client's connection. A server that is
//! cut off from the others ends its connections as a crash does.

mod io;
mod members;
mod reports;
mod servers;

mod wire;

mod requests;
mod session;

mod handshake;
mod search;

mod state;

mod relay;

mod owners;

pub use io::{Action, Close, Credentials, Reason, Settings};
pub use owners::Owners;
pub use relay::Relay;
pub use servers::Servers;
