//! Apache ZooKeeper on the lab: a StatefulSet of three voters, named as Bitnami's chart names them.
//!
//! The lab has no registry to pull an image from, so the pods mount this host's Java read-only.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use crate::commands::Kubectl;
use crate::kubernetes::lab::REGISTRY;
use crate::local::java;

/// The name of the StatefulSet and of its Service for clients.
pub const NAME: &str = "zookeeper";

/// The number of voters.
const VOTERS: u8 = 3;

/// The directories that the dynamic linker and the links of Debian's Java lead to.
const SYSTEM_DIRECTORIES: [&str; 3] = ["/usr", "/lib", "/lib64"];

/// The start script of a pod. Its arguments are the Java command line.
const SCRIPT: &str = r#"echo $((${HOSTNAME##*-} + 1)) > /data/myid && exec "$@""#;

/// Creates the StatefulSet and its Services, without waiting for the pods.
///
/// # Errors
/// Fails if Java is missing, or if the API server rejects an object.
pub fn apply(kubectl: &Kubectl) -> Result<()> {
    let labels = json!({ "app": NAME });
    let ports = json!([{ "name": "client", "port": 2181 }]);
    let items = json!([
        {
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": NAME },
            "data": { "zoo.cfg": configuration(kubectl.namespace()), "logback.xml": java::LOGBACK },
        },
        {
            "apiVersion": "v1", "kind": "Service", "metadata": { "name": NAME },
            "spec": { "selector": labels, "ports": ports },
        },
        {
            "apiVersion": "v1", "kind": "Service",
            "metadata": { "name": format!("{NAME}-headless") },
            "spec": {
                "selector": labels, "ports": ports,
                "clusterIP": "None", "publishNotReadyAddresses": true,
            },
        },
        {
            "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": { "name": NAME },
            "spec": {
                "replicas": VOTERS,
                "serviceName": format!("{NAME}-headless"),
                "podManagementPolicy": "Parallel",
                "selector": { "matchLabels": labels },
                "template": { "metadata": { "labels": labels }, "spec": pod()? },
            },
        },
    ]);
    kubectl.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string())?;
    Ok(())
}

/// Waits until every voter listens for clients.
///
/// # Errors
/// Fails after `timeout`.
pub fn wait_until_ready(kubectl: &Kubectl, timeout: Duration) -> Result<()> {
    kubectl.run_for(timeout, &["rollout", "status", "statefulset", NAME]).map(drop)
}

fn configuration(namespace: &str) -> String {
    // The limits are generous, because a JVM is slow on a busy machine.
    let settings = "dataDir=/data\nclientPort=2181\ntickTime=2000\ninitLimit=30\nsyncLimit=15\n\
                    preAllocSize=1024\nadmin.enableServer=false\nquorumListenOnAllIPs=true\n";
    let voters = (0..VOTERS).map(|ordinal| {
        let host = format!("{NAME}-{ordinal}.{NAME}-headless.{namespace}.svc.cluster.local");
        format!("server.{}={host}:2888:3888\n", ordinal + 1)
    });
    std::iter::once(settings.to_owned()).chain(voters).collect()
}

fn pod() -> Result<Value> {
    let (program, jars) = (java_program()?, java::jars()?);
    let mut mounts = vec![
        json!({ "name": "data", "mountPath": "/data" }),
        json!({ "name": "configuration", "mountPath": "/conf" }),
    ];
    let mut volumes = vec![
        json!({ "name": "data", "emptyDir": {} }),
        json!({ "name": "configuration", "configMap": { "name": NAME } }),
    ];
    for (index, path) in host_directories(&program, &jars)?.iter().enumerate() {
        let name = format!("host-{index}");
        mounts.push(json!({ "name": name, "mountPath": path, "readOnly": true }));
        volumes.push(json!({ "name": name, "hostPath": { "path": path.canonicalize()? } }));
    }
    Ok(json!({
        "automountServiceAccountToken": false,
        "securityContext": { "runAsUser": 65532, "runAsNonRoot": true },
        "volumes": volumes,
        "containers": [{
            "name": NAME,
            "image": format!("{REGISTRY}/probe:1"),
            "command": ["/bin/sh", "-c", SCRIPT, "start"],
            "args": [
                program, "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
                // Java would otherwise remember for 10 s that a new pod has no name yet.
                "-Dsun.net.inetaddr.negative.ttl=0",
                "-cp", format!("{}/*:/conf", jars.display()), java::MAIN_CLASS, "/conf/zoo.cfg",
            ],
            "readinessProbe": { "tcpSocket": { "port": 2181 }, "periodSeconds": 2 },
            "volumeMounts": mounts,
        }],
    }))
}

/// Returns the file that the command `java` leads to.
fn java_program() -> Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut candidates = std::env::split_paths(&path).map(|directory| directory.join("java"));
    let program = candidates.find(|candidate| candidate.is_file());
    Ok(program.context("`java` is not on the PATH: install Java 11 or later")?.canonicalize()?)
}

/// Returns the directories of this host that Apache ZooKeeper reads.
fn host_directories(program: &Path, jars: &Path) -> Result<Vec<PathBuf>> {
    let home = program.ancestors().nth(2).context("`java` is not in a directory `bin`")?;
    let mut directories = SYSTEM_DIRECTORIES.map(PathBuf::from).to_vec();
    directories.retain(|directory| directory.is_dir());
    directories.extend([home, jars].map(Path::to_owned));
    for entry in std::fs::read_dir("/etc")? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("java") && entry.path().is_dir() {
            directories.push(entry.path());
        }
    }
    Ok(directories)
}
