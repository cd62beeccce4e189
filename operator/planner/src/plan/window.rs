//! Decides whether `spec.rollout.windows` lets a planned disruption start.
//!
//! Each reconcile decides again from the clock, so a clock that was wrong leaves no trace.

use std::fmt;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::wait::Wait;
use crate::crd::spec::{Rollout, Window};
use crate::error::SpecError;
use crate::model::cron::Cron;
use crate::model::deadlines::{NEW_NODE, RETRIES, SHORT};
use crate::model::reasons::Property;
use crate::model::revision::Revision;
use crate::observed::inventory::{Pod, Readiness, start_errors};
use crate::observed::server::Server;

/// The time within which a tool that replaces a Secret or a ConfigMap has created it again.
const RECREATION: Duration = Duration::from_secs(30);

/// Says that no window is open. It is displayed as a clause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Closed {
    /// When the next window opens. It is unknown if a window is invalid.
    pub until: Option<Timestamp>,
}

impl fmt::Display for Closed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.until {
            Some(time) => write!(f, "no maintenance window opens before {time}"),
            None => f.write_str("spec.rollout.windows is invalid"),
        }
    }
}

/// Returns `None` if a window is open at `now`, or if there are no windows.
pub fn closed(rollout: &Rollout, now: Timestamp) -> Option<Closed> {
    let Ok(starts) = starts(rollout, now) else { return Some(Closed { until: None }) };
    let first = starts.into_iter().min().filter(|first| *first > now)?;
    Some(Closed { until: Some(first) })
}

/// Returns the error of the first invalid window.
pub fn problem(rollout: &Rollout, now: Timestamp) -> Option<SpecError> {
    starts(rollout, now).err().map(SpecError::Mistake)
}

/// Returns a clause for each window whose time zone may not mean what the user thinks.
pub fn warnings(rollout: &Rollout, now: Timestamp) -> Vec<String> {
    let warning = |(index, window): (usize, &Window)| {
        let path = format!("spec.rollout.windows[{index}]");
        Cron::parse(&path, &window.schedule, window.time_zone.as_deref()).ok()?.warning(now)
    };
    rollout.windows.iter().enumerate().filter_map(warning).collect()
}

/// Returns the first start of each window whose end is after `now`.
fn starts(rollout: &Rollout, now: Timestamp) -> Result<Vec<Timestamp>, String> {
    let start = |(index, window): (usize, &Window)| {
        let path = format!("spec.rollout.windows[{index}]");
        let cron = Cron::parse(&path, &window.schedule, window.time_zone.as_deref())?;
        let earliest = now.checked_sub(SignedDuration::from_mins(window.duration_minutes.into()));
        let start = earliest.ok().and_then(|earliest| cron.next(earliest));
        start.ok_or_else(|| format!("{path}.schedule {:?} matches no day", window.schedule))
    };
    rollout.windows.iter().enumerate().map(start).collect()
}

/// Whether a `skipWindowNonce` has a value that the status has not `recorded` as used.
/// A status that was lost opens nothing.
pub fn is_skipped(nonce: &str, recorded: Option<&str>) -> bool {
    !nonce.is_empty() && recorded.is_some_and(|recorded| recorded != nonce)
}

/// Whether the changes that have skipped the windows are over, as far as `waits` shows.
pub fn are_changes_done(waits: &[Wait]) -> bool {
    !waits.iter().any(|wait| wait.reason.is(Property::Unfinished))
}

/// Whether `server`, which has had its state for `age`, is down and does not come back by itself.
/// Updating it is then a repair. A pod that is only starting keeps its revision. `next` is the
/// revision that it would get.
pub fn needs_repair(
    server: &Server,
    next: Option<&Revision>,
    age: Duration,
    has_quorum: bool,
) -> bool {
    let missing = server.live_pod().map_or(&[][..], |pod| &pod.missing);
    let is_obsolete = |key| next.is_some_and(|next| !start_errors::needs(next, key));
    // One failed request makes a server look down, so this goes by the readiness of its pod.
    let is_ready = server.pod.as_ref().is_some_and(|pod| matches!(pod.ready, Readiness::Since(_)));
    let is_loading = server.report.as_ref().is_some_and(|report| report.loading().is_some());
    if is_ready || is_loading {
        return false;
    }
    let patience = if server.is_stopped() && server.is_flapping() {
        Duration::ZERO
    } else if !missing.is_empty() && missing.iter().all(is_obsolete) {
        RECREATION
    } else if !has_quorum {
        RETRIES
    } else if server.live_pod().is_some_and(Pod::lacks_volume_source) {
        SHORT
    } else if server.may_get_a_new_node() {
        NEW_NODE
    } else if server.is_stuck() {
        RETRIES
    } else {
        SHORT
    };
    age >= patience
}
