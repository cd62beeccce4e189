//! Tests the invariants of the generated Kubernetes objects.

use std::collections::BTreeMap;

use planner::crd::{ZabCluster, ZabObserverPool};
use planner::model::desired::{Desired, Settings};
use planner::model::ensemble::Ensemble;
use planner::model::pool::DesiredPool;
use planner::model::revision::Revision;
use planner::objects::{config_map, disruption_budget, pods, service, stateful_set};
use planner::observed::inventory::BootstrapPermission;
use planner::stored::members_json::MemberTable;
use serde_json::{Value, json};

fn desired(spec: Value) -> Desired {
    let cluster: ZabCluster = serde_json::from_value(json!({
        "apiVersion": "zab.dev/v1",
        "kind": "ZabCluster",
        "metadata": { "name": "x", "namespace": "ns", "uid": "u", "generation": 1 },
        "spec": spec,
    }))
    .unwrap();
    let settings = Settings {
        server_image_repository: "example.org/zab-server".to_owned(),
        server_version: "1.0".to_owned(),
        site: String::new(),
        can_resize_pods: false,
        cluster_domain: None,
        is_domain_explicit: false,
    };
    Desired::read(&cluster, &settings)
}

fn three_zones() -> Value {
    json!({ "replicas": 5, "zones": [{ "name": "a" }, { "name": "b" }, { "name": "c" }] })
}

fn ensemble(desired: &Desired) -> Ensemble {
    let placement = &desired.servers.placement;
    Ensemble::bootstrap("id", &desired.name, &desired.counts, placement, &BTreeMap::new())
}

fn sets(desired: &Desired) -> Vec<Value> {
    let revision = pods::revision(desired);
    let set = |zone| stateful_set::stateful_set(desired, zone, &revision, &desired.storage).value;
    desired.counts.iter().map(set).collect()
}

#[test]
fn pods_meet_the_restricted_security_standard_and_hold_no_credentials() {
    for set in sets(&desired(three_zones())) {
        let pod = &set["spec"]["template"]["spec"];
        assert_eq!(pod["automountServiceAccountToken"], false);
        assert_eq!(pod["enableServiceLinks"], false);
        assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
        assert_eq!(pod["securityContext"]["seccompProfile"]["type"], "RuntimeDefault");
        let container = &pod["containers"][0]["securityContext"];
        assert_eq!(container["allowPrivilegeEscalation"], false);
        assert_eq!(container["capabilities"]["drop"], json!(["ALL"]));
        assert_eq!(container["readOnlyRootFilesystem"], true);
    }
}

#[test]
fn servers_with_keeper_extensions_know_the_label_value_of_their_zone() {
    let zones =
        json!([{ "name": "a", "topologyValue": "eu-1a" }, { "name": "b" }, { "name": "c" }]);
    let zones_of = |desired: &Desired| {
        let sets = sets(desired);
        let all = sets.iter().map(|set| &set["spec"]["template"]["spec"]["containers"][0]["env"]);
        let all = all.flat_map(|variables| variables.as_array().unwrap());
        let zones = all.filter(|it| it["name"] == "ZAB_AVAILABILITY_ZONE");
        Value::from_iter(zones.map(|it| it["value"].clone()))
    };
    let enabled = desired(json!({ "replicas": 3, "zones": zones, "keeperExtensions": true }));
    assert!(pods::revision(&enabled).config().contains(&("zab.keeperExtensions", "true")));
    assert_eq!(zones_of(&enabled), json!(["eu-1a", "b", "c"]));
    let disabled = desired(json!({ "replicas": 3, "zones": zones, "keeperExtensions": false }));
    assert_eq!(zones_of(&disabled), json!([]));
    assert_eq!(disabled.servers, desired(json!({ "replicas": 3, "zones": zones })).servers);
}

