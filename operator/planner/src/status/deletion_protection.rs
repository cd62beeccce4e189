//! The condition `DeletionProtected` of a `ZabCluster` or a `ZabUser`.

use super::conditions::finding::Finding;
use crate::model::reasons::{ConditionType, Reason};

/// Returns the condition of a resource that has `spec.deletionProtection`.
pub(crate) fn finding(is_enforced: bool) -> Finding {
    let (reason, message) = match is_enforced {
        true => (Reason::PolicyInstalled, "The API server refuses to delete this resource."),
        false => (
            Reason::PolicyMissing,
            "spec.deletionProtection has no effect, because its ValidatingAdmissionPolicy is not \
             installed. Upgrade the release of the operator's chart that installs the CRDs, with \
             crds.protect=true.",
        ),
    };
    Finding::new(ConditionType::DeletionProtected, is_enforced.into(), reason, message)
}
