//! Writes connection Secrets, and maintains those of every ensemble and observer pool with their
//! addresses.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ObjectMeta, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt};
use planner::crd::status::Binding;
use planner::crd::{ZabCluster, ZabClusterStatus};
use planner::events::EventType;
use planner::model::connection::{self, Endpoint, Entries, SECRET_TYPE, SecretOwner, secret_owner};
use planner::model::drift;
use planner::names::{CA_KEY, FIELD_MANAGER, POOL_LABEL};
use planner::observed::inventory::Inventory;
use planner::plan::step::Step;
use planner::users::reasons::AccessEvent;
use planner::users::status::event;
use secrecy::{ExposeSecret as _, SecretString};
use serde_json::{Value, json};

use crate::events::{EventRecorder, EventTarget};
use crate::execute::{Writer, execute};
use crate::kubernetes::api_server::{accept, with_timeout};
use crate::pki::certificate_check::value;
use crate::pki::trust_store;
use crate::runtime::write_window::WriteWindow;

/// The key of the PKCS12 trust store.
const TRUST_STORE_KEY: &str = "truststore.p12";

/// What a connection Secret should contain. Other keys, labels and annotations are left alone.
pub(crate) struct Wanted {
    /// The name, labels, annotations and owner.
    pub metadata: ObjectMeta,
    /// The entries without credentials.
    pub entries: Entries,
    /// The entries with credentials.
    pub credentials: Vec<(&'static str, SecretString)>,
}

impl Wanted {
    /// Returns the Secret of `cluster`, followed by those of its pools. Each comes with whether it
    /// is time to create it: an application reads it once, so it waits for its addresses.
    fn all(
        cluster: &ZabCluster,
        status: &ZabClusterStatus,
        inventory: &Inventory,
    ) -> Vec<(Self, bool)> {
        let wanted = |metadata, endpoint: Endpoint| Self {
            metadata: cluster.spec.common_metadata.added_to(metadata),
            entries: endpoint.entries(None),
            credentials: Vec::new(),
        };
        let own = wanted(connection::cluster_secret(cluster), Endpoint::new(cluster, status));
        let pools = inventory.pools.resources.iter().flatten().map(|pool| {
            let endpoint = Endpoint::of_pool(cluster, status, &pool.name_any());
            let is_serving = pool.status.as_ref().is_some_and(|it| it.ready_replicas > 0);
            let is_due = is_serving || pool.spec.replicas <= 1 || !endpoint.hosts.is_empty();
            (wanted(connection::pool_secret(pool), endpoint), status.bootstrapped && is_due)
        });
        [(own, status.bootstrapped)].into_iter().chain(pools).collect()
    }

    fn name(&self) -> &str {
        self.metadata.name.as_deref().unwrap_or_default()
    }

    fn data(&self, live: Option<&Secret>) -> BTreeMap<&'static str, Option<ByteString>> {
        let public = self.entries.iter().map(|(key, value)| (*key, value.as_deref()));
        let private = self.credentials.iter().map(|(key, it)| (*key, Some(it.expose_secret())));
        let current = live.and_then(|live| value(live, TRUST_STORE_KEY));
        // A binary entry keeps a container with `envFrom` from starting. A Secret that 0.2.0
        // wrote for TLS therefore gets the store only after a user has added the key.
        let has = |key| live.and_then(|it| it.data.as_ref()).is_some_and(|it| it.contains_key(key));
        let bundle = self.entries.get(CA_KEY).and_then(Option::as_deref);
        let bundle = bundle.filter(|_| has(TRUST_STORE_KEY) || !has(CA_KEY));
        let store = bundle.and_then(|bundle| trust_store::encode(bundle, current));
        let password = ("truststore.password", store.as_ref().map(|_| trust_store::PASSWORD));
        let texts = public.chain(private).chain([password]);
        let texts = texts.map(|(key, value)| (key, value.map(|it| ByteString(it.into()))));
        texts.chain([(TRUST_STORE_KEY, store.map(ByteString))]).collect()
    }

    fn is_controller_of(&self, live: &Secret) -> bool {
        let mut own = self.metadata.owner_references.iter().flatten();
        own.all(|own| live.owner_references().iter().any(|it| it.uid == own.uid))
    }

