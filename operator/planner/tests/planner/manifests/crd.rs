//! Tests the CRDs: their CEL rules, evaluated as the API server does, and the generated files.

use std::sync::LazyLock;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube_cel::Validator;
use planner::crd::spec::OWNED_CONFIG_KEYS;
use planner::crd::{
    ZabCluster, ZabObserverPool, chart_template, definition, definitions, missing_fields,
    pool_definition, yaml,
};
use serde_json::{Value, json};

/// Returns a `ZabCluster` with defaults applied, as the API server sees it before validation.
fn cluster(name: &str, spec: Value) -> Value {
    let raw = json!({
        "apiVersion": "zab.dev/v1",
        "kind": "ZabCluster",
        "metadata": { "name": name },
        "spec": spec,
    });
    let cluster: ZabCluster = serde_json::from_value(raw).unwrap();
    serde_json::to_value(cluster).unwrap()
}

fn check(new: &Value, old: Option<&Value>) -> Result<(), String> {
    static DEFINITION: LazyLock<CustomResourceDefinition> = LazyLock::new(definition);
    check_by(&DEFINITION, new, old)
}

fn check_by(
    definition: &CustomResourceDefinition,
    new: &Value,
    old: Option<&Value>,
) -> Result<(), String> {
    let schema = definition.spec.versions[0].schema.clone().unwrap().open_api_v3_schema.unwrap();
    let schema = serde_json::to_value(schema).unwrap();
    Validator::new().validate(&schema, new, old).map_err(|errors| errors.to_string())
}

fn accepted(spec: Value) {
    check(&cluster("x", spec.clone()), None).unwrap_or_else(|error| panic!("{spec}: {error}"));
}

fn refused(spec: Value, expected: &str) {
    let error = check(&cluster("x", spec.clone()), None).expect_err(&spec.to_string());
    assert!(error.contains(expected), "{spec}: {error}");
}

fn zones(voters: &[Option<i32>]) -> Value {
    let zones = voters.iter().zip("abcdefghijkl".chars());
    zones
        .map(|(voters, name)| match voters {
            Some(voters) => json!({ "name": name.to_string(), "voters": voters }),
            None => json!({ "name": name.to_string() }),
        })
        .collect()
}

#[test]
fn odd_voter_counts_up_to_eleven_are_accepted_and_others_refused() {
    for voters in [1, 3, 5, 7, 9, 11] {
        accepted(json!({ "replicas": voters }));
    }
    for voters in [-1, 0, 2, 4, 6, 8, 10, 12, 13] {
        refused(json!({ "replicas": voters }), "replicas counts voters");
    }
}

#[test]
fn single_voter_cannot_be_fenced() {
    accepted(json!({ "replicas": 3, "maintenance": { "fenced": "x-0" } }));
    refused(json!({ "replicas": 1, "maintenance": { "fenced": "x-0" } }), "the only voter");
}

#[test]
fn required_zone_policy_accepts_exactly_the_layouts_that_survive_a_zone_loss() {
    for voters in [1, 3, 5, 7, 9, 11_i32] {
        for count in 1..=usize::try_from(voters).unwrap() {
            let largest = usize::try_from(voters).unwrap().div_ceil(count);
            let left = usize::try_from(voters).unwrap() - largest;
            let safe = left > usize::try_from(voters).unwrap() / 2;
            let spec = json!({ "replicas": voters, "zones": zones(&vec![None; count]) });
            let result = check(&cluster("x", spec.clone()), None);
            assert_eq!(result.is_ok(), safe && count >= 3, "{spec}: {result:?}");
        }
    }
}

#[test]
fn explicit_zone_voters_must_be_complete_add_up_and_leave_a_majority() {
    let with = |replicas: i32, voters: &[Option<i32>]| {
        let zones = zones(voters);
        json!({ "replicas": replicas, "zones": zones })
    };
    accepted(with(5, &[Some(2), Some(2), Some(1)]));
    accepted(with(7, &[Some(3), Some(3), Some(1)]));
    refused(with(5, &[Some(3), Some(1), Some(1)]), "too many voters");
    refused(with(5, &[Some(1), Some(1), Some(1)]), "add up");
    refused(with(3, &[Some(1), None, None]), "for all Active zones or for none");
    refused(with(3, &[None, None]), "at least 3 zones");
    refused(with(3, &[None, None, None, None]), "more zones than voters");
}

