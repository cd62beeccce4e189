//! Asks for a person when the trouble of a pod does not pass.

use super::membership::Membership;
use super::patience;
use super::scene::Scene;
use super::step::{Draft, Wait};
use crate::crd::spec::Mode;
use crate::troubles::{Trouble, Troubles};
use crate::words::Reason;

/// By then Kubernetes has long noticed a dead node, and collected what a deleted pool owned.
const LASTING_SECONDS: i64 = 300;

/// Tells of the troubles that have lasted.
pub fn tell(scene: &Scene<'_>, troubles: &Troubles, draft: &mut Draft) {
    for (pod, trouble, age) in troubles.ages() {
        let seconds = match trouble {
            Trouble::Terminating if !is_in_the_way(scene, pod) => continue,
            Trouble::Terminating => patience::going_seconds_max(scene.desired),
            Trouble::Unreachable | Trouble::PoolMissing => LASTING_SECONDS,
        };
        let wait = advice(scene, pod, trouble);
        // A process that has just started has not seen for how long.
        let recorded = &scene.inventory.recorded;
        let mut told = recorded.plan.iter().chain(recorded.conditions.iter().map(|it| &it.message));
        if age.as_secs() > seconds.unsigned_abs() || told.any(|it| it.contains(&wait.sentence)) {
            draft.waits.push(wait);
        }
    }
}

/// Whether the end of a pod is waited for. Of a member's, whoever waits has told.
fn is_in_the_way(scene: &Scene<'_>, pod: &str) -> bool {
    let is_place_wanted = matches!(scene.membership, Membership::Changing(change)
        if change.vacant.iter().any(|place| place.pod == pod));
    let is_member = scene.servers.iter().any(|server| server.member.pod == pod);
    !is_member && (is_place_wanted || scene.desired.mode == Mode::Stopped)
}

fn advice(scene: &Scene<'_>, pod: &str, trouble: Trouble) -> Wait {
    let (set, _) = pod.rsplit_once('-').unwrap_or_default();
    let (reason, sentence) = match trouble {
        Trouble::Terminating => (
            Reason::CannotStart,
            patience::late_pod(scene.desired, &format!("The server in pod {pod}")),
        ),
        Trouble::Unreachable => (
            Reason::Unreachable,
            format!(
                "Pod {pod} is ready and does not answer the operator: see that network policies \
                 let the operator reach its ports."
            ),
        ),
        Trouble::PoolMissing => (
            Reason::PoolMissing,
            format!(
                "Pod {pod} belongs to no pool any more, so nobody updates or stops it: make its \
                 ZabObserverPool again, or delete StatefulSet {set}."
            ),
        ),
    };
    Wait::new(reason, sentence)
}
