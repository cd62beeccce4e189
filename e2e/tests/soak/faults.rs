//! The faults of the servers' soak test. Each one ends with the ensemble repaired.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::local::ensemble::Port;
use e2e::local::reconfigurable::{Change, SUPER_CREDENTIALS};
use e2e::local::server::TIMEOUT;
use e2e::local::stall::Stall;
use e2e::wait::poll_for;
use testkit::Random;

use crate::churn::LARGE;
use crate::testbed::{MEMBERS, NEVER_RESTARTED, Testbed, run_line};

/// These are shorter and longer than the failure timeout, the hold and `syncLimit`.
const OUTAGES_MS: [u64; 4] = [200, 1_500, 4_500, 12_000];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Kill,
    Freeze,
    Partition,
    StalledDisk,
    FullDisk,
    Demotion,
    Removal,
    Renewal,
}

/// One fault of one or two servers, so that a majority remains.
#[derive(Debug)]
pub(crate) struct Fault {
    pub(crate) kind: Kind,
    ids: Vec<u8>,
    outage: Duration,
}

impl Fault {
    /// Chooses a fault, which hits `leader` about every other time.
    pub(crate) fn choose(random: &mut Random, leader: u8) -> Self {
        use Kind::{Demotion, Freeze, FullDisk, Kill, Partition, Removal, Renewal, StalledDisk};
        let kind = random.pick(&[
            Kill,
            Freeze,
            Partition,
            StalledDisk,
            FullDisk,
            Demotion,
            Removal,
            Renewal,
        ]);
        let mut candidates = MEMBERS.to_vec();
        candidates.retain(|id| !(matches!(kind, Kill | FullDisk) && NEVER_RESTARTED.contains(id)));
        let hits_leader = candidates.contains(&leader) && random.one_in(2);
        let mut ids = vec![if hits_leader { leader } else { random.pick(&candidates) }];
        ids.extend(random.one_in(3).then(|| random.pick(&candidates)));
        ids.dedup();
        Self { kind, ids, outage: Duration::from_millis(random.pick(&OUTAGES_MS)) }
    }

    pub(crate) fn inject(&self, testbed: &mut Testbed) -> Result<()> {
        let mut stalls = Vec::new();
        for &id in &self.ids {
            let ensemble = &mut testbed.ensemble;
            match self.kind {
                Kind::Kill => ensemble.kill(id)?,
                Kind::Freeze => ensemble.running(id)?.pause()?,
                Kind::Partition => cut_off(testbed, id)?,
                Kind::StalledDisk => {
                    stalls.push(Stall::begin(ensemble.directory(), ensemble.running(id)?)?)
                }
                Kind::FullDisk => fill_disk(testbed, id)?,
                Kind::Demotion => join_as(testbed, id, "observer")?,
                Kind::Removal => {
                    reconfigure(testbed, Change { leaving: Some(&id.to_string()), ..Change::NONE })?
                }
                Kind::Renewal => renew(testbed, id)?,
            }
        }
        sleep(self.outage);
        // After a long outage, it is certain whether the fault has had an effect.
        let is_long = self.outage > Duration::from_secs(10);
        let serves = |id: &u8| testbed.ensemble.mode(*id).is_some();
        let is_in_vain = is_long && self.kind == Kind::Partition && self.ids.iter().any(serves);
        ensure!(!is_in_vain, "a server that is cut off still serves");
        for stall in stalls {
            ensure!(stall.end()? || !is_long, "the stall has blocked no sync");
        }
        for &id in &self.ids {
            match self.kind {
                Kind::Kill | Kind::FullDisk => testbed.restart(id)?,
                Kind::Freeze => testbed.ensemble.running(id)?.resume()?,
                Kind::Partition => run_line("iptables --flush INPUT")?,
                Kind::Demotion | Kind::Removal => join_as(testbed, id, "participant")?,
                Kind::StalledDisk | Kind::Renewal => {}
            }
        }
        Ok(())
    }
}

/// Drops the packets between a server and its peers. Its clients still reach it.
fn cut_off(testbed: &Testbed, id: u8) -> Result<()> {
    let [quorum, election] = [Port::Quorum, Port::Election].map(|it| testbed.ensemble.port(id, it));
    run_line(&format!("iptables -A INPUT -m connmark --mark {id} -j DROP"))?;
    run_line(&format!("iptables -A INPUT -p tcp -m multiport --ports {quorum},{election} -j DROP"))
}

/// Keeps a server's disk full until the server exits, and then frees the space.
fn fill_disk(testbed: &mut Testbed, id: u8) -> Result<()> {
    let path = testbed.disk(id).join("filler");
    let (mut filler, client) = (File::create(&path)?, testbed.session(NEVER_RESTARTED[0])?);
    poll_for(TIMEOUT, "the server with the full disk to exit", || {
        // This ends with an error when no space is left. The server may free some at any time.
        let _ = io::copy(&mut io::repeat(0).take(u64::MAX), &mut filler);
        // The log needs new space only when its preallocated part is used up.
        testbed.clients.wait(client.set_data(LARGE, &[id; 900_000], -1))?;
        Ok(testbed.ensemble.ensure_running(id).is_err().then_some(()))
    })?;
    Ok(fs::remove_file(path)?)
}

fn join_as(testbed: &Testbed, id: u8, role: &str) -> Result<()> {
    let line = testbed.ensemble.member_line(id, role);
    reconfigure(testbed, Change { joining: Some(&line), ..Change::NONE })
}

/// Repeats a change until it is acknowledged. The leader refuses a voter that is not in sync yet,
/// and a change of the leader's own role can lose the response.
fn reconfigure(testbed: &Testbed, change: Change<'_>) -> Result<()> {
    poll_for(TIMEOUT, "the reconfiguration", || {
        let client = testbed.session(NEVER_RESTARTED[0])?;
        testbed.clients.wait(client.add_auth("digest", SUPER_CREDENTIALS))?;
        testbed.clients.wait(change.send(&client)).map(|_| Some(()))
    })
}

fn renew(testbed: &Testbed, id: u8) -> Result<()> {
    let digest = testbed.renew_certificate(id)?;
    poll_for(TIMEOUT, "the server to load its new certificate", || {
        let (_, status) = testbed.ensemble.running(id)?.http_get("/status")?;
        ensure!(status.matches(&digest).count() == 2, "both ports must use it: {status}");
        Ok(Some(()))
    })
}
