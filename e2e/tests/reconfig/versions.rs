//! A change is one transaction: its zxid is the version wherever that is told, and the next change
//! comes after it.

use anyhow::{Context as _, Result, ensure};
use client::{ErrorCode, Event, EventType, Events, Watch};
use e2e::changing::{CONFIG, Change};
use e2e::server::Kind::{Java, Zab};
use e2e::server::PATIENCE;
use e2e::wait::wait_briefly_for;
use jute::OpCode;
use jute::event::AddWatchMode;
use jute::request::AddWatchRequest;

use crate::stage::{Stage, THREE, code};

#[test]
fn answer_znode_file_and_watches_tell_one_version() {
    Stage::play(&[Zab; 3], |stage| {
        stage.found(THREE)?;
        version_is_told(stage)
    });
}

#[test]
fn changes_sent_at_once_are_granted_or_told_that_one_is_in_progress() {
    Stage::play(&[Zab; 3], |stage| {
        stage.found(THREE)?;
        sent_at_once(stage)
    });
}

#[test]
fn java_tells_versions_alike() {
    Stage::play(&[Java; 3], |stage| {
        stage.found(THREE)?;
        version_is_told(stage)?;
        sent_at_once(stage)
    });
}

fn version_is_told(stage: &Stage) -> Result<()> {
    let (clients, admin) = (&stage.clients, stage.admin(2)?);
    for id in [1, 3] {
        let (once, mut told_once) = clients.connect(&stage.servers.address(id))?;
        let (always, mut told_always) = clients.connect(&stage.servers.address(id))?;
        clients.wait(once.get_data(CONFIG, Watch::Set))?;
        let watch = AddWatchRequest { path: CONFIG.into(), mode: AddWatchMode::Persistent.code() };
        clients.wait(always.start(OpCode::AddWatch, &watch))?;
        let mut zxids = Vec::new();
        for _ in 0..2 {
            let ask = async || admin.start(OpCode::Reconfig, &Change::NONE.request()).await;
            let reply = stage.when_in_step(ask)?;
            let version = format!("{:x}", reply.zxid);
            let answer = String::from_utf8_lossy(&reply.body);
            ensure!(answer.contains(&format!("version={version}")), "{version}: {answer}");
            clients.catch_up(&once)?;
            let (_, stat) = clients.wait(once.get_data(CONFIG, Watch::No))?;
            ensure!(stat.mzxid == reply.zxid, "{version}: {stat:x?}");
            assert_eq!(stage.wait_for_voters(THREE)?, version);
            stage.wait_for_file(id, &version)?;
            zxids.push(reply.zxid);
        }
        clients.catch_up(&always)?;
        assert_eq!(changes(&mut told_once), zxids[..1]);
        // A Java server writes the znode twice for each change.
        let times = if stage.servers.kind(id) == Java { 2 } else { 1 };
        let expected: Vec<_> = zxids.iter().flat_map(|zxid| vec![*zxid; times]).collect();
        assert_eq!(changes(&mut told_always), expected);
    }
    Ok(())
}

/// The zxids of the changes that watches have told of so far.
fn changes(events: &mut Events) -> Vec<i64> {
    let zxid = |event| match event {
        Event::Watch { event: EventType::NodeDataChanged, zxid, .. } => Some(zxid),
        _ => None,
    };
    std::iter::from_fn(|| events.try_recv().ok()).filter_map(zxid).collect()
}

/// How many are granted is a race with the disks, so they are sent until some have met.
fn sent_at_once(stage: &Stage) -> Result<()> {
    let admin = stage.admin(3)?;
    let answers = wait_briefly_for(PATIENCE, "a change that meets another", || {
        let sent = [(); 6].map(|()| admin.start(OpCode::Reconfig, &Change::NONE.request()));
        let answers = sent.map(|answer| stage.clients.wait(answer).map(|reply| reply.zxid));
        let lags = answers.iter().any(|it| code(it) == Some(ErrorCode::NewConfigNoQuorum));
        ensure!(!lags && answers.iter().any(Result::is_err), "{answers:x?}");
        Ok(Some(answers))
    })?;
    let fits = |it: &Result<i64>| it.is_ok() || code(it) == Some(ErrorCode::ReconfigInProgress);
    ensure!(answers[0].is_ok() && answers.iter().all(fits), "{answers:x?}");
    let last = answers.iter().flatten().next_back().context("none was granted")?;
    assert_eq!(stage.wait_for_voters(THREE)?, format!("{last:x}"));
    Ok(())
}
