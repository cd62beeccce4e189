//! Builds the `ZabCluster` that replaces the source, or says why there can be none.

use std::collections::BTreeMap;

use anyhow::Result;
use k8s_openapi::api::core::v1::PersistentVolumeClaimSpec;
use k8s_openapi::api::networking::v1::NetworkPolicyPort;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt as _;
use kube::core::{Selector, SelectorExt as _};
use planner::model::drift::quantity;
use planner::model::release::Release;
use planner::names;
use serde_json::{Value, json};

use super::server::{JAAS_KEY, Server, WORDS_KEY};
use super::settings::{self, JAAS_DIRECTORY};
use super::source::{Source, WithSpec, containers, items, name, namespace, refusal};
use super::{bootstrap, places};

/// The four-letter words that probes and monitoring use, and those that show sessions and paths or
/// change the server.
const CARRIED_WORDS: &str = "ruok,mntr,srvr,stat,conf,isro";
const OTHER_WORDS: &str = "cons, crst, dump, envi, gtmk, srst, stmk, wchc, wchp and wchs";
const NAME_LENGTH_MAX: usize = 40;
/// Leaves 170 MiB for the tree.
const MEMORY_MIN_MIB: i128 = 256;

/// The new ensemble, and what the user must know about it.
pub(super) struct Manifest {
    pub(super) name: String,
    pub(super) object: Value,
    pub(super) is_standby: bool,
    /// The names of the settings that stay behind, by reason.
    pub(super) left: BTreeMap<&'static str, Vec<String>>,
    pub(super) warnings: Vec<String>,
}

pub(super) fn build(source: &Source, chosen: Option<&str>, without: &[String]) -> Result<Manifest> {
    let (first, mut warnings) = (source.first(), Vec::new());
    let is_standby = bootstrap::is_ensemble(first)?;
    let mut settings = settings::sort(first, is_standby, without)?;
    let (field, origin) = match is_standby {
        true => ("fromZooKeeper", bootstrap::from_zookeeper(source)?),
        false => ("fromVolume", bootstrap::from_volume(source)?),
    };
    for server in &source.servers[1..] {
        let (ours, theirs) =
            (&settings.config, settings::sort(server, is_standby, without)?.config);
        if let Some(key) =
            ours.keys().chain(theirs.keys()).find(|it| ours.get(*it) != theirs.get(*it))
        {
            let [one, other] = [first, server].map(|it| &it.pod);
            return Err(refusal(format!(
                "{one} and {other} differ in {key}. Finish their rollout, or pass --without={key}"
            )));
        }
    }
    if !without.iter().any(|key| key == WORDS_KEY) {
        warnings.extend(carry_words(source, &mut settings.config));
    }
    if is_standby && source.has_unequal_votes() {
        warnings.push("the source has weights or groups, but each new server has one vote".into());
    }
    warnings.extend(check_operator(source, field)?);
    let ensemble = ensemble_name(source, chosen, (field, &origin))?;
    let mut spec = json!({
        "replicas": (items(&origin["servers"]).count() | 1).clamp(3, 11),
        // `true` would replace the source's own rules in `config`, and change the ACL of `/`.
        "auth": { "required": false },
        "bootstrap": { field: origin },
        "config": settings.config,
        "pods": pods(source, &mut warnings),
    });
    if settings.config.contains_key(JAAS_KEY) {
        let mount = json!({ "name": "jaas", "mountPath": JAAS_DIRECTORY, "readOnly": true });
        spec["pods"]["template"]["spec"] = json!({
            "containers": [{ "name": names::CONTAINER, "volumeMounts": [mount] }],
            "volumes": [{ "name": "jaas", "secret": { "secretName": format!("{ensemble}-jaas") } }],
        });
    }
    let [data, log] = places::find(first).map(|place| Some(place?.claim));
    for (volume, claim) in
        [("data", data.clone()), ("log", log.filter(|it| Some(it) != data.as_ref()))]
    {
        if let Some(claim) = source.claims.iter().find(|it| Some(name(*it)) == claim.as_deref()) {
            spec["storage"][volume] = storage(claim, &mut warnings);
        }
    }
    if !source.plugin_policies.is_empty() {
        warnings.push(format!(
            "these policies are not carried over: {}. If one protects the source, write one for \
             the new servers first, and set spec.networkPolicy.enabled to false",
            source.plugin_policies.join(", ")
        ));
    }
    if let Some(policy) = network_policy(source, &mut warnings) {
        spec["networkPolicy"] = policy;
    }
    let object = json!({
        "apiVersion": "zab.dev/v1", "kind": "ZabCluster",
        "metadata": { "name": ensemble, "namespace": source.namespace() }, "spec": spec,
    });
    Ok(Manifest { name: ensemble, object, is_standby, left: settings.left, warnings })
}

