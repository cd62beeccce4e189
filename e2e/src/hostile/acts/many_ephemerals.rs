//! `make hostile ACT=many-ephemerals`; its `story` says what it is about.

use anyhow::{Result, ensure};
use bytes::Bytes;
use jute::OpCode;
use jute::data::CreateMode;
use jute::request::PathRequest;

use crate::hostile::act::{Act, Length, Target};
use crate::hostile::attacker::{Attacker, request};
use crate::hostile::tally::{Heard, Tally};

pub(super) const ACT: Act = Act {
    name: "many-ephemerals",
    what: "a session with 100 000 ephemeral znodes asks 20 000 times for others, 20 times for \
           all, and ends",
    story: "A session has many ephemeral znodes and asks again and again for those that it \
            has not, and for those that it has. Then it ends, and all of them go at once.",
    length: Length::Long,
    play: |target| Box::pin(play(target)),
};

async fn play(target: Target) -> Result<Tally> {
    let mut attacker = Attacker::open(target.leader).await?;
    attacker.create("/hostile", b"", CreateMode::Persistent).await?;
    attacker.create_many("/hostile", 100_000, CreateMode::Ephemeral).await?;
    let others = request(OpCode::GetEphemerals, &PathRequest { path: "/nothing".into() });
    let all = request(OpCode::GetEphemerals, &PathRequest { path: "/".into() });
    let mut answers = attacker.pipeline(&[vec![others; 20_000], vec![all; 20]].concat()).await;
    let end = attacker.ask(&(OpCode::CloseSession, Bytes::new())).await?;
    ensure!(end == Heard::Answer(0), "the end of a session was answered with {end:?}");
    answers.heard(end);
    Ok(answers)
}
