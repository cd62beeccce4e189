//! Reads the ConfigMaps of format 1, which release `eb5989e` wrote.
//!
//! Format 1 stores the spec's settings instead of the rendered pod template. This module reproduces
//! that release's rendering, so that a deleted pod is recreated exactly as it was. Never change the
//! rendering.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::crd::spec::{Pods, PullPolicy};
use crate::crd::status::ImageDefaults;
use crate::model::desired::Desired;
use crate::model::ensemble::{Ensemble, Member, Placement};
use crate::model::revision::{Rendered, Revision, ServerSettings};
use crate::model::standby_json::SourceSecrets;
use crate::model::tls::Stage;

/// The content of `ensemble.json`.
#[derive(Deserialize)]
struct StoredEnsemble {
    #[serde(rename = "id")]
    id: String,
    #[serde(rename = "topology")]
    topology: Topology,
    #[serde(rename = "members")]
    members: Vec<Member>,
}

#[derive(Deserialize)]
struct Topology {
    #[serde(rename = "topologyKey")]
    key: String,
    #[serde(rename = "zones")]
    zones: Vec<Zone>,
}

/// A stored zone. Both fields are null in an ensemble without zones.
#[derive(Deserialize)]
struct Zone {
    #[serde(rename = "name")]
    name: Option<String>,
    #[serde(rename = "topologyValue")]
    value: Option<String>,
}

/// The content of `revision.json`.
#[derive(Deserialize)]
struct StoredSettings {
    #[serde(rename = "image")]
    image: String,
    #[serde(rename = "pullPolicy")]
    pull_policy: PullPolicy,
    #[serde(rename = "pullSecrets", default)]
    pull_secrets: Vec<String>,
    #[serde(rename = "config", default)]
    config: BTreeMap<String, String>,
    #[serde(rename = "pods")]
    pods: Pods,
    #[serde(rename = "restartNonce", default)]
    restart_nonce: String,
}

/// Parses `text` as an `ensemble.json` of format 1.
pub fn ensemble(text: &str) -> Option<Ensemble> {
    let StoredEnsemble { id, topology, members } = serde_json::from_str(text).ok()?;
    let values = topology.zones.into_iter().filter_map(|zone| zone.name.zip(zone.value));
    let placement = Placement { topology_key: topology.key, values: values.collect() };
    Some(Ensemble { id, placement, members })
}

/// The inputs for rendering that a revision of format 1 does not store.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The resource that the revision belongs to.
    pub desired: &'a Desired,
    /// The zones that the ensemble was bootstrapped with. Format 1 never changed them.
    pub placement: &'a Placement,
    /// `status.imageDefaults`.
    pub image_defaults: Option<&'a ImageDefaults>,
}

/// Parses `text` as a `revision.json` of format 1, and renders it as the revision `name`.
pub fn revision(name: &str, text: &str, zoo_cfg: &str, context: Context<'_>) -> Option<Revision> {
    let stored: StoredSettings = serde_json::from_str(text).ok()?;
    let settings = ServerSettings {
        image: stored.image,
        pull_policy: stored.pull_policy,
        pull_secrets: stored.pull_secrets,
        config: stored.config,
        placement: context.placement.clone(),
        has_log_volume: false,
        pods: stored.pods,
        restart_nonce: stored.restart_nonce,
        source_secrets: SourceSecrets::default(),
        tls: Stage::PLAINTEXT,
    };
    let rendered = Rendered {
        settings: settings.hash(),
        image_defaults: image_defaults(&settings.image, context),
        zoo_cfg: zoo_cfg.to_owned(),
        pods: pods(&context.desired.name, &settings),
        restart_nonce: settings.restart_nonce,
        placement: settings.placement,
        tls: Stage::PLAINTEXT,
        has_pod_defaults: false,
    };
    Some(Revision::from_format_1(name, rendered))
}

/// Returns the defaults with which the spec resolves to `image`. The status alone cannot be
/// trusted: release `5455eba` overwrote it with its own defaults when it could not read the
/// ensemble.
fn image_defaults(image: &str, context: Context<'_>) -> ImageDefaults {
    let recorded = context.image_defaults.unwrap_or(&context.desired.image_defaults);
    let (repository, version) = match image.split_once('@') {
        Some((repository, _)) => (repository, recorded.version.as_str()),
        None => image.rsplit_once(':').unwrap_or((image, &recorded.version)),
    };
    let candidates = [
        (recorded.repository.as_str(), recorded.version.as_str()),
        (&recorded.repository, version),
        (repository, &recorded.version),
        (repository, version),
    ];
    let mut candidates = candidates.into_iter().map(|(repository, version)| ImageDefaults {
        repository: repository.to_owned(),
        version: version.to_owned(),
    });
    let found =
        candidates.find(|it| context.desired.with_image_defaults(it).servers.image == image);
    found.unwrap_or_else(|| recorded.clone())
}

