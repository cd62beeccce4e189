//! Quorum TLS in a running ensemble: turning it on and off, replacing certificates, and sharing the
//! ensemble with Apache ZooKeeper.

use anyhow::{Result, ensure};
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{self, Zab};
use e2e::local::server::TIMEOUT;
use e2e::wait::poll_for;
use testkit::pki::Authority;

use super::scenarios::{
    ALL, MIXED, NO_FIPS, lead_with_either_kind, roll_through, write_stores, write_through,
};

const TLS: &str = "sslQuorum=true\n";
const ACCEPTING: &str = "portUnification=true\n";
const DIALING: &str = "portUnification=true\nsslQuorum=true\n";

#[test]
fn tls_is_turned_on_and_off_without_losing_a_write() {
    turn_on_and_off([Zab; 3]).unwrap();
}

#[test]
#[ignore = "starts seven JVMs; run with make test-long"]
fn tls_is_turned_on_and_off_in_a_mixed_ensemble() {
    turn_on_and_off(MIXED).unwrap();
}

fn turn_on_and_off(kinds: [Kind; 3]) -> Result<()> {
    let mut ensemble = Ensemble::new("quorum-tls-roll", &kinds)?;
    let authority = Authority::new("Quorum CA");
    let stores = write_stores(&ensemble, 1, &authority, &[&authority])?;
    roll_through(&mut ensemble, &stores, &["", ACCEPTING, DIALING, TLS, DIALING, ACCEPTING, ""])?;
    let is_encrypted = |id| ensemble.log(id).contains("tls=true");
    ensure!(ALL.into_iter().any(is_encrypted), "no leader accepted a learner over TLS");
    Ok(())
}

#[test]
fn either_kind_leads_a_mixed_ensemble_over_tls() {
    let mut ensemble = Ensemble::with_lines("quorum-tls-mixed", &MIXED, NO_FIPS).unwrap();
    start_mixed(&mut ensemble).unwrap();
}

#[test]
#[ignore = "starts a JVM for a rare setting; run with make test-long"]
fn either_kind_leads_a_mixed_ensemble_over_tls_1_2() {
    let lines = "ssl.quorum.protocol=TLSv1.2\nssl.quorum.enabledProtocols=TLSv1.2\n";
    start_mixed(&mut Ensemble::with_lines("quorum-tls-1-2", &MIXED, lines).unwrap()).unwrap();
}

fn start_mixed(ensemble: &mut Ensemble) -> Result<()> {
    let authority = Authority::new("Quorum CA");
    for id in ALL {
        let stores = write_stores(ensemble, id, &authority, &[&authority])?;
        ensemble.set_lines(id, &format!("{TLS}{stores}"));
    }
    lead_with_either_kind(ensemble)
}

#[test]
fn new_certificates_apply_without_a_restart() {
    reload().unwrap();
}

fn reload() -> Result<()> {
    let mut ensemble = Ensemble::with_lines("quorum-tls-reload", &[Zab; 3], TLS)?;
    let (old, new) = (Authority::new("Old CA"), Authority::new("New CA"));
    for (id, authority) in [(1, &old), (2, &old), (3, &new)] {
        ensemble.set_lines(id, &write_stores(&ensemble, id, authority, &[authority])?);
        ensemble.start(id)?;
    }
    let leader = ensemble.wait_until_new_leader(&[1, 2])?;
    ensemble.wait_for_line(3, 0, &["election connection refused", "TLS handshake failed"])?;
    ensure!(ensemble.mode(3).is_none(), "a server with an unknown CA joined");

    for id in [1, 2] {
        write_stores(&ensemble, id, &new, &[&new])?;
    }
    ensemble.wait_until_serving(&[3])?;
    write_through(&ensemble, &ALL)?;
    ensure!(ensemble.leader()? == leader, "the reload caused an election");
    let log = ensemble.log(leader);
    ensure!(!log.contains("quorum link lost"), "the reload closed a link:\n{log}");

    // The other two need new connections for this.
    ensemble.kill(leader)?;
    poll_for(TIMEOUT, "a new leader", || ensemble.leader().map(Some)).map(drop)
}
