//! The steps that the tests of quorum TLS and quorum SASL share.

use anyhow::{Result, ensure};
use client::{Acl, CreateMode};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::writers::Writers;
use testkit::pki::Authority;

pub(crate) const ALL: [u8; 3] = [1, 2, 3];

/// The members for [`lead_with_either_kind`]. Apache ZooKeeper has a peer with a lower id and one
/// with a higher id, so it dials and accepts election connections.
pub(crate) const MIXED: [Kind; 3] = [Zab, Java, Zab];

/// In FIPS mode, Apache ZooKeeper checks no host names and does not log in with DIGEST-MD5.
pub(crate) const NO_FIPS: &str = "SERVER_JVMFLAGS=-Dzookeeper.fips-mode=false\n";

/// Gives a member a new certificate from `issuer`, and makes it trust `trusted`. Returns the
/// `zoo.cfg` lines that name the files.
pub(crate) fn write_stores(
    ensemble: &Ensemble,
    id: u8,
    issuer: &Authority,
    trusted: &[&Authority],
) -> Result<String> {
    let bundle: String = trusted.iter().map(|authority| authority.pem()).collect();
    let identity = issuer.issue(&format!("CN=zk{id}"), &["127.0.0.1"]);
    Ok(format!(
        "ssl.quorum.trustStore.location={}\nssl.quorum.keyStore.location={}\n",
        ensemble.write_file(id, "trust.pem", bundle)?.display(),
        ensemble.write_file(id, "key.pem", identity.pem())?.display()
    ))
}

/// Writes through each of `ids`, and checks that they then have the same tree. Each znode spans
/// many TLS records.
pub(crate) fn write_through(ensemble: &Ensemble, ids: &[u8]) -> Result<()> {
    let clients = Clients::new()?;
    for id in ids {
        let (client, _events) = clients.connect(&ensemble.address(*id))?;
        let (data, mode) = (vec![*id; 300_000], CreateMode::PersistentSequential);
        clients.wait(client.create("/n-", &data, &[Acl::OPEN], mode))?;
        clients.wait(client.close())?;
    }
    ensemble.ensure_same_tree(&clients, ids)?;
    ensemble.wait_until_in_sync(ids)
}

/// Runs a [`MIXED`] ensemble under a zab-server, and then under Apache ZooKeeper. An empty server
/// joins each leader.
pub(crate) fn lead_with_either_kind(ensemble: &mut Ensemble) -> Result<()> {
    ensemble.start(2)?;
    ensemble.start(3)?;
    ensure!(ensemble.wait_until_new_leader(&[2, 3])? == 3, "zab-server does not lead");
    write_through(ensemble, &[2, 3])?;
    ensemble.start(1)?;
    ensemble.wait_until_serving(&[1])?;
    write_through(ensemble, &ALL)?;

    ensemble.kill(3)?;
    ensure!(ensemble.wait_until_new_leader(&[1, 2])? == 2, "Apache ZooKeeper does not lead");
    ensemble.wipe(3)?;
    ensemble.start(3)?;
    ensemble.wait_until_serving(&[3])?;
    write_through(ensemble, &ALL)
}

/// Starts the members with the first of `stages`. For each further stage, restarts them one at a
/// time under write load. `common` is in every stage.
pub(crate) fn roll_through(ensemble: &mut Ensemble, common: &str, stages: &[&str]) -> Result<()> {
    for id in ALL {
        ensemble.set_lines(id, &format!("{common}{}", stages[0]));
        ensemble.start(id)?;
    }
    ensemble.wait_until_new_leader(&ALL)?;
    let writers = Writers::start(ensemble.addresses(&ALL))?;
    for stage in &stages[1..] {
        for id in ALL {
            ensemble.kill(id)?;
            // The other two must form a quorum, although they may be at different stages.
            let others: Vec<_> = ALL.into_iter().filter(|other| *other != id).collect();
            ensemble.wait_until_new_leader(&others)?;
            ensemble.set_lines(id, &format!("{common}{stage}"));
            ensemble.start(id)?;
            ensemble.wait_until_new_leader(&ALL)?;
        }
    }
    let outcome = writers.finish()?;
    let is_lossless = (outcome.lost, outcome.sessions_lost, outcome.refused) == (0, 0, 0);
    ensure!(outcome.acknowledged > 0 && is_lossless, "{outcome:?}");
    write_through(ensemble, &ALL)
}
