//! A write workload that records every acknowledged write and verifies all of them at the end.
//!
//! Each session creates numbered znodes at a fixed rate, and each znode's value is its number. A
//! write without a response has an *unknown* outcome: the znode may or may not exist, and the
//! session continues with the next number. At the end, every acknowledged znode must exist with its
//! value, and no rejected znode may exist.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use client::{Acl, Client, Config, CreateMode, Error, ErrorCode, Options, Tls, Watch};
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, watch};

use crate::trust_file::TrustFile;

/// The parameters of the workload.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The connect string: comma-separated `host:port` pairs.
    pub servers: String,
    /// The parent znode of all writes. The workload creates it, so it must not exist yet.
    pub root: String,
    /// The number of sessions. Each has one write in flight at a time.
    pub sessions: u32,
    /// The maximum write rate of each session.
    pub writes_per_second: u32,
    /// The requested session timeout, in milliseconds.
    pub session_timeout_ms: u32,
}

/// The result of the workload.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub struct Outcome {
    /// The number of acknowledged writes.
    pub acknowledged: u64,
    /// The number of acknowledged writes that were missing or had a wrong value at the end.
    pub lost: u64,
    /// The number of writes without a response, because the connection or session was lost.
    pub unknown: u64,
    /// The number of `unknown` writes that were applied.
    pub unknown_done: u64,
    /// The number of writes that the server rejected with another error.
    pub refused: u64,
    /// The number of sessions that expired and were replaced.
    pub sessions_lost: u64,
    /// The number of times that a session lost its connection.
    pub disconnects: u64,
    /// The number of leader elections between the first and the last write, from their zxids.
    pub elections: u64,
    /// The longest gap between two acknowledged writes over all sessions, in milliseconds.
    pub longest_gap_ms: u64,
    /// The longest gap between two acknowledged writes of one session, in milliseconds.
    pub longest_session_gap_ms: u64,
    /// The duration of the write phase, in milliseconds.
    pub duration_ms: u64,
}

/// The writes of one session, by outcome.
#[derive(Debug, Default)]
struct Record {
    acknowledged: Vec<u64>,
    unknown: Vec<u64>,
    refused: u64,
    sessions_lost: u64,
    disconnects: u64,
    longest_gap: Duration,
}

/// The maximum number of attempts for a request that fails with a connection loss.
const ATTEMPTS: u32 = 10;

/// The number of writes that are read back at once.
const READS_IN_FLIGHT: usize = 200;

/// Tracks the longest gap between acknowledgements over all sessions.
#[derive(Debug)]
struct Gaps {
    last: Instant,
    longest: Duration,
}

impl Gaps {
    fn acknowledged(&mut self, now: Instant) {
        self.longest = self.longest.max(now - self.last);
        self.last = now;
    }
}

/// Writes until `stop` becomes true, then verifies every write.
///
/// # Errors
/// Fails if the root cannot be created, the ensemble is unreachable, or a rejected write was
/// applied.
pub async fn run(plan: Plan, stop: watch::Receiver<bool>) -> anyhow::Result<Outcome> {
    run_trusting(plan, TrustFile::default(), stop).await
}

/// Like [`run`], with TLS as `trust` says.
///
/// # Errors
/// Fails as [`run`] does, or if a server's certificate is refused.
pub async fn run_trusting(
    plan: Plan,
    trust: TrustFile,
    stop: watch::Receiver<bool>,
) -> anyhow::Result<Outcome> {
    run_with(plan, trust, stop, |_| 0).await
}

/// Like [`run`], but the sessions start on different servers, as those of a proxy do.
pub(crate) async fn run_spread(plan: Plan, stop: watch::Receiver<bool>) -> anyhow::Result<Outcome> {
    run_with(plan, TrustFile::default(), stop, |session| session as usize).await
}

