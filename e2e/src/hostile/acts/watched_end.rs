//! `make hostile ACT=watched-end` and `ACT=nested-watches`; their `story` says what they are about.

use anyhow::{Result, ensure};
use bytes::Bytes;
use jute::OpCode;
use jute::data::CreateMode;
use jute::event::AddWatchMode;
use jute::request::{AddWatchRequest, PathRequest};

use crate::hostile::act::{Act, Length, Target};
use crate::hostile::attacker::{Attacker, Request, create, request};
use crate::hostile::tally::{Heard, Tally};

pub(super) const ACT: Act = Act {
    name: "watched-end",
    what: "a session with 100 000 ephemeral znodes ends below 900 recursive watchers at each follower",
    story: "One transaction is ninety million events at each server of a majority, and all of them \
            are read. Watchers may be sent away; the followers have to stay with their leader.",
    length: Length::Long,
    play: |target| Box::pin(play(target, 900, 1, 100_000)),
};

pub(super) const NESTED: Act = Act {
    name: "nested-watches",
    what: "a session with 12 000 ephemeral znodes ends, 600 levels deep; 50 connections at each \
           follower watch every level",
    story: "A connection is told of a change once, however many of its watches it meets. So few \
            events may cost a server as much as very many.",
    length: Length::Short,
    play: |target| Box::pin(play(target, 50, 600, 12_000)),
};

async fn play(target: Target, watchers: usize, levels: usize, ephemerals: u32) -> Result<Tally> {
    let paths: Vec<_> = (1..=levels).map(|level| "/a".repeat(level)).collect();
    let mut owner = Attacker::open(target.leader).await?;
    let creates: Vec<_> = paths.iter().map(|it| create(it, b"", CreateMode::Persistent)).collect();
    let mut answers = owner.pipeline(&creates).await;
    owner.create_many(&paths[levels - 1], ephemerals, CreateMode::Ephemeral).await?;
    let watches: Vec<_> = paths.iter().map(|path| watch(path)).collect();
    for follower in &target.followers {
        for mut watcher in Attacker::crowd(*follower, watchers).await? {
            answers.add(&watcher.pipeline(&watches).await);
            tokio::spawn(watcher.take_all());
        }
    }
    let end = owner.ask(&(OpCode::CloseSession, Bytes::new())).await?;
    ensure!(end == Heard::Answer(0), "the end of a session was answered with {end:?}");
    // The watchers go when the act is over: not before every server has applied it.
    for server in target.servers() {
        let sync = request(OpCode::Sync, &PathRequest { path: "/".into() });
        Attacker::open(server).await?.demand(&sync).await?;
    }
    Ok(answers)
}

fn watch(path: &str) -> Request {
    let mode = AddWatchMode::PersistentRecursive.code();
    request(OpCode::AddWatch, &AddWatchRequest { path: path.into(), mode })
}
