//! Reports pod problems that have lasted long enough to need an administrator.

use crate::crd::spec::Mode;
use crate::crd::status::WaitSubject;
use crate::model::reasons::Reason;
use crate::observed::pod_problems::{PodProblem, PodProblems};
use crate::plan::context::PlanContext;
use crate::plan::membership::Membership;
use crate::plan::step::{PlanBuilder, Wait};
use crate::plan::timing;

/// The time after which a problem is reported. By then Kubernetes has detected a dead node and
/// garbage-collected the objects of a deleted pool.
const PERSISTENT_SECONDS: i64 = 300;

/// Adds a wait for each pod problem that has exceeded its time limit.
pub fn report(context: &PlanContext<'_>, problems: &PodProblems, builder: &mut PlanBuilder) {
    for (pod, problem, age) in problems.ages() {
        let seconds = match problem {
            PodProblem::Terminating if !blocks_progress(context, pod) => continue,
            PodProblem::Terminating => timing::termination_seconds_max(context.desired),
            PodProblem::Unreachable | PodProblem::PoolMissing => PERSISTENT_SECONDS,
        };
        let wait = wait_for_problem(context, pod, problem);
        // A restarted operator does not know the age of a problem, but the status may already
        // report it.
        if age.as_secs() > seconds.unsigned_abs() || wait.is_in(&context.inventory.recorded.waits) {
            builder.waits.push(wait);
        }
    }
}

/// Whether a scale-up or a stop waits for this non-member pod to terminate. Pods of members are
/// reported by the code that waits for them.
fn blocks_progress(context: &PlanContext<'_>, pod: &str) -> bool {
    let is_slot_wanted = matches!(context.membership, Membership::Changing(change)
        if change.vacant.iter().any(|slot| slot.pod == pod));
    let is_member = context.servers.iter().any(|server| server.member.pod == pod);
    !is_member && (is_slot_wanted || context.desired.mode == Mode::Stopped)
}

fn wait_for_problem(context: &PlanContext<'_>, pod: &str, problem: PodProblem) -> Wait {
    let (set, _) = pod.rsplit_once('-').unwrap_or_default();
    let (reason, message) = match problem {
        PodProblem::Terminating => {
            return timing::stuck_pod(context.desired, pod, &format!("The server in pod {pod}"));
        }
        PodProblem::Unreachable => (
            Reason::Unreachable,
            format!(
                "Pod {pod} is ready but does not respond to the operator. Check that network \
                 policies allow the operator to reach its ports."
            ),
        ),
        PodProblem::PoolMissing => (
            Reason::PoolMissing,
            format!(
                "The ZabObserverPool of pod {pod} no longer exists, so the operator cannot update \
                 or stop the pod. Recreate the pool, or delete StatefulSet {set}."
            ),
        ),
    };
    Wait { subject: WaitSubject::pod(pod, false), ..Wait::new(reason, message) }
}
