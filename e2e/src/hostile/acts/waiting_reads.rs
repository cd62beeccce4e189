//! `make hostile ACT=unread-values`, `ACT=waiting-reads` and `ACT=rows-of-reads`; their `story`
//! says what they are about.

use std::iter::repeat_n;
use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use jute::OpCode;
use jute::data::CreateMode;
use jute::multi::{MultiOp, MultiRequest};
use jute::request::ReadRequest;
use tokio::time::sleep;

use crate::hostile::act::{Act, Length, Target};
use crate::hostile::attacker::{Attacker, Request, create, request};
use crate::hostile::tally::Tally;

pub(super) const UNREAD: Act = Act {
    name: "unread-values",
    what: "400 connections, each a multiRead of 7 500 values of 1 kB that is never read",
    story: "Short values are copied into their answer. Each connection has one answer only, and \
            its socket has begun to take it; all together they are gigabytes.",
    length: Length::Long,
    play: |target| Box::pin(play(target, vec![values()])),
};

pub(super) const ACT: Act = Act {
    name: "waiting-reads",
    what: "the same, each behind a write",
    story: "Reads wait for the write before them, and the writes of all connections become \
            durable at once. Not all answers may be made at that moment.",
    length: Length::Short,
    play: |target| Box::pin(play(target, vec![write(), values()])),
};

pub(super) const ROWS: Act = Act {
    name: "rows-of-reads",
    what: "400 connections, each 900 getChildren of 1 000 names between two writes",
    story: "What is read between two writes is answered before the second is applied, by the \
            thread that has peers to hear.",
    length: Length::Long,
    play: |target| {
        let names = request(OpCode::GetChildren, &read());
        let requests = [write()].into_iter().chain(repeat_n(names, 900)).chain([write()]);
        Box::pin(play(target, requests.collect()))
    },
};

fn read() -> ReadRequest<'static> {
    ReadRequest { path: "/hostile".into(), watch: false }
}

fn values() -> Request {
    request(OpCode::MultiRead, &MultiRequest { ops: vec![MultiOp::GetData(read()); 7_500] })
}

fn write() -> Request {
    create("/written", b"", CreateMode::PersistentSequential)
}

async fn play(target: Target, requests: Vec<Request>) -> Result<Tally> {
    let mut first = Attacker::open(target.leader).await?;
    first.create("/hostile", &[b'x'; 1000], CreateMode::Persistent).await?;
    first.create_many("/hostile", 1000, CreateMode::Persistent).await?;
    let mut crowd = Attacker::crowd(target.leader, 400).await?;
    let mut answers = Tally::default();
    let sent = join_all(crowd.iter_mut().map(|attacker| attacker.send_all(&requests))).await;
    // Who is closed before all is sent has not read either.
    answers.count_many("never read", (sent.len() * requests.len()) as u64);
    sleep(Duration::from_secs(5)).await;
    Ok(answers)
}
