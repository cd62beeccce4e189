//! The archiver continues without a gap when servers hang under load.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::Zab;
use e2e::local::server::TIMEOUT;
use e2e::wait::poll_for;
use futures::future::try_join_all;
use testkit::wait::InTime as _;

use super::archive::{Archive, SUPERUSER, expect_code};

/// The writes of each step. With [`STEP`], that is up to 10,000 writes/s.
const BATCH: usize = 500;
const STEP: Duration = Duration::from_millis(50);

/// The longest time until a write is archived. The servers keep their log for at least as long.
const RESUME_TIMEOUT: Duration = Duration::from_secs(10);

#[test]
#[ignore = "needs SeaweedFS and both CPUs; make test-long runs it"]
fn archive_has_no_gap_when_each_server_hangs_under_load() {
    hang_each_server().unwrap();
}

fn hang_each_server() -> Result<()> {
    let (archive, clients) = (Archive::new(), Clients::new()?);
    let mut ensemble = Ensemble::with_lines("hung", &[Zab; 3], SUPERUSER)?;
    ensemble.ids().try_for_each(|id| ensemble.start(id))?;
    let leader = ensemble.wait_until_healthy(&[1, 2, 3], TIMEOUT)?;
    let servers = ensemble.addresses(&[1, 2, 3]);
    let archiver = archive.start_archiver(&servers, ensemble.directory())?;
    let list = || expect_code(&archive.command(&["backup", "list", "--json"]).output_in_time()?, 0);
    let archived = || -> Result<i64> {
        let listing: serde_json::Value = serde_json::from_str(&list()?)?;
        let zxid = listing["ranges"][0]["toZxid"].as_str().unwrap_or_default();
        Ok(i64::from_str_radix(zxid.trim_start_matches("0x"), 16)?)
    };
    // The archiver reads from a follower, so it meets a hung server in at least one round.
    for hung in ensemble.ids().filter(|id| *id != leader).chain([leader]) {
        let writer = if hung == leader { hung % 3 + 1 } else { leader };
        let (client, _events) = clients.connect(&ensemble.address(writer))?;
        let (written, is_done) = (AtomicI64::new(0), AtomicBool::new(false));
        let write = || {
            while !is_done.load(Ordering::Relaxed) {
                let started = Instant::now();
                let batch = try_join_all((0..BATCH).map(|_| client.set_data("/", b"x", -1)));
                // An election may interrupt the writes.
                if let Ok(stats) = clients.wait(batch) {
                    written.store(stats[BATCH - 1].mzxid, Ordering::Relaxed);
                }
                std::thread::sleep(STEP.saturating_sub(started.elapsed()));
            }
        };
        let check = || {
            ensemble.running(hung)?.pause()?;
            // The first writes may have been committed before the signal.
            let before = written.load(Ordering::Relaxed);
            let later = poll_for(TIMEOUT, "writes without the hung server", || {
                Ok(Some(written.load(Ordering::Relaxed)).filter(|it| *it > before + 2000))
            })?;
            let is_archived = || Ok((archived()? >= later).then_some(()));
            poll_for(RESUME_TIMEOUT, "the archiver to resume", is_archived)
        };
        std::thread::scope(|scope| {
            scope.spawn(write);
            let started = poll_for(TIMEOUT, "the first writes", || {
                Ok((written.load(Ordering::Relaxed) > 0).then_some(()))
            });
            let checked = started.and_then(|()| check());
            is_done.store(true, Ordering::Relaxed);
            checked.map_err(|error| error.context(archiver.log()))
        })?;
        let mut create = archive.command(&["backup", "create"]);
        create.args(["--server", &servers, "--user", "super", "--digest"]);
        let started = Instant::now();
        expect_code(&create.env("ZABCLI_PASSWORD", "test").output_in_time()?, 0)?;
        ensure!(started.elapsed() < RESUME_TIMEOUT, "a backup took {:?}", started.elapsed());
        ensemble.running(hung)?.resume()?;
        ensemble.wait_until_healthy(&[1, 2, 3], TIMEOUT)?;
    }
    ensure!(list()?.contains(r#""gaps":[]"#), "{}", archiver.log());
    expect_code(&archive.command(&["backup", "verify"]).output_in_time()?, 0).map(drop)
}
