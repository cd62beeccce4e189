//! The state that a server has only as a leader or only as a learner.

pub(crate) mod deferred;
pub mod proposal_queue;
pub(crate) mod reaper;

pub mod leader_state;
pub mod learner_state;