#[test]
fn source_of_a_standby_is_named_once_and_has_lower_ids() {
    let from = |source: Value| json!({ "bootstrap": { "fromZooKeeper": source } });
    let set = json!({ "name": "zk", "replicas": 3 });
    let servers = |second: &str| json!([{ "id": 1, "host": "a" }, { "id": 7, "host": second }]);
    accepted(from(json!({ "statefulSet": set, "firstServerId": 4, "promote": true })));
    accepted(from(json!({ "servers": servers("b"), "firstServerId": 8 })));
    refused(from(json!({ "promote": true })), "exactly one of servers and statefulSet");
    refused(from(json!({ "servers": servers("b"), "statefulSet": set })), "exactly one");
    refused(from(json!({ "servers": servers("a") })), "the same host");
    refused(from(json!({ "servers": servers("b"), "firstServerId": 7 })), "must be greater");
    refused(from(json!({ "statefulSet": set, "firstServerId": 3 })), "must be greater");
}

#[test]
fn restore_has_one_target_and_excludes_a_standby() {
    let store = json!({ "s3": { "bucket": "backups", "credentialsSecret": "keys" } });
    let with =
        |target| json!({ "bootstrap": { "fromBackup": { "store": store, "target": target } } });
    accepted(with(json!({})));
    accepted(with(json!({ "zxid": "0x10000002a" })));
    refused(with(json!({ "zxid": "0x1", "backup": "b" })), "only one of time, zxid and backup");
    let mut both = with(json!({}));
    both["bootstrap"]["fromZooKeeper"] = json!({ "servers": [{ "id": 1, "host": "zk" }] });
    refused(both, "only one of fromBackup and fromZooKeeper");
}

#[test]
fn volume_excludes_the_other_sources() {
    let volume = json!({ "statefulSet": "zk", "claimName": "data-zk-0" });
    accepted(json!({ "bootstrap": { "fromVolume": volume } }));
    let backup = json!({ "store": { "volume": { "claimName": "archive" } } });
    let standby = json!({ "servers": [{ "id": 1, "host": "zk" }] });
    for (field, other) in [("fromBackup", backup), ("fromZooKeeper", standby)] {
        let both = json!({ "bootstrap": { "fromVolume": volume, field: other } });
        refused(both, "only one of fromVolume");
    }
}

#[test]
fn draining_zone_is_not_counted() {
    let mut zones = zones(&[None, None, None, None]);
    zones[3]["state"] = json!("Draining");
    accepted(json!({ "replicas": 3, "zones": zones }));
    zones[2]["state"] = json!("Draining");
    refused(json!({ "replicas": 3, "zones": zones }), "that are not draining");
    accepted(json!({ "replicas": 3, "zones": zones, "zoneFailurePolicy": "BestEffort" }));
    let all = json!([{ "name": "a", "state": "Draining" }]);
    refused(json!({ "replicas": 3, "zones": all }), "all zones are draining");
}

#[test]
fn best_effort_accepts_layouts_that_required_rejects() {
    for zones in [zones(&[None, None]), zones(&[Some(2), Some(1)])] {
        accepted(json!({ "replicas": 3, "zones": zones, "zoneFailurePolicy": "BestEffort" }));
    }
}

#[test]
fn two_names_for_one_zone_are_refused() {
    let zones = json!([
        { "name": "a", "topologyValue": "c" }, { "name": "b" }, { "name": "c" },
    ]);
    refused(json!({ "replicas": 3, "zones": zones }), "same topologyValue");
}

#[test]
fn reserved_config_keys_are_rejected_with_and_without_prefix() {
    for key in OWNED_CONFIG_KEYS {
        let key = if key.ends_with('.') { format!("{key}1") } else { key.to_owned() };
        for key in [key.clone(), format!("zookeeper.{key}")] {
            refused(json!({ "replicas": 1, "config": { key: "x" } }), "belongs to the operator");
        }
    }
    let fine = json!({ "tickTime": "1000", "4lw.commands.whitelist": "*", "snapCount": "1" });
    accepted(json!({ "replicas": 1, "config": fine }));
    refused(json!({ "replicas": 1, "config": { "a b": "1" } }), "keys of config");
}

