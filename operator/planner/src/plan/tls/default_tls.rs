//! Decides whether an ensemble without `spec.tls` uses [`Stage::DEFAULT`].
//!
//! The planner decides this, because a default in the CRD would also reach stored objects. The
//! decision is not part of the spec's hash, so it never ends a halt.

use serde_json::json;
use thiserror::Error;

use super::tls_stages::StagesInUse;
use crate::crd::spec::{Mode, QuorumTlsMode};
use crate::crd::status::{Role, RolloutStatus};
use crate::error::ObserveError;
use crate::model::desired::Desired;
use crate::model::reasons::Reason;
use crate::model::release::Release;
use crate::model::tls::{QuorumStage, Stage, is_reserved_key};
use crate::names::{self, FOLLOWED_ANNOTATION};
use crate::objects::{self, pods};
use crate::observed::certificates::CertificateSecret;
use crate::observed::inventory::{Inventory, Kind, ObjectKey, Volume};
use crate::observed::live_object::Metadata as _;
use crate::observed::server::Server;
use crate::plan::revisions::LastGood;
use crate::plan::step::{Purpose, Step, Wait};

/// What the absence of `spec.tls` means for an ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DefaultTls {
    /// The ensemble uses TLS, or moves towards it.
    On,
    /// The ensemble gets TLS once its current rollout is recorded as good.
    AfterRollout,
    /// The first pods wait, because a failed read hides whether they can get a certificate.
    Undecided,
    /// The ensemble stays without TLS.
    Off(Obstacle),
}

/// Why an ensemble does not get TLS by default. It is displayed as a clause.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Obstacle {
    /// The user configures TLS.
    #[error("spec.config has TLS keys")]
    ManualKeys,
    /// The operator has no permission for one of the Secrets.
    #[error("the operator may not read its Secrets: {0}")]
    Forbidden(String),
    /// A Secret of another owner has this name.
    #[error("Secret {0} belongs to something else")]
    ForeignSecret(String),
    /// The NetworkPolicy admits further peers.
    #[error("spec.networkPolicy.peersFrom may admit a standby that has no certificate")]
    AdmitsPeers,
    /// The leader has, or once had, a learner that is no member.
    #[error("a standby or another server that is no member has followed this ensemble")]
    Followed,
    /// The servers are not ready for a rollout that the user has not asked for.
    #[error("it starts only when all servers are up on version 0.10.0 or later")]
    Servers,
}

impl DefaultTls {
    /// Decides for an ensemble without `spec.tls`. `all` are its voters and observers.
    pub fn decide(
        desired: &Desired,
        inventory: &Inventory,
        all: &[Server],
        in_use: &StagesInUse,
        last_good: &LastGood,
    ) -> Self {
        if has_quorum_tls(inventory, in_use, last_good) {
            return Self::On;
        }
        let has_no_revision = in_use.users.is_empty()
            && last_good.revision.is_none()
            && (in_use.is_complete || last_good.name.is_none());
        let is_read = !matches!(inventory.certificates, Some(Err(_)));
        // The PVCs decide only if nothing else is left, because their record can be out of date.
        let had_tls = has_no_revision
            && member_claims(inventory)
                .any(|(_, volume)| volume.annotations.contains_key(names::QUORUM_TLS_ANNOTATION));
        match certificate_obstacle(desired, inventory) {
            Some(Obstacle::ManualKeys) => return Self::Off(Obstacle::ManualKeys),
            _ if had_tls => return Self::On,
            Some(obstacle) => return Self::Off(obstacle),
            None => {}
        }
        if has_no_revision && !is_read {
            return Self::Undecided;
        }
        if has_non_member(inventory, all) || member_claims(inventory).any(is_marked) {
            return Self::Off(Obstacle::Followed);
        }
        let has_run = !has_no_revision || has_run_without_tls(desired, inventory);
        if desired.admits_peers && has_run {
            return Self::Off(Obstacle::AdmitsPeers);
        }
        let rollout = inventory.recorded.rollout.as_ref();
        let rollout = rollout.filter(|it| it.asked == desired.servers.spec_hash());
        // A first stage that was halted and rolled back must not be tried again and again.
        let has_begun = |rollout: &RolloutStatus| {
            let target = inventory.revision(&rollout.target);
            target.is_some_and(|it| it.tls.quorum != QuorumStage::Plaintext)
        };
        if has_no_revision || rollout.is_some_and(has_begun) {
            Self::On
        } else if desired.mode != Mode::Running || !all.iter().all(is_up_on_new_version) {
            Self::Off(Obstacle::Servers)
        } else if is_rolled_out(desired, inventory, last_good) {
            Self::On
        } else {
            Self::AfterRollout
        }
    }

