//! The write workload of the Kubernetes tests, as a binary that runs in a pod.
//!
//! - `zab-workload run` writes until SIGTERM. It then verifies every acknowledged write and prints
//!   the outcome as one line of JSON.
//! - `zab-workload stop` sends SIGTERM to the workload that runs as process 1.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Parser;
use e2e::trust_file::TrustFile;
use e2e::workload::{Plan, run_trusting};
use tokio::signal::unix::{SignalKind, signal};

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
    },
    /// Send SIGTERM to the workload that runs as process 1.
    Stop,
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
        } => {
            let plan = Plan { servers, root, sessions, writes_per_second, session_timeout_ms };
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(write_until_sigterm(plan, TrustFile(ca_file)))
        }
        Arguments::Stop => stop(),
    }
}

async fn write_until_sigterm(plan: Plan, trust: TrustFile) -> anyhow::Result<()> {
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::spawn(async move {
        terminate.recv().await;
        // This fails only if the workload has already ended.
        let _ = stop.send(true);
    });
    eprintln!("writing under {} on {}", plan.root, plan.servers);
    let outcome = run_trusting(plan, trust, stopped).await?;
    println!("{}", serde_json::to_string(&outcome)?);
    if outcome.lost > 0 {
        bail!("{} acknowledged writes were lost", outcome.lost);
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
