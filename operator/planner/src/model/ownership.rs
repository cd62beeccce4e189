//! Decides which operator manages a resource that several operator installations watch.
//!
//! `status.operator` names the owner. An operator that finds another name there cannot know whether
//! that owner is still running. After a short delay it challenges the owner by writing its own name
//! to `status.contender`. The write triggers a reconcile in the owner, which clears the field. If
//! the field is not cleared in time, the contender takes over.
//!
//! The protocol state is stored in the resource, so any operator may crash at any time. A resource
//! that only one operator watches is never challenged.

use std::time::Duration;

/// How long a contender waits for the owner to respond. Any reconcile that began before the
/// challenge has stopped writing by then, because steps never start on observations that are more
/// than 15 s old.
pub const CHALLENGE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a contender waits before it repeats a challenge that was answered. It must repeat it
/// because the owner may be uninstalled at any time.
pub const CHALLENGE_INTERVAL: Duration = Duration::from_secs(300);

/// How long an operator waits before its first challenge. Without the delay, an operator in a crash
/// loop would challenge on every start and keep the owner busy responding.
pub const INITIAL_DELAY: Duration = Duration::from_secs(10);

/// An operator's in-memory state for a resource that another operator owns. Times are process
/// uptimes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contention {
    /// The other owner was first observed at this time.
    FirstSeen(Duration),
    /// This operator's challenge has been pending since this time.
    Challenged(Duration),
    /// The owner cleared the challenge at this time.
    Answered(Duration),
}

/// The ownership decision for one reconcile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    /// This operator owns the resource.
    Owned,
    /// Write this operator to `status.operator`, clear `status.contender`, and continue.
    Take,
    /// Write this operator to `status.contender`, and requeue after this time.
    Challenge(Duration),
    /// Leave the resource alone, and requeue after this time.
    Wait(Duration),
    /// The owner has just answered a challenge. Record a warning event, and requeue after this
    /// time.
    Contested(Duration),
}

/// Decides what the operator named `own` does with a resource whose status names `operator` and
/// `contender`. Updates `memory`, this operator's state for that resource.
pub fn decide_ownership(
    own: &str,
    operator: Option<&str>,
    contender: Option<&str>,
    memory: &mut Option<Contention>,
    uptime: Duration,
) -> Ownership {
    let Some(operator) = operator else { return Ownership::Take };
    if operator == own {
        *memory = None;
        return if contender.is_some() { Ownership::Take } else { Ownership::Owned };
    }
    if contender == Some(own) {
        let since = match *memory {
            Some(Contention::Challenged(since)) => since,
            Some(Contention::FirstSeen(_) | Contention::Answered(_)) | None => uptime,
        };
        *memory = Some(Contention::Challenged(since));
        let waited = uptime.saturating_sub(since);
        return match waited < CHALLENGE_TIMEOUT {
            true => Ownership::Wait(CHALLENGE_TIMEOUT - waited),
            false => Ownership::Take,
        };
    }
    match *memory {
        Some(Contention::Challenged(_)) => {
            *memory = Some(Contention::Answered(uptime));
            Ownership::Contested(CHALLENGE_INTERVAL)
        }
        Some(Contention::Answered(since)) if uptime.saturating_sub(since) < CHALLENGE_INTERVAL => {
            Ownership::Wait(CHALLENGE_INTERVAL - uptime.saturating_sub(since))
        }
        Some(Contention::FirstSeen(since)) if uptime.saturating_sub(since) < INITIAL_DELAY => {
            Ownership::Wait(INITIAL_DELAY - uptime.saturating_sub(since))
        }
        Some(Contention::Answered(_) | Contention::FirstSeen(_)) => {
            *memory = Some(Contention::Challenged(uptime));
            Ownership::Challenge(CHALLENGE_TIMEOUT)
        }
        None => {
            *memory = Some(Contention::FirstSeen(uptime));
            Ownership::Wait(INITIAL_DELAY)
        }
    }
}
