//! The part of `make demo` that runs inside the lab. It installs the operator, deploys the
//! three-zone example, restarts it under write load, and prints a report. Everything keeps running
//! afterwards.

use std::time::Duration;

use e2e::commands::{Kubectl, run};
use e2e::kubernetes::rolling::rolling_restart;
use e2e::kubernetes::{evidence, lab};
use workload::report::{Report, progress_printer};

/// The namespace of the demo ensemble. It is kept after the demo.
const NAMESPACE: &str = "zab-demo";

fn main() -> anyhow::Result<()> {
    let mut progress = progress_printer();
    progress(
        "Installing the operator\n\
         $ helm upgrade --install zab-operator charts/zab-operator --namespace zab-system --wait",
    );
    lab::install_operator()?;
    let kubectl = Kubectl::new(NAMESPACE);
    let report = evidence::checked(&kubectl, || run_demo(&kubectl, &mut progress))?;
    report.print("the rolling restart")?;
    print_next_steps();
    Ok(())
}

fn run_demo(kubectl: &Kubectl, progress: &mut dyn FnMut(&str)) -> anyhow::Result<Report> {
    progress(&format!(
        "Creating an ensemble of three servers, one in each zone\n\
         $ kubectl --namespace {NAMESPACE} apply -f docs/examples/three-zones.yaml"
    ));
    if run(Duration::from_secs(30), "kubectl", &["get", "namespace", NAMESPACE]).is_err() {
        run(Duration::from_secs(30), "kubectl", &["create", "namespace", NAMESPACE])?;
    }
    // An interrupted demo may have left its writer pod.
    kubectl.run_for(
        Duration::from_secs(60),
        &["delete", "pod", "writer", "--ignore-not-found", "--wait"],
    )?;
    lab::deploy_three_zones(kubectl)?;
    progress("The ensemble is ready");
    rolling_restart(kubectl, progress)
}

fn print_next_steps() {
    println!("\nThe cluster is still running. To explore it, run `make lab-shell`, and then:\n");
    let kubectl = format!("kubectl --namespace {NAMESPACE}");
    for (command, purpose) in [
        (format!("{kubectl} describe zab three-zones").as_str(), "show conditions and events"),
        (&format!("{kubectl} get pods --output=wide"), "show each server's zone and IP"),
        ("curl http://POD_IP:7000/metrics", "show the metrics of a server"),
        ("e2e/lab/lab fault cut zone-c", "disconnect a zone"),
        ("e2e/lab/lab fault heal", "reconnect it"),
    ] {
        println!("  {command:<54} # {purpose}");
    }
    println!("\nTo remove the cluster, run `make lab-down`.");
}
