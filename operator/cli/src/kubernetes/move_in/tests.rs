//! Sources in the layouts of common charts, read through a simulated container. The lab tests run
//! the scripts and the printed commands.

use anyhow::{Context as _, Result};
use k8s_openapi::api::apps::v1::DeploymentSpec;
use planner::crd::spec::{Auth, ZabClusterSpec};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::script::Kubectl;
use super::server::{self, Server};
use super::source::{PolicySpec, Source, WithSpec, items};
use super::{instructions, manifest, settings, steps};

mod before_the_stop;
mod gitops;
mod promises;

/// A part of the steps that restart the source.
const RESTART: &str = "--wait-for-quorum";
const PASSWORD: &str = "hunter2";
const JAAS: &str = "Server { org.apache.zookeeper.server.auth.DigestLoginModule required \
                    user_app=\"hunter2\"; };";
const THREE: &str = "server.1=zk-0.zk-headless:2888:3888\nserver.2=zk-1.zk-headless:2888:3888\n\
                     server.3=zk-2.zk-headless:2888:3888\n";

/// A StatefulSet `zk` with the Services `zk` and `zk-headless`.
struct Layout {
    replicas: usize,
    program: &'static str,
    flags: String,
    environment: &'static str,
    config: String,
    files: Vec<(&'static str, &'static str)>,
    /// Each volume is a claim, unless its name is `empty`.
    mounts: Value,
    /// The mount points that the pod does not declare, as `mountinfo` writes them.
    image_volumes: &'static [&'static str],
    has_log: bool,
}

impl Layout {
    fn new(config: &str, flags: &str) -> Self {
        Self {
            replicas: if config.contains("server.2") { 3 } else { 1 },
            program: "/usr/bin/java",
            flags: flags.to_owned(),
            environment: "HOME=/\0",
            config: format!("dataDir=/data\nclientPort=2181\n{config}"),
            files: vec![("/jaas.conf", JAAS)],
            mounts: json!([{ "name": "data", "mountPath": "/data" }]),
            image_volumes: &[],
            has_log: true,
        }
    }

    fn mountinfo(&self) -> String {
        let mounts = self.mounts.as_array().unwrap().iter();
        let declared = mounts.map(|it| it["mountPath"].as_str().unwrap().trim_end_matches('/'));
        let points = ["/"].into_iter().chain(declared).chain(self.image_volumes.iter().copied());
        points.map(|point| format!("7 6 8:1 /x {point} rw - ext4 /dev/sda rw\n")).collect()
    }

    fn server(&self, ordinal: usize) -> Server {
        let volumes = self.mounts.as_array().unwrap().iter().map(|mount| {
            let name = mount["name"].as_str().unwrap();
            let claim = json!({ "claimName": format!("{name}-zk-{ordinal}") });
            json!({ "name": name, "persistentVolumeClaim": (name != "empty").then_some(claim) })
        });
        let pod = json!({
            "metadata": { "name": format!("zk-{ordinal}"), "labels": { "app": "zk" } },
            "spec": { "volumes": Vec::from_iter(volumes) },
        });
        let container = json!({
            "name": "zookeeper", "volumeMounts": self.mounts,
            "ports": [{ "name": "client", "containerPort": 2181 }],
        });
        let words = match self.program.ends_with("java") {
            true => format!("{} org.apache.zookeeper.server.quorum.QuorumPeerMain ", self.flags),
            false => String::new(),
        };
        let words = format!("7 {} {words}/zoo.cfg", self.program);
        let words = String::from_iter(words.split_whitespace().flat_map(|it| [it, "\0"]));
        let probe = "\u{1}12\0java\0org.apache.zookeeper.ZooKeeperMain\0ls\0";
        let id = (ordinal + 1).to_string();
        let run = async |script: &str, arguments: &[&str]| {
            let text = match (script, arguments) {
                (server::PROCESSES, _) => format!("{probe}\u{1}{words}"),
                (server::ENVIRONMENT, ["7"]) => self.environment.to_owned(),
                (server::REAL_PATH, ["7", path]) => format!("{path}\n"),
                (server::HAS_LOG, _) => "log.1\n".repeat(self.has_log.into()),
                (server::LISTING, _) => String::new(),
                (server::FILE, ["7", "/proc/7/mountinfo"]) => self.mountinfo(),
                (server::FILE, ["7", "/zoo.cfg"]) => self.config.clone(),
                (server::FILE, ["7", "/proc/7/status"]) => {
                    "Uid:\t1000\nVmRSS:\t 150000 kB\n".to_owned()
                }
                (server::FILE, ["7", path]) if path.ends_with("/myid") => format!("{id}\n"),
                _ => self.files.iter().find(|it| it.0 == arguments[1]).context("no file")?.1.into(),
            };
            Ok(text.into_bytes())
        };
        futures::FutureExt::now_or_never(Server::read((&typed(pod), &typed(container)), run))
            .unwrap()
            .unwrap()
            .unwrap()
    }

