//! `make hostile ACT=big-writes` and `ACT=big-crowd`; their `story` says what they are about.

use anyhow::Result;
use jute::OpCode;
use jute::data::CreateMode;
use jute::request::SetDataRequest;

use crate::hostile::act::{Act, Length, Target};
use crate::hostile::attacker::{Attacker, MEGABYTE, Request, pipeline_all, request};
use crate::hostile::tally::Tally;

pub(super) const ACT: Act = Act {
    name: "big-writes",
    what: "300 writes of 1 MB, none waited for",
    story: "One client sends far more than followers take in the same time. What the leader \
            keeps for them has to end in the client's waiting, not in followers that are cut off.",
    length: Length::Short,
    play: |target| Box::pin(play(target)),
};

pub(super) const CROWD: Act = Act {
    name: "big-crowd",
    what: "900 connections to a follower, each one write of 1 MB",
    story: "None has more than one request on its way. Together they are more than a server has \
            memory for, and than its link to the leader holds.",
    length: Length::Long,
    play: |target| Box::pin(play_crowd(target)),
};

async fn play(target: Target) -> Result<Tally> {
    let mut attacker = Attacker::open(target.leader).await?;
    attacker.create("/hostile", b"", CreateMode::Persistent).await?;
    Ok(attacker.pipeline(&vec![write(); 300]).await)
}

async fn play_crowd(target: Target) -> Result<Tally> {
    Attacker::open(target.leader).await?.create("/hostile", b"", CreateMode::Persistent).await?;
    pipeline_all(Attacker::crowd(target.followers[0], 900).await?, vec![write()]).await
}

fn write() -> Request {
    let data = vec![b'x'; MEGABYTE];
    let record = SetDataRequest { path: "/hostile".into(), data: Some(&data), version: -1 };
    request(OpCode::SetData, &record)
}
