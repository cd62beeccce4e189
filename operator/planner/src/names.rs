//! Names of objects, labels and annotations, and the hash that names revisions.

use std::collections::BTreeMap;

use serde::Serialize;
use sha1::{Digest, Sha1};

/// Field manager of everything the operator applies.
pub const FIELD_MANAGER: &str = "zab-operator";
/// What the names of all labels and annotations below begin with.
pub const DOMAIN: &str = "zab.dev/";
/// Label with the name of the `ZabCluster`; in every selector, never changed.
pub const ENSEMBLE_LABEL: &str = "zab.dev/ensemble";
/// Label with the name of the zone, empty when there are none; in every selector, never changed.
pub const ZONE_LABEL: &str = "zab.dev/zone";
/// Label with the part a server has in the ensemble; selected by the disruption budget.
pub const ROLE_LABEL: &str = "zab.dev/role";
/// Label with the name of a pool of observers, on all that belongs to one; in every selector of
/// theirs, never changed.
pub const POOL_LABEL: &str = "zab.dev/pool";
/// Annotation of a pod: the revision it was made from.
pub const REVISION_ANNOTATION: &str = "zab.dev/revision";
/// Annotation of a pod: that revision itself, as JSON.
pub const REVISION_CONTENT_ANNOTATION: &str = "zab.dev/revision-content";
/// Annotation of an applied object: hash of what was applied, so that removed fields are noticed.
pub const APPLIED_ANNOTATION: &str = "zab.dev/applied";
/// Annotation of a volume claim: the ensemble whose data it holds.
pub const ENSEMBLE_ID_ANNOTATION: &str = "zab.dev/ensemble-id";
/// Annotation of a volume claim: the server whose data it holds.
pub const MEMBER_ID_ANNOTATION: &str = "zab.dev/member-id";

/// Annotation of a volume claim whose server left the ensemble: what is to become of it, as in
/// `spec.storage.data.whenScaled`.
pub const LEFT_ANNOTATION: &str = "zab.dev/left";

/// Annotation of a volume claim: who voted when that last changed, as JSON. It outlives the
/// resource.
pub const VOTERS_ANNOTATION: &str = "zab.dev/voters";

/// Annotation of a volume claim: `<UID of the resource>/<revision that was good last>`.
pub const LAST_GOOD_ANNOTATION: &str = "zab.dev/last-good";
/// Annotation of the Secret: the pods that started before its password changed, as JSON.
pub const PASSWORD_CHANGE_ANNOTATION: &str = "zab.dev/password-change";

/// Name of the volume in pods, and of the claim template.
pub const DATA_VOLUME: &str = "data";
/// Name of the volume for the log alone, and of its claim template.
pub const LOG_VOLUME: &str = "log";
/// Name of the only container of a server pod.
pub const CONTAINER: &str = "server";

/// Key of the record with the ensemble as JSON.
pub const ENSEMBLE_KEY: &str = "ensemble.json";
/// Key of the record with the volumes that the servers were founded with, as JSON.
pub const STORAGE_KEY: &str = "storage.json";
/// Key of the record that exists while servers may start an empty database with a vote. Pods get
/// its value as `ZAB_DB_AUTOCREATE`.
pub const INITIALIZE_KEY: &str = "initialize";
/// Key of the table of members, as JSON.
pub const MEMBERS_KEY: &str = "members.json";
/// Key of the table of members as servers read it: the file that `dynamicConfigFile` names.
pub const DYNAMIC_CFG_KEY: &str = "zoo.cfg.dynamic";
/// Key of a revision's map with the configuration file.
pub const ZOO_CFG_KEY: &str = "zoo.cfg";
/// Key of a revision's map with the revision as JSON.
pub const REVISION_KEY: &str = "revision.json";

/// Key of the Secret with the password of `super`, who may change the members.
pub const PASSWORD_KEY: &str = "password";
/// Optional key of the Secret: the name of a superuser that `spec.config` sets instead of `super`.
pub const USERNAME_KEY: &str = "username";
/// Key of the Secret with what servers know that password by.
pub const DIGEST_KEY: &str = "digest";

/// Ports of a server.
pub mod ports {
    /// Clients.
    pub const CLIENT: i32 = 2181;
    /// Leader to followers.
    pub const QUORUM: i32 = 2888;
    /// Election.
    pub const ELECTION: i32 = 3888;
    /// `/metrics`, `/livez`, `/readyz`.
    pub const METRICS: i32 = 7000;
}

