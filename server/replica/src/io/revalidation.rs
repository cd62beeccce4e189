//! The leader's response to a learner that wants to resume a session.

use jute::moves::Condition;

use crate::request::SessionId;

/// The result of REVALIDATE.
#[derive(Clone, Copy, Debug)]
pub struct Revalidation {
    /// The session that was checked.
    pub session: SessionId,
    /// Whether the session is alive, or with `checked`, whether that condition holds.
    pub valid: bool,
    /// The condition that decided the result.
    pub checked: Option<Condition>,
    /// Whether that condition fails because this leader has proposed a write of the session.
    pub is_executed: bool,
}