    /// Returns the part of the Secret that admission may change.
    fn labels_and_annotations(&self) -> Value {
        let ObjectMeta { labels, annotations, .. } = self.metadata.clone();
        json!({ "metadata": ObjectMeta { labels, annotations, ..ObjectMeta::default() } })
    }

    fn has_metadata(&self, live: &Secret) -> bool {
        type Texts = BTreeMap<String, String>;
        let covers = |live: &Texts, wanted: &Option<Texts>| {
            wanted.iter().flatten().all(|(key, value)| live.get(key) == Some(value))
        };
        let stored = || json!({ "metadata": live.metadata });
        covers(live.labels(), &self.metadata.labels)
            && covers(live.annotations(), &self.metadata.annotations)
            || drift::is_accepted(&stored(), &self.labels_and_annotations())
    }

    /// Whether `live` needs no write.
    pub(crate) fn is_covered_by(&self, live: &Secret) -> bool {
        self.is_controller_of(live)
            && self.has_metadata(live)
            && connection::removed_keys(&self.metadata, &live.metadata).is_empty()
            && (self.data(Some(live)).into_iter())
                .all(|(key, it)| live.data.iter().find_map(|it| it.get(key)) == it.as_ref())
    }

    /// Creates the Secret, or updates it if it still has the version of `live`.
    pub(crate) async fn write(&self, api: &Api<Secret>, live: Option<&Secret>) -> kube::Result<()> {
        let stored = self.send(api, live).await?;
        match self.has_metadata(&stored) {
            true => Ok(()),
            false => accept(api, &stored, &self.labels_and_annotations()).await,
        }
    }

    async fn send(&self, api: &Api<Secret>, live: Option<&Secret>) -> kube::Result<Secret> {
        let field_manager = Some(FIELD_MANAGER.to_owned());
        let data = self.data(live);
        let Some(live) = live else {
            let data = data.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
            let secret = Secret {
                metadata: self.metadata.clone(),
                type_: Some(SECRET_TYPE.to_owned()),
                data: Some(data.collect()),
                ..Secret::default()
            };
            let params = PostParams { field_manager, ..PostParams::default() };
            return api.create(&params, &secret).await;
        };
        // A merge patch replaces the whole list of owners.
        let owners = live.owner_references().iter();
        let owners = owners.chain(self.metadata.owner_references.iter().flatten()).cloned();
        let metadata = ObjectMeta {
            uid: live.uid(),
            resource_version: live.resource_version(),
            owner_references: (!self.is_controller_of(live)).then(|| owners.collect()),
            ..self.metadata.clone()
        };
        let mut patch = json!({ "metadata": metadata, "data": data });
        for (map, key) in connection::removed_keys(&self.metadata, &live.metadata) {
            patch["metadata"][map][key] = Value::Null;
        }
        let params = PatchParams { field_manager, ..PatchParams::default() };
        api.patch(self.name(), &params, &Patch::Merge(patch)).await
    }
}

/// Decides who owns `live`, which has the name in `wanted`.
pub(crate) fn owner(wanted: &ObjectMeta, live: &Secret) -> SecretOwner {
    secret_owner(wanted, &live.metadata, live.type_.as_deref())
}

fn secrets(client: &Client, cluster: &ZabCluster) -> Api<Secret> {
    Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default())
}

/// Whether [`reconcile`] would change nothing. No watch reports the changes of a Secret.
pub async fn are_current(client: &Client, cluster: &ZabCluster, inventory: &Inventory) -> bool {
    let status = cluster.status.clone().unwrap_or_default();
    for (wanted, is_due) in Wanted::all(cluster, &status, inventory) {
        let is_current = match with_timeout(secrets(client, cluster).get_opt(wanted.name())).await {
            Ok(Some(live)) if owner(&wanted.metadata, &live) == SecretOwner::Other => {
                status.binding.as_ref().is_none_or(|binding| binding.name != wanted.name())
            }
            Ok(Some(live)) => wanted.is_covered_by(&live),
            Ok(None) => !is_due,
            Err(_) => false,
        };
        if !is_current {
            return false;
        }
    }
    true
}