#[test]
fn each_zone_has_a_pinned_stateful_set_with_on_delete_updates() {
    let sets = sets(&desired(three_zones()));
    let names: Vec<_> = sets.iter().map(|set| &set["metadata"]["name"]).collect();
    assert_eq!(names, ["x-a", "x-b", "x-c"]);
    let replicas: Vec<_> = sets.iter().map(|set| &set["spec"]["replicas"]).collect();
    assert_eq!(replicas, [&json!(2), &json!(2), &json!(1)]);
    for (set, zone) in sets.iter().zip(["a", "b", "c"]) {
        assert_eq!(set["spec"]["updateStrategy"]["type"], "OnDelete");
        assert_eq!(set["spec"]["podManagementPolicy"], "Parallel");
        let nodes = &set["spec"]["template"]["spec"]["nodeSelector"];
        assert_eq!(*nodes, json!({ "topology.kubernetes.io/zone": zone }));
        let selector = json!({ "zab.dev/ensemble": "x", "zab.dev/zone": zone });
        assert_eq!(set["spec"]["selector"]["matchLabels"], selector);
        let retention = &set["spec"]["persistentVolumeClaimRetentionPolicy"];
        assert_eq!(*retention, json!({ "whenDeleted": "Retain", "whenScaled": "Retain" }));
    }
}

#[test]
fn voters_prefer_other_hosts_and_zones_and_require_neither() {
    let sets = sets(&desired(json!({ "replicas": 3 })));
    let [set] = sets.as_slice() else { panic!("{sets:?}") };
    assert_eq!(set["metadata"]["name"], "x");
    let spread = &set["spec"]["template"]["spec"]["topologySpreadConstraints"];
    let constraints: Vec<_> = spread
        .as_array()
        .unwrap()
        .iter()
        .map(|it| (it["topologyKey"].as_str().unwrap(), it["whenUnsatisfiable"].as_str().unwrap()))
        .collect();
    assert_eq!(
        constraints,
        [
            ("kubernetes.io/hostname", "ScheduleAnyway"),
            ("topology.kubernetes.io/zone", "ScheduleAnyway")
        ]
    );
    assert_eq!(set["spec"]["template"]["spec"]["nodeSelector"], json!({}));
}

/// The scheduler ignores preferred spread constraints on nodes without a zone label.
#[test]
fn voters_prefer_other_hosts_by_anti_affinity_unless_the_user_spreads_them() {
    let affinity = |given: Value| {
        pods::revision(&desired(json!({ "pods": given }))).pods["spec"]["affinity"].clone()
    };
    let default = affinity(json!({}))["podAntiAffinity"].clone();
    assert_eq!(default.as_object().unwrap().len(), 1, "{default}");
    let rule = &default["preferredDuringSchedulingIgnoredDuringExecution"][0]["podAffinityTerm"];
    assert_eq!(rule["topologyKey"], "kubernetes.io/hostname");
    assert_eq!(rule["labelSelector"]["matchLabels"]["zab.dev/role"], "voter");

    let both = json!({ "nodeAffinity": {}, "podAntiAffinity": default });
    assert_eq!(affinity(json!({ "affinity": { "nodeAffinity": {} } })), both);
    let own = json!({ "podAntiAffinity": {} });
    assert_eq!(affinity(json!({ "affinity": own })), own);
    assert_eq!(affinity(json!({ "template": { "spec": { "affinity": own } } })), own);
    assert_eq!(affinity(json!({ "topologySpreadConstraints": [] })), Value::Null);
}

#[test]
fn bootstrap_permission_comes_from_the_config_map_and_not_the_template() {
    let desired = desired(three_zones());
    let ensemble = ensemble(&desired);
    let open =
        config_map::bootstrap(&desired, &ensemble, &desired.storage, BootstrapPermission::Open)
            .value;
    let closed =
        config_map::bootstrap(&desired, &ensemble, &desired.storage, BootstrapPermission::Closed)
            .value;
    assert_eq!(open["data"]["initialize"], "true");
    assert!(open["immutable"].is_null());
    assert!(closed["data"]["initialize"].is_null());
    assert_eq!(closed["immutable"], true);
    let env = &sets(&desired)[0]["spec"]["template"]["spec"]["containers"][0]["env"];
    assert_eq!(
        env[3],
        json!({ "name": "ZAB_DB_AUTOCREATE", "valueFrom": { "configMapKeyRef": {
            "name": "x-bootstrap", "key": "initialize", "optional": true,
        }}})
    );
}

