//! `make hostile ACT=long-names`; its `story` says what it is about.

use anyhow::Result;
use jute::OpCode;
use jute::data::CreateMode;
use jute::request::ReadRequest;

use crate::hostile::act::{Act, Length, Target};
use crate::hostile::attacker::{Attacker, LONG_NAME, request};
use crate::hostile::tally::Tally;

pub(super) const ACT: Act = Act {
    name: "long-names",
    what: "100 getChildren of 1 000 names of 60 kB, none waited for, from each server",
    story: "A list of children may be longer than anything that is stored, and is asked for \
            with 10 bytes. Nobody else may wait until it is made.",
    length: Length::Long,
    play: |target| Box::pin(play(target)),
};

async fn play(target: Target) -> Result<Tally> {
    let mut attacker = Attacker::open(target.leader).await?;
    attacker.create("/hostile", b"", CreateMode::Persistent).await?;
    for number in 0..1000 {
        let path = format!("/hostile/{number:03}{}", "x".repeat(LONG_NAME));
        attacker.create(&path, b"", CreateMode::Persistent).await?;
    }
    let list = request(OpCode::GetChildren, &ReadRequest { path: "/hostile".into(), watch: false });
    let mut answers = Tally::default();
    for server in target.servers() {
        let mut reader = Attacker::open(server).await?;
        answers.add(&reader.pipeline(&vec![list.clone(); 100]).await);
    }
    Ok(answers)
}
