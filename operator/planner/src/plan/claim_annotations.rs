//! Annotates PVCs with their bootstrap id and server id, so that each PVC identifies its owner.

use serde_json::{Value, json};

use super::step::Step;
use crate::crd::spec::Claim;
use crate::model::desired::Desired;
use crate::model::ensemble::{Configuration, Ensemble, Member};
use crate::model::standby_json::SourceEnsemble;
use crate::observed::inventory::{Inventory, Kind, ObjectKey, Volume};
use crate::{names, objects};

/// Returns what the spec requests for the PVC `name`, or `None` if no server would use such a PVC.
pub fn requested_claim<'a>(desired: &'a Desired, name: &str) -> Option<&'a Claim> {
    let mut claims = desired.storage.claims(names::pod(name)?);
    claims.find_map(|(claim, requested)| (claim == name).then_some(requested))
}

/// Ensemble-wide state that is stored in PVC annotations. PVCs are the only objects that the
/// operator cannot recreate, so this state outlives the status and all other objects.
#[derive(Clone, Copy, Default)]
pub struct EnsembleAnnotations<'a> {
    /// The current voters.
    pub voting: Option<&'a Configuration>,
    /// The name of the last good revision.
    pub last_good: Option<&'a str>,
    /// Whether the pods have default resource requests. This annotation is never removed.
    pub has_pod_defaults: bool,
    /// Whether the pods of the last good revision run as the default user.
    pub has_default_user: bool,
    /// The source of a standby. This annotation is never removed.
    pub source: Option<&'a SourceEnsemble>,
}

/// Returns the last good revision that each member PVC is annotated with.
pub fn good_revisions<'a>(
    desired: &'a Desired,
    inventory: &'a Inventory,
) -> impl Iterator<Item = &'a str> {
    let volumes = inventory.group.volumes.iter().flatten().filter(|(_, it)| it.belongs_to_member());
    // The last good revision of an earlier ZabCluster counts only if that resource left orphaned
    // objects.
    let mut sets =
        inventory.group.objects.iter().flatten().filter(|(key, _)| key.kind == Kind::StatefulSet);
    let is_inherited = inventory.bootstrap.iter().flatten().any(|it| it.version.is_orphan)
        || sets.any(|(_, set)| objects::version(set).is_orphan)
        || inventory.group.pods.iter().flatten().any(|(_, pod)| pod.is_orphan && !pod.terminating);
    let annotations = volumes.filter_map(|(_, volume)| last_good(volume));
    annotations.filter(move |(uid, _)| is_inherited || *uid == desired.uid).map(|(_, name)| name)
}

/// Parses the last-good annotation into the ZabCluster UID and the revision name.
fn last_good(volume: &Volume) -> Option<(&str, &str)> {
    volume.annotations.get(names::LAST_GOOD_ANNOTATION)?.split_once('/')
}

/// Returns a patch for each member PVC whose ids or `annotations` are missing or outdated.
pub fn annotate<'a>(
    desired: &'a Desired,
    ensemble: &'a Ensemble,
    annotations: EnsembleAnnotations<'a>,
    inventory: &'a Inventory,
) -> impl Iterator<Item = Step> {
    let voting_json = annotations
        .voting
        .map(|it| serde_json::to_string(it).expect("a configuration always serializes"));
    let last_good = annotations.last_good.map(|name| format!("{}/{name}", desired.uid));
    outdated_claims(desired, ensemble, annotations, inventory).map(move |(name, volume, member)| {
        let mut patch = json!({ "metadata": {
            "uid": volume.uid,
            "resourceVersion": volume.resource_version,
            // A restored PVC may lack this label, and the operator's watch would miss its
            // changes.
            "labels": { names::ENSEMBLE_LABEL: desired.name },
            "annotations": {
                names::ENSEMBLE_ID_ANNOTATION: ensemble.id,
                names::MEMBER_ID_ANNOTATION: member.id.to_string(),
                names::LEFT_ANNOTATION: Value::Null,
                names::VOTERS_ANNOTATION: voting_json,
                names::LAST_GOOD_ANNOTATION: last_good,
            },
        }});
        if annotations.has_pod_defaults {
            patch["metadata"]["annotations"][names::POD_DEFAULTS_ANNOTATION] = json!("true");
        }
        if annotations.last_good.is_some() {
            let value = annotations.has_default_user.then_some("true");
            patch["metadata"]["annotations"][names::DEFAULT_USER_ANNOTATION] = json!(value);
        }
        if let Some(source) = source_json(annotations) {
            patch["metadata"]["annotations"][names::SOURCE_ANNOTATION] = json!(source);
        }
        let key = ObjectKey { kind: Kind::PersistentVolumeClaim, name: name.clone() };
        Step::Patch { key, patch, purpose: "annotate" }
    })
}

fn source_json(annotations: EnsembleAnnotations<'_>) -> Option<String> {
    annotations.source.map(|it| serde_json::to_string(it).expect("a source serializes to JSON"))
}

fn outdated_claims<'a>(
    desired: &'a Desired,
    ensemble: &'a Ensemble,
    annotations: EnsembleAnnotations<'a>,
    inventory: &'a Inventory,
) -> impl Iterator<Item = (&'a String, &'a Volume, &'a Member)> {
    inventory.group.volumes.iter().flatten().filter_map(move |(name, volume)| {
        // No server uses a PVC that the spec does not request.
        let pod = names::pod(name).filter(|_| requested_claim(desired, name).is_some())?;
        let member = ensemble.member_in(pod)?;
        let is_current = volume.ensemble_id.as_ref() == Some(&ensemble.id)
            && volume.member_id == Some(member.id.0)
            && volume.left.is_none()
            && source_json(annotations)
                .is_none_or(|it| volume.annotations.get(names::SOURCE_ANNOTATION) == Some(&it))
            && last_good(volume) == annotations.last_good.map(|name| (desired.uid.as_str(), name))
            && volume.voters.as_ref().map(|it| &it.voters)
                == annotations.voting.map(|it| &it.voters);
        (!is_current).then_some((name, volume, member))
    })
}