/// `first_server` returns the position in the connect string at which a session starts.
async fn run_with(
    plan: Plan,
    trust: TrustFile,
    stop: watch::Receiver<bool>,
    first_server: fn(u32) -> usize,
) -> anyhow::Result<Outcome> {
    let (client, _events) = connect(&plan, &trust.read()?).await?;
    create_znode(&client, &plan.root).await?;
    for session in 0..plan.sessions {
        create_znode(&client, &session_path(&plan, session)).await?;
    }
    // This session is not needed any more, and could expire during the injected faults.
    close(&client).await?;
    let start = Instant::now();
    let gaps = Arc::new(Mutex::new(Gaps { last: start, longest: Duration::ZERO }));
    let mut writers = Vec::new();
    for session in 0..plan.sessions {
        let mut servers = Vec::from_iter(plan.servers.split(','));
        let first = first_server(session) % servers.len();
        servers.rotate_left(first);
        writers.push(tokio::spawn(write(
            Plan { servers: servers.join(","), ..plan.clone() },
            trust.clone(),
            session,
            stop.clone(),
            gaps.clone(),
        )));
    }
    let mut records = Vec::new();
    for writer in writers {
        records.push(writer.await??);
    }
    let duration = start.elapsed();
    let mut outcome = Outcome {
        longest_gap_ms: as_ms(gaps.lock().await.longest),
        duration_ms: as_ms(duration),
        ..Outcome::default()
    };
    // Use a new session and `sync`, so that the reads see every committed write.
    let (reader, _events) = connect(&plan, &trust.read()?).await?;
    retry_on_connection_loss(|| reader.sync("/")).await?;
    for (session, record) in (0..).zip(&records) {
        check(&plan, session, record, &reader, &mut outcome).await?;
    }
    close(&reader).await?;
    Ok(outcome)
}

/// Creates a persistent znode unless it exists.
async fn create_znode(client: &Client, path: &str) -> anyhow::Result<()> {
    let create = || client.create(path, b"", &[Acl::OPEN], CreateMode::Persistent);
    match retry_on_connection_loss(create).await {
        Ok(_) | Err(Error::Zookeeper(ErrorCode::NodeExists)) => Ok(()),
        Err(error) => Err(error).with_context(|| format!("failed to create {path}")),
    }
}

/// Retries an idempotent request after a connection loss, which is expected while servers restart.
async fn retry_on_connection_loss<T, F>(request: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    for _ in 1..ATTEMPTS {
        match request().await {
            // No delay is needed, because the next attempt waits for a connection.
            Err(Error::ConnectionLoss) => {}
            result => return result,
        }
    }
    request().await
}

/// Closes a session. A connection loss is ignored, because the session then expires.
async fn close(client: &Client) -> Result<(), Error> {
    match client.close().await {
        Err(Error::ConnectionLoss) => Ok(()),
        other => other,
    }
}

/// Runs the write loop of one session.
async fn write(
    plan: Plan,
    trust: TrustFile,
    session: u32,
    mut stop: watch::Receiver<bool>,
    gaps: Arc<Mutex<Gaps>>,
) -> anyhow::Result<Record> {
    let mut record = Record::default();
    let mut pace = tokio::time::interval(Duration::from_secs(1) / plan.writes_per_second.max(1));
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut trusted = trust.read()?;
    let (mut client, mut events) = connect(&plan, &trusted).await?;
    let mut last = Instant::now();
    for number in 0_u64.. {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => break,
            _ = pace.tick() => {}
        }
        let latest = trust.read()?;
        if latest != trusted {
            trusted = latest;
            // The old session expires if it cannot be closed.
            let _ = close(&client).await;
            (client, events) = connect(&plan, &trusted).await?;
        }
        let path = znode_path(&plan, session, number);
        let value = number.to_string();
        let written =
            client.create(&path, value.as_bytes(), &[Acl::OPEN], CreateMode::Persistent).await;
        while let Ok(event) = events.try_recv() {
            record.disconnects += u64::from(event == client::Event::Disconnected);
        }
        match written {
            Ok(_) => {
                let now = Instant::now();
                gaps.lock().await.acknowledged(now);
                record.longest_gap = record.longest_gap.max(now - last);
                last = now;
                record.acknowledged.push(number);
            }
            Err(Error::Zookeeper(ErrorCode::SessionExpired) | Error::SessionExpired) => {
                record.unknown.push(number);
                record.sessions_lost += 1;
                (client, events) = connect(&plan, &trusted).await?;
            }
            Err(Error::Zookeeper(_)) => record.refused += 1,
            Err(_) => record.unknown.push(number),
        }
    }
    match close(&client).await {
        Err(Error::Zookeeper(ErrorCode::SessionExpired) | Error::SessionExpired) => {
            record.sessions_lost += 1;
        }
        other => other?,
    }
    Ok(record)
}

