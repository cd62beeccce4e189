//! The `watch-storm` scenario: many writes under many recursive watches.

use anyhow::Result;
use jute::OpCode;
use jute::data::CreateMode;
use jute::request::SetDataRequest;

use crate::abuse::abusive_client::{AbusiveClient, request, watch_recursively};
use crate::abuse::scenario::{Length, Scenario, Target};
use crate::abuse::tally::{Received, Tally};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "watch-storm",
    summary: "20,000 pipelined writes under 50 recursive watches",
    description: "Every write produces one event for each watching session.",
    length: Length::Long,
    run: |target| Box::pin(run(target)),
};

async fn run(target: Target) -> Result<Tally> {
    let watch = watch_recursively("/");
    for mut watcher in AbusiveClient::open_many(target.leader, 50).await? {
        watcher.call_ok(&watch).await?;
        tokio::spawn(async move { while watcher.receive().await != Received::Closed {} });
    }
    let mut writer = AbusiveClient::open(target.leader).await?;
    writer.create("/hostile", b"", CreateMode::Persistent).await?;
    let record = SetDataRequest { path: "/hostile".into(), data: Some(b""), version: -1 };
    let write = request(OpCode::SetData, &record);
    Ok(writer.pipeline(&vec![write; 20_000]).await)
}