/// Lists the four-letter words of a source that answers them without a list. Returns a warning.
fn carry_words(source: &Source, config: &mut BTreeMap<String, String>) -> Option<String> {
    let Some(has_unlisted_words) = source.has_unlisted_words else {
        return Some(format!(
            "the source could not be asked for its four-letter words. The new servers answer only \
             srvr, unless you add {WORDS_KEY} to spec.config"
        ));
    };
    has_unlisted_words.then(|| {
        config.insert(WORDS_KEY.to_owned(), CARRIED_WORDS.to_owned());
        format!("the new servers do not answer {OTHER_WORDS}, unless you add them to {WORDS_KEY}")
    })
}

/// Fails if the CRD or the operator is too old, and could start an empty ensemble. Returns a
/// warning if no operator is visible. The steps then stop before they touch the source.
fn check_operator(source: &Source, field: &str) -> Result<Option<String>> {
    if source.schema.is_null() {
        return Err(refusal("the CRD zabclusters.zab.dev is missing. Install the operator"));
    }
    let bootstrap = &source.schema["properties"]["spec"]["properties"]["bootstrap"];
    if bootstrap["properties"][field].is_null() {
        return Err(refusal(format!(
            "the installed CRD lacks spec.bootstrap.{field}, so the new ensemble would start \
             empty. Upgrade the operator with its CRDs"
        )));
    }
    let mut is_watched = false;
    for operator in &source.operators {
        let Some(container) = containers(&operator.spec).next() else { continue };
        let mut arguments = container.args.iter().flatten();
        let list = arguments.find_map(|it| it.strip_prefix("--watch-namespaces="));
        if list.is_some_and(|list| !list.split(',').any(|it| it == source.namespace())) {
            continue;
        }
        is_watched = true;
        let tag = container.image.as_ref().and_then(|it| it.split('@').next()?.rsplit(':').next());
        let label = operator.labels().get("app.kubernetes.io/version").map(String::as_str);
        let mut versions = [tag, label].into_iter().flatten();
        let known = versions.find_map(|it| Some((it, Release::parse(it.trim_start_matches('v'))?)));
        // An older operator may ignore `fromVolume`, or promote a standby too early.
        if let Some((version, _)) = known.filter(|it| it.1 < Release::OLDEST_SUPPORTED) {
            return Err(refusal(format!(
                "the operator {}/{} has version {version}, so the new ensemble could lack the \
                 source's data. Upgrade the operator with its CRDs first",
                namespace(operator),
                name(operator)
            )));
        }
    }
    Ok((!is_watched).then(|| {
        format!(
            "you can see no operator for namespace {}, so its version is unknown",
            source.namespace()
        )
    }))
}

/// Returns a name that is free. `bootstrap` has no effect on an ensemble or PVCs with data.
fn ensemble_name(source: &Source, chosen: Option<&str>, origin: (&str, &Value)) -> Result<String> {
    let start = source.name().trim_start_matches(|it: char| !it.is_ascii_lowercase());
    let start = String::from_iter(start.replace('.', "-").chars().take(NAME_LENGTH_MAX - 4));
    let default = format!("{start}-zab").trim_start_matches('-').to_owned();
    let ensemble = chosen.map_or(default, str::to_owned);
    let is_valid =
        ensemble.starts_with(|it: char| it.is_ascii_lowercase()) && !ensemble.contains('.');
    if !is_valid || ensemble.len() > NAME_LENGTH_MAX {
        return Err(refusal("--ensemble takes a letter and at most 39 more of a-z, 0-9 and '-'"));
    }
    let taken = match source.ensembles.iter().find(|it| name(*it) == ensemble) {
        Some(existing) => {
            let theirs = &existing.data["spec"]["bootstrap"][origin.0];
            let phase = |of: &str| existing.data["status"][of]["phase"].as_str();
            let is_waiting = matches!(phase("restore"), Some("Running" | "Failed"))
                || matches!(phase("standby"), Some("Syncing" | "Following"));
            let is_same = ["claimName", "servers"].iter().all(|it| theirs[it] == origin.1[it]);
            (!is_waiting || !is_same).then(|| format!("the ZabCluster {ensemble}"))
        }
        None => {
            let mut claims = source.claims.iter();
            let claim = claims.find(|it| it.labels().get(names::ENSEMBLE_LABEL) == Some(&ensemble));
            let claim = claim.map(|it| format!("the PVC {}", name(it)));
            let service =
                source.services.iter().find(|it| name(*it) == names::client_service(&ensemble));
            let set = (ensemble == source.name()).then(|| format!("the StatefulSet {ensemble}"));
            set.or(claim).or(service.map(|it| format!("the Service {}", name(it))))
        }
    };
    match taken {
        Some(object) => Err(refusal(format!(
            "{object} exists already. Delete it if you no longer need it, or choose another name \
             for the new ensemble with --ensemble"
        ))),
        None => Ok(ensemble),
    }
}