/// Executes the `steps` of [`planner::connect`], and reports a failure only as an event. Returns
/// the voters' steps that succeeded, so that the ensemble is Ready only after the last of them.
pub async fn write_addresses(
    writer: &Writer<'_>,
    recorder: &EventRecorder,
    cluster: &ZabCluster,
    steps: Vec<Step>,
) -> Vec<Step> {
    let mut outcome = execute(writer, steps).await.outcome;
    let failure = outcome.failed.iter().find(|failure| failure.kind.is_error());
    if let Some((failure, status)) = failure.zip(cluster.status.as_ref()) {
        let window = WriteWindow { guard: writer.guard, observed_at: writer.observed_at };
        let note = format!("An update of the addresses for clients {failure}.");
        record_failure(window, recorder, cluster, status, note).await;
    }
    outcome.done.retain(|step| match step {
        Step::Apply(object) => object.value["metadata"]["labels"][POOL_LABEL].is_null(),
        _ => true,
    });
    outcome.done
}

/// Writes the connection Secrets of `cluster` and its pools for its new `status`, and sets
/// `status.binding`. Returns false if the next reconcile should try again. A failure never stops
/// the ensemble.
pub async fn reconcile(
    window: WriteWindow<'_>,
    recorder: &EventRecorder,
    cluster: &ZabCluster,
    inventory: &Inventory,
    status: &mut ZabClusterStatus,
) -> bool {
    let mut is_done = true;
    for (wanted, is_due) in Wanted::all(cluster, status, inventory) {
        is_done &= reconcile_secret(window, recorder, cluster, &wanted, is_due, status).await;
    }
    is_done
}

async fn reconcile_secret(
    window: WriteWindow<'_>,
    recorder: &EventRecorder,
    cluster: &ZabCluster,
    wanted: &Wanted,
    is_due: bool,
    status: &mut ZabClusterStatus,
) -> bool {
    let api = secrets(&recorder.client, cluster);
    let name = wanted.name();
    let live = match with_timeout(api.get_opt(name)).await {
        Ok(live) => live,
        Err(error) if error.status().is_some_and(|it| it.code == 403) => {
            let note = format!("The operator cannot read Secret {name}: {}.", error.message());
            record_failure(window, recorder, cluster, status, note).await;
            return true;
        }
        Err(_) => return false,
    };
    let owner = live.as_ref().map(|live| owner(&wanted.metadata, live));
    let bind = |status: &mut ZabClusterStatus, is_written: bool| {
        if wanted.metadata.name == connection::cluster_secret(cluster).name {
            status.binding = is_written.then(|| Binding { name: name.to_owned() });
        }
    };
    bind(status, owner == Some(SecretOwner::Resource));
    let problem = match owner {
        Some(SecretOwner::Predecessor) => return false,
        Some(SecretOwner::Other) => "it belongs to something else; delete or rename it".to_owned(),
        None if !is_due => return true,
        // After a restore, the Secret has the addresses before the status does.
        Some(_) if status.connections.is_empty() => return true,
        _ if cluster.spec.maintenance.paused => return true,
        _ if live.as_ref().is_some_and(|live| wanted.is_covered_by(live)) => return true,
        _ => match window.write(wanted.write(&api, live.as_ref())).await {
            Some(Ok(())) => {
                bind(status, true);
                return true;
            }
            Some(Err(error)) if error.status().is_some_and(|it| matches!(it.code, 403 | 422)) => {
                error.message()
            }
            Some(Err(_)) | None => return false,
        },
    };
    let note = format!("The operator cannot write Secret {name}: {problem}.");
    record_failure(window, recorder, cluster, status, note).await;
    true
}

async fn record_failure(
    window: WriteWindow<'_>,
    recorder: &EventRecorder,
    cluster: &ZabCluster,
    status: &ZabClusterStatus,
    note: String,
) {
    // A changing status would repeat the event with each version of the resource.
    let is_settled = |it: &ZabClusterStatus| {
        (it.plan.is_empty() || it.next_window_time.is_some()) && it.binding == status.binding
    };
    if window.is_open() && cluster.status.as_ref().is_some_and(is_settled) {
        let event = event(EventType::Warning, AccessEvent::ConnectionSecretFailed, note);
        recorder.record(&EventTarget::new(cluster, &()), &event).await;
    }
}