#[test]
fn servers_find_each_other_by_the_names_of_their_pods() {
    let desired = desired(json!({
        "replicas": 3,
        "zones": [{ "name": "a" }, { "name": "b" }, { "name": "c" }],
        "config": { "tickTime": "1000" },
    }));
    let map = config_map::revision(&desired, &pods::revision(&desired)).value;
    let expected = "# Derived from the CPU request.\nzab.ioShards=1\n\
        dataDir=/data\ndynamicConfigFile=/conf/zoo.cfg.dynamic\nclientPort=2181\n\
        metricsProvider.httpPort=7000\ndb.autocreate=false\nstandaloneEnabled=false\n\
        reconfigEnabled=true\n\
        quorumListenOnAllIPs=true\n\
        initLimit=10\nsyncLimit=5\ntickTime=1000\n";
    assert_eq!(map["data"]["zoo.cfg"], expected);
    assert_eq!(map["immutable"], true);
    let table = config_map::members(&desired, &MemberTable::new(&ensemble(&desired))).value;
    let expected = "server.1=x-a-0.x-peers.ns.svc:2888:3888:participant;2181\n\
        server.2=x-b-0.x-peers.ns.svc:2888:3888:participant;2181\n\
        server.3=x-c-0.x-peers.ns.svc:2888:3888:participant;2181\n\
         # operator: check-volumes=true\n";
    assert_eq!(table["data"]["zoo.cfg.dynamic"], expected);
    assert!(table["immutable"].is_null());
    let peers = service::peers(&desired).value;
    assert_eq!(peers["spec"]["publishNotReadyAddresses"], true);
    assert_eq!(peers["spec"]["clusterIP"], "None");
}

/// Services request no IP family, so they work in IPv4-only and IPv6-only clusters.
#[test]
fn services_leave_the_ip_family_to_the_cluster() {
    let desired = desired(three_zones());
    for service in [service::peers(&desired), service::client(&desired, true)] {
        for field in ["ipFamilies", "ipFamilyPolicy", "clusterIPs"] {
            assert!(service.value["spec"][field].is_null(), "{field}");
        }
    }
}

/// Other operators have had to ask their users to delete StatefulSets after a label change.
#[test]
fn immutable_stateful_set_fields_do_not_depend_on_the_spec() {
    let fixed = |spec: Value| {
        let set = sets(&desired(spec)).swap_remove(0);
        let fields = ["selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"];
        fields.map(|field| set["spec"][field].clone())
    };
    let base = fixed(json!({ "replicas": 3 }));
    let others = [
        json!({ "replicas": 3, "version": "2.0", "config": { "tickTime": "1000" } }),
        json!({ "replicas": 3, "pods": { "labels": { "a": "b" }, "template": {
            "metadata": { "labels": { "c": "d" } },
        }}}),
        json!({ "replicas": 3, "storage": { "data": { "labels": { "a": "b" } } } }),
        json!({ "replicas": 5, "rollout": { "restartNonce": "1" } }),
    ];
    for spec in others {
        assert_eq!(fixed(spec.clone()), base, "{spec}");
    }
}

/// Other operators change the membership in lifecycle hooks, but a node that fails runs no hook.
#[test]
fn containers_have_probes_and_no_lifecycle_hooks() {
    let container = &sets(&desired(three_zones()))[0]["spec"]["template"]["spec"]["containers"][0];
    assert!(container["lifecycle"].is_null());
    let asked = |probe: &str| container[probe]["httpGet"]["path"].clone();
    assert_eq!(asked("readinessProbe"), "/readyz");
    assert_eq!((asked("livenessProbe"), asked("startupProbe")), (json!("/livez"), json!("/livez")));
}