fn pods(source: &Source, warnings: &mut Vec<String>) -> Value {
    let first = source.first();
    let (request, limit) = source.servers.iter().map(memory_mib).max().unwrap_or_default();
    let [cpu, cpu_limit] = resource(first, "cpu");
    let mut pods = json!({ "resources": {
        "requests": { "cpu": cpu.unwrap_or("100m"), "memory": format!("{request}Mi") },
        "limits": { "memory": format!("{limit}Mi") },
    }});
    if let Some(cpu) = cpu_limit {
        pods["resources"]["limits"]["cpu"] = json!(cpu);
    }
    let template = source.spec.template.spec.clone().unwrap_or_default();
    let nodes = template.affinity.and_then(|it| it.node_affinity);
    for (field, value) in [
        ("nodeSelector", json!(template.node_selector)),
        ("tolerations", json!(template.tolerations)),
        ("priorityClassName", json!(template.priority_class_name)),
        ("affinity", json!(nodes.map(|nodes| json!({ "nodeAffinity": nodes })))),
    ] {
        if !value.is_null() {
            pods[field] = value;
        }
    }
    let others = template.containers.iter().filter(|it| it.name != first.container.name);
    warnings.extend(others.map(|it| format!("the container {} stays behind", it.name)));
    let is_down = |pod: &String| source.servers.iter().all(|it| it.pod != *pod);
    let down = source.pods().into_iter().filter(is_down);
    warnings
        .extend(down.map(|pod| format!("{pod} does not run, so its settings were not compared")));
    pods
}

/// Returns the request and the limit that the container of `server` has for the resource `name`.
fn resource<'a>(server: &'a Server, name: &str) -> [Option<&'a str>; 2] {
    let Some(resources) = &server.container.resources else { return [None, None] };
    [&resources.requests, &resources.limits].map(|all| Some(all.as_ref()?.get(name)?.0.as_str()))
}

/// Returns the request and the limit. The source's tree cannot outgrow its heap or its limit, and
/// zab gives the tree two thirds of the memory.
fn memory_mib(server: &Server) -> (i128, i128) {
    let mib = |amount: &str| Some((quantity(amount)? / 1000) >> 20);
    let [own_request, own_limit] = resource(server, "memory").map(|amount| mib(amount?));
    let heap = server.heap.as_ref().map(|heap| heap.to_uppercase());
    let heap = heap.and_then(|heap| mib(&format!("{heap}i")).or(mib(&heap)));
    let resident = server.resident_bytes >> 20;
    let tree_max = [heap, own_limit].into_iter().flatten().min().unwrap_or(2 * resident);
    let rounded = |mib: i128| (mib + 63) / 64 * 64;
    let limit = rounded(tree_max * 3 / 2).max(MEMORY_MIN_MIB);
    (rounded(resident).max(own_request.unwrap_or(0)).min(limit), limit)
}

fn storage(claim: &WithSpec<PersistentVolumeClaimSpec>, warnings: &mut Vec<String>) -> Value {
    let size = claim.spec.resources.as_ref().and_then(|it| it.requests.as_ref()?.get("storage"));
    let mut volume = json!({ "size": size });
    match claim.spec.storage_class_name.as_deref().unwrap_or_default() {
        "" => {
            warnings.push(format!("{} has no storage class, so the default applies", name(claim)))
        }
        class => volume["storageClassName"] = json!(class),
    }
    volume
}

/// Returns `spec.networkPolicy` if policies restrict the connections to the source. It admits the
/// same clients.
fn network_policy(source: &Source, warnings: &mut Vec<String>) -> Option<Value> {
    let mut isolating = Vec::new();
    for policy in &source.policies {
        let has_type = |kind: &str| policy.spec.policy_types.iter().any(|it| it == kind);
        if has_type("Egress") && !policy.spec.egress.contains(&json!({})) {
            warnings.push(format!(
                "the NetworkPolicy {} restricts egress. Let its pods reach the new servers",
                name(policy)
            ));
        }
        let selector = Selector::try_from(policy.spec.pod_selector.clone());
        if has_type("Ingress") && selector.is_ok_and(|it| it.matches(&source.first().labels)) {
            warnings.push(format!(
                "the NetworkPolicy {} protects the source. spec.networkPolicy admits the same \
                 clients, and does not follow later changes of that policy",
                name(policy)
            ));
            isolating.push(policy);
        }
    }
    let rules = isolating.iter().flat_map(|policy| &policy.spec.ingress);
    let admits = |port| admits_clients(source, port);
    let rules = rules.filter(|rule| rule.ports.is_empty() || rule.ports.iter().any(admits));
    let lists = Vec::from_iter(rules.map(|rule| rule.from.clone()));
    (!isolating.is_empty()).then(|| match lists.iter().any(Vec::is_empty) {
        true => json!({ "enabled": true }),
        false => json!({ "clientFrom": lists.concat(), "metricsFrom": lists.concat() }),
    })
}

fn admits_clients(source: &Source, allowed: &NetworkPolicyPort) -> bool {
    let own = source.client_port();
    let has_port = match (&allowed.port, allowed.end_port) {
        (None, _) => true,
        (Some(IntOrString::Int(first)), Some(last)) => {
            own.is_some_and(|own| (*first..=last).contains(&own.into()))
        }
        (Some(port), _) => source.is_port(Some(port), own),
    };
    has_port && allowed.protocol.as_ref().is_none_or(|it| it == "TCP")
}
