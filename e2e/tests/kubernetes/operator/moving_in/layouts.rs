//! Apache ZooKeeper in StatefulSets that have the names, directories and flags of other projects'
//! charts, and ClickHouse as its client. The pods run this host's programs.

use std::path::PathBuf;

use anyhow::Result;
use e2e::commands::Kubectl;
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::kubernetes::lab::{REGISTRY, lab_command};
use e2e::kubernetes::zookeeper;
use e2e::local::java;
use e2e::scratch::Scratch;
use serde_json::{Value, json};

/// As in the charts, `zoo.cfg` and the flags come from a script, and are in no object.
const START: &str = r#"set -e; mkdir -p "$DATA"; echo $((${HOSTNAME##*-} + 1)) > "$DATA/myid"
echo "dataDir=$DATA
$CONFIG" > /conf/zoo.cfg; echo "$MEMBERS" >> "/conf/$MEMBERS_FILE"
echo "$JAAS" > /conf/jaas.conf; echo "$LOGBACK" > /conf/logback.xml
exec $JAVA $FLAGS -cp "/jars/*:/conf" $MAIN /conf/zoo.cfg"#;
/// The limits are generous, because a JVM is slow on a busy machine.
const COMMON: &str = "clientPort=2181\ntickTime=2000\ninitLimit=30\nsyncLimit=15\n\
                      preAllocSize=1024\nadmin.enableServer=false\nquorumListenOnAllIPs=true\n";
pub(super) const PASSWORD: &str = "password-of-the-application";

pub(super) struct Layout {
    pub(super) name: &'static str,
    /// What follows the name in the name of the Service for clients.
    client_suffix: &'static str,
    replicas: u8,
    user: u32,
    /// The name and the mount path of each claim.
    claims: &'static [(&'static str, &'static str)],
    data: &'static str,
    config: &'static str,
    flags: &'static str,
    /// Changes the spec of the StatefulSet.
    edit: fn(&mut Value) -> Result<()>,
}

/// Bitnami's chart with `auth.client.enabled`. Its image has no locale, so Java hashes paths in
/// ASCII.
pub(super) const SIGNOZ: Layout = Layout {
    name: "signoz-zookeeper",
    client_suffix: "",
    replicas: 1,
    user: 1001,
    claims: &[("data", "/bitnami/zookeeper")],
    data: "/bitnami/zookeeper/data",
    config: "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    flags: "-Djava.security.auth.login.config=/conf/jaas.conf -Dzookeeper.fips-mode=false \
            -Dfile.encoding=US-ASCII",
    edit: |_| Ok(()),
};
pub(super) const PINOT: Layout = Layout {
    name: "pinot-zookeeper",
    user: 1000,
    claims: &[("data", "/data"), ("datalog", "/datalog")],
    data: "/data",
    config: "dataLogDir=/datalog\nstandaloneEnabled=true",
    flags: "-Djute.maxbuffer=4000000",
    ..SIGNOZ
};
pub(super) const PULSAR: Layout = Layout {
    name: "pulsar-zookeeper",
    replicas: 3,
    user: 10000,
    claims: &[("pulsar-zookeeper-data", "/pulsar/data")],
    data: "/pulsar/data/zookeeper",
    config: "forceSync=yes",
    flags: "-Djute.maxbuffer=10485760 -Dreadonlymode.enabled=false",
    ..SIGNOZ
};
pub(super) const SOLR: Layout = Layout {
    name: "search-solrcloud-zookeeper",
    client_suffix: "-client",
    replicas: 3,
    user: 1000,
    claims: &[("data", "/data")],
    data: "/data",
    config: "skipACL=yes\nstandaloneEnabled=false\nreconfigEnabled=true\n\
             dynamicConfigFile=/conf/zoo.cfg.dynamic",
    flags: "",
    ..SIGNOZ
};
pub(super) const CONFLUENT: Layout = Layout {
    name: "cp-zookeeper",
    claims: &[("data", "/var/lib/zookeeper")],
    data: "/var/lib/zookeeper/data",
    config: "dataLogDir=/var/lib/zookeeper/log",
    flags: "",
    edit: use_image_with_volumes,
    ..SIGNOZ
};
/// Altinity's manifests for ClickHouse, in which the first server is a quorum alone.
pub(super) const ALTINITY: Layout = Layout {
    name: "zookeeper",
    replicas: 3,
    config: "standaloneEnabled=false\n4lw.commands.whitelist=*\ngroup.1=1:2:3\nweight.1=10",
    flags: "-Dfile.encoding=US-ASCII",
    ..SIGNOZ
};
/// The tutorial of Kubernetes.
pub(super) const TUTORIAL: Layout =
    Layout { name: "zk", replicas: 3, config: "", flags: "", edit: use_release_3_4, ..SIGNOZ };