/// Checks that each common pod setting appears at the right place in the StatefulSet.
#[test]
fn pod_settings_reach_the_pod_template() {
    let pods = |field: &str, value: Value| json!({ "pods": { field: value } });
    let template = |pod: Value| json!({ "pods": { "template": { "spec": pod } } });
    let affinity = json!({ "nodeAffinity": { "x": 1 }, "podAntiAffinity": {} });
    let spread = json!([{ "maxSkew": 2 }]);
    let (log, init) = (json!({ "name": "log" }), json!({ "name": "init" }));
    let variable = json!({ "name": "server", "env": [{ "name": "A", "value": "b" }] });
    let pod = "/spec/template/spec";
    let settings = [
        (pods("securityContext", json!({})), format!("{pod}/securityContext"), json!({})),
        (pods("affinity", affinity.clone()), format!("{pod}/affinity"), affinity),
        (
            pods("topologySpreadConstraints", spread.clone()),
            format!("{pod}/topologySpreadConstraints"),
            spread,
        ),
        (pods("priorityClassName", json!("p")), format!("{pod}/priorityClassName"), json!("p")),
        (pods("serviceAccountName", json!("s")), format!("{pod}/serviceAccountName"), json!("s")),
        (
            pods("nodeSelector", json!({ "d": "ssd" })),
            format!("{pod}/nodeSelector/d"),
            json!("ssd"),
        ),
        (
            pods("terminationGracePeriodSeconds", json!(7)),
            format!("{pod}/terminationGracePeriodSeconds"),
            json!(7),
        ),
        (
            pods("resources", json!({ "limits": { "cpu": 2 } })),
            format!("{pod}/containers/0/resources/limits/cpu"),
            json!("2"),
        ),
        (template(json!({ "containers": [&log] })), format!("{pod}/containers/1"), log.clone()),
        (template(json!({ "initContainers": [&init] })), format!("{pod}/initContainers/0"), init),
        (template(json!({ "volumes": [&log] })), format!("{pod}/volumes/1"), log),
        (
            template(json!({ "containers": [&variable] })),
            format!("{pod}/containers/0/env/4"),
            variable["env"][0].clone(),
        ),
        (
            pods("annotations", json!({ "a": "b" })),
            "/spec/template/metadata/annotations/a".to_owned(),
            json!("b"),
        ),
    ];
    for (spec, pointer, expected) in settings {
        let set = sets(&desired(spec.clone())).swap_remove(0);
        assert_eq!(set.pointer(&pointer), Some(&expected), "{spec}");
    }
    // A config value may be a number.
    let tick = desired(json!({ "config": { "tickTime": 1000 } }));
    assert!(pods::revision(&tick).zoo_cfg.contains("\ntickTime=1000\n"));
}

#[test]
fn super_digest_of_the_spec_is_not_overridden_by_the_secret() {
    let is_overridden = |key: &str, digest: &str| {
        let revision = pods::revision(&desired(json!({ "config": { key: digest } })));
        assert!(revision.zoo_cfg.contains(&format!("\n{key}={digest}\n")));
        revision.pods.to_string().contains("ZAB_DIGEST_AUTHENTICATION_PROVIDER_SUPER_DIGEST")
    };
    let key = "DigestAuthenticationProvider.superDigest";
    assert!(!is_overridden(key, "admin:digest"));
    assert!(!is_overridden(&format!("zookeeper.{key}"), "admin:digest"));
    // An empty digest names no superuser, so the operator's own is used.
    assert!(is_overridden(key, ""));
}

/// Conditions, events and the operator's log all take their text from these two sources.
#[test]
fn problems_and_warnings_quote_no_secret_of_the_config() {
    for key in [
        "DigestAuthenticationProvider.superDigest",
        "ssl.keyStore.password",
        "ssl.keyStore.pasword",
        "ssl.keyStore.passwordPath",
        "ssl.quorum.trustStore.location",
        "java.security.auth.login.config",
    ] {
        for value in ["kestrel", "-----BEGIN PRIVATE KEY-----\nkestrel"] {
            let desired = desired(json!({ "config": { key: value } }));
            let text =
                format!("{:?} {:?}", desired.problem.map(|it| it.message()), desired.warnings);
            assert!(!text.contains("kestrel"), "{text}");
        }
    }
}

#[test]
fn config_value_with_a_line_break_is_rejected() {
    let smuggled = desired(json!({ "config": { "snapCount": "9\nserver.9=evil:2888:3888" } }));
    let problem = smuggled.problem.unwrap().message();
    assert!(problem.contains("snapCount") && problem.contains("more than one line"), "{problem}");
}

#[test]
fn client_service_settings_reach_the_service() {
    let given = json!({
        "type": "LoadBalancer", "nodePort": 30_000, "externalTrafficPolicy": "Local",
        "loadBalancerClass": "example.com/lb", "loadBalancerSourceRanges": ["10.0.0.0/8"],
    });
    let mut client = given.clone();
    client["labels"] = json!({ "a": "b" });
    client["annotations"] = json!({ "c": "d" });
    let service =
        service::client(&desired(json!({ "services": { "client": client } })), true).value;
    for field in ["type", "externalTrafficPolicy", "loadBalancerClass", "loadBalancerSourceRanges"]
    {
        assert_eq!(service["spec"][field], given[field], "{field}");
    }
    assert_eq!(service["spec"]["ports"][0]["nodePort"], given["nodePort"]);
    assert_eq!(service["metadata"]["labels"]["a"], "b");
    assert_eq!(service["metadata"]["annotations"]["c"], "d");
}

