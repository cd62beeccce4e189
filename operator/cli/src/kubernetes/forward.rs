//! Reaches the ports of server pods through the API server. Unlike the API server's proxy, a
//! port-forward also works behind a NetworkPolicy.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use futures::FutureExt;
use futures::future::select_ok;
use http_body_util::{BodyExt, Limited};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use planner::names::{POOL_LABEL, ports};
use tokio::io::{DuplexStream, copy_bidirectional};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use super::api_server::ApiServer;
use super::ensemble::Ensemble;
use super::pods;
use crate::exit::Code;

/// A pod on an unreachable node never answers, so this is how long a command may take then.
pub(super) const HTTP_TIMEOUT: Duration = Duration::from_secs(8);
/// Far above the size of a server's metrics.
const BODY_BYTES_MAX: usize = 16 << 20;
/// How long a pod may take before the next one is tried too. The pod of an unreachable node stays
/// ready for most of a minute.
pub(super) const HEAD_START: Duration = Duration::from_secs(2);

pub(super) async fn open(api: &ApiServer, pod: &str, port: i32) -> Result<DuplexStream> {
    let (pods, ports) = (api.api::<Pod>(), [u16::try_from(port)?]);
    let action = format!("open pods/portforward to {pod}");
    let mut forwarder = api.send(&action, pods.portforward(pod, &ports)).await?;
    forwarder.take_stream(ports[0]).context("the port-forward has no stream")
}

/// Returns the body of an HTTP endpoint of the server in `pod`.
pub(super) async fn http_get(api: &ApiServer, pod: &str, path: &str) -> Result<String> {
    let exchange = async {
        let stream = open(api, pod, ports::METRICS).await?;
        let started = client::http::get(stream, "localhost", path, None).await;
        let (response, _connection) = started
            .map_err(anyhow::Error::from_boxed)
            .with_context(|| format!("no response to {path}"))?;
        ensure!(response.status().is_success(), "{path} returned {}", response.status());
        let body = Limited::new(response.into_body(), BODY_BYTES_MAX).collect().await;
        let body = body.map_err(|error| anyhow!("cannot read {path}: {error}"))?.to_bytes();
        Ok(String::from_utf8_lossy(&body).into_owned())
    };
    let late = |_| anyhow!("no response within {} s", HTTP_TIMEOUT.as_secs());
    timeout(HTTP_TIMEOUT, exchange).await.map_err(late)?
}

/// Listens on a loopback port until the process ends. Each connection goes to a server that is
/// ready at that time, so a session survives a rolling restart. The voters are used in rotation,
/// so that a client can leave one that is hung but still ready.
pub(super) async fn listen(api: ApiServer, ensemble: Ensemble) -> Result<SocketAddr> {
    // The first port-forward is opened here, so that the user sees why it fails.
    let mut first = Some(open_ready(&api, &ensemble, 0).await?);
    serve(move |number| {
        let (api, ensemble, first) = (api.clone(), ensemble.clone(), first.take());
        async move {
            match first {
                Some(remote) => Ok(remote),
                None => open_ready(&api, &ensemble, number).await,
            }
        }
    })
    .await
}

/// Like [`listen`], for a port of one pod.
pub(super) async fn listen_for(api: ApiServer, pod: String, port: i32) -> Result<SocketAddr> {
    serve(move |_| {
        let (api, pod) = (api.clone(), pod.clone());
        async move { open(&api, &pod, port).await }
    })
    .await
}

/// Connects each local connection to the stream that `open` returns for its number.
async fn serve<F>(mut open: impl FnMut(usize) -> F + Send + 'static) -> Result<SocketAddr>
where
    F: Future<Output = Result<DuplexStream>> + Send + 'static,
{
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
    let listener = listener.context("cannot listen on a loopback port")?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        for number in 0.. {
            let Ok((mut local, _)) = listener.accept().await else { return };
            let remote = open(number);
            // A failure closes the connection. The client then retries, and reports if it gives up.
            tokio::spawn(async move {
                let mut remote = remote.await?;
                local.set_nodelay(true)?;
                anyhow::Ok(copy_bidirectional(&mut local, &mut remote).await?)
            });
        }
    });
    Ok(address)
}

async fn open_ready(api: &ApiServer, ensemble: &Ensemble, number: usize) -> Result<DuplexStream> {
    let candidates = candidates(&api.server_pods(&ensemble.name).await?, ensemble.leader(), number);
    if candidates.is_empty() {
        let (name, summary) = (&ensemble.name, ensemble.summary());
        return Err(Code::Unavailable.error(format!(
            "no server of {name} is ready. Its status is {summary} \
             `kubectl zab status` shows more"
        )));
    }
    let attempts = candidates.iter().zip(0..).map(|(pod, position)| {
        async move {
            sleep(HEAD_START * position).await;
            match open(api, pod, ports::CLIENT).await {
                // The other pods need the same permission, so this ends all attempts.
                Err(error) if Code::of(&error) == Code::Denied => Ok(Err(error)),
                other => other.map(Ok),
            }
        }
        .boxed()
    });
    select_ok(attempts).await?.0
}

/// Returns the ready pods, best first. The leader has every write of earlier commands. Observers
/// come last, because they learn a new superuser password only when they restart. The
/// voters are rotated by the `number` of the connection.
fn candidates(all: &[Pod], leader: Option<&str>, number: usize) -> Vec<String> {
    let mut ready: Vec<&Pod> = all.iter().filter(|pod| pods::is_ready(pod)).collect();
    ready.sort_by_key(|pod| {
        (pod.metadata.name.as_deref() != leader, pod.labels().contains_key(POOL_LABEL))
    });
    let voters = ready.iter().take_while(|pod| !pod.labels().contains_key(POOL_LABEL)).count();
    ready[..voters].rotate_left(number % voters.max(1));
    ready.into_iter().map(ResourceExt::name_any).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn leader_is_tried_first_and_observers_last() {
        let pod = |name: &str, ready: &str, labels: Value| {
            let status = json!({ "conditions": [{ "type": "Ready", "status": ready }] });
            let pod = json!({ "metadata": { "name": name, "labels": labels }, "status": status });
            serde_json::from_value(pod).unwrap()
        };
        let all = [
            pod("a-observer-0", "True", json!({ POOL_LABEL: "a" })),
            pod("example-0", "False", json!({})),
            pod("example-1", "True", json!({})),
            pod("example-2", "True", json!({})),
        ];
        let order = |number| candidates(&all, Some("example-2"), number);
        assert_eq!(order(0), ["example-2", "example-1", "a-observer-0"]);
        assert_eq!(order(1), ["example-1", "example-2", "a-observer-0"]);
    }
}