    /// Returns the stage that the ensemble should reach.
    pub fn stage(&self) -> Stage {
        match self {
            Self::On | Self::AfterRollout | Self::Undecided => Stage::DEFAULT,
            Self::Off(_) => Stage::PLAINTEXT,
        }
    }
}

/// Returns why an ensemble without data does not start: another owner has one of its Secrets, and
/// plaintext would be permanent. It precedes the bootstrap, because a restore creates data.
pub fn bootstrap_blocker(desired: &Desired, inventory: &Inventory) -> Option<Wait> {
    if desired.tls.is_some() || desired.problem.is_some() || inventory.has_formed() {
        return None;
    }
    let Obstacle::ForeignSecret(name) = certificate_obstacle(desired, inventory)? else {
        return None;
    };
    let has_data = inventory.group.volumes.iter().flatten().any(|(_, volume)| {
        volume.belongs_to_member() || volume.may_have_data && !volume.is_provisioned_empty
    });
    if has_data || !StagesInUse::observe(desired, inventory, &[]).users.is_empty() {
        return None;
    }
    let own_certificate = if name == names::ca_secret(&desired.name) {
        " Or name your own certificate in spec.tls.secretName, with a spec.tls.client.mode."
    } else {
        ""
    };
    let message = format!(
        "The servers do not start, because they need Secret {name} for TLS, and it belongs to \
         something else. Use a different name for the ZabCluster.{own_certificate} To start them \
         in plaintext, set spec.tls to {{quorum: {{mode: Disabled}}, client: {{mode: Disabled}}}}."
    );
    Some(Wait::new(Reason::NameTaken, message))
}

/// Whether a server uses TLS towards the others, or would when it starts.
fn has_quorum_tls(inventory: &Inventory, in_use: &StagesInUse, last_good: &LastGood) -> bool {
    let good = last_good.revision.as_ref().map(|good| good.tls);
    let recorded = inventory.recorded.tls.as_ref().filter(|_| !in_use.is_complete);
    in_use.stages().chain(good).any(|stage| stage.quorum != QuorumStage::Plaintext)
        || recorded.is_some_and(|tls| tls.quorum == QuorumTlsMode::Required)
}

/// Returns why the operator cannot give the servers a certificate, if it cannot.
fn certificate_obstacle(desired: &Desired, inventory: &Inventory) -> Option<Obstacle> {
    if desired.servers.config.keys().any(|key| is_reserved_key(key)) {
        return Some(Obstacle::ManualKeys);
    }
    let certificates = match inventory.certificates.as_ref()? {
        Ok(certificates) => certificates,
        Err(ObserveError::Forbidden(message)) => return Some(Obstacle::Forbidden(message.clone())),
        Err(_) => return None,
    };
    let mut secrets = certificates.mounted.iter().chain(&certificates.source);
    // The Secret of a deleted `ZabCluster` has the label, and is about to lose its owner.
    let foreign = secrets.find(|secret| {
        !objects::is_owned_by_cluster(&secret.metadata, desired)
            && secret.metadata.label(names::ENSEMBLE_LABEL) != Some(&desired.name)
    });
    let is_overwritten = |it: &&CertificateSecret| it.has_foreign_ca && !it.can_issue;
    let foreign = foreign.or(certificates.source.as_ref().filter(is_overwritten))?;
    let name = foreign.metadata.name.as_deref().unwrap_or_default();
    Some(Obstacle::ForeignSecret(name.to_owned()))
}

