//! Asks servers at their addresses outside the Kubernetes cluster.

use std::time::Duration;

use futures::future::join_all;
use kube::Client;
use planner::crd::spec::ClientTlsMode;
use planner::model::desired::Desired;
use planner::observed::inventory::{Inventory, Outside};
use planner::observed::server_report::ServerReport;
use planner::observed::sites;
use serde_json::Value;
use tokio::time::timeout;

use crate::scrape;
use crate::session::Credentials;

/// The route on the client port that has `/metrics` and `/status`.
const REPORT_PATH: &str = "/operator/v1/report";
/// The timeout for a report. It covers a name lookup, and four round trips around the world.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends the requests that the planner needs for `inventory`.
pub(super) async fn read(client: &Client, desired: &Desired, inventory: &Inventory) -> Outside {
    let connect =
        |address: String| async { (address.clone(), scrape::connect(address).await.map(drop)) };
    let connections = join_all(sites::unverified(inventory).into_iter().map(connect)).await;
    let mut outside =
        Outside { connections: connections.into_iter().collect(), ..Outside::default() };
    if sites::are_used(desired, inventory) {
        let (namespace, name) = (&desired.namespace, &desired.name);
        let read = Credentials::read(client, namespace, name, ClientTlsMode::Required, true);
        let credentials = &read.await.map_err(|(message, _)| message);
        let ask =
            |address: String| async move { (address.clone(), report(credentials, &address).await) };
        outside
            .reports
            .extend(join_all(sites::addresses(desired, inventory).into_iter().map(ask)).await);
    }
    outside
}

async fn report(
    credentials: &Result<Credentials, String>,
    address: &str,
) -> Result<ServerReport, String> {
    let request = credentials.as_ref().map_err(Clone::clone)?.get(address, REPORT_PATH);
    let late = |_| format!("no response within {} s", REPORT_TIMEOUT.as_secs());
    let body = timeout(REPORT_TIMEOUT, request).await.map_err(late)?;
    let body = body.map_err(|error| match error.ends_with("401 Unauthorized") {
        true => "it refuses the superuser; all sites need the same password".to_owned(),
        false => error,
    })?;
    let body: Value = serde_json::from_str(&body).map_err(|error| error.to_string())?;
    let report = ServerReport::parse(body["metrics"].as_str().unwrap_or_default())?;
    Ok(report.with_status(&body["status"].to_string()))
}
