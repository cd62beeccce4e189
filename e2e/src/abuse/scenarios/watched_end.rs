//! The `watched-end` and `nested-watches` scenarios: closing a session with many watched ephemeral
//! znodes.

use anyhow::{Result, ensure};
use bytes::Bytes;
use jute::OpCode;
use jute::data::CreateMode;
use jute::request::PathRequest;

use crate::abuse::abusive_client::{AbusiveClient, create, request, watch_recursively};
use crate::abuse::scenario::{Length, Scenario, Target};
use crate::abuse::tally::{Received, Tally};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "watched-end",
    summary: "A session with 100,000 ephemeral znodes closes, under 900 recursive watches on each \
         follower",
    description: "One transaction produces 90 million events on each follower, and the watchers \
                  read all of them. The followers must stay connected to the leader while \
                  they deliver the events.",
    length: Length::Long,
    run: |target| Box::pin(run(target, 900, 1, 100_000)),
};

pub(super) const NESTED: Scenario = Scenario {
    name: "nested-watches",
    summary: "A session with 12,000 ephemeral znodes 600 levels deep closes, while 50 connections \
              on each follower watch every level",
    description: "A connection gets one event per change, however many of its watches match. A \
                  small number of events can therefore require a large amount of matching.",
    length: Length::Long,
    run: |target| Box::pin(run(target, 50, 600, 12_000)),
};

async fn run(target: Target, watchers: usize, levels: usize, ephemerals: u32) -> Result<Tally> {
    let paths: Vec<_> = (1..=levels).map(|level| "/a".repeat(level)).collect();
    let mut owner = AbusiveClient::open(target.leader).await?;
    let creates: Vec<_> = paths.iter().map(|it| create(it, b"", CreateMode::Persistent)).collect();
    let mut responses = owner.pipeline(&creates).await;
    owner.create_many(&paths[levels - 1], ephemerals, CreateMode::Ephemeral).await?;
    let watches: Vec<_> = paths.iter().map(|path| watch_recursively(path)).collect();
    for follower in &target.followers {
        for mut watcher in AbusiveClient::open_many(*follower, watchers).await? {
            responses.add(&watcher.pipeline(&watches).await);
            tokio::spawn(watcher.drain());
        }
    }
    // A server completes no handshake while it delivers the events, so connect first.
    let mut waiters = Vec::new();
    for server in target.servers() {
        waiters.push(AbusiveClient::open(server).await?);
    }
    let end = owner.call(&(OpCode::CloseSession, Bytes::new())).await?;
    ensure!(end == Received::Response(0), "closeSession failed: {end:?}");
    // The watchers disconnect when the scenario returns, so wait until every server has applied the
    // close.
    let sync = request(OpCode::Sync, &PathRequest { path: "/".into() });
    for waiter in &mut waiters {
        waiter.send(&sync).await?;
    }
    for waiter in &mut waiters {
        let synced = waiter.receive().await;
        ensure!(synced == Received::Response(0), "sync failed: {synced:?}");
    }
    Ok(responses)
}
