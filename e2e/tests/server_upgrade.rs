//! Upgrades and rollbacks between the previous release and the current server, as local processes
//! under write load. `ZAB_RELEASES` names the directory that holds `<commit>/zab-server`.

use std::process::Command;

use anyhow::{Result, ensure};
use client::Watch;
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::proxy::LocalProxy;
use e2e::local::server::{self, Kind, Program, Server, Setup, TIMEOUT};
use e2e::local::tree_dump;
use e2e::scratch::{Scratch, free_port};
use e2e::wait::poll_for;
use e2e::workload::{self, Outcome, Plan};
use testkit::background::Background;
use testkit::fuzzy_snapshots::Case;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Short log files and frequent snapshots, so that each release writes and purges both.
const COMMON_CONFIG: &str =
    "tickTime=2000\ninitLimit=10\nsyncLimit=5\npreAllocSize=16\nsnapCount=100\n";
const ALL: [u8; 3] = [1, 2, 3];

#[test]
fn ensemble_upgrades_from_the_previous_release_and_rolls_back() -> Result<()> {
    let [first, later @ ..] = steps()?;
    roll_ensemble("upgrade", &first, &later, false)
}

#[test]
fn client_of_the_proxy_loses_nothing_in_an_upgrade_and_a_rollback() -> Result<()> {
    let [first, later @ ..] = steps()?;
    roll_ensemble("upgrade-proxy", &first, &later, true)
}

/// The current server creates the sessions, and with them the key of their passwords.
#[test]
fn secret_sessions_survive_a_rolling_rollback() -> Result<()> {
    let [_, current, later @ ..] = steps()?;
    roll_ensemble("rollback", &current, &later, false)
}

/// ZooKeeper's own snapshot lacks an ACL, and a learner stores it as it came.
#[test]
fn previous_release_opens_data_that_came_with_a_fuzzy_snapshot() -> Result<()> {
    let [previous, current, ..] = steps()?;
    let scratch = Scratch::new("upgrade-fuzzy")?;
    let case = Case::recorded("3.10.0")?.swap_remove(0);
    ensure!(case.load()?.take_unknown_acls().is_some(), "the snapshot has every ACL");
    let clients = Clients::new()?;
    let read = |program: &Program, scratch: &Scratch| {
        let mut server = Server::serve(program, scratch.path(), COMMON_CONFIG)?;
        let tree = tree_dump::read(&clients, &server.client_address().to_string());
        server.kill().and(tree)
    };
    let untouched = Scratch::new("upgrade-fuzzy-untouched")?;
    [&scratch, &untouched].iter().try_for_each(|it| case.write(&it.path().join("data")))?;
    let expected = read(&current, &scratch)?;
    [&scratch, &untouched].iter().try_for_each(|directory| {
        tree_dump::ensure_same(("current", &expected), ("previous", &read(&previous, directory)?))
    })
}

/// Returns the sequence of versions: the previous release and the current server, twice.
fn steps() -> Result<[Program; 4]> {
    let (previous, current) = (Program::previous_release()?, Program::Zab(server::binary()?));
    Ok([previous.clone(), current.clone(), previous, current])
}

fn roll_ensemble(name: &str, first: &Program, later: &[Program], has_proxy: bool) -> Result<()> {
    let mut ensemble = Ensemble::configured(name, &[Kind::Zab; 3], COMMON_CONFIG)?;
    ALL.into_iter().try_for_each(|id| ensemble.start_program(id, first))?;
    ensemble.wait_until_healthy(&ALL, TIMEOUT)?;
    let servers = ensemble.addresses(&ALL);
    let proxy = has_proxy.then(|| LocalProxy::start(&servers)).transpose()?;
    let writer = Writer::start(proxy.as_ref().map_or(servers, |it| it.address.clone()))?;
    writer.wait_for_writes(&ensemble.address(1))?;
    for program in later {
        // The leader goes second, so each release both leads and follows the other.
        let leader = ensemble.wait_until_healthy(&ALL, TIMEOUT)?;
        let mut order = Vec::from_iter(ALL.into_iter().filter(|id| *id != leader));
        order.insert(1, leader);
        for (nth, id) in order.into_iter().enumerate() {
            // One follower crashes, so its log is not closed.
            if nth == 0 { ensemble.kill(id) } else { ensemble.terminate(id) }?;
            ensemble.start_program(id, program)?;
            ensemble.wait_until_serving(&[id])?;
            ensemble.wait_until_healthy(&ALL, TIMEOUT)?;
            writer.wait_for_writes(&ensemble.address(id))?;
        }
    }
    writer.finish()?;
    ensemble.ensure_no_digest_alarm()?;
    ensemble.ensure_same_tree(&Clients::new()?, &ALL)
}

#[test]
fn standalone_server_upgrades_from_the_previous_release_and_rolls_back() -> Result<()> {
    let [first, later @ ..] = steps()?;
    let scratch = Scratch::new("upgrade-standalone")?;
    let directory = scratch.path();
    let zoo_cfg = &format!("{COMMON_CONFIG}dataLogDir={}\n", directory.join("log").display());
    let setup =
        Setup { directory, client_port: free_port(), server_id: None, zoo_cfg, prefix: &[] };
    let mut server = Server::start(&first, &setup)?;
    server.wait_until_serving()?;
    let address = server.client_address().to_string();
    let writer = Writer::start(address.clone())?;
    writer.wait_for_writes(&address)?;
    for program in later {
        server.kill()?;
        // Each release restores what a cleanup script has deleted, also after the other one.
        let mut script = Command::new("sh");
        script.args(["-c", "ls -t | grep log | tail -n +4 | xargs rm -f"]);
        ensure!(script.current_dir(directory.join("log/version-2")).status()?.success());
        server = Server::start(&program, &setup)?;
        server.wait_until_serving()?;
        writer.wait_for_writes(&address)?;
    }
    writer.finish()
}

/// The write workload, running in the background.
struct Writer {
    background: Background,
    stop: watch::Sender<bool>,
    outcome: JoinHandle<Result<Outcome>>,
}

impl Writer {
    fn start(servers: String) -> Result<Self> {
        let root = "/upgrade".to_owned();
        let plan =
            Plan { servers, root, sessions: 2, writes_per_second: 50, session_timeout_ms: 40_000 };
        let (background, (stop, stopped)) = (Background::new()?, watch::channel(false));
        let outcome = background.runtime().spawn(workload::run(plan, stopped));
        Ok(Self { background, stop, outcome })
    }

    /// Waits until the server at `address` has applied 60 more writes of the first session.
    fn wait_for_writes(&self, address: &str) -> Result<()> {
        let clients = Clients::new()?;
        let (client, _events) = clients.connect(address)?;
        let mut before = None;
        poll_for(TIMEOUT, "more writes", || {
            ensure!(!self.outcome.is_finished(), "the workload has exited");
            let stat = clients.wait(client.exists("/upgrade/0", Watch::No))?;
            let count = stat.map_or(0, |stat| stat.num_children);
            Ok((count >= *before.get_or_insert(count) + 60).then_some(()))
        })?;
        clients.wait(client.close())
    }

    fn finish(self) -> Result<()> {
        self.stop.send(true)?;
        let outcome = self.background.runtime().block_on(self.outcome)??;
        println!("{outcome:?}");
        let losses = (outcome.lost, outcome.refused, outcome.sessions_lost);
        ensure!(outcome.acknowledged > 0 && losses == (0, 0, 0), "{outcome:?}");
        Ok(())
    }
}
