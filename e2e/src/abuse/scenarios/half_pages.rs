//! The `half-pages` scenario: stalled HTTP requests compete with the liveness probe.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::time::timeout;

use crate::abuse::abusive_client::AbusiveClient;
use crate::abuse::scenario::{Length, Scenario, Target};
use crate::abuse::tally::Tally;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "half-pages",
    summary: "500 connections send a partial HTTP request, then a liveness probe arrives",
    description: "HTTP clients start requests and never finish them. The liveness probe must still \
         succeed, or Kubernetes restarts the server.",
    length: Length::Short,
    run: |target| Box::pin(run(target)),
};

/// How long the probe may take. The Kubernetes default is shorter, but test machines may be busy.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

async fn run(target: Target) -> Result<Tally> {
    let mut responses = Tally::default();
    let mut clients = Vec::new();
    for _ in 0..500 {
        let mut client = AbusiveClient::dial(target.http).await?;
        // The server may already have closed the connection to make room for a newer one.
        let _ = client.write(b"GET /livez HTTP/1.1\r\nHost: ").await;
        clients.push(client);
        responses.count("partial requests");
    }
    let mut prober = AbusiveClient::dial(target.http).await?;
    prober.write(b"GET /livez HTTP/1.1\r\nHost: zab\r\nConnection: close\r\n\r\n").await?;
    let response = timeout(PROBE_TIMEOUT, prober.read_to_end())
        .await
        .context("the liveness probe timed out")??;
    ensure!(response.starts_with(b"HTTP/1.1 200"), "the liveness probe failed");
    responses.count("answered");
    Ok(responses)
}
