//! A reconfiguration is one transaction. Its zxid is the configuration version everywhere, and
//! reconfigurations never overlap.

use anyhow::{Context as _, Result, ensure};
use client::{ErrorCode, Event, EventType, Events, Watch};
use e2e::local::reconfigurable::{CONFIG_PATH, Change};
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::TIMEOUT;
use e2e::wait::poll_for;
use jute::OpCode;
use jute::event::AddWatchMode;
use jute::request::AddWatchRequest;

use super::fixture::{Fixture, THREE, code};

#[test]
fn response_znode_file_and_watches_report_the_same_version() {
    Fixture::run(&[Zab; 3], |fixture| {
        fixture.bootstrap(THREE)?;
        check_reported_versions(fixture)
    });
}

#[test]
fn concurrent_changes_succeed_or_fail_with_reconfig_in_progress() {
    Fixture::run(&[Zab; 3], |fixture| {
        fixture.bootstrap(THREE)?;
        send_concurrent_changes(fixture)
    });
}

#[test]
fn apache_zookeeper_reports_versions_the_same_way() {
    Fixture::run(&[Java; 3], |fixture| {
        fixture.bootstrap(THREE)?;
        check_reported_versions(fixture)?;
        send_concurrent_changes(fixture)
    });
}

fn check_reported_versions(fixture: &Fixture) -> Result<()> {
    let (clients, admin) = (&fixture.clients, fixture.admin(2)?);
    for id in [1, 3] {
        let (once, mut once_events) = clients.connect(&fixture.servers.address(id))?;
        let (always, mut always_events) = clients.connect(&fixture.servers.address(id))?;
        clients.wait(once.get_data(CONFIG_PATH, Watch::Set))?;
        let watch =
            AddWatchRequest { path: CONFIG_PATH.into(), mode: AddWatchMode::Persistent.code() };
        clients.wait(always.start(OpCode::AddWatch, &watch))?;
        let mut zxids = Vec::new();
        for _ in 0..2 {
            let request = async || admin.start(OpCode::Reconfig, &Change::NONE.request()).await;
            let reply = fixture.retry_until_quorum(request)?;
            let version = format!("{:x}", reply.zxid);
            let response = String::from_utf8_lossy(&reply.body);
            ensure!(response.contains(&format!("version={version}")), "{version}: {response}");
            clients.catch_up(&once)?;
            let (_, stat) = clients.wait(once.get_data(CONFIG_PATH, Watch::No))?;
            ensure!(stat.mzxid == reply.zxid, "{version}: {stat:x?}");
            assert_eq!(fixture.wait_for_voters(THREE)?, version);
            fixture.wait_for_file(id, &version)?;
            zxids.push(reply.zxid);
        }
        clients.catch_up(&always)?;
        assert_eq!(changes(&mut once_events), zxids[..1]);
        // Apache ZooKeeper writes the znode twice for each change.
        let times = if fixture.servers.kind(id) == Java { 2 } else { 1 };
        let expected: Vec<_> = zxids.iter().flat_map(|zxid| vec![*zxid; times]).collect();
        assert_eq!(changes(&mut always_events), expected);
    }
    Ok(())
}

/// Returns the zxids of the `NodeDataChanged` events received so far.
fn changes(events: &mut Events) -> Vec<i64> {
    let zxid = |event| match event {
        Event::Watch { event: EventType::NodeDataChanged, zxid, .. } => Some(zxid),
        _ => None,
    };
    std::iter::from_fn(|| events.try_recv().ok()).filter_map(zxid).collect()
}

/// Pipelines six changes. How many succeed depends on disk timing, so this repeats until at least
/// one overlaps with another.
fn send_concurrent_changes(fixture: &Fixture) -> Result<()> {
    let admin = fixture.admin(3)?;
    let responses = poll_for(TIMEOUT, "two changes to overlap", || {
        let sent = [(); 6].map(|()| admin.start(OpCode::Reconfig, &Change::NONE.request()));
        let responses = sent.map(|response| fixture.clients.wait(response).map(|reply| reply.zxid));
        let lags = responses.iter().any(|it| code(it) == Some(ErrorCode::NewConfigNoQuorum));
        ensure!(!lags && responses.iter().any(Result::is_err), "{responses:x?}");
        Ok(Some(responses))
    })?;
    let fits = |it: &Result<i64>| it.is_ok() || code(it) == Some(ErrorCode::ReconfigInProgress);
    ensure!(responses[0].is_ok() && responses.iter().all(fits), "{responses:x?}");
    let last = responses.iter().flatten().next_back().context("no change succeeded")?;
    assert_eq!(fixture.wait_for_voters(THREE)?, format!("{last:x}"));
    Ok(())
}