/// Renders the pod template, without the parts that [`Revision::pod_template`] adds.
fn pods(cluster: &str, settings: &ServerSettings) -> Value {
    let requested = &settings.pods;
    let mut labels = requested.labels.clone();
    let own_labels = [
        ("app.kubernetes.io/name", "zab-server"),
        ("app.kubernetes.io/instance", cluster),
        ("app.kubernetes.io/component", "server"),
        ("app.kubernetes.io/part-of", "zab"),
        ("app.kubernetes.io/managed-by", "zab-operator"),
        ("zab.dev/ensemble", cluster),
        ("zab.dev/role", "voter"),
    ];
    labels.extend(own_labels.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let mut spec = json!({
        "containers": [container(cluster, settings)],
        "affinity": { "podAntiAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [{
            "weight": 100,
            "podAffinityTerm": {
                "labelSelector": { "matchLabels": { "zab.dev/ensemble": cluster } },
                "topologyKey": "kubernetes.io/hostname",
            },
        }]}},
        "nodeSelector": requested.node_selector,
        "tolerations": requested.tolerations,
        "terminationGracePeriodSeconds": requested.termination_grace_period_seconds,
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "securityContext": {
            "runAsNonRoot": true,
            "runAsUser": 10_001,
            "runAsGroup": 10_001,
            "fsGroup": 10_001,
            "fsGroupChangePolicy": "OnRootMismatch",
            "seccompProfile": { "type": "RuntimeDefault" },
        },
        "volumes": [{ "name": "config", "projected": { "sources": [
            { "configMap": { "items": [{ "key": "zoo.cfg", "path": "zoo.cfg" }] } },
        ]}}],
    });
    if settings.placement.values.is_empty() {
        let selector = json!({ "zab.dev/ensemble": cluster, "zab.dev/zone": "" });
        let keys = [settings.placement.topology_key.as_str(), "kubernetes.io/hostname"];
        spec["topologySpreadConstraints"] = json!(keys.map(|key| json!({
            "maxSkew": 1,
            "topologyKey": key,
            "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": { "matchLabels": selector },
        })));
    }
    if !settings.pull_secrets.is_empty() {
        let secrets = settings.pull_secrets.iter().map(|name| json!({ "name": name }));
        spec["imagePullSecrets"] = secrets.collect();
    }
    json!({ "metadata": { "labels": labels, "annotations": requested.annotations }, "spec": spec })
}

fn container(cluster: &str, settings: &ServerSettings) -> Value {
    let resources = &settings.pods.resources;
    let ports = [("client", 2181), ("quorum", 2888), ("election", 3888), ("metrics", 7000)];
    let ports =
        ports.map(|(name, port)| json!({ "name": name, "containerPort": port, "protocol": "TCP" }));
    let probe = |path: &str, period_seconds: i32, failure_threshold: i32| {
        json!({
            "httpGet": { "path": path, "port": "metrics", "scheme": "HTTP" },
            "periodSeconds": period_seconds,
            "timeoutSeconds": 2,
            "failureThreshold": failure_threshold,
        })
    };
    json!({
        "name": "server",
        "image": settings.image,
        "imagePullPolicy": settings.pull_policy,
        "args": ["/conf/zoo.cfg"],
        "env": [
            { "name": "ZAB_SERVER_NAME", "valueFrom": {
                "fieldRef": { "apiVersion": "v1", "fieldPath": "metadata.name" },
            }},
            { "name": "ZAB_DB_AUTOCREATE", "valueFrom": { "configMapKeyRef": {
                "name": format!("{cluster}-bootstrap"), "key": "initialize", "optional": true,
            }}},
        ],
        "ports": ports,
        "resources": { "requests": resources.requests, "limits": resources.limits },
        "volumeMounts": [
            { "name": "data", "mountPath": "/data" },
            { "name": "config", "mountPath": "/conf", "readOnly": true },
        ],
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "capabilities": { "drop": ["ALL"] },
            "readOnlyRootFilesystem": true,
        },
        "startupProbe": probe("/livez", 2, 300),
        "livenessProbe": probe("/livez", 10, 6),
        "readinessProbe": probe("/readyz", 2, 2),
    })
}
