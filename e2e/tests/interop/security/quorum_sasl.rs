//! SASL DIGEST-MD5 on the quorum and election ports, between zab-servers and with Apache ZooKeeper.

use anyhow::{Result, ensure};
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{self, Zab};
use testkit::pki::Authority;

use crate::security::quorum_tls::scenarios::{
    ALL, MIXED, NO_FIPS, lead_with_either_kind, roll_through, write_stores,
};

const ENABLED: &str = "quorum.auth.enableSasl=true\n";
const LOGGING_IN: &str = "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\n";
pub(crate) const REQUIRED: &str = "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\n\
                        quorum.auth.serverRequireSasl=true\n";

pub(crate) const PASSWORD: &str = "c0rrect-h0rse";

/// Writes a member's JAAS file, with sections that do not have the default names. Returns the
/// `zoo.cfg` lines that select them.
pub(crate) fn write_jaas(ensemble: &Ensemble, id: u8, password: &str) -> Result<String> {
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let text = format!(
        "Accepting {{ {module} user_zk=\"{password}\"; }};\n\
         Dialing {{ {module} username=\"zk\" password=\"{password}\"; }};\n"
    );
    Ok(format!(
        "{NO_FIPS}SERVER_JVMFLAGS=-Djava.security.auth.login.config={}\n\
         quorum.auth.server.saslLoginContext=Accepting\n\
         quorum.auth.learner.saslLoginContext=Dialing\n",
        ensemble.write_file(id, "jaas.conf", text)?.display()
    ))
}

#[test]
fn server_without_the_password_cannot_join_cve_2018_8012() {
    wrong_password().unwrap();
}

fn wrong_password() -> Result<()> {
    let mut ensemble = Ensemble::new("quorum-sasl-wrong", &[Zab; 3])?;
    for (id, password) in [(1, PASSWORD), (2, PASSWORD), (3, "wr0ng-h0rse")] {
        ensemble.set_lines(id, &format!("{REQUIRED}{}", write_jaas(&ensemble, id, password)?));
        ensemble.start(id)?;
    }
    ensemble.wait_until_new_leader(&[1, 2])?;
    ensemble.wait_for_line(1, 0, &["connection refused", "SASL", "saslLoginContext"])?;
    ensemble.wait_for_line(3, 0, &["connection refused", "rejected the user or the password"])?;
    ensure!(ensemble.mode(3).is_none(), "a server with a wrong password joined");

    ensemble.kill(3)?;
    ensemble.set_lines(3, "");
    ensemble.start(3)?;
    ensemble.wait_for_line(1, 0, &["connection refused", "quorum.auth.learnerRequireSasl=true"])?;
    ensure!(ensemble.mode(3).is_none(), "a server without SASL joined");
    ensure!(ALL.iter().all(|id| !ensemble.log(*id).contains("h0rse")), "a password was logged");
    Ok(())
}

#[test]
fn sasl_is_turned_on_without_losing_a_write() {
    turn_on([Zab; 3]).unwrap();
}

#[test]
#[ignore = "starts four JVMs; run with make test-long"]
fn sasl_is_turned_on_in_a_mixed_ensemble() {
    turn_on(MIXED).unwrap();
}

fn turn_on(kinds: [Kind; 3]) -> Result<()> {
    let mut ensemble = Ensemble::new("quorum-sasl-roll", &kinds)?;
    let jaas = write_jaas(&ensemble, 1, PASSWORD)?;
    roll_through(&mut ensemble, &jaas, &["", ENABLED, LOGGING_IN, REQUIRED])
}

#[test]
fn either_kind_leads_a_mixed_ensemble_over_sasl() {
    let mut ensemble = Ensemble::with_lines("quorum-sasl-mixed", &MIXED, REQUIRED).unwrap();
    for id in ALL {
        ensemble.set_lines(id, &write_jaas(&ensemble, id, PASSWORD).unwrap());
    }
    lead_with_either_kind(&mut ensemble).unwrap();
}

#[test]
#[ignore = "starts a JVM for a combination of tested features; run with make test-long"]
fn either_kind_leads_a_mixed_ensemble_over_sasl_inside_tls() {
    let mut ensemble = Ensemble::with_lines("quorum-sasl-tls", &MIXED, REQUIRED).unwrap();
    let authority = Authority::new("Quorum CA");
    for id in ALL {
        let stores = write_stores(&ensemble, id, &authority, &[&authority]).unwrap();
        let jaas = write_jaas(&ensemble, id, PASSWORD).unwrap();
        ensemble.set_lines(id, &format!("sslQuorum=true\n{stores}{jaas}"));
    }
    lead_with_either_kind(&mut ensemble).unwrap();
}
