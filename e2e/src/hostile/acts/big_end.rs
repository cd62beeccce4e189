//! `make hostile ACT=big-end`; its `story` says what it is about.

use anyhow::{Result, ensure};
use bytes::Bytes;
use jute::data::CreateMode;
use jute::request::{PathRequest, ReadRequest};
use jute::{ErrorCode, OpCode};

use crate::hostile::act::{Act, Length, Target};
use crate::hostile::attacker::{Attacker, LONG_NAME, create, request};
use crate::hostile::tally::{Heard, Tally};

pub(super) const ACT: Act = Act {
    name: "big-end",
    what: "a session ends that asked for 1 200 ephemeral znodes with names of 60 kB",
    story: "The end of a session would delete more names than a packet between servers holds. \
            It may be refused some; it has to end, and its znodes with it.",
    length: Length::Short,
    play: |target| Box::pin(play(target)),
};

/// Their names together are longer than 64 MiB, the longest packet.
const ZNODES: usize = 1200;

async fn play(target: Target) -> Result<Tally> {
    let mut attacker = Attacker::open(target.leader).await?;
    attacker.create(&path(0), b"", CreateMode::Ephemeral).await?;
    let others: Vec<_> =
        (1..ZNODES).map(|it| create(&path(it), b"", CreateMode::Ephemeral)).collect();
    let mut answers = attacker.pipeline(&others).await;
    answers.heard(attacker.ask(&(OpCode::CloseSession, Bytes::new())).await?);
    for server in target.servers() {
        let mut witness = Attacker::open(server).await?;
        witness.demand(&request(OpCode::Sync, &PathRequest { path: "/".into() })).await?;
        for number in (0..ZNODES).step_by(109) {
            let path = path(number);
            let record = ReadRequest { path: path.as_str().into(), watch: false };
            let heard = witness.ask(&request(OpCode::Exists, &record)).await?;
            let gone = Heard::Answer(ErrorCode::NoNode.code());
            ensure!(heard == gone, "ephemeral znode {number} outlives its session: {heard:?}");
        }
    }
    Ok(answers)
}

fn path(number: usize) -> String {
    format!("/{number:04}{}", "x".repeat(LONG_NAME))
}
