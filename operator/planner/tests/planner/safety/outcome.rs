//! Tests which steps may follow a failed step.

use planner::objects::Object;
use planner::observed::inventory::{Kind, ObjectKey, ObjectVersion};
use planner::outcome::{Failure, FailureKind, Outcome};
use planner::plan::step::Step;
use serde_json::json;

fn apply(kind: Kind) -> Step {
    let key = ObjectKey { kind, name: "x".to_owned() };
    Step::Apply(Object { key, value: json!({}) })
}

fn after(step: Step, kind: FailureKind) -> Outcome {
    let failure = Failure { step, message: String::new(), kind };
    Outcome { done: Vec::new(), failed: vec![failure] }
}

#[test]
fn failed_apply_allows_other_applies_but_blocks_irreversible_steps() {
    let version =
        ObjectVersion { uid: String::new(), resource_version: String::new(), is_orphan: false };
    let deletion = ObjectKey { kind: Kind::ConfigMap, name: "x".to_owned() };
    let deletion = Step::delete(deletion, &version);
    let budget = after(apply(Kind::PodDisruptionBudget), FailureKind::Refused);
    assert!(budget.allows(&apply(Kind::StatefulSet)));
    assert!(budget.allows(&deletion));
    let key = ObjectKey { kind: Kind::Secret, name: "x-super".to_owned() };
    let password = Step::GeneratePassword(Object { key, value: json!({}) });
    let secret = after(password, FailureKind::Refused);
    assert!(secret.allows(&apply(Kind::StatefulSet)));
    assert!(!secret.allows(&deletion));
    let set = after(apply(Kind::StatefulSet), FailureKind::Refused);
    assert!(set.allows(&apply(Kind::Service)));
    assert!(!set.allows(&deletion));
    let unavailable = after(apply(Kind::PodDisruptionBudget), FailureKind::Unavailable);
    assert!(!unavailable.allows(&apply(Kind::Service)));
}