/// Verifies the writes of one session and adds the result to `outcome`.
async fn check(
    plan: &Plan,
    session: u32,
    record: &Record,
    reader: &Client,
    outcome: &mut Outcome,
) -> anyhow::Result<()> {
    let path = session_path(plan, session);
    let (names, stat) = retry_on_connection_loss(|| reader.get_children2(&path, Watch::No)).await?;
    let present: BTreeSet<u64> = names.iter().filter_map(|name| name.parse().ok()).collect();
    // Each leader has its own epoch, which is the upper half of its zxids.
    outcome.elections = outcome.elections.max((stat.pzxid >> 32).abs_diff(stat.czxid >> 32));
    let is_lost = async |number: &u64| {
        let path = znode_path(plan, session, *number);
        match retry_on_connection_loss(|| reader.get_data(&path, Watch::No)).await {
            Ok((value, _)) => Ok(value.is_none_or(|value| value != number.to_string().as_bytes())),
            Err(Error::Zookeeper(ErrorCode::NoNode)) => Ok(true),
            Err(error) => Err(error).context("failed to read back an acknowledged write"),
        }
    };
    for numbers in record.acknowledged.chunks(READS_IN_FLIGHT) {
        let lost = try_join_all(numbers.iter().map(&is_lost)).await?;
        outcome.lost += lost.into_iter().map(u64::from).sum::<u64>();
    }
    let unknown: BTreeSet<u64> = record.unknown.iter().copied().collect();
    let acknowledged: BTreeSet<u64> = record.acknowledged.iter().copied().collect();
    if let Some(unexpected) = present.difference(&acknowledged).find(|it| !unknown.contains(it)) {
        bail!("{path}/{unexpected} exists, although its create was rejected");
    }
    outcome.unknown_done += present.intersection(&unknown).count() as u64;
    outcome.acknowledged += record.acknowledged.len() as u64;
    outcome.unknown += record.unknown.len() as u64;
    outcome.refused += record.refused;
    outcome.sessions_lost += record.sessions_lost;
    outcome.disconnects += record.disconnects;
    outcome.longest_session_gap_ms = outcome.longest_session_gap_ms.max(as_ms(record.longest_gap));
    Ok(())
}

/// Opens a session, retrying while the ensemble is unavailable. It uses TLS if `trusted` has CAs.
async fn connect(plan: &Plan, trusted: &[u8]) -> anyhow::Result<(Client, client::Events)> {
    let config = Config {
        session_timeout_ms: plan.session_timeout_ms,
        connect_timeout_ms: CONNECT_TIMEOUT_MS,
        ..Config::new(&plan.servers)
    };
    let options = match trusted {
        [] => Options::new(),
        _ => Options::new().tls(Tls::trusting(trusted)?),
    };
    Ok(Client::connect_with(config, options).await?)
}

/// The connect timeout. It exceeds the longest outage in any test, including the loss of a
/// majority.
const CONNECT_TIMEOUT_MS: u64 = 300_000;

fn session_path(plan: &Plan, session: u32) -> String {
    format!("{}/{session}", plan.root)
}

fn znode_path(plan: &Plan, session: u32, number: u64) -> String {
    format!("{}/{session}/{number}", plan.root)
}

fn as_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