#[test]
fn budget_allows_one_eviction_and_is_omitted_for_a_single_voter() {
    let five = desired(three_zones());
    let budget = disruption_budget::budget(&five, 5).unwrap().value;
    assert_eq!(budget["spec"]["minAvailable"], 4);
    assert_eq!(budget["spec"]["unhealthyPodEvictionPolicy"], "IfHealthyBudget");
    let one = desired(json!({ "replicas": 1 }));
    assert_eq!(disruption_budget::budget(&one, 1), None);
    let none = desired(json!({ "replicas": 3, "disruption": { "budget": "None" } }));
    assert_eq!(disruption_budget::budget(&none, 3), None);
}

#[test]
fn revision_changes_only_with_pod_settings() {
    let base = desired(json!({ "replicas": 3 })).servers.hash();
    let same = [
        json!({ "replicas": 5 }),
        json!({ "replicas": 3, "rollout": { "minReadySeconds": 99, "paused": true } }),
        json!({ "replicas": 3, "services": { "client": { "type": "NodePort" } } }),
        json!({ "replicas": 3, "disruption": { "budget": "None" } }),
        json!({ "replicas": 3, "storage": { "data": { "size": "99Gi" } } }),
    ];
    for spec in same {
        assert_eq!(desired(spec.clone()).servers.hash(), base, "{spec}");
    }
    let other = [
        json!({ "replicas": 3, "version": "2.0" }),
        json!({ "replicas": 3, "image": { "pullPolicy": "Always" } }),
        json!({ "replicas": 3, "config": { "tickTime": "1000" } }),
        json!({ "replicas": 3, "pods": { "labels": { "a": "b" } } }),
        json!({ "replicas": 3, "rollout": { "restartNonce": "1" } }),
    ];
    for spec in other {
        assert_ne!(desired(spec.clone()).servers.hash(), base, "{spec}");
    }
}

/// An operator upgrade must not restart servers. The same spec must therefore always have this
/// hash, and a stored revision must always produce these pods.
#[test]
fn settings_hash_and_stored_revision_are_stable() {
    let desired = desired(json!({ "replicas": 3, "zones": [
        { "name": "a", "topologyValue": "zone-a" }, { "name": "b" }, { "name": "c" },
    ]}));
    assert_eq!(desired.servers.hash(), "a3e9c252");
    let stored = json!({
        "settings": "0a1b2c3d",
        "imageDefaults": { "repository": "r", "version": "1" },
        "placement": { "topologyKey": "zone", "values": { "a": "zone-a" } },
        "zooCfg": "tickTime=2000\n",
        "pods": {
            "metadata": { "labels": { "l": "1" } },
            "spec": { "volumes": [{ "projected": { "sources": [{ "configMap": {} }] } }] },
        },
    });
    let stored = Revision::read(&stored.to_string()).unwrap();
    let mut made = stored.pod_template("x", &Some("a".to_owned()));
    let annotations = made["metadata"]["annotations"].take();
    let content = annotations["zab.dev/revision-content"].as_str().unwrap();
    assert_eq!(Revision::read(content).unwrap(), stored);
    assert_eq!(annotations["zab.dev/revision"], "9bf9b6ba");
    assert_eq!(
        made,
        json!({
            "metadata": { "annotations": null, "labels": { "l": "1", "zab.dev/zone": "a" } },
            "spec": {
                "nodeSelector": { "zone": "zone-a" },
                "volumes": [{ "projected": { "sources": [
                    { "configMap": { "name": "x-config-9bf9b6ba" } },
                ]}}],
            },
        })
    );
}

#[test]
fn images_are_named_by_digest_or_tag_or_version() {
    let image = |spec: Value| desired(spec).servers.image;
    assert_eq!(image(json!({})), "example.org/zab-server:1.0");
    assert_eq!(image(json!({ "version": "2.0" })), "example.org/zab-server:2.0");
    assert_eq!(
        image(json!({ "version": "2.0", "image": { "repository": "r", "tag": "t" } })),
        "r:t"
    );
    let digest = format!("sha256:{}", "0".repeat(64));
    assert_eq!(
        image(json!({ "image": { "repository": "r", "tag": "t", "digest": digest } })),
        format!("r@{digest}")
    );
}

