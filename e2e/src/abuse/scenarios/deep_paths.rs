//! The `deep-paths` scenario: writes deep in the tree under recursive watches.

use anyhow::Result;
use jute::OpCode;
use jute::data::CreateMode;
use jute::request::SetDataRequest;

use crate::abuse::abusive_client::{AbusiveClient, create, request, watch_recursively};
use crate::abuse::scenario::{Length, Scenario, Target};
use crate::abuse::tally::Tally;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "deep-paths",
    summary: "2,000 writes to a znode 2,000 levels deep, under 20 recursive watches",
    description: "Matching recursive watches examines every ancestor of the changed znode, so the \
                  cost of a write grows with its depth.",
    length: Length::Long,
    run: |target| Box::pin(run(target)),
};

async fn run(target: Target) -> Result<Tally> {
    let watch = watch_recursively("/");
    let mut watchers = AbusiveClient::open_many(target.leader, 20).await?;
    for watcher in &mut watchers {
        watcher.call_ok(&watch).await?;
    }
    let mut client = AbusiveClient::open(target.leader).await?;
    let mut path = String::new();
    let mut creates = Vec::new();
    for _ in 0..2_000 {
        path.push_str("/a");
        creates.push(create(&path, b"", CreateMode::Persistent));
    }
    let mut responses = client.pipeline(&creates).await;
    let record = SetDataRequest { path: path.as_str().into(), data: Some(b""), version: -1 };
    let write = request(OpCode::SetData, &record);
    responses.add(&client.pipeline(&vec![write; 2_000]).await);
    Ok(responses)
}