fn use_image_with_volumes(set: &mut Value) -> Result<()> {
    let scratch = Scratch::new("image-with-volumes")?;
    let archive = scratch.path().join("image.tar").display().to_string();
    let image = format!("{REGISTRY}/declares-volumes:1");
    let links = ["sh", "cat", "ls", "mkdir"].map(|name| format!("--link=/bin/{name}=busybox"));
    let mut pack = vec!["image", "pack", "--output", &archive, "--name", &image];
    pack.extend(["--volume=/var/lib/zookeeper/data", "--volume=/var/lib/zookeeper/log"]);
    pack.extend(["--file=/bin/busybox=/bin/busybox", "--entrypoint=/bin/sh"]);
    pack.extend(links.iter().map(String::as_str));
    lab_command(&pack)?;
    lab_command(&["image", "import", &archive])?;
    let pod = &mut set["template"]["spec"];
    pod["containers"][0]["image"] = json!(image);
    pod["securityContext"] = json!({});
    Ok(())
}

pub(super) fn jars_of_3_4() -> Result<PathBuf> {
    let pom = include_str!("../../../../clients/java/older-pom.xml").replace("VERSION", "3.4.14");
    java::jars_of("zookeeper-3.4.14", &pom)
}

/// The pods stop one at a time, and each only after its grace period, because a shell gets the
/// signal. The partition spares the test the rolling restart.
fn use_release_3_4(set: &mut Value) -> Result<()> {
    let text = set.to_string().replace(";2181", "").replace("exec $JAVA", "$JAVA");
    let text = text.replace("$MAIN /conf/zoo.cfg", "$MAIN /conf/zoo.cfg; exit");
    let [current, older] = [java::jars()?.canonicalize()?, jars_of_3_4()?.canonicalize()?];
    *set =
        serde_json::from_str(&text.replace(&*current.to_string_lossy(), &older.to_string_lossy()))?;
    set["podManagementPolicy"] = json!("OrderedReady");
    set["updateStrategy"] = json!({ "rollingUpdate": { "partition": 3 } });
    set["template"]["spec"]["terminationGracePeriodSeconds"] = json!(30);
    Ok(())
}

impl Layout {
    pub(super) fn service(&self) -> String {
        format!("{}{}", self.name, self.client_suffix)
    }

    pub(super) fn pod_host(&self, ordinal: u8) -> String {
        format!("{0}-{ordinal}.{0}-headless", self.name)
    }

    /// Creates the StatefulSet and its Services with `metadata`.
    pub(super) fn deploy(&self, kubectl: &Kubectl, metadata: &Value) -> Result<()> {
        let items = self.objects(kubectl, metadata)?;
        kubectl
            .apply(&json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string())?;
        self.wait_until_ready(kubectl)
    }