    fn source(&self) -> Source {
        let service = |name: &str, address: &str| {
            let ports = json!([{ "name": "tcp-client", "port": 2181, "targetPort": "client" }]);
            let spec = json!({ "selector": { "app": "zk" }, "clusterIP": address, "ports": ports });
            typed(json!({ "metadata": { "name": name }, "spec": spec }))
        };
        let claim = |name: &str, size: &str| {
            let resources = json!({ "requests": { "storage": size } });
            let spec = json!({ "resources": resources, "storageClassName": "fast" });
            typed(json!({ "metadata": { "name": name }, "spec": spec }))
        };
        let fields = json!({ "properties": { "fromVolume": {}, "fromZooKeeper": {} } });
        Source {
            set: typed(json!({ "metadata": { "name": "zk", "namespace": "shop" } })),
            spec: typed(json!({
                "replicas": self.replicas, "serviceName": "zk-headless",
                "selector": { "matchLabels": { "app": "zk" } },
            })),
            servers: (0..self.replicas).map(|ordinal| self.server(ordinal)).collect(),
            has_unlisted_words: Some(false),
            has_digests: true,
            owners: Vec::new(),
            applications: Vec::new(),
            pravega_operators: Vec::new(),
            schema: json!({ "properties": { "spec": { "properties": { "bootstrap": fields } } } }),
            operators: vec![operator("zab-operator:0.10.0", "shop")],
            services: vec![service("zk", "10.0.0.1"), service("zk-headless", "None")],
            claims: vec![claim("data-zk-0", "8Gi"), claim("log-zk-0", "2Gi")],
            policies: Vec::new(),
            ensembles: Vec::new(),
            plugin_policies: Vec::new(),
        }
    }
}

fn typed<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn operator(image: &str, namespaces: &str) -> WithSpec<DeploymentSpec> {
    let container = json!({ "image": image, "args": [format!("--watch-namespaces={namespaces}")] });
    let labels = json!({ "app.kubernetes.io/version": "0.7.0" });
    typed(json!({
        "metadata": { "name": "operator", "namespace": "system", "labels": labels },
        "spec": { "template": { "spec": { "containers": [container] } } },
    }))
}

fn policy(rules: &Value) -> WithSpec<PolicySpec> {
    let spec = json!({ "podSelector": {}, "policyTypes": ["Ingress"], "ingress": rules });
    typed(json!({ "metadata": { "name": "zk" }, "spec": spec }))
}

fn output(source: &Source, without: &[String]) -> Result<String> {
    let manifest = manifest::build(source, None, without)?;
    let (steps, back) = steps::build(source, &manifest, Kubectl { namespace: "shop", options: "" });
    let spec = &manifest.object["spec"];
    assert_known(spec, &json!(serde_json::from_value::<ZabClusterSpec>(spec.clone())?));
    let yaml = serde_saphyr::to_string(&manifest.object)?;
    let text = format!("{yaml}---\n{}", instructions(&manifest, &steps, &back));
    assert!(!text.contains(PASSWORD), "{text}");
    Ok(text)
}

/// Checks that the CRD has each field of `printed`.
fn assert_known(printed: &Value, parsed: &Value) {
    match printed.as_object() {
        Some(fields) => fields.iter().for_each(|(name, it)| assert_known(it, &parsed[name])),
        None => assert_eq!(printed, parsed),
    }
}

