//! Finds the operator of an ensemble, and whether it runs.

use std::time::Duration;

use anyhow::Result;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use serde::Serialize;
use tokio::time::sleep;

use super::api_server::ApiServer;
use crate::exit::Code;

/// The name of the operator's container in the chart.
pub(super) const CONTAINER: &str = "operator";
pub(super) const SELECTOR: &str = "app.kubernetes.io/name=zab-operator";
/// An operator stops acting when it has not renewed its Lease for a third of this time.
const LEASE_AGE_MAX: SignedDuration = SignedDuration::from_secs(30);
/// More than two of the operator's renewal periods.
const RENEWAL_WAIT: Duration = Duration::from_secs(5);

/// Whether the operator renews its Lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) enum Liveness {
    Running,
    NotRunning,
    /// The Lease is unknown, or the user may not read it.
    Unknown,
}

/// Checks the Lease with this namespace and name.
pub(super) async fn liveness(api: &ApiServer, lease: Option<(&str, &str)>) -> Liveness {
    let Some((namespace, name)) = lease else { return Liveness::Unknown };
    let api = api.in_namespace(namespace);
    let renewed = async || api.get::<Lease>(name).await.map(renewal);
    match renewed().await {
        Ok(Some(at)) if Timestamp::now().duration_since(at).abs() < LEASE_AGE_MAX => {
            Liveness::Running
        }
        // The two clocks may differ, so only a Lease that does not change proves anything.
        Ok(Some(at)) => {
            sleep(RENEWAL_WAIT).await;
            match renewed().await {
                Ok(Some(later)) if later != at => Liveness::Running,
                Ok(_) => Liveness::NotRunning,
                Err(_) => Liveness::Unknown,
            }
        }
        Ok(None) => Liveness::NotRunning,
        Err(error) if Code::of(&error) == Code::NotFound => Liveness::NotRunning,
        Err(_) => Liveness::Unknown,
    }
}

/// Returns the time of the last renewal, unless the holder has released the Lease.
fn renewal(lease: Lease) -> Option<Timestamp> {
    let spec = lease.spec?;
    spec.holder_identity.filter(|holder| !holder.is_empty())?;
    Some(spec.renew_time?.0)
}

/// Returns the pods of the operator with this Lease, or of all operators if the Lease is unknown.
pub(super) async fn pods(api: &ApiServer, lease: Option<(&str, &str)>) -> Result<Vec<Pod>> {
    let Some((namespace, name)) = lease else { return api.pods_in_all_namespaces(SELECTOR).await };
    let all = api.in_namespace(namespace).pods(SELECTOR).await?;
    // The chart gives the Lease and the Deployment the same name.
    let (own, others): (Vec<Pod>, Vec<Pod>) =
        all.into_iter().partition(|pod| pod.name_any().starts_with(&format!("{name}-")));
    Ok(if own.is_empty() { others } else { own })
}
