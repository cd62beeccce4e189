//! The `deaf-watchers` and `deaf-crowd` scenarios: watchers that never read their events.

use anyhow::Result;
use jute::OpCode;
use jute::data::CreateMode;
use jute::multi::{MultiOp, MultiRequest};
use jute::request::SetDataRequest;

use crate::abuse::abusive_client::{AbusiveClient, LONG_NAME, request, watch_recursively};
use crate::abuse::scenario::{Length, Scenario, Target};
use crate::abuse::tally::Tally;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "deaf-watchers",
    summary: "20 recursive watchers stop reading while a znode with a 60 kB name changes 2,500 \
              times",
    description: "Sessions watch the whole tree and never read their events. Backpressure on their \
         requests does not stop the events, so the server must bound the buffered events.",
    length: Length::Long,
    run: |target| Box::pin(run(target, 20, LONG_NAME, 2500, 1)),
};

pub(super) const CROWD: Scenario = Scenario {
    name: "deaf-crowd",
    summary: "900 recursive watchers stop reading while a znode with a 1 kB name changes 9,000 \
              times",
    description: "No single connection buffers much, and each socket has accepted part of its \
                  output. The server must also bound the total over all connections.",
    length: Length::Long,
    run: |target| Box::pin(run(target, 900, 1000, 10, 900)),
};

async fn run(
    target: Target,
    watchers: usize,
    name_bytes: usize,
    writes: usize,
    changes_per_write: usize,
) -> Result<Tally> {
    let path = format!("/{}", "x".repeat(name_bytes));
    let watch = watch_recursively("/");
    let mut slow_consumers = AbusiveClient::open_many(target.leader, watchers).await?;
    for watcher in &mut slow_consumers {
        watcher.call_ok(&watch).await?;
    }
    let mut writer = AbusiveClient::open(target.followers[0]).await?;
    writer.create(&path, b"", CreateMode::Persistent).await?;
    let record = SetDataRequest { path: path.as_str().into(), data: Some(b""), version: -1 };
    let ops = vec![MultiOp::SetData(record); changes_per_write];
    let write = request(OpCode::Multi, &MultiRequest { ops });
    let mut responses = Tally::default();
    for _ in 0..writes {
        responses.record(writer.call(&write).await?);
    }
    Ok(responses)
}