/// Whether the `ZabCluster` was recreated on the volumes of an ensemble without TLS. The mounted
/// Secret would have lasted as long as they have.
fn has_run_without_tls(desired: &Desired, inventory: &Inventory) -> bool {
    let has_certificate = inventory.certificates.iter().flatten().any(|it| it.mounted.is_some());
    let has_served = |(_, volume): (&String, &Volume)| {
        desired.restore.is_none() || volume.annotations.contains_key(names::LAST_GOOD_ANNOTATION)
    };
    !has_certificate && member_claims(inventory).any(has_served)
}

/// Whether the last good revision has the settings of the spec, and all voters run them.
fn is_rolled_out(desired: &Desired, inventory: &Inventory, last_good: &LastGood) -> bool {
    let Some(good) = &last_good.revision else { return false };
    let is_current = good.settings == desired.servers.hash()
        || good.renders_same_pods(&pods::revision(desired).with_tls(good.tls));
    let mut pods = inventory.group.pods.iter().flatten();
    is_current
        && pods.all(|(_, pod)| {
            let revision = pod.revision.as_ref().and_then(|name| inventory.revision(name));
            revision.is_some_and(|it| it.settings == good.settings)
        })
}

/// Older servers support TLS too, but an upgrade of the operator alone must restart no server.
fn is_up_on_new_version(server: &Server) -> bool {
    server.is_up() && server.report.as_ref().is_some_and(|it| it.runs(Release::OLDEST_SUPPORTED))
}

/// Whether a leader has more learners than the ensemble has other servers.
fn has_non_member(inventory: &Inventory, all: &[Server]) -> bool {
    let (Ok(voters), Ok(observers)) = (&inventory.group.pods, &inventory.pools.observers.pods)
    else {
        return false;
    };
    // A server that has left the member table stays connected until its pod ends.
    let is_unlisted = |pod: &&String| all.iter().all(|server| server.member.pod != **pod);
    let servers = all.len() + voters.keys().chain(observers.keys()).filter(is_unlisted).count();
    let mut reports = all.iter().filter_map(|server| server.report.as_ref());
    reports.any(|report| report.role == Role::Leader && report.learners >= servers)
}

fn member_claims(inventory: &Inventory) -> impl Iterator<Item = (&String, &Volume)> {
    inventory.group.volumes.iter().flatten().filter(|(_, volume)| volume.belongs_to_member())
}

fn is_marked((_, volume): (&String, &Volume)) -> bool {
    volume.annotations.contains_key(FOLLOWED_ANNOTATION)
}

/// Returns the steps that record a follower without a certificate on the PVCs, or that remove the
/// record once quorum TLS is required. The PVCs outlast that follower's outages, and the resource.
pub fn record_follower(
    inventory: &Inventory,
    all: &[Server],
    default: Option<&DefaultTls>,
    is_quorum_encrypted: bool,
) -> Vec<Step> {
    let is_followed = matches!(default, Some(DefaultTls::Off(_))) && has_non_member(inventory, all);
    if !is_followed && !is_quorum_encrypted {
        return Vec::new();
    }
    let purpose = if is_followed { "record a standby on" } else { "forget the standby on" };
    let patch = |(name, volume): (&String, &Volume)| Step::Patch {
        key: ObjectKey { kind: Kind::PersistentVolumeClaim, name: name.clone() },
        patch: json!({ "metadata": {
            "uid": volume.uid,
            "resourceVersion": volume.resource_version,
            "annotations": { FOLLOWED_ANNOTATION: is_followed.then_some("true") },
        }}),
        purpose: Purpose::Other(purpose),
    };
    member_claims(inventory).filter(|claim| is_marked(*claim) != is_followed).map(patch).collect()
}
