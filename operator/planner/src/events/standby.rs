//! Derives the events of a standby from the changes of `status.standby` and of the conditions.

use super::event::{Event, normal, warning};
use crate::crd::ZabClusterStatus;
use crate::crd::standby::{StandbyPhase, StandbyStatus};
use crate::model::reasons::{EventReason, Reason};

/// Returns the events for one reconcile, in the order in which things happened.
pub(super) fn events(before: &ZabClusterStatus, after: &ZabClusterStatus) -> Vec<Event> {
    let appeared = |reason: Reason| {
        let find = |status: &ZabClusterStatus| {
            let found = status.conditions.iter().find(|it| it.reason == reason.as_str());
            found.map(|condition| condition.message.clone())
        };
        find(after).filter(|_| find(before).is_none())
    };
    let mut events = Vec::new();
    if let Some(new) = &after.standby {
        events.extend(phases(before.standby.as_ref().map(|old| old.phase), new));
    }
    let refused = appeared(Reason::PromotionRefused);
    events.extend(refused.map(|note| warning(EventReason::PromotionRefused, "Promote", note)));
    let ignored = appeared(Reason::AlreadyBootstrapped);
    events.extend(ignored.map(|note| warning(EventReason::BootstrapIgnored, "Observe", note)));
    events
}

/// Returns an event for each phase that was reached. An operator that crashes may skip one in the
/// status.
fn phases(old: Option<StandbyPhase>, new: &StandbyStatus) -> Vec<Event> {
    let source = &new.source;
    let Some(old) = old else {
        let note = format!("Starting as a standby of {source}.");
        let started = normal(EventReason::StandbyStarted, "Follow", note);
        return Vec::from_iter((new.phase < StandbyPhase::Detaching).then_some(started));
    };
    let has_reached = |phase| old < phase && new.phase >= phase;
    let mut events = Vec::new();
    if has_reached(StandbyPhase::Detaching) {
        let note = format!("Promoting the standby: its servers detach from {source}.");
        events.push(normal(EventReason::PromotionStarted, "Promote", note));
    }
    if old == StandbyPhase::Detaching && new.phase < old {
        let note = "The promotion was withdrawn, or the source may be running. The servers follow \
                    the source again.";
        events.push(warning(EventReason::PromotionCanceled, "Promote", note.to_owned()));
    }
    if has_reached(StandbyPhase::Promoting) {
        let note = format!(
            "{} becomes the first voter, with the source's transactions up to {}. The other \
             servers join it. Do not start the source again.",
            new.promoted_from.as_deref().unwrap_or("The most advanced server"),
            new.promoted_zxid.as_deref().unwrap_or("its last one"),
        );
        let promoted = normal(EventReason::Promoted, "Promote", note);
        events.push(Event { pod: new.promoted_from.clone(), ..promoted });
    }
    events
}