#[test]
fn config_keys_of_optional_features_are_accepted() {
    let config = json!({
        "admin.enableServer": "true",
        "admin.serverPort": 8080,
        "audit.enable": "true",
        "enforceQuota": "true",
        "extendedTypesEnabled": "true",
        "localSessionsEnabled": "true",
        "localSessionsUpgradingEnabled": "true",
        "readonlymode.enabled": "true",
        "snapshot.compression.method": "snappy",
        "zab.memoryBytes": 8_589_934_592_u64,
        "znode.container.checkIntervalMs": 1000,
    });
    accepted(json!({ "replicas": 1, "config": config }));
}

#[test]
fn storage_class_of_a_single_voter_is_immutable_after_bootstrap() {
    let data = |size: &str, class: Option<&str>| {
        let mut data = json!({ "size": size });
        if let Some(class) = class {
            data["storageClassName"] = json!(class);
        }
        cluster("x", json!({ "replicas": 1, "storage": { "data": data } }))
    };
    let mut old = data("1Gi", Some("fast"));
    check(&data("1Gi", Some("slow")), Some(&old)).unwrap();
    old["status"] = json!({ "bootstrapped": false });
    check(&data("1Gi", None), Some(&old)).unwrap();
    old["status"] = json!({ "bootstrapped": true });
    // The size may also decrease, so that an impossible size can be reverted.
    for size in ["512Mi", "2Gi"] {
        check(&data(size, Some("fast")), Some(&old)).unwrap();
    }
    for class in [None, Some("slow")] {
        let changed = check(&data("1Gi", class), Some(&old)).unwrap_err();
        assert!(changed.contains("storageClassName cannot be changed"), "{changed}");
    }
    for size in ["x", "0", "-1Gi"] {
        let wrong = check(&data(size, None), None).unwrap_err();
        assert!(wrong.contains("quantity above 0"), "{wrong}");
    }
}

#[test]
fn log_volume_is_immutable_after_bootstrap() {
    let with = |storage: Value| cluster("x", json!({ "replicas": 1, "storage": storage }));
    let logs = [json!({}), json!({ "log": {} }), json!({ "log": { "storageClassName": "fast" } })];
    for (old, new) in logs.iter().flat_map(|old| logs.iter().map(move |new| (old, new))) {
        let mut before = with(old.clone());
        check(&with(new.clone()), Some(&before)).unwrap();
        before["status"] = json!({ "bootstrapped": true });
        let answer = check(&with(new.clone()), Some(&before));
        match old == new {
            true => answer.unwrap(),
            false => assert!(answer.unwrap_err().contains("the transaction log cannot be moved")),
        }
    }
    let mut before = with(json!({ "log": { "size": "1Gi" } }));
    before["status"] = json!({ "bootstrapped": true });
    check(&with(json!({ "log": { "size": "2Gi" } })), Some(&before)).unwrap();
}

#[test]
fn storage_classes_of_three_voters_can_change_but_their_volume_layout_cannot() {
    let with = |storage: Value| cluster("x", json!({ "replicas": 3, "storage": storage }));
    let mut before = with(json!({ "log": {} }));
    before["status"] = json!({ "bootstrapped": true });
    let fast = json!({ "storageClassName": "fast" });
    check(&with(json!({ "data": fast, "log": fast })), Some(&before)).unwrap();
    let error = check(&with(json!({ "data": fast })), Some(&before)).unwrap_err();
    assert!(error.contains("cannot be added or removed"), "{error}");
}

/// Server-side apply turns an object that loses its last field into null, which is invalid.
#[test]
fn storage_status_is_never_an_empty_object() {
    assert_eq!(json!(planner::crd::status::StorageStatus::default()), json!({ "changing": false }));
}

#[test]
fn zero_replicas_point_to_stopping_the_ensemble() {
    refused(json!({ "replicas": 0 }), "set spec.maintenance.stopped");
}

