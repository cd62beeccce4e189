//! A `ZabCluster` as the commands read it.

use std::fmt;

use anyhow::{Context, Result};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use planner::crd::spec::ZabClusterSpec;
use planner::crd::status::MemberStatus;
use planner::crd::{ZabCluster, ZabClusterStatus};
use planner::model::reasons::{ConditionType, Reason};
use serde::Deserialize;
use serde_json::Value;

use crate::exit::Code;

/// One version of a `ZabCluster`.
#[derive(Clone, Debug)]
pub(super) struct Ensemble {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) uid: String,
    pub(super) generation: i64,
    pub(super) resource_version: String,
    pub(super) spec: ZabClusterSpec,
    /// The spec as the API server returned it.
    pub(super) stored_spec: Value,
    /// Empty until an operator has seen the resource.
    pub(super) status: ZabClusterStatus,
}

impl Ensemble {
    pub(super) fn parse(object: &Value) -> Result<Self> {
        let ZabCluster { metadata, spec, status } = ZabCluster::deserialize(object).context(
            "cannot parse the ZabCluster. Use the zab command of the operator's version",
        )?;
        Ok(Self {
            name: metadata.name.unwrap_or_default(),
            namespace: metadata.namespace.unwrap_or_default(),
            uid: metadata.uid.unwrap_or_default(),
            generation: metadata.generation.unwrap_or_default(),
            resource_version: metadata.resource_version.unwrap_or_default(),
            spec,
            stored_spec: object["spec"].clone(),
            status: status.unwrap_or_default(),
        })
    }

    /// Whether the status describes the current spec.
    pub(super) fn is_observed(&self) -> bool {
        self.status.observed_generation.is_some_and(|observed| observed >= self.generation)
    }

    pub(super) fn condition(&self, type_: ConditionType) -> Option<&Condition> {
        self.status.conditions.iter().find(|condition| condition.type_ == type_.as_str())
    }

    /// Returns the condition if it is true.
    pub(super) fn true_condition(&self, type_: ConditionType) -> Option<&Condition> {
        self.condition(type_).filter(|condition| condition.status == "True")
    }

    pub(super) fn is(&self, type_: ConditionType) -> bool {
        self.true_condition(type_).is_some()
    }

    /// Whether the `STATUS` column shows `reason`.
    pub(super) fn shows(&self, reason: Reason) -> bool {
        self.condition(ConditionType::Ready).is_some_and(|ready| ready.reason == reason.as_str())
    }

    /// Returns the reason and the message of `Ready`.
    pub(super) fn summary(&self) -> String {
        match self.condition(ConditionType::Ready) {
            Some(ready) => format!("{}: {}", ready.reason, ready.message),
            None => "Unknown: No operator has written a status.".to_owned(),
        }
    }

    /// Whether the ensemble is ready, or lacks only what the spec postpones: a fenced server or a
    /// paused rollout.
    pub(super) fn is_settled(&self) -> bool {
        let is_suspended = self.shows(Reason::Fenced) || self.shows(Reason::RolloutPaused);
        self.is(ConditionType::Ready) || (is_suspended && self.is(ConditionType::Available))
    }

    pub(super) fn leader(&self) -> Option<&str> {
        self.status.membership.as_ref().map(|membership| membership.leader.as_str())
    }

    /// Returns the member that runs in `pod`. The error lists the members.
    pub(super) fn member(&self, pod: &str) -> Result<&MemberStatus> {
        let members = &self.status.members;
        members.iter().find(|member| member.pod == pod).ok_or_else(|| {
            let pods: Vec<&str> = members.iter().map(|member| member.pod.as_str()).collect();
            let (name, pods) = (&self.name, pods.join(", "));
            Code::NotFound.error(format!("{pod} is not a voter of {name}. Its voters are [{pods}]"))
        })
    }

    /// Returns the namespace and the name of the managing operator's Lease.
    pub(super) fn operator(&self) -> Option<(&str, &str)> {
        self.status.operator.as_deref()?.split_once('/')
    }
}

impl fmt::Display for Ensemble {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.namespace, self.name)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a ready ensemble of three voters that `example-2` leads, after `edit`.
    pub(in crate::kubernetes) fn example(edit: impl FnOnce(&mut Value)) -> Ensemble {
        let member = |id: i32, zone: &str, role: &str| {
            let pod = format!("example-{}", id - 1);
            json!({ "id": id, "pod": pod, "zone": zone, "role": role, "synced": true })
        };
        let mut object = json!({
            "apiVersion": "zab.dev/v1", "kind": "ZabCluster",
            "metadata": { "name": "example", "namespace": "shop", "uid": "1", "generation": 4 },
            "spec": {},
            "status": {
                "observedGeneration": 4, "operator": "zab-system/zab-operator",
                "replicas": 3, "conditions": [],
                "membership": { "leader": "example-2", "leaderId": 3, "epoch": 7 },
                "members": [
                    member(1, "a", "Follower"), member(2, "b", "Follower"),
                    member(3, "c", "Leader"),
                ],
            },
        });
        set_condition(&mut object, "Ready", "True", "Ready");
        set_condition(&mut object, "Available", "True", "Serving");
        set_condition(&mut object, "QuorumHealthy", "True", "QuorumServes");
        edit(&mut object);
        Ensemble::parse(&object).unwrap()
    }

    pub(in crate::kubernetes) fn set_condition(
        object: &mut Value,
        type_: &str,
        status: &str,
        reason: &str,
    ) {
        let conditions = object["status"]["conditions"].as_array_mut().unwrap();
        conditions.retain(|condition| condition["type"] != type_);
        conditions.push(json!({
            "type": type_, "status": status, "reason": reason, "message": "Details.",
            "lastTransitionTime": "2026-01-01T00:00:00Z",
        }));
    }

    #[test]
    fn resource_that_no_operator_has_seen_is_readable() {
        for status in [Value::Null, json!({ "observedGeneration": -1 })] {
            let ensemble = example(|object| object["status"] = status);
            assert!(!ensemble.is_observed() && !ensemble.is_settled());
            assert_eq!(ensemble.summary(), "Unknown: No operator has written a status.");
        }
    }
}
