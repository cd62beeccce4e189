//! The `big-end` scenario: closing a session whose ephemeral paths exceed the packet limit.

use anyhow::{Result, ensure};
use bytes::Bytes;
use jute::data::CreateMode;
use jute::request::{PathRequest, ReadRequest};
use jute::{ErrorCode, OpCode};

use crate::abuse::abusive_client::{AbusiveClient, LONG_NAME, create, request};
use crate::abuse::scenario::{Length, Scenario, Target};
use crate::abuse::tally::{Received, Tally};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "big-end",
    summary: "A session creates 1,200 ephemeral znodes with 60 kB names, then closes",
    description: "The closeSession transaction would list more paths than fit into a quorum \
                  packet. The session must close, and its znodes must be deleted.",
    length: Length::Short,
    run: |target| Box::pin(run(target)),
};

/// The number of znodes. Their paths total more than 64 MiB, the largest packet.
const ZNODES: usize = 1200;

async fn run(target: Target) -> Result<Tally> {
    let mut client = AbusiveClient::open(target.leader).await?;
    client.create(&path(0), b"", CreateMode::Ephemeral).await?;
    let others: Vec<_> =
        (1..ZNODES).map(|it| create(&path(it), b"", CreateMode::Ephemeral)).collect();
    let mut responses = client.pipeline(&others).await;
    responses.record(client.call(&(OpCode::CloseSession, Bytes::new())).await?);
    for server in target.servers() {
        let mut verifier = AbusiveClient::open(server).await?;
        verifier.call_ok(&request(OpCode::Sync, &PathRequest { path: "/".into() })).await?;
        for number in (0..ZNODES).step_by(109) {
            let path = path(number);
            let record = ReadRequest { path: path.as_str().into(), watch: false };
            let received = verifier.call(&request(OpCode::Exists, &record)).await?;
            let gone = Received::Response(ErrorCode::NoNode.code());
            ensure!(
                received == gone,
                "ephemeral znode {number} outlived its session: {received:?}"
            );
        }
    }
    Ok(responses)
}

fn path(number: usize) -> String {
    format!("/{number:04}{}", "x".repeat(LONG_NAME))
}