#[test]
fn status_of_a_new_resource_is_unobserved_and_readable() {
    for definition in definitions() {
        let definition = json!(definition);
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let default = &schema["properties"]["status"]["default"];
        assert_eq!(default["observedGeneration"], -1);
        serde_json::from_value::<planner::crd::ZabClusterStatus>(default.clone()).unwrap();
        serde_json::from_value::<planner::crd::ZabObserverPoolStatus>(default.clone()).unwrap();
        serde_json::from_value::<planner::crd::ZabUserStatus>(default.clone()).unwrap();
    }
}

#[test]
fn name_must_be_usable_in_pod_and_service_names() {
    let spec = || json!({ "replicas": 1 });
    for name in ["x", "three-zones", &"x".repeat(40)] {
        check(&cluster(name, spec()), None).unwrap();
    }
    for name in ["1x", "a.b", "x-", &"x".repeat(41)] {
        check(&cluster(name, spec()), None).unwrap_err();
    }
}

#[test]
fn longest_names_fit_into_label_values() {
    // A StatefulSet's name, a dash and ten characters must fit into a label value.
    let set = planner::names::stateful_set(&"x".repeat(40), Some(&"z".repeat(11)));
    assert!(set.len() + 1 + 10 <= 63);
}

#[test]
fn preferred_leader_zones_must_exist() {
    let zones = zones(&[None, None, None]);
    let wanted =
        |names: Value| json!({ "replicas": 3, "zones": zones, "preferredLeaderZones": names });
    accepted(wanted(json!([])));
    accepted(wanted(json!(["a", "c"])));
    refused(wanted(json!(["a", "d"])), "must match a zones[].name");
    refused(json!({ "replicas": 3, "preferredLeaderZones": ["a"] }), "must match a zones[].name");
}

/// The pods of the pool and of the ensemble would have the same names.
#[test]
fn pool_name_must_not_collide_with_its_ensemble() {
    let pool = |name: &str, cluster: &str| {
        let raw = json!({
            "apiVersion": "zab.dev/v1", "kind": "ZabObserverPool",
            "metadata": { "name": name }, "spec": { "cluster": cluster },
        });
        let pool: ZabObserverPool = serde_json::from_value(raw).unwrap();
        serde_json::to_value(pool).unwrap()
    };
    let check = |new: &Value, old| check_by(&pool_definition(), new, old);
    for (name, cluster) in [("reads", "x"), ("x-reads", "x"), ("x", "x"), (&"x".repeat(31), "x")] {
        check(&pool(name, cluster), None).unwrap();
    }
    for (name, cluster) in [("x", "x-observer"), ("x", "x-observer-a"), (&"x".repeat(32), "x")] {
        check(&pool(name, cluster), None).unwrap_err();
    }
    let moved = check(&pool("reads", "y"), Some(&pool("reads", "x"))).unwrap_err();
    assert!(moved.contains("create a new pool"), "{moved}");
}

#[test]
fn specs_that_the_first_release_accepted_are_accepted() {
    let zones =
        json!([{ "name": "observer" }, { "name": "observer-a" }, { "name": "my-observer" }]);
    accepted(json!({ "replicas": 3, "zones": zones }));
    for prefix in ["", "zookeeper."] {
        let key = format!("{prefix}DigestAuthenticationProvider.superDigest");
        accepted(json!({ "config": { key: "super:lK75jTNcA+U9vtVEw5vB51mj/w4=" } }));
    }
}

/// If pools were in the category `zab`, that name would expand to both kinds. `kubectl get zab
/// NAME` would then fail, because it cannot look up a name in two kinds.
#[test]
fn short_name_zab_selects_only_ensembles() {
    let names = pool_definition().spec.names;
    assert_eq!((names.categories, names.short_names), (None, Some(vec!["zabop".to_owned()])));
}

#[test]
fn crd_is_small_enough_for_client_side_apply() {
    let json = serde_json::to_string(&definition()).unwrap();
    assert!(json.len() < 100_000, "{} bytes", json.len());
}

