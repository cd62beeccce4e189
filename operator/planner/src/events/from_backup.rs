//! Derives the events of a restore from the changes of `status.restore`.

use super::event::{Event, normal, warning};
use crate::crd::ZabClusterStatus;
use crate::crd::from_backup::RestorePhase;
use crate::model::reasons::EventReason;

/// Returns an event if the restore has entered another phase.
pub(super) fn event(before: &ZabClusterStatus, after: &ZabClusterStatus) -> Option<Event> {
    let new = after.restore.as_ref()?;
    if before.restore.as_ref().is_some_and(|old| old.phase == new.phase) {
        return None;
    }
    let note = new.message.clone();
    Some(match new.phase {
        RestorePhase::Running => {
            let [store, target] = [&new.store, &new.target].map(|it| it.as_deref().unwrap_or("-"));
            let note = format!("Restoring from {store} (target: {target}).");
            normal(EventReason::RestoreStarted, "Restore", note)
        }
        RestorePhase::Succeeded => normal(EventReason::RestoreSucceeded, "Restore", note),
        RestorePhase::Failed => warning(EventReason::RestoreFailed, "Restore", note),
        RestorePhase::Skipped => warning(EventReason::RestoreSkipped, "Restore", note),
    })
}
