//! Which servers an ensemble with quorum TLS admits, and what it logs about the others. Each server
//! has its own host and its own certificate.

use anyhow::{Result, ensure};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::reconfigurable::{Change, SUPER_CREDENTIALS};
use e2e::local::server::Kind::Zab;
use e2e::local::server::write_file;
use testkit::pki::{Authority, Identity};

use super::scenarios::ALL;

struct Servers {
    ensemble: Ensemble,
    authority: Authority,
}

impl Servers {
    /// Prepares five servers with valid certificates.
    fn new(name: &str) -> Result<Self> {
        let mut ensemble = Ensemble::reconfigurable(name, &[Zab; 5])?;
        ensemble.use_separate_hosts();
        let mut servers = Self { ensemble, authority: Authority::new("Quorum CA") };
        for id in 1..=5 {
            servers.ensemble.set(&[id], "sslQuorum", "true");
            servers.set_store(id, "trustStore", &servers.authority.pem())?;
            servers.set_store(id, "keyStore", &servers.identity(id).pem())?;
        }
        Ok(servers)
    }

    fn identity(&self, id: u8) -> Identity {
        self.authority.issue(&format!("CN=zk{id}"), &[&format!("127.0.0.{id}")])
    }

    fn set_store(&mut self, id: u8, store: &str, pem: &str) -> Result<()> {
        let path = write_file(self.ensemble.directory_of(id), &format!("{store}.pem"), pem)?;
        let key = format!("ssl.quorum.{store}.location");
        self.ensemble.set(&[id], &key, &path.display().to_string());
        Ok(())
    }

    /// Starts server `id`, and waits until server 1 logs a new refusal with all of `words`.
    fn start_refused(&mut self, id: u8, members: &[u8], words: &[&str]) -> Result<()> {
        let from = self.ensemble.running(1)?.log().len();
        self.ensemble.start_among(id, members)?;
        self.ensemble.wait_for_line(1, from, &[&["connection refused"], words].concat())?;
        ensure!(self.ensemble.mode(id).is_none(), "server {id} serves although it was refused");
        self.ensemble.kill(id)
    }
}

#[test]
fn server_with_a_wrong_certificate_cannot_join_cve_2018_8012() {
    wrong_certificates().unwrap();
}

fn wrong_certificates() -> Result<()> {
    let mut servers = Servers::new("quorum-tls-wrong")?;
    [1, 2].into_iter().try_for_each(|id| servers.ensemble.start_among(id, &ALL))?;
    servers.ensemble.wait_until_new_leader(&[1, 2])?;
    let names_key = "ssl.quorum.hostnameVerification";
    let authority = &servers.authority;
    let cases = [
        (
            Authority::new("Other CA").issue("CN=zk3", &["127.0.0.3"]),
            ["TLS handshake failed", "ssl.quorum.trustStore.location"],
        ),
        (authority.issue("CN=zk3", &["elsewhere.test"]), ["elsewhere.test", names_key]),
        (
            authority.issue_valid("CN=zk3", &["127.0.0.3"], -7200, -3600),
            ["TLS handshake failed", "expired"],
        ),
        (servers.identity(2), ["claims to be server 3", names_key]),
    ];
    for (identity, words) in cases {
        servers.set_store(3, "keyStore", &identity.pem())?;
        servers.start_refused(3, &ALL, &words)?;
    }

    servers.set_store(3, "keyStore", &servers.identity(3).pem())?;
    servers.ensemble.set(&[3], "sslQuorum", "false");
    servers.start_refused(3, &ALL, &["does not use TLS", "sslQuorum=true"])?;

    servers.ensemble.set(&[3], "sslQuorum", "true");
    servers.ensemble.start_among(3, &ALL)?;
    servers.ensemble.wait_for_mode(3, "follower")
}

#[test]
fn unlisted_server_joins_only_with_permission() {
    join_and_replace().unwrap();
}

fn join_and_replace() -> Result<()> {
    let (mut servers, clients) = (Servers::new("quorum-tls-reconfig")?, Clients::new()?);
    servers.ensemble.set(&ALL, "zab.unlistedObserverHosts", "127.0.0.4");
    ALL.into_iter().try_for_each(|id| servers.ensemble.start_among(id, &ALL))?;
    let leader = servers.ensemble.wait_until_new_leader(&ALL)?;
    servers.start_refused(5, &[1, 2, 3, 5], &["server 5", "zab.unlistedObserverHosts"])?;

    let ensemble = &mut servers.ensemble;
    ensemble.start_among(4, &[1, 2, 3, 4])?;
    ensemble.wait_for_mode(4, "follower")?;
    let members: Vec<u8> = (1..=4).filter(|id| *id != leader).collect();
    let (admin, _events) = clients.connect(&ensemble.address(leader))?;
    clients.wait(admin.add_auth("digest", SUPER_CREDENTIALS))?;
    let (joining, leaving) = (ensemble.member_line(4, "participant"), leader.to_string());
    let change = Change { joining: Some(&joining), leaving: Some(&leaving), ..Change::NONE };
    clients.wait(change.send(&admin))?;
    ensemble.wait_until_new_leader(&members)?;
    let lines: Vec<_> = members.iter().map(|id| ensemble.member_line(*id, "participant")).collect();
    ensemble.wait_for_members(&clients, &members, &lines)?;

    // The remaining quorum needs the vote of the new member.
    ensemble.kill(leader)?;
    ensemble.kill(members[0])?;
    ensemble.wait_until_new_leader(&members[1..])?;
    ensemble.ensure_same_tree(&clients, &members[1..])
}
