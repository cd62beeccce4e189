//! The `zab-operator` binary: runs the controller, prints the CRDs, or checks an installation.

use std::io::IsTerminal as _;
use std::net::SocketAddr;

use anyhow::Context as _;
use clap::{Parser, Subcommand, ValueEnum};
use planner::crd;
use planner::model::desired::Settings;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;
use tracing_subscriber::EnvFilter;
use zab_operator::controller::{self, Options};
use zab_operator::selftest;

/// The log filter that applies unless `RUST_LOG` is set. The spans of `kube_runtime` duplicate the
/// operator's own.
const LOG_FILTER: &str = "info,kube_runtime=warn";

/// Runs ZooKeeper-compatible ensembles on Kubernetes.
#[derive(Parser)]
#[command(version = zab_operator::build_info::DESCRIPTION.as_str(), args_override_self = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the controller.
    Run(RunArguments),
    /// Print the CRDs as YAML.
    Crd {
        /// Print them as the Helm chart's template.
        #[arg(long)]
        chart: bool,
    },
    /// Check an installation without changing anything.
    Selftest {
        /// Namespace that the operator runs in.
        #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
        namespace: String,
        /// Name of the operator's Lease.
        #[arg(long, default_value = "zab-operator")]
        lease_name: String,
        /// Host and port of the operator's metrics Service.
        #[arg(long)]
        operator: Option<String>,
    },
}

#[derive(clap::Args)]
struct RunArguments {
    /// Comma-separated namespaces to watch. Default: all namespaces.
    #[arg(long, value_delimiter = ',')]
    watch_namespaces: Vec<String>,
    /// Namespace of the leader election Lease.
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    namespace: String,
    /// Name of the leader election Lease. Only one of the processes that share it is active.
    #[arg(long, default_value = "zab-operator")]
    lease_name: String,
    /// Name of this process in the Lease and in events. The process id and start time are appended.
    #[arg(long, env = "POD_NAME")]
    identity: Option<String>,
    /// Listen address for /metrics, /livez and /readyz.
    #[arg(long, default_value = "0.0.0.0:8080")]
    metrics_address: SocketAddr,
    /// Server image repository for new ensembles that do not set spec.image.repository.
    #[arg(long, default_value = "zab-server")]
    server_image_repository: String,
    /// Server version for new ensembles that do not set spec.version.
    #[arg(long, default_value = env!("CARGO_PKG_VERSION"))]
    server_version: String,
    /// Name of this Kubernetes cluster in spec.sites of ensembles that span several.
    #[arg(long)]
    site: Option<String>,
    /// DNS domain of the Kubernetes cluster. The host names in connection Secrets then end in it,
    /// unless spec.services.hostNames is Short. With an empty value, they always end in .svc.
    /// Without this flag, full names get the domain in the pod's /etc/resolv.conf.
    #[arg(long)]
    cluster_domain: Option<String>,
    /// Log format.
    #[arg(long, default_value = "text")]
    log_format: LogFormat,
}

impl RunArguments {
    fn cluster_domain(&self) -> Option<String> {
        let of_pod = || {
            let text = std::fs::read_to_string("/etc/resolv.conf").ok()?;
            planner::model::connection::cluster_domain(&text, &self.namespace)
        };
        self.cluster_domain.clone().or_else(of_pod).filter(|domain| !domain.is_empty())
    }
}

#[derive(Clone, Copy, ValueEnum)]
enum LogFormat {
    /// Human-readable lines.
    Text,
    /// One JSON object per line.
    Json,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    match Arguments::parse().command {
        Command::Run(arguments) => run(arguments).await,
        Command::Crd { chart } => {
            let definitions = crd::definitions();
            let yaml = match chart {
                true => crd::chart_template(),
                false => definitions
                    .iter()
                    .map(crd::yaml)
                    .collect::<Result<Vec<_>, _>>()
                    .map(|it| it.join("---\n")),
            };
            print!("{}", yaml.context("failed to serialize the CRDs")?);
            Ok(())
        }
        Command::Selftest { namespace, lease_name, operator } => {
            selftest::run(&namespace, &lease_name, operator.as_deref()).await
        }
    }
}

async fn run(arguments: RunArguments) -> anyhow::Result<()> {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(LOG_FILTER));
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr);
    match arguments.log_format {
        LogFormat::Text => log.init(),
        LogFormat::Json => log.json().init(),
    }
    // Each voter takes one connection, and the soft limit can be as low as 1024.
    let limit = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        warn!(%error, "failed to raise the limit on open files");
    }
    let cluster_domain = arguments.cluster_domain();
    controller::run(Options {
        watch_namespaces: arguments.watch_namespaces,
        namespace: arguments.namespace,
        lease: arguments.lease_name,
        // The process id distinguishes processes on one host, and the time distinguishes restarts
        // of one pod.
        identity: format!(
            "{}-{}-{:x}",
            arguments.identity.as_deref().unwrap_or("zab-operator"),
            std::process::id(),
            jiff::Timestamp::now().as_second(),
        ),
        metrics_address: arguments.metrics_address,
        settings: Settings {
            server_image_repository: arguments.server_image_repository,
            server_version: arguments.server_version,
            site: arguments.site.unwrap_or_default(),
            // The controller asks the API server.
            can_resize_pods: false,
            cluster_domain,
            is_domain_explicit: arguments.cluster_domain.is_some_and(|it| !it.is_empty()),
        },
    })
    .await
}