fn spec(source: &Source) -> Value {
    manifest::build(source, None, &[]).unwrap().object["spec"].take()
}

fn refusal(source: &Source) -> String {
    let message = output(source, &[]).unwrap_err().to_string();
    assert!(!message.contains(PASSWORD), "{message}");
    message
}

fn assert_golden(name: &str, source: &Source) {
    let path = format!("{}/testdata/move_in/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    let text = output(source, &[]).unwrap();
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(&path, &text).unwrap();
    }
    assert_eq!(std::fs::read_to_string(path).unwrap(), text);
}

#[test]
fn standalone_server_of_bitnami_with_sasl_and_argo_cd() {
    let config = "dataDir=/bitnami/zookeeper/data\ntickTime=2000\npreAllocSize=65536\n\
                  authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
                  ssl.keyStore.password=hunter2\nadmin.serverPort=8080\n";
    let flags = "-Xmx1000m -Xmx1024m -Djava.security.auth.login.config=/jaas.conf -Dkey=hunter2 \
                 -Dzookeeper.DigestAuthenticationProvider.superDigest=super:hunter2";
    let mounts = json!([{ "name": "data", "mountPath": "/bitnami/zookeeper" }]);
    let mut source = Layout { mounts, ..Layout::new(config, flags) }.source();
    source.set.metadata.annotations =
        typed(json!({ "argocd.argoproj.io/tracking-id": "signoz:apps/StatefulSet:shop/zk" }));
    source.set.metadata.labels = typed(json!({ "app.kubernetes.io/instance": "signoz" }));
    assert_golden("bitnami", &source);
}

#[test]
fn standalone_server_of_pinot_with_two_claims_that_scaling_deletes() {
    let config = "dataLogDir=/datalog\nserver.1=zk-0.zk-headless:2888:3888;2181\n";
    let mounts = json!([
        { "name": "data", "mountPath": "/data" }, { "name": "log", "mountPath": "/datalog" },
    ]);
    let mut source = Layout { mounts, ..Layout::new(config, "-Djute.maxbuffer=4000000") }.source();
    source.set.metadata.annotations = typed(json!({ "meta.helm.sh/release-name": "pinot" }));
    source.set.metadata.labels = typed(json!({
        "helm.toolkit.fluxcd.io/name": "pinot", "helm.toolkit.fluxcd.io/namespace": "flux-system",
    }));
    source.spec.persistent_volume_claim_retention_policy = typed(json!({ "whenScaled": "Delete" }));
    assert_golden("pinot", &source);
}

#[test]
fn ensemble_of_solr_with_pravega_and_a_network_policy() {
    let config = "skipACL=yes\nstandaloneEnabled=false\ndynamicConfigFile=/dynamic\n";
    let layout =
        Layout { replicas: 3, files: vec![("/dynamic", THREE)], ..Layout::new(config, "") };
    let mut source = layout.source();
    let persistence = json!({ "persistence": { "reclaimPolicy": "Delete" } });
    let solr = json!({ "zookeeperRef": { "provided": persistence } });
    source.owners = typed(json!([
        {
            "apiVersion": "zookeeper.pravega.io/v1beta1", "kind": "ZookeeperCluster",
            "metadata": { "name": "zk", "finalizers": ["cleanUpZookeeperPVC", "other"] },
            "spec": persistence,
        },
        {
            "apiVersion": "solr.apache.org/v1beta1", "kind": "SolrCloud",
            "metadata": { "name": "search" }, "spec": solr,
        },
    ]));
    source.pravega_operators = vec![operator("zookeeper-operator", "")];
    source.services[0].metadata.owner_references = typed(json!([{ "name": "zk" }]));
    source.policies = vec![policy(&json!([{ "ports": [{ "port": 2181 }] }]))];
    assert_golden("solr", &source);
}

#[test]
fn ensemble_without_claims_on_another_port_is_not_restarted() {
    let mounts = json!([{ "name": "empty", "mountPath": "/data" }]);
    let config = format!("{THREE}clientPort=2000\n");
    let mut source = Layout { mounts, ..Layout::new(&config, "") }.source();
    source.services[0].spec.ports.as_mut().unwrap()[0].target_port = typed(json!(2000));
    source.servers.pop();
    assert_golden("empty_dir", &source);
}

