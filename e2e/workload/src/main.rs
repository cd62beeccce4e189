//! The write workload as a binary. The first two commands run in a pod, and `make demo` runs the
//! others.
//!
//! - `zab-workload run` writes until SIGTERM. It then verifies every acknowledged write and prints
//!   the outcome as one line of JSON.
//! - `zab-workload stop` sends SIGTERM to the workload that runs as process 1.
//! - `zab-workload restart-local` restarts three local servers under load, and prints a report.
//! - `zab-workload restart-kubernetes` does so with the ensemble `three-zones` of a cluster.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Parser;
use clap::builder::NonEmptyStringValueParser;
use tokio::signal::unix::{SignalKind, signal};
use workload::commands::Kubectl;
use workload::report::progress_printer;
use workload::trust_file::TrustFile;
use workload::writer_pod::WriterPod;
use workload::{Plan, local, proxied, rolling, run, run_trusting};

/// Writes to a ZooKeeper ensemble and verifies that no acknowledged write is lost.
#[derive(Debug, Parser)]
enum Arguments {
    /// Write until SIGTERM, then verify every acknowledged write.
    Run {
        /// Comma-separated list of servers (host:port).
        #[arg(long)]
        servers: String,
        /// Parent znode of all writes. It must not exist yet.
        #[arg(long)]
        root: String,
        /// Number of concurrent sessions.
        #[arg(long, default_value_t = 8)]
        sessions: u32,
        /// Maximum writes per second of each session.
        #[arg(long, default_value_t = 50)]
        writes_per_second: u32,
        /// Session timeout in milliseconds.
        #[arg(long, default_value_t = 10_000)]
        session_timeout_ms: u32,
        /// PEM file with the CAs to trust. TLS is used while it has content.
        #[arg(long)]
        ca_file: Option<PathBuf>,
        /// Run the same workload through a proxy too, and print its outcome first.
        #[arg(long, conflicts_with = "ca_file")]
        with_proxy: bool,
    },
    /// Send SIGTERM to the workload that runs as process 1.
    Stop,
    /// Start three local servers, restart them and kill the leader under load, and print a report.
    RestartLocal {
        /// The zab-server binary.
        #[arg(long)]
        server: PathBuf,
    },
    /// Restart the ensemble three-zones of a Kubernetes cluster under load, and print a report.
    RestartKubernetes {
        /// The kubectl context of the cluster.
        #[arg(long, value_parser = NonEmptyStringValueParser::new())]
        context: String,
        /// The namespace of the ensemble.
        #[arg(long)]
        namespace: String,
        /// The image with this binary, for the pod that writes.
        #[arg(long)]
        image: String,
        /// The architecture of that image, such as amd64.
        #[arg(long)]
        architecture: Option<String>,
    },
}

fn main() -> anyhow::Result<()> {
    match Arguments::parse() {
        Arguments::Run {
            servers,
            root,
            sessions,
            writes_per_second,
            session_timeout_ms,
            ca_file,
            with_proxy,
        } => {
            let plan = Plan { servers, root, sessions, writes_per_second, session_timeout_ms };
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(write_until_sigterm(plan, TrustFile(ca_file), with_proxy))
        }
        Arguments::Stop => stop(),
        Arguments::RestartLocal { server } => {
            let [restart, kill] = local::restart_and_kill(&server, &mut progress_printer())?;
            restart.print("the rolling restart")?;
            println!();
            kill.print_result("the killed leader")
        }
        Arguments::RestartKubernetes { context, namespace, image, architecture } => {
            let kubectl = Kubectl::new(&namespace).with_context(context);
            let writer = WriterPod { image, architecture };
            let report = rolling::rolling_restart(&kubectl, &writer, &mut progress_printer())?;
            report.print("the rolling restart")
        }
    }
}

async fn write_until_sigterm(plan: Plan, trust: TrustFile, with_proxy: bool) -> anyhow::Result<()> {
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::spawn(async move {
        terminate.recv().await;
        // This fails only if the workload has already ended.
        let _ = stop.send(true);
    });
    eprintln!("writing under {} on {}", plan.root, plan.servers);
    let mut workloads = Vec::new();
    if with_proxy {
        let (servers, _) = proxied::start(&plan.servers).await?;
        let plan = Plan { servers, root: format!("{}-proxy", plan.root), ..plan.clone() };
        workloads.push(tokio::spawn(run(plan, stopped.clone())));
    }
    workloads.push(tokio::spawn(run_trusting(plan, trust, stopped)));
    let mut lost = 0;
    for workload in workloads {
        let outcome = workload.await??;
        println!("{}", serde_json::to_string(&outcome)?);
        lost += outcome.lost;
    }
    if lost > 0 {
        bail!("{lost} acknowledged writes were lost");
    }
    // Give the container runtime time to collect the last line of output.
    tokio::time::sleep(Duration::from_millis(200)).await;
    Ok(())
}

/// Sends SIGTERM to process 1. The image has neither a shell nor `kill`.
fn stop() -> anyhow::Result<()> {
    let pid = rustix::process::Pid::from_raw(1).context("process 1")?;
    rustix::process::kill_process(pid, rustix::process::Signal::TERM)
        .context("failed to send SIGTERM to process 1")?;
    Ok(())
}