#[test]
fn pods_do_not_depend_on_membership_or_other_zones() {
    let zones =
        |c: &str| json!([{ "name": "a" }, { "name": "b" }, { "name": "c", "topologyValue": c }]);
    let revision = |spec: Value| pods::revision(&desired(spec));
    let three = revision(json!({ "replicas": 3, "zones": zones("c") }));
    assert_eq!(revision(json!({ "replicas": 5, "zones": zones("c") })), three);
    let reordered = json!([{ "name": "c" }, { "name": "b" }, { "name": "a" }]);
    assert_eq!(revision(json!({ "replicas": 3, "zones": reordered })), three);

    let (a, c) = (Some("a".to_owned()), Some("c".to_owned()));
    let moved = revision(json!({ "replicas": 3, "zones": zones("eu-c") }));
    assert!(three.is_same_in(&a, &moved));
    assert!(!three.is_same_in(&c, &moved));
    let nonce = json!({ "restartNonce": "again" });
    let again = revision(json!({ "replicas": 3, "zones": zones("c"), "rollout": nonce }));
    assert!(!three.is_same_in(&a, &again));
}

/// Observers have their own Service, disruption budget and spread constraints, and must not be
/// counted in those of the voters.
#[test]
fn voter_selectors_match_no_observer() {
    let desired = desired(three_zones());
    let resource: ZabObserverPool = serde_json::from_value(json!({
        "apiVersion": "zab.dev/v1", "kind": "ZabObserverPool",
        "metadata": { "name": "reads", "uid": "p" },
        "spec": {
            "cluster": "x", "replicas": 3, "resources": { "requests": { "cpu": "2" } },
            "zones": [{ "name": "a" }, { "name": "far", "topologyValue": "eu-9" }],
        },
    }))
    .unwrap();
    let pool = DesiredPool::read(&resource, &desired);
    let pods: Vec<&str> = pool.slots.iter().map(|slot| slot.pod.as_str()).collect();
    assert_eq!(pods, ["reads-observer-a-0", "reads-observer-a-1", "reads-observer-far-0"]);

    let voters = pods::revision(&desired);
    let revision = pods::pool_revision(&voters, "x", &pool);
    let zone = Some("far".to_owned());
    let one = (1, stateful_set::Updates::OnDelete);
    let set = stateful_set::observers(&desired, &pool, &zone, one, &revision, &pool.storage).value;
    let template = &set["spec"]["template"];
    assert_eq!(template["spec"]["nodeSelector"]["topology.kubernetes.io/zone"], "eu-9");
    assert_eq!(template["spec"]["containers"][0]["resources"]["requests"]["cpu"], "2");
    assert_eq!(set["metadata"]["ownerReferences"][0]["kind"], "ZabObserverPool");
    // The previous release copies it too. A difference would restart the observers on a rollback.
    assert_eq!(template["spec"]["affinity"], voters.pods["spec"]["affinity"]);

    let selects = |selector: &Value, pods: &Value| {
        let labels = &pods["metadata"]["labels"];
        selector.as_object().unwrap().iter().all(|(name, value)| labels[name] == *value)
    };
    let voter = &sets(&desired)[0]["spec"]["template"];
    let spread = &voter["spec"]["topologySpreadConstraints"][0]["labelSelector"]["matchLabels"];
    let budget = disruption_budget::budget(&desired, 5).unwrap().value;
    let client = service::client(&desired, true).value;
    let of_voters =
        [spread, &budget["spec"]["selector"]["matchLabels"], &client["spec"]["selector"]];
    let budget = disruption_budget::observers(&desired, &pool, 3).unwrap().value;
    let client = service::observers(&desired, &pool).value;
    assert_eq!(client["metadata"]["name"], "reads");
    let own = &set["spec"]["selector"]["matchLabels"];
    let of_pool = [own, &budget["spec"]["selector"]["matchLabels"], &client["spec"]["selector"]];
    for (of_voters, of_pool) in of_voters.into_iter().zip(of_pool) {
        assert!(selects(of_voters, voter) && !selects(of_voters, template), "{of_voters}");
        assert!(selects(of_pool, template) && !selects(of_pool, voter), "{of_pool}");
    }
}