#[test]
fn ensemble_is_restarted_only_if_it_keeps_its_majority() {
    let restarts = |source: &Source| output(source, &[]).unwrap().contains(RESTART);
    let mut source = Layout::new(THREE, "").source();
    assert!(restarts(&source));
    source.servers.pop();
    assert!(!restarts(&source));
    assert!(!restarts(&Layout::new("standaloneEnabled=false\nserver.1=zk-0:1:2", "").source()));
}

#[test]
fn setting_counts_only_where_the_source_reads_it() {
    let (yes, no) = (json!("yes"), Value::Null);
    for (config, flags, environment, expected) in [
        ("skipACL = yes ", "", "", &yes),
        ("", "-Dzookeeper.skipACL=yes", "", &yes),
        ("", "@/flags", "", &yes),
        ("", "-XX:VMOptionsFile=/flags", "", &yes),
        ("", "", "JAVA_TOOL_OPTIONS=-Da='b c' \"-Dzookeeper.skipACL=yes\"\0", &yes),
        ("", "-Dzookeeper.skipACL=no", "_JAVA_OPTIONS=-Dzookeeper.skipACL=yes\0", &yes),
        ("", "-Dzookeeper.skipACL=no", "JDK_JAVA_OPTIONS=-Dzookeeper.skipACL=yes\0", &json!("no")),
        ("skipACL=no", "-Dzookeeper.skipACL=yes", "", &json!("no")),
        ("", "-DskipACL=yes", "JVMFLAGS=-Dzookeeper.skipACL=yes\0", &no),
        ("zookeeper.skipACL=yes", "", "", &no),
        ("skipACL=true", "", "", &no),
    ] {
        let files = vec![("/flags", "# -Dzookeeper.skipACL=no\n-Dzookeeper.skipACL=yes # no\n")];
        let source = Layout { environment, files, ..Layout::new(config, flags) }.source();
        assert_eq!(&spec(&source)["config"]["skipACL"], expected, "{config} {flags} {environment}");
    }
    let flags = "-Djute.maxbuffer=0x400000 -Dzookeeper.tickTime=1";
    let config = &spec(&Layout::new("jute.maxbuffer=2048\ninitLimit=0", flags).source())["config"];
    assert_eq!(*config, json!({ "jute.maxbuffer": "0x400000", "tickTime": "3000" }));
}

#[test]
fn compatible_image_is_read_as_zab_server_reads_it() {
    let zab = |environment| {
        Layout { program: "/bin/zab-server", environment, ..Layout::new("", "") }.source()
    };
    let source = zab("JVMFLAGS=-Djute.maxbuffer=4096\0ZAB_COMPATIBLE_IMAGE=official\0");
    assert_eq!(spec(&source)["config"]["jute.maxbuffer"], "4096");
    assert!(refusal(&zab("ZAB_ENFORCE_AUTH_ENABLED=true\0")).contains("ZAB_ENFORCE_AUTH_ENABLED"));
}

#[test]
fn carried_keys_have_the_java_properties_of_the_server() {
    let mut unseen = Vec::from(settings::CARRIED);
    for row in zab_server::config::key_table().lines().skip(2) {
        let cells = Vec::from_iter(row.split(" | ").map(|it| it.trim_matches(['|', ' ', '`'])));
        let (key, property) = (cells[0], cells[cells.len() - 1]);
        unseen.retain(|it| !settings::is_in(&[*it], key));
        if settings::is_in(&settings::CARRIED, key) && !key.starts_with("zab.") {
            let prefixed = format!("zookeeper.{key}");
            let found =
                [key, &prefixed].into_iter().find(|it| server::key_of_property(it).is_some());
            assert_eq!(found.unwrap_or_default(), property, "{key}");
        }
    }
    assert_eq!(unseen, ["authProvider.", "superUser."]);
}