/// Name of the headless Service through which servers find each other.
pub fn peers_service(cluster: &str) -> String {
    format!("{cluster}-peers")
}

/// Name of the Service for clients.
pub fn client_service(cluster: &str) -> String {
    format!("{cluster}-client")
}

/// Name of the ConfigMap that records the ensemble and permits its first start.
pub fn bootstrap_config_map(cluster: &str) -> String {
    format!("{cluster}-bootstrap")
}

/// Name of the ConfigMap with the table of members.
pub fn members_config_map(cluster: &str) -> String {
    format!("{cluster}-members")
}

/// Name of the Secret by which the operator may change the members.
pub fn super_secret(cluster: &str) -> String {
    format!("{cluster}-super")
}

/// Name of the immutable ConfigMap of a revision.
pub fn revision_config_map(cluster: &str, revision: &str) -> String {
    format!("{cluster}-config-{revision}")
}

/// Name of the StatefulSet of a zone, or of the only one.
pub fn stateful_set(cluster: &str, zone: Option<&str>) -> String {
    zone.map_or_else(|| cluster.to_owned(), |zone| format!("{cluster}-{zone}"))
}

/// Name of the StatefulSet of a pool in one of its zones, or of the only one. A zone of an ensemble
/// can need the same name; the one that comes second waits.
pub fn observer_set(pool: &str, zone: Option<&str>) -> String {
    stateful_set(&format!("{pool}-observer"), zone)
}

/// The zone whose StatefulSet makes the pod of this name, if one of the cluster's does.
pub fn zone(cluster: &str, pod: &str) -> Option<Option<String>> {
    let (set, _) = pod.rsplit_once('-')?;
    match set.strip_prefix(cluster)? {
        "" => Some(None),
        zone => zone.strip_prefix('-').map(|zone| Some(zone.to_owned())),
    }
}

/// Name of the claim that a StatefulSet makes for a pod.
pub fn volume_claim(pod: &str) -> String {
    format!("{DATA_VOLUME}-{pod}")
}

/// Name of the claim that it makes for the log of a pod, when that has a volume of its own.
pub fn log_claim(pod: &str) -> String {
    format!("{LOG_VOLUME}-{pod}")
}

/// The pod that has the volume claim of this name, if it is one of those.
pub fn pod(claim: &str) -> Option<&str> {
    let mut volumes = [DATA_VOLUME, LOG_VOLUME].into_iter();
    volumes.find_map(|volume| claim.strip_prefix(volume)?.strip_prefix('-'))
}

/// Labels of every object of a cluster.
pub fn labels(cluster: &str) -> BTreeMap<String, String> {
    [
        ("app.kubernetes.io/name", "zab-server"),
        ("app.kubernetes.io/instance", cluster),
        ("app.kubernetes.io/component", "server"),
        ("app.kubernetes.io/part-of", "zab"),
        ("app.kubernetes.io/managed-by", "zab-operator"),
        (ENSEMBLE_LABEL, cluster),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into()
}

/// Selector of the pods of one StatefulSet.
pub fn zone_selector(cluster: &str, zone: Option<&str>) -> BTreeMap<String, String> {
    [(ENSEMBLE_LABEL, cluster), (ZONE_LABEL, zone.unwrap_or_default())]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

/// A selector as text.
pub fn selector(labels: &BTreeMap<String, String>) -> String {
    let labels: Vec<String> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    labels.join(",")
}

/// Selector of the servers that vote.
pub fn voter_selector(cluster: &str) -> BTreeMap<String, String> {
    [(ENSEMBLE_LABEL, cluster), (ROLE_LABEL, "voter")]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

/// Selector of the observers of one pool.
pub fn pool_selector(cluster: &str, pool: &str) -> BTreeMap<String, String> {
    [(ENSEMBLE_LABEL, cluster), (POOL_LABEL, pool)]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

/// Eight hexadecimal digits that name `value` by its content.
pub fn hash8(value: &impl Serialize) -> String {
    hash(value, 4)
}

/// Thirty-two hexadecimal digits that name `value` by its content.
pub fn hash32(value: &impl Serialize) -> String {
    hash(value, 16)
}

fn hash(value: &impl Serialize, length_bytes: usize) -> String {
    let bytes = serde_json::to_vec(value).expect("hashed values are plain data");
    let digest = Sha1::digest(&bytes);
    digest.iter().take(length_bytes).map(|byte| format!("{byte:02x}")).collect()
}
