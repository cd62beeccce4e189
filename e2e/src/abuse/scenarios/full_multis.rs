//! The `full-multis` and `watched-multis` scenarios: multis of the maximum size.

use anyhow::Result;
use jute::OpCode;
use jute::data::CreateMode;
use jute::multi::{MultiOp, MultiRequest};
use jute::request::DeleteRequest;

use crate::abuse::abusive_client::{AbusiveClient, open_create, request, watch_recursively};
use crate::abuse::scenario::{Length, Scenario, Target};
use crate::abuse::tally::Tally;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "full-multis",
    summary: "Multis that fill a frame: 19,000 creates or 38,000 deletes",
    description: "A multi is atomic, so reads wait until all of it is applied. This scenario \
                  measures that wait for the largest multis.",
    length: Length::Long,
    run: |target| Box::pin(run(target, 0)),
};

pub(super) const WATCHED: Scenario = Scenario {
    name: "watched-multis",
    summary: "Multis that fill a frame, under 20 recursive watches",
    description: "Each watcher must receive an event for every operation of a multi before it may \
                  read the result.",
    length: Length::Long,
    run: |target| Box::pin(run(target, 20)),
};

async fn run(target: Target, watchers: usize) -> Result<Tally> {
    let watch = watch_recursively("/");
    let mut watchers = AbusiveClient::open_many(target.leader, watchers).await?;
    for watcher in &mut watchers {
        watcher.call_ok(&watch).await?;
    }
    let paths: Vec<_> = (0..38_000).map(|number| format!("/{number}")).collect();
    let mut multis = Vec::new();
    for paths in paths.chunks(19_000) {
        let creates = paths.iter().map(|path| open_create(path, b"", CreateMode::Persistent));
        let ops = creates.map(MultiOp::Create).collect();
        multis.push(request(OpCode::Multi, &MultiRequest { ops }));
    }
    let deletes = paths.iter().map(|path| DeleteRequest { path: path.into(), version: -1 });
    let ops = deletes.map(MultiOp::Delete).collect();
    multis.push(request(OpCode::Multi, &MultiRequest { ops }));
    Ok(AbusiveClient::open(target.leader).await?.pipeline(&multis).await)
}
