//! `make hostile ACT=deaf-watchers`; its `story` says what it is about.

use anyhow::Result;
use jute::OpCode;
use jute::data::CreateMode;
use jute::event::AddWatchMode;
use jute::request::{AddWatchRequest, SetDataRequest};

use crate::hostile::act::{Act, Length, Target};
use crate::hostile::attacker::{Attacker, LONG_NAME, request};
use crate::hostile::tally::Tally;

pub(super) const ACT: Act = Act {
    name: "deaf-watchers",
    what: "20 recursive watchers stop reading; 2 500 changes of a znode with a name of 60 kB",
    story: "Sessions watch everything and never read what they are told, while somebody \
            changes a znode with a long path. Events are answers that nobody asked for; they have \
            to end somewhere.",
    length: Length::Long,
    play: |target| Box::pin(play(target)),
};

async fn play(target: Target) -> Result<Tally> {
    let path = format!("/{}", "x".repeat(LONG_NAME));
    let mode = AddWatchMode::PersistentRecursive.code();
    let watch = request(OpCode::AddWatch, &AddWatchRequest { path: "/".into(), mode });
    let mut deaf = Attacker::crowd(target.leader, 20).await?;
    for watcher in &mut deaf {
        watcher.demand(&watch).await?;
    }
    let mut writer = Attacker::open(target.followers[0]).await?;
    writer.create(&path, b"", CreateMode::Persistent).await?;
    let record = SetDataRequest { path: path.as_str().into(), data: Some(b""), version: -1 };
    let write = request(OpCode::SetData, &record);
    let mut answers = Tally::default();
    for _ in 0..2500 {
        answers.heard(writer.ask(&write).await?);
    }
    Ok(answers)
}
