//! Applications that use Curator and kazoo do not notice 100 elections.
//! `e2e/clients/curator/Elections.java` and `e2e/clients/kazoo/elections.py` have the checks.

use std::fs;

use anyhow::{Result, ensure};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::process::{self, Process};
use e2e::local::reconfigurable::Change;
use e2e::local::server::Kind::Zab;
use e2e::local::server::TIMEOUT;
use e2e::repository;
use e2e::wait::poll_for;

use super::junit::Suite;

const ELECTIONS: usize = 100;
const MEMBERS: [u8; 5] = [1, 2, 3, 4, 5];

/// The servers of the clients. They lead too, but are never stopped.
const SURVIVORS: [u8; 2] = [1, 2];

const ZOO_CONFIG: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=5\npreAllocSize=1024\n\
                          reconfigEnabled=true\nskipACL=yes\n";

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn curator_and_kazoo_do_not_notice_100_elections() {
    let mut ensemble = Ensemble::configured("elections", &[Zab; 5], ZOO_CONFIG).unwrap();
    ensemble.serve(&MEMBERS).unwrap();
    let (suite, stop) =
        (Suite::new(Zab, &["Elections.java"]).unwrap(), ensemble.directory().join("stop"));
    let (mut curator, mut kazoo) =
        (suite.java(), process::command(e2e::local::python::with_kazoo().unwrap()));
    curator.arg("Elections");
    kazoo.arg(repository().join("e2e/clients/kazoo/elections.py"));
    let applications = [("curator", curator), ("kazoo", kazoo)].map(|(name, mut command)| {
        command.arg(&stop).args(SURVIVORS.map(|id| ensemble.address(id)));
        let process = Process::start(command, &ensemble.directory().join(name)).unwrap();
        process.wait_for_line(&["ready"]).unwrap();
        (name, process)
    });

    let clients = Clients::new().unwrap();
    for number in 0..ELECTIONS {
        cause_election(&mut ensemble, &clients, number).unwrap();
    }

    fs::write(&stop, "").unwrap();
    for (name, mut process) in applications {
        let (status, log) = (process.wait_for_exit(TIMEOUT).unwrap(), process.log());
        let passed =
            log.lines().find(|line| line.starts_with("passed")).filter(|_| status.success());
        println!("{name} {}", passed.unwrap_or_else(|| panic!("{name} failed:\n{log}")));
    }
}

/// Kills the leader, shuts it down or transfers its leadership, in turn.
fn cause_election(ensemble: &mut Ensemble, clients: &Clients, number: usize) -> Result<()> {
    let leader = ensemble.wait_until_healthy(&MEMBERS, TIMEOUT)?;
    match (SURVIVORS.contains(&leader), number % 3) {
        (false, 0) => ensemble.kill(leader)?,
        (false, 1) => ensemble.terminate(leader)?,
        _ => return transfer(ensemble, clients, leader % 5 + 1),
    }
    ensemble.start(leader)
}

fn transfer(ensemble: &Ensemble, clients: &Clients, successor: u8) -> Result<()> {
    let (admin, _events) = clients.connect(&ensemble.address(SURVIVORS[0]))?;
    let joining = format!("leader={successor}");
    clients.wait(admin.reconfig(&Change { joining: Some(&joining), ..Change::NONE }.request()))?;
    poll_for(TIMEOUT, "the successor to lead", || {
        ensure!(ensemble.leader()? == successor, "another server leads");
        Ok(Some(()))
    })?;
    clients.wait(admin.close())
}
