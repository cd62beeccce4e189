//! Tests the commands of the Kubernetes quick start.

use std::fs;
use std::path::PathBuf;

use anyhow::Context as _;
use e2e::commands::run_with_input;
use e2e::kubernetes::lab::{self, in_namespace};
use e2e::kubernetes::registry::{self, Registry};
use e2e::repository;
use e2e::scratch::Scratch;

use crate::common::MINUTE;

/// Returns the `sh` blocks in the part of the Kubernetes quick start that is marked as tested.
fn quick_start_commands() -> String {
    let text = fs::read_to_string(repository().join("docs/quickstart-kubernetes.md")).unwrap();
    let (_, rest) = text.split_once("<!-- BEGIN tested -->").unwrap();
    let (tested, _) = rest.split_once("<!-- END tested -->").unwrap();
    tested.split("\n```sh\n").skip(1).map(|block| block.split_once("```").unwrap().0).collect()
}

/// Runs the commands of the quick start verbatim, except for the registry name.
#[test]
fn quick_start_leads_from_a_clone_to_a_ready_ensemble() {
    const REGISTRY: &str = "registry.example.com/team";
    let commands = quick_start_commands();
    assert!(commands.contains("--for=condition=Ready"), "{commands}");
    assert!(commands.contains(REGISTRY), "{commands}");
    // Nodes cache images by name, so each run pushes to a new repository.
    let path = std::process::id();
    let commands = commands.replace(REGISTRY, &format!("{}/{path}", registry::ADDRESS));

    lab::uninstall_operator().unwrap();
    lab::apply_crds().unwrap();
    let scratch = Scratch::new("quick-start").unwrap();
    let _registry = Registry::start(scratch.path()).unwrap();
    // `ZAB_IMAGE_TARGET` lets the image builds reuse the target directory of `lab images`.
    let target = std::env::var_os("ZAB_IMAGE_TARGET").map(PathBuf::from);
    let target = target.unwrap_or_else(|| repository().join("target/images"));
    let programs = registry::docker(scratch.path(), &target).unwrap();
    let printed = in_namespace("quick-start", |kubectl| {
        let kubeconfig = scratch.path().join("kubeconfig");
        fs::copy(
            std::env::var("KUBECONFIG")
                .context("KUBECONFIG is not set: run this test in `lab exec`")?,
            &kubeconfig,
        )?;
        let script = format!(
            "export KUBECONFIG='{}' PATH='{}':$PATH\ncd '{}'\n\
             kubectl config set-context --current --namespace={}\n{commands}\n",
            kubeconfig.display(),
            programs.display(),
            repository().display(),
            kubectl.namespace(),
        );
        run_with_input(30 * MINUTE, "bash", &["-euxo", "pipefail"], &script)
    })
    .unwrap();
    eprintln!("{printed}");
    check_example_in_notes(&printed);
}

/// Checks that the `ZabCluster` in the output of `helm install` names the cluster's zones and can
/// be applied as printed.
fn check_example_in_notes(printed: &str) {
    let start = printed.find("kubectl apply --namespace").unwrap();
    let command = &printed[start..];
    let command = &command[..command.find("\nEOF\n").unwrap() + "\nEOF\n".len()];
    for zone in ["zone-a", "zone-b", "zone-c"] {
        assert!(command.contains(&format!("topologyValue: \"{zone}\"")), "{command}");
    }
    let command = command.replace("kubectl apply", "kubectl apply --dry-run=server");
    run_with_input(MINUTE, "bash", &["-euo", "pipefail"], &command).unwrap();
}