#[test]
fn setting_that_cannot_be_reproduced_is_refused_until_it_is_left_out() {
    let jaas = "java.security.auth.login.config";
    let files = vec![
        ("/kerberos", "Server { com.sun.security.auth.module.Krb5LoginModule required; };"),
        ("/property", "Server { a.B required user_app=\"${hunter2}\"; };"),
        ("/broken", "hunter2"),
    ];
    for (key, value) in [
        ("secureClientPort", "2281"),
        ("client.portUnification", "true"),
        ("clientPortAddress", "127.0.0.1"),
        ("sslQuorum", "true"),
        ("quorum.auth.serverRequireSasl", "true"),
        ("authProvider.1", "com.example.Provider"),
        ("letAnySaslUserDoX", "1"),
        ("emulate353TTLNodes", "true"),
        ("DigestAuthenticationProvider.digestAlg", "SHA-256"),
        (jaas, "/kerberos"),
        (jaas, "/property"),
        (jaas, "/broken"),
        (jaas, "/missing"),
    ] {
        let layout = Layout::new(&format!("{THREE}{key}={value}"), "");
        let source = Layout { files: files.clone(), ..layout }.source();
        let message = refusal(&source);
        let without = message.split_once("--without=").unwrap().1;
        assert_eq!(without, key);
        let text = output(&source, &[without.to_owned()]).unwrap();
        assert!(text.contains(&format!("You passed --without: {key}\n")), "{text}");
    }
    // A standalone server has no peers.
    output(&Layout::new("sslQuorum=true\nclient.portUnification=false", "").source(), &[]).unwrap();
}

#[test]
fn standalone_server_needs_both_directories_on_claims() {
    let mount = |name: &str, path: &str| json!({ "name": name, "mountPath": path });
    let data = mount("data", "/data/");
    let part = json!({ "name": "data", "mountPath": "/data", "subPathExpr": "all/$(POD)" });
    for (config, mounts, expected) in [
        ("", json!([]), Err("dataDir")),
        ("", json!([mount("empty", "/data")]), Err("dataDir")),
        ("dataLogDir=/datalog", json!([data]), Err("dataLogDir")),
        ("dataLogDir=/data/log", json!([data, mount("empty", "/data/log")]), Err("dataLogDir")),
        ("", json!([data, mount("empty", "/data/version-2")]), Err("dataDir")),
        ("dataLogDir=/data/log", json!([data]), Ok(json!([".", "log"]))),
        ("dataLogDir=", json!([part]), Ok(json!(["all/zk-0", "all/zk-0"]))),
    ] {
        let source =
            Layout { mounts, environment: "POD=zk-0\0", ..Layout::new(config, "") }.source();
        match expected {
            Err(key) => assert!(refusal(&source).starts_with(&format!("{key} of zk-0 is not on"))),
            Ok(paths) => {
                let volume = &spec(&source)["bootstrap"]["fromVolume"];
                assert_eq!(json!([volume["path"], volume["logPath"]]), paths);
            }
        }
    }
}

#[test]
fn members_decide_the_way_and_the_ids() {
    let bootstrap = |config: &str| spec(&Layout::new(config, "").source())["bootstrap"].take();
    let alone = |host| bootstrap(&format!("standaloneEnabled=false\nserver.1={host}:1:2"));
    assert!(alone("localhost")["fromVolume"].is_object());
    assert_eq!(
        alone("0.0.0.0")["fromZooKeeper"]["servers"][0]["host"],
        "zk-0.zk-headless.shop.svc"
    );
    let observed = &bootstrap(&format!("{THREE}server.101=other:1:2:observer"))["fromZooKeeper"];
    assert_eq!(observed["servers"].as_array().unwrap().len(), 3);
    assert_eq!(observed["firstServerId"], 112);
    let shrunk =
        Layout { files: vec![("/data/version-2/currentEpoch", "3")], ..Layout::new("", "") };
    assert_eq!(spec(&shrunk.source())["bootstrap"]["fromVolume"]["acceptEnsembleMember"], true);
    let outside = Layout { replicas: 1, ..Layout::new(THREE, "") };
    assert!(refusal(&outside.source()).contains("voters outside zk"));
    let separate = Layout { replicas: 2, ..Layout::new("", "") };
    assert!(refusal(&separate.source()).contains("do not share their data"));
    let mut rolling = Layout::new(THREE, "").source();
    rolling.servers[2].settings.insert("skipACL".to_owned(), "yes".to_owned());
    assert!(refusal(&rolling).contains("zk-0 and zk-2 differ in skipACL"));
}

