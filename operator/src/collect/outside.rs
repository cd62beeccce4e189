//! Asks servers at their addresses outside the Kubernetes cluster.

use std::time::Duration;

use anyhow::anyhow;
use api::sites::{ProbeReport, REPORT_PATH, SiteReport};
use futures::future::join_all;
use hyper::StatusCode;
use kube::Client;
use planner::crd::spec::ClientTlsMode;
use planner::error::ObserveError;
use planner::model::desired::Desired;
use planner::observed::inventory::{Inventory, Observed, Outside};
use planner::observed::other_sites;
use planner::observed::server_report::ServerReport;
use tokio::time::timeout;

use crate::error::observe_error;
use crate::servers::scrape::{self, StatusError};
use crate::servers::session::Credentials;

/// The timeout for a report. It covers a name lookup, and four round trips around the world.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for a check of this site's ports. The server that checks them waits for 2 s.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// Sends the requests that the planner needs for `inventory`.
pub(super) async fn read(client: &Client, desired: &Desired, inventory: &Inventory) -> Outside {
    let connect = |address: String| async {
        (address.clone(), scrape::connect(address).await.map(drop).map_err(observe_error))
    };
    let connections = join_all(other_sites::unverified(inventory).into_iter().map(connect)).await;
    let mut outside =
        Outside { connections: connections.into_iter().collect(), ..Outside::default() };
    if other_sites::are_used(desired, inventory) {
        let (namespace, name) = (&desired.namespace, &desired.name);
        let read = Credentials::read(client, namespace, name, ClientTlsMode::Required, true);
        let credentials = &read.await.map_err(|error| ObserveError::Request(error.message));
        let ask =
            |address: String| async move { (address.clone(), report(credentials, &address).await) };
        let requests = other_sites::addresses(desired, inventory).into_iter().map(ask);
        outside.reports.extend(join_all(requests).await);
        let (ports, mut checkers) = other_sites::probes(desired, inventory);
        // A lost site must not delay the reconcile a second time.
        checkers.retain(|checker| outside.reports.get(checker).is_some_and(Result::is_ok));
        let path = format!("{REPORT_PATH}?probe={}", ports.join(","));
        let probes = join_all(checkers.iter().map(|it| probe(credentials, it, &path))).await;
        for (port, result) in probes.into_iter().flatten() {
            // One site that does not reach the port is enough.
            if outside.probes.get(&port).is_none_or(Result::is_ok) {
                outside.probes.insert(port, result);
            }
        }
    }
    outside
}

async fn report(credentials: &Observed<Credentials>, address: &str) -> Observed<ServerReport> {
    let body =
        get(credentials, address, REPORT_PATH, REPORT_TIMEOUT).await.map_err(observe_error)?;
    let SiteReport { metrics, status } = api::parse(REPORT_PATH, body.as_bytes())?;
    Ok(ServerReport::parse(&metrics)?.with_status(status))
}

/// Returns whether the server at `checker` reaches each port in `path`. The result is empty if that
/// server does not respond, responds with something invalid, or is too old to check.
async fn probe(
    credentials: &Observed<Credentials>,
    checker: &str,
    path: &str,
) -> Vec<(String, Observed<()>)> {
    let Ok(body) = get(credentials, checker, path, PROBE_TIMEOUT).await else { return Vec::new() };
    let report = api::parse::<ProbeReport>(REPORT_PATH, body.as_bytes());
    let report = report.inspect_err(|error| tracing::warn!(checker, %error, "a probe failed"));
    let result = |error: Option<String>| {
        error.map_or(Ok(()), |it| Err(ObserveError::Request(format!("{checker} reports: {it}"))))
    };
    let errors = report.into_iter().flat_map(|report| report.probes);
    errors.map(|(port, error)| (port, result(error))).collect()
}

async fn get(
    credentials: &Observed<Credentials>,
    address: &str,
    path: &str,
    limit: Duration,
) -> anyhow::Result<String> {
    let request = credentials.as_ref().map_err(Clone::clone)?.get(address, path);
    let late = |_| anyhow!("no response within {} s", limit.as_secs());
    let body = timeout(limit, request).await.map_err(late)?;
    body.map_err(|error| match error.downcast_ref::<StatusError>().map(|it| it.status) {
        Some(status) if status == StatusCode::UNAUTHORIZED => {
            anyhow!("it refuses the superuser; all sites need the same password")
        }
        _ => error,
    })
}