/// After changing the types, regenerate the files with `UPDATE_GOLDENFILES=1`.
#[test]
fn committed_crds_match_the_types() {
    let files = definitions().map(|it| {
        (format!("crds/{}.yaml", it.metadata.name.as_ref().unwrap()), yaml(&it).unwrap())
    });
    let chart = ("charts/zab-operator/templates/crd.yaml".to_owned(), chart_template().unwrap());
    for (path, text) in files.iter().chain([&chart]) {
        if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
            std::fs::write(repository_path(path), text).unwrap();
        }
        assert!(read(path) == *text, "{path} is out of date; rerun with UPDATE_GOLDENFILES=1");
    }
}

#[test]
fn crds_contain_no_template_delimiters() {
    for definition in definitions() {
        let yaml = yaml(&definition).unwrap();
        assert!(!yaml.contains("{{") && !yaml.contains("}}"));
    }
}

#[test]
fn crds_are_not_pruned_by_argo_cd_or_flux() {
    for definition in definitions() {
        let annotations = definition.metadata.annotations.unwrap();
        assert_eq!(annotations["argocd.argoproj.io/sync-options"], "Prune=false,Delete=false");
        assert_eq!(annotations["kustomize.toolkit.fluxcd.io/prune"], "disabled");
    }
}

/// Deleting a CRD deletes all its resources. Users of other operators have lost every ensemble by
/// uninstalling a chart.
#[test]
fn crds_survive_helm_uninstall() {
    let template = chart_template().unwrap();
    assert_eq!(template.matches("helm.sh/resource-policy: keep").count(), 5, "{template}");
}

/// The API server drops empty lists, so tools that diff the CRD would report permanent drift.
#[test]
fn crds_contain_no_empty_lists() {
    fn empty(value: &Value, path: &str, found: &mut Vec<String>) {
        match value {
            Value::Array(items) if items.is_empty() => found.push(path.to_owned()),
            Value::Array(items) => items.iter().for_each(|item| empty(item, path, found)),
            Value::Object(fields) => {
                fields.iter().for_each(|(name, it)| empty(it, &format!("{path}/{name}"), found));
            }
            _ => {}
        }
    }
    let mut found = Vec::new();
    for definition in definitions() {
        empty(&serde_json::to_value(definition).unwrap(), "", &mut found);
    }
    // An empty list is valid as a field's default.
    found.retain(|path| !path.ends_with("/default"));
    assert_eq!(found, Vec::<String>::new());
}

#[test]
fn sites_on_one_host_must_not_share_node_ports() {
    for (second_host, second_port, is_valid) in
        [("a.example", 30_000, true), ("a.example", 29_970, false), ("b.example", 29_970, true)]
    {
        let mut spec = crate::federation::layout(&[1, 1, 1], "a");
        for (site, host, port) in [(0, "a.example", 30_000), (1, second_host, second_port)] {
            spec["sites"][site]["services"] =
                json!({ "hostPattern": host, "type": "NodePort", "firstNodePort": port });
        }
        let object = json!({ "metadata": { "name": "x" }, "spec": spec });
        let refusal = check(&object, None).err();
        assert_eq!(refusal.is_none(), is_valid, "{refusal:?}");
        assert!(refusal.is_none_or(|it| it.contains("the same host and node ports")));
    }
}

#[test]
fn examples_are_accepted() {
    let example = serde_saphyr::from_str(&read("docs/examples/three-zones.yaml")).unwrap();
    let example: ZabCluster = serde_json::from_value(example).unwrap();
    let value = serde_json::to_value(&example).unwrap();
    check(&value, None).unwrap();
}

fn read(path: &str) -> String {
    std::fs::read_to_string(repository_path(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn repository_path(path: &str) -> String {
    format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn fields_missing_from_an_older_crd_are_listed() {
    let own = serde_json::to_value(definition()).unwrap();
    let own = &own["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    assert_eq!(missing_fields(&definition(), own), Vec::<String>::new());
    let mut older = own.clone();
    let spec = &mut older["properties"]["spec"]["properties"];
    spec["rollout"]["properties"].as_object_mut().unwrap().remove("restartNonce");
    spec["zones"]["items"]["properties"].as_object_mut().unwrap().remove("voters");
    assert_eq!(
        missing_fields(&definition(), &older),
        ["spec.rollout.restartNonce", "spec.zones.voters"]
    );
    assert_eq!(missing_fields(&definition(), &Value::Null), ["spec", "status"]);
}