    pub(super) fn objects(&self, kubectl: &Kubectl, metadata: &Value) -> Result<[Value; 3]> {
        let (name, labels) = (self.name, json!({ "app": self.name }));
        let object = |version: &str, kind: &str, name: &str, spec: Value| {
            let mut metadata = metadata.clone();
            metadata["name"] = json!(name);
            json!({ "apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec })
        };
        let ports = json!([{ "name": "tcp-client", "port": 2181, "targetPort": "client" }]);
        let headless = json!({
            "selector": labels, "ports": ports,
            "clusterIP": "None", "publishNotReadyAddresses": true,
        });
        let claims = self.claims.iter().map(|(name, _)| {
            let resources = json!({ "requests": { "storage": "1Gi" } });
            let spec = json!({ "accessModes": ["ReadWriteOnce"], "resources": resources });
            json!({ "metadata": { "name": name }, "spec": spec })
        });
        let mut set = json!({
            "replicas": self.replicas, "serviceName": format!("{name}-headless"),
            "podManagementPolicy": "Parallel", "selector": { "matchLabels": labels },
            "persistentVolumeClaimRetentionPolicy": { "whenScaled": "Delete" },
            "template": { "metadata": { "labels": labels }, "spec": self.pod(kubectl)? },
            "volumeClaimTemplates": Vec::from_iter(claims),
        });
        (self.edit)(&mut set)?;
        Ok([
            object("v1", "Service", &self.service(), json!({ "selector": labels, "ports": ports })),
            object("v1", "Service", &format!("{name}-headless"), headless),
            object("apps/v1", "StatefulSet", name, set),
        ])
    }

    pub(super) fn wait_until_ready(&self, kubectl: &Kubectl) -> Result<()> {
        kubectl.run_for(TIMEOUT, &["rollout", "status", "statefulset", self.name]).map(drop)
    }

    fn pod(&self, kubectl: &Kubectl) -> Result<Value> {
        let domain = format!("{}.svc.cluster.local", kubectl.namespace());
        let line =
            |it| format!("server.{}={}.{domain}:2888:3888;2181\n", it + 1, self.pod_host(it));
        let is_dynamic = self.config.contains("dynamicConfigFile");
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
        let mut pod = shell(
            START,
            &[
                ("DATA", self.data),
                ("CONFIG", &format!("{COMMON}{}", self.config)),
                ("MEMBERS", &String::from_iter((0..self.replicas).map(line))),
                ("MEMBERS_FILE", if is_dynamic { "zoo.cfg.dynamic" } else { "zoo.cfg" }),
                ("JAAS", &format!("Server {{ {module} required user_app=\"{PASSWORD}\"; }};")),
                ("LOGBACK", java::LOGBACK),
                ("JAVA", &zookeeper::java_command()?.join(" ")),
                ("FLAGS", self.flags),
                ("MAIN", java::MAIN_CLASS),
            ],
        );
        pod["securityContext"] = json!({ "runAsUser": self.user, "fsGroup": self.user });
        let mounts = self.claims.iter().chain(&[("conf", "/conf")]);
        let container = &mut pod["containers"][0];
        container["volumeMounts"] =
            mounts.map(|(name, path)| json!({ "name": name, "mountPath": path })).collect();
        container["ports"] = json!([{ "name": "client", "containerPort": 2181 }]);
        container["readinessProbe"] = json!({ "tcpSocket": { "port": 2181 }, "periodSeconds": 2 });
        zookeeper::mount_java(&mut pod, &zookeeper::SYSTEM_DIRECTORIES)?;
        Ok(pod)
    }
}

/// Starts the pod `client`, which has a shell.
pub(super) fn deploy_client(kubectl: &Kubectl) -> Result<()> {
    kubectl.apply(&pod_object("client", shell("sleep 86400", &[])).to_string()).map(drop)
}

/// Starts the pod `clickhouse`, which has HTTP on its loopback port 8123.
pub(super) fn deploy_clickhouse(kubectl: &Kubectl, zookeeper_host: &str) -> Result<()> {
    let config = format!(
        "<yandex><logger><level>information</level><console>1</console></logger>\
         <listen_host>127.0.0.1</listen_host><http_port>8123</http_port><tcp_port>9000</tcp_port>\
         <interserver_http_host>127.0.0.1</interserver_http_host><timezone>UTC</timezone>\
         <interserver_http_port>9009</interserver_http_port><path>/conf/data/</path>\
         <mark_cache_size>1000000</mark_cache_size>\
         <zookeeper><node><host>{zookeeper_host}</host><port>2181</port></node></zookeeper>\
         <profiles><default/></profiles><quotas><default/></quotas><users><default><password/>\
         <networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota>\
         </default></users></yandex>"
    );
    let start = r#"cd /conf; echo "$CONFIG" > config.xml
exec /usr/sbin/clickhouse-server --config-file=/conf/config.xml"#;
    let mut pod = shell(start, &[("CONFIG", &config)]);
    zookeeper::mount_java(&mut pod, &zookeeper::SYSTEM_DIRECTORIES)?;
    kubectl.apply(&pod_object("clickhouse", pod).to_string()).map(drop)
}

fn pod_object(name: &str, spec: Value) -> Value {
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec })
}

/// Returns the spec of a pod that runs `script`, with an empty directory `/conf`.
fn shell(script: &str, variables: &[(&str, &str)]) -> Value {
    let variables = variables.iter().map(|(name, value)| json!({ "name": name, "value": value }));
    json!({
        "automountServiceAccountToken": false, "terminationGracePeriodSeconds": 5,
        "volumes": [{ "name": "conf", "emptyDir": {} }],
        "containers": [{
            "name": "main", "image": format!("{REGISTRY}/probe:1"),
            "command": ["/bin/sh", "-c", script], "env": Vec::from_iter(variables),
            "volumeMounts": [{ "name": "conf", "mountPath": "/conf" }],
        }],
    })
}