#[test]
fn crd_or_operator_that_would_start_empty_is_refused() {
    for (image, namespaces, is_refused) in [
        ("host:5000/zab-operator:0.8.0", "a,shop", true),
        ("zab-operator@sha256:12", "shop", true),
        ("zab-operator:0.8.0", "other", false),
        ("zab-operator:0.9.0", "shop", true),
        ("zab-operator:v0.10.0-rc.1@sha256:12", "shop", false),
    ] {
        for members in ["", THREE] {
            let operators = vec![operator(image, namespaces)];
            let source = Source { operators, ..Layout::new(members, "").source() };
            let error = output(&source, &[]).err().map(|error| error.to_string());
            assert_eq!(error.is_some(), is_refused, "{image}");
            assert!(error.is_none_or(|error| error.ends_with("its CRDs first")), "{image}");
        }
    }
    let mut source = Layout::new("", "").source();
    source.schema["properties"]["spec"]["properties"]["bootstrap"] = json!({});
    assert!(refusal(&source).contains("CRD lacks spec.bootstrap.fromVolume"));
    source.schema = Value::Null;
    assert!(refusal(&source).contains("Install the operator"));
}

#[test]
fn manifest_has_only_fields_that_the_oldest_operator_knows() {
    fn check(value: &Value, schema: &Value) {
        for (field, value) in value.as_object().into_iter().flatten() {
            // A map has no properties.
            let Some(properties) = schema["properties"].as_object() else { return };
            check(value, properties.get(field).expect(field));
        }
        items(value).for_each(|item| check(item, &schema["items"]));
    }
    let path = "../tests/released/4042395/crds/zabclusters.zab.dev.yaml";
    let text = std::fs::read_to_string(format!("{}/{path}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let crd: Value = serde_saphyr::from_str(&text).unwrap();
    let schema = crd.pointer("/spec/versions/0/schema/openAPIV3Schema/properties/spec").unwrap();
    let mounts = json!([
        { "name": "data", "mountPath": "/data" }, { "name": "log", "mountPath": "/log" },
    ]);
    let files = vec![
        ("/jaas.conf", JAAS),
        ("/data/version-2/currentEpoch", "3"),
        ("/proc/7/attr/current", "system_u:system_r:container_t:s0"),
    ];
    for members in [String::new(), format!("{THREE}server.101=other:1:2:observer")] {
        let config = format!("dataLogDir=/log\n{members}");
        let layout = Layout::new(&config, "-Djava.security.auth.login.config=/jaas.conf");
        let mut source = Layout { mounts: mounts.clone(), files: files.clone(), ..layout }.source();
        source.policies = vec![policy(&json!([{ "from": [{ "podSelector": {} }] }]))];
        check(&spec(&source), schema);
    }
}

#[test]
fn scheduling_and_cpu_are_copied() {
    let term = json!({ "matchExpressions": [{ "key": "disk", "operator": "Exists" }] });
    let terms = json!({ "nodeSelectorTerms": [term] });
    let nodes = json!({ "requiredDuringSchedulingIgnoredDuringExecution": terms });
    let mut expected = json!({
        "nodeSelector": { "pool": "a" }, "tolerations": [{ "operator": "Exists" }],
        "priorityClassName": "high", "affinity": { "nodeAffinity": nodes },
    });
    let mut source = Layout::new("", "").source();
    source.spec.template.spec = typed(expected.clone());
    source.servers[0].container.resources =
        typed(json!({ "requests": { "cpu": "1", "memory": "200Mi" }, "limits": { "cpu": "2" } }));
    expected["resources"] = json!({
        "requests": { "cpu": "1", "memory": "200Mi" }, "limits": { "cpu": "2", "memory": "448Mi" },
    });
    assert_eq!(spec(&source)["pods"], expected);
}

#[test]
fn name_with_other_data_is_refused_until_another_is_chosen() {
    let mut source = Layout::new("", "").source();
    let labels = json!({ "zab.dev/ensemble": "zk-zab" });
    let metadata = json!({ "name": "data-zk-zab-0", "labels": labels });
    source.claims.push(typed(json!({ "metadata": metadata, "spec": {} })));
    assert!(refusal(&source).starts_with("the PVC data-zk-zab-0 exists"));
    assert!(manifest::build(&source, Some("other"), &[]).is_ok());
    assert!(manifest::build(&source, Some("zk"), &[]).is_err());
    let waiting = manifest::build(&Layout::new("", "").source(), None, &[]).unwrap().object;
    source.ensembles = vec![typed(waiting)];
    assert!(refusal(&source).starts_with("the ZabCluster zk-zab exists"));
    for phase in ["Running", "Failed"] {
        source.ensembles[0].data["status"] = json!({ "restore": { "phase": phase } });
        output(&source, &[]).unwrap();
    }
}

#[test]
fn network_policy_admits_the_same_clients() {
    let peer = json!([{ "podSelector": { "matchLabels": { "client": "true" } } }]);
    let peers_only = json!({ "ports": [{ "port": 2888 }] });
    for (rules, expected) in [
        (json!([]), json!([])),
        (json!([peers_only, { "ports": [{ "port": "client" }], "from": peer }]), peer.clone()),
        (json!([{ "ports": [{ "port": 2000, "endPort": 3000 }], "from": peer }]), peer.clone()),
        (json!([{ "ports": [{ "port": 2181, "protocol": "UDP" }] }]), json!([])),
        (json!([{ "from": peer }, {}]), Value::Null),
    ] {
        let source = Source { policies: vec![policy(&rules)], ..Layout::new("", "").source() };
        assert_eq!(spec(&source)["networkPolicy"]["clientFrom"], expected, "{rules}");
        assert!(output(&source, &[]).unwrap().contains("the NetworkPolicy zk protects the source"));
    }
    let plugin_policies = vec!["ciliumnetworkpolicies.cilium.io/zk".to_owned()];
    let source = Source { plugin_policies, ..Layout::new("", "").source() };
    let text = output(&source, &[]).unwrap();
    assert!(text.contains("not carried over: ciliumnetworkpolicies.cilium.io/zk."), "{text}");
}

#[test]
fn servers_require_the_same_login_as_the_source() {
    let by_sasl = json!({ "enforce.auth.enabled": "true", "enforce.auth.schemes": "sasl" });
    let flags = "-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=sasl";
    for members in ["", THREE] {
        for (config, flags, expected) in [
            ("", "", json!({})),
            ("enforce.auth.enabled=true\nenforce.auth.schemes=sasl", "", by_sasl.clone()),
            ("", flags, by_sasl.clone()),
            (
                "sessionRequireClientSASLAuth=true",
                "",
                json!({ "sessionRequireClientSASLAuth": "true" }),
            ),
        ] {
            let mut spec = spec(&Layout::new(&format!("{members}{config}"), flags).source());
            assert_eq!(spec["auth"], json!({ "required": false }));
            let auth: Auth = serde_json::from_value(spec["auth"].take()).unwrap();
            let mut effective = serde_json::from_value(spec["config"].take()).unwrap();
            Auth::configure(Some(&auth), &mut effective);
            effective.remove("tickTime");
            assert_eq!(json!(effective), expected, "{members}{config} {flags}");
        }
    }
}

#[test]
fn memory_holds_the_largest_tree_that_the_source_can_have() {
    for (flags, limit, expected) in [
        ("-Xmx2G", None, "3072Mi"),
        ("-Xmx1073741824", Some("4Gi"), "1536Mi"),
        ("-Xmx1024m", Some("384Mi"), "576Mi"),
        ("-Xmx65536k", None, "256Mi"),
        ("", None, "448Mi"),
    ] {
        let mut source = Layout::new("", flags).source();
        source.servers[0].container.resources =
            limit.map(|limit| typed(json!({ "limits": { "memory": limit } })));
        assert_eq!(spec(&source)["pods"]["resources"]["limits"]["memory"], expected, "{flags}");
    }
}
