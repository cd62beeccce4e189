//! The record of a leadership confirmation that has been requested.

use zab::{ConfirmationRound, Epoch, MemberStatus, ServerId};

/// A confirmation that a leader waits for.
#[derive(Debug)]
pub(crate) struct Awaited {
    pub(crate) id: ServerId,
    pub(crate) round: ConfirmationRound,
    pub(crate) status: MemberStatus,
    /// The highest epoch in which any server was serving when the confirmation was requested.
    pub(crate) newest: Epoch,
}
