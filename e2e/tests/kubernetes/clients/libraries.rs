//! The client libraries: builds their programs from `e2e/clients/sessions`, and describes their
//! pods.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use e2e::commands::{Kubectl, run};
use e2e::kubernetes::lab::REGISTRY;
use e2e::kubernetes::zookeeper::{JARS, java_command, mount_java};
use e2e::local::{java, python};
use e2e::repository;
use serde_json::{Value, json};

/// The directory of the compiled programs.
const PROGRAMS: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/sessions");
const BUILD_TIMEOUT: Duration = Duration::from_secs(600);
pub(crate) const JAVA_TLS: [&str; 4] = [
    "-Dzookeeper.client.secure=true",
    "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
    "-Dzookeeper.ssl.trustStore.location=/zookeeper/truststore.p12",
    "-Dzookeeper.ssl.trustStore.passwordPath=/zookeeper/truststore.password",
];

/// A client library with its default settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Library {
    Java,
    /// The Java client with TLS. It checks the host names against the servers' certificate.
    JavaTls,
    Curator,
    Kazoo,
    Go,
    C,
}

impl Library {
    /// Returns the spec of a pod that runs the library's program with `arguments`.
    pub(crate) fn pod(self, arguments: &[String]) -> Result<Value> {
        let mut pod = match self {
            Self::Java => java(&[])?,
            Self::JavaTls => java(&JAVA_TLS)?,
            Self::Curator => java(&["-Dcurator=true"])?,
            Self::Kazoo => python()?,
            Self::Go => pod(&[format!("{PROGRAMS}/go")], &[PROGRAMS]),
            Self::C => pod(&[format!("{PROGRAMS}/c")], &[PROGRAMS]),
        };
        pod["containers"][0]["args"] = json!(arguments);
        mount_java(&mut pod, &["/usr", "/lib", "/lib64"])?;
        Ok(pod)
    }
}

/// Adds the sidecar of the manual's example to the spec of a pod. It mounts `secret`.
pub(crate) fn add_sidecar(kubectl: &Kubectl, pod: &mut Value, secret: &str) -> Result<()> {
    let file = format!("--filename={}/docs/examples/sidecar.yaml", repository().display());
    let example = kubectl.run(&["label", "--local", "--output=json", &file, "app=test"])?;
    let mut example = serde_json::from_str::<Value>(&example)?["spec"].take();
    example["initContainers"][0]["image"] = json!(format!("{REGISTRY}/zab-server:dev"));
    example["volumes"][0]["secret"]["secretName"] = json!(secret);
    pod["initContainers"] = example["initContainers"].take();
    pod["volumes"].as_array_mut().unwrap().push(example["volumes"][0].take());
    Ok(())
}

/// The lab's network reaches no package registry, so the stages run this test outside it first.
#[test]
fn programs_are_built() -> Result<()> {
    python::with_kazoo()?;
    std::fs::create_dir_all(PROGRAMS)?;
    let source = |name| format!("{}/e2e/clients/sessions/{name}", repository().display());
    let jars = format!("{}/*:{}/*", java::jars()?.display(), curator_jars()?.display());
    run(BUILD_TIMEOUT, "javac", &["-cp", &jars, "-d", PROGRAMS, &source("Sessions.java")])?;
    let output = format!("-o={PROGRAMS}/go");
    run(BUILD_TIMEOUT, "go", &["-C", &source("go"), "build", "-buildvcs=false", &output])?;
    let output = format!("-o{PROGRAMS}/c");
    run(BUILD_TIMEOUT, "gcc", &[&source("sessions.c"), &output, "-pthread", "-lzookeeper_mt"])?;
    Ok(())
}

fn curator_jars() -> Result<PathBuf> {
    java::jars_of("curator-5.9.0", include_str!("../../../clients/curator/pom.xml"))
}

fn java(options: &[&str]) -> Result<Value> {
    let curator = curator_jars()?.display().to_string();
    let mut command = java_command()?;
    // Applications run with Java's own DNS cache.
    command.retain(|word| !word.starts_with("-Dsun.net.inetaddr."));
    command.push(format!("--class-path={PROGRAMS}:{JARS}/*:{curator}/*"));
    let rest = ["-Dlogback.configurationFile=/e2e/clients/sessions/logback.xml", "Sessions"];
    command.extend(options.iter().chain(&rest).map(|word| (*word).to_owned()));
    Ok(pod(&command, &[PROGRAMS, &curator]))
}

fn python() -> Result<Value> {
    // pyenv may reach its Python through a symbolic link, which the pod does not have.
    let script = "import os, sys; print(os.path.realpath(sys.executable), \
                  os.path.realpath(sys.base_prefix), sys.path[-1], sep='\\n')";
    let output = run(BUILD_TIMEOUT, &python::with_kazoo()?, &["-c", script])?;
    let [program, prefix, packages] = output.lines().collect::<Vec<_>>()[..] else {
        bail!("unexpected paths of Python: {output}");
    };
    // The pod has `/usr` in any case.
    let directories = if prefix == "/usr" { &[packages][..] } else { &[packages, prefix] };
    let mut pod =
        pod(&[program, "/e2e/clients/sessions/sessions.py"].map(str::to_owned), directories);
    pod["containers"][0]["env"] = json!([{ "name": "PYTHONPATH", "value": packages }]);
    Ok(pod)
}

/// Returns a pod with the connection Secret, the tests' programs and these `directories` of the
/// host. The lab has no registry to pull an image from.
fn pod(command: &[String], directories: &[&str]) -> Value {
    let mut volumes = vec![
        json!({ "name": "secret", "secret": { "secretName": "three-zones-connection" } }),
        json!({ "name": "e2e", "hostPath": { "path": repository().join("e2e") } }),
    ];
    let mut mounts = vec![
        json!({ "name": "secret", "mountPath": "/zookeeper" }),
        json!({ "name": "e2e", "mountPath": "/e2e", "readOnly": true }),
    ];
    for (index, path) in directories.iter().enumerate() {
        let name = format!("directory-{index}");
        volumes.push(json!({ "name": name, "hostPath": { "path": path } }));
        mounts.push(json!({ "name": name, "mountPath": path, "readOnly": true }));
    }
    json!({
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 1,
        "automountServiceAccountToken": false,
        "volumes": volumes,
        "containers": [{
            "name": "client",
            "image": format!("{REGISTRY}/probe:1"),
            "command": command,
            "resources": { "requests": { "cpu": "50m" } },
            "volumeMounts": mounts,
        }],
    })
}