/// Returns the resources of the server container, and the thread count in `zoo.cfg`.
fn sizing(revision: &Revision) -> (Value, Option<&str>) {
    let mut shards = revision.zoo_cfg.lines().filter_map(|it| it.split_once("zab.ioShards="));
    let found = shards.next().map(|(_, count)| count);
    assert_eq!(shards.next(), None, "{}", revision.zoo_cfg);
    (revision.pods["spec"]["containers"][0]["resources"].clone(), found)
}

#[test]
fn pod_defaults_apply_only_without_resources_of_the_user() {
    let default = json!({ "requests": { "cpu": "50m", "memory": "128Mi" } });
    assert_eq!(sizing(&pods::revision(&desired(json!({})))), (default, Some("1")));
    let cases = [
        (json!({ "requests": {}, "limits": { "memory": "64Mi" } }), Some("1")),
        (json!({ "requests": {}, "limits": { "cpu": "8" } }), None),
        (json!({ "requests": { "cpu": "4500m" }, "limits": {} }), Some("3")),
        (json!({ "requests": { "cpu": "16" }, "limits": {} }), Some("4")),
        (json!({ "requests": { "cpu": "0" }, "limits": {} }), Some("1")),
    ];
    for (resources, shards) in cases {
        let server = json!({ "name": "server", "resources": resources });
        let template = json!({ "spec": { "containers": [server] } });
        for pods in [json!({ "resources": resources }), json!({ "template": template })] {
            let revision = pods::revision(&desired(json!({ "pods": pods })));
            assert_eq!(sizing(&revision), (resources.clone(), shards));
        }
    }
}

#[test]
fn thread_count_of_a_pool_follows_its_own_request_unless_the_config_sets_it() {
    let resource: ZabObserverPool = serde_json::from_value(json!({
        "metadata": { "name": "reads" },
        "spec": { "cluster": "x", "resources": { "requests": { "cpu": "9" } } },
    }))
    .unwrap();
    let configs = [
        (json!({}), ["1", "8"]),
        (json!({ "zab.ioShards": 5 }), ["5", "5"]),
        (json!({ "zookeeper.zab.ioShards": 5 }), ["5", "5"]),
    ];
    for (config, expected) in configs {
        let desired = desired(json!({ "config": config, "tls": {} }));
        let voters = pods::revision(&desired);
        let pool = pods::pool_revision(&voters, "x", &DesiredPool::read(&resource, &desired));
        assert_eq!([sizing(&voters).1, sizing(&pool).1], expected.map(Some));
    }
}

#[test]
fn security_contexts_are_merged_without_conflicts() {
    let pod = |pods: Value| pods::revision(&desired(json!({ "pods": pods }))).pods["spec"].clone();
    let context = |given: Value| pod(json!({ "securityContext": given }))["securityContext"].take();
    let mut expected = context(Value::Null);
    expected["runAsUser"] = json!(7);
    assert_eq!(context(json!({ "runAsUser": 7 })), expected);
    assert_eq!(context(json!({ "runAsUser": 7, "fsGroup": null })).get("fsGroup"), None);
    assert_eq!(context(json!({ "runAsUser": 1_000_680_000 })).get("fsGroup"), None);
    assert_eq!(context(json!({ "runAsUser": 0 }))["runAsNonRoot"], false);
    let profile = json!({ "type": "Localhost", "localhostProfile": "zab.json" });
    assert_eq!(context(json!({ "seccompProfile": profile }))["seccompProfile"], profile);

    let template = json!({ "spec": {
        "initContainers": [{ "name": "chown", "securityContext": { "runAsUser": 0 } }],
        "containers": [
            { "name": "server", "securityContext": { "privileged": true } },
            { "name": "proxy" },
        ],
    }});
    let pod = pod(json!({ "securityContext": { "fsGroup": 7 }, "template": template }));
    let server = &pod["containers"][0]["securityContext"];
    assert_eq!(server["allowPrivilegeEscalation"], true);
    assert_eq!(server["readOnlyRootFilesystem"], true);
    assert_eq!(server.get("runAsNonRoot"), None);
    for other in [&pod["initContainers"][0], &pod["containers"][1]] {
        assert_eq!(other["securityContext"]["runAsNonRoot"], false, "{other}");
    }
}
