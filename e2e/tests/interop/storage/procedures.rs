//! What administrators do with a server's data: they copy it to staging, move every address, and
//! check it while the server is busy.

use std::fs;
use std::path::Path;
use std::process::Output;

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode, Watch};
use e2e::local::clients::Clients;
use e2e::local::ensemble::{Ensemble, Port};
use e2e::local::reconfigurable::{Change, SUPER_CREDENTIALS};
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::{Server, TIMEOUT, binary};
use e2e::wait::poll_for;
use testkit::process::{self, InTime as _};

const ALL: [u8; 3] = [1, 2, 3];

fn lines(ensemble: &Ensemble) -> Vec<String> {
    ALL.map(|id| ensemble.member_line(id, "participant")).into()
}

fn start_all(ensemble: &mut Ensemble) -> Result<()> {
    ALL.iter().try_for_each(|id| ensemble.start_among(*id, &ALL))?;
    ensemble.wait_until_new_leader(&ALL).map(drop)
}

/// Commits the current lines of all members.
fn reconfigure(ensemble: &Ensemble, clients: &Clients, id: u8) -> Result<()> {
    let line = ensemble.member_line(id, "participant");
    // The response is lost if the leader moves.
    poll_for(TIMEOUT, "the change", || {
        let client = clients.connect(&ensemble.addresses(&ALL))?.0;
        clients.wait(client.add_auth("digest", SUPER_CREDENTIALS))?;
        clients.wait(Change { joining: Some(&line), ..Change::NONE }.send(&client)).map(Some)
    })?;
    ensemble.wait_until_new_leader(&ALL)?;
    ensemble.wait_for_members(clients, &ALL, &lines(ensemble)).map(drop)
}

/// Returns a stopped ensemble that has the znode `/data`, and was reconfigured once.
fn production(name: &str, kind: Kind, clients: &Clients) -> Result<Ensemble> {
    let mut ensemble = Ensemble::reconfigurable(name, &[kind; 3])?;
    start_all(&mut ensemble)?;
    let client = clients.connect(&ensemble.address(1))?.0;
    clients.wait(client.create("/data", b"", &[Acl::OPEN], CreateMode::Persistent))?;
    ensemble.move_port(1, Port::Election);
    reconfigure(&ensemble, clients, 1)?;
    ALL.iter().try_for_each(|id| ensemble.kill(*id))?;
    Ok(ensemble)
}

fn copy_data(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to.join("data"))?;
    let mut copy = process::command("cp");
    ensure!(
        copy.arg("-a").args([from.join("data/version-2"), to.join("data")]).status()?.success()
    );
    Ok(())
}

fn run_server(arguments: &[&str]) -> Result<Output> {
    Ok(process::command(binary()?).args(arguments).env_remove("ZAB_SERVER").output_in_time()?)
}

/// Starts a server that must refuse, and runs the command for `choice` from its message.
fn refuse_and_choose(ensemble: &mut Ensemble, id: u8, choice: &str) -> Result<()> {
    ensemble.start_among(id, &ALL)?;
    ensure!(ensemble.running_mut(id)?.wait_for_exit()?.code() == Some(2));
    let log = ensemble.log(id);
    let start = format!("zab-server --use-members={choice} ");
    let command = log.split('`').find(|it| it.starts_with(&start)).context(log.clone())?;
    let words = Vec::from_iter(command.split(' ').skip(1));
    ensure!(run_server(&["--check", words[1]])?.status.code() == Some(2));
    let output = run_server(&words)?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

fn ensure_data(ensemble: &Ensemble, clients: &Clients) -> Result<()> {
    ensemble.wait_for_members(clients, &ALL, &lines(ensemble))?;
    let client = clients.connect(&ensemble.address(3))?.0;
    clients.wait(client.get_data("/data", Watch::No))?;
    clients.wait(client.set_data("/data", b"new", -1))?;
    ensemble.ensure_same_tree(clients, &ALL)
}

#[test]
fn copy_in_staging_is_refused_and_then_forms_its_own_ensemble() -> Result<()> {
    let clients = Clients::new()?;
    for (kind, copies) in [(Zab, &ALL[..]), (Zab, &ALL[..2]), (Java, &ALL[..])] {
        let production = production("procedures-production", kind, &clients)?;
        let mut staging = Ensemble::reconfigurable("procedures-staging", &[Zab; 3])?;
        for id in copies {
            copy_data(production.directory_of(*id), staging.directory_of(*id))?;
            refuse_and_choose(&mut staging, *id, "file")?;
            ensure!(!staging.directory_of(*id).join("data/version-2/zab-ensemble").exists());
        }
        // The choice outlasts a restart with the original `zoo.cfg`.
        for _ in 0..2 {
            start_all(&mut staging)?;
            ensure_data(&staging, &clients)?;
            ALL.iter().try_for_each(|id| staging.kill(*id))?;
        }
    }
    Ok(())
}

#[test]
fn copy_with_other_addresses_is_refused_and_then_joins_the_stored_members() -> Result<()> {
    let clients = Clients::new()?;
    let mut production = production("procedures-stored", Zab, &clients)?;
    let mut other = Ensemble::reconfigurable("procedures-other", &[Zab; 3])?;
    copy_data(production.directory_of(3), other.directory_of(3))?;
    refuse_and_choose(&mut other, 3, "stored")?;
    [1, 2].iter().try_for_each(|id| production.restart(*id))?;
    for _ in 0..2 {
        other.start_among(3, &ALL)?;
        production.wait_for_members(&clients, &[1, 2], &lines(&production))?;
        poll_for(TIMEOUT, "the third member", || {
            let client = clients.connect(&production.address(3))?.0;
            clients.wait(client.get_data("/data", Watch::No)).map(Some)
        })?;
        other.kill(3)?;
    }
    Ok(())
}

#[test]
fn static_file_keeps_working_after_every_address_has_changed() -> Result<()> {
    let clients = Clients::new()?;
    let mut ensemble = Ensemble::reconfigurable("procedures-moved", &[Zab; 3])?;
    let original = lines(&ensemble);
    start_all(&mut ensemble)?;
    for id in ALL {
        [Port::Quorum, Port::Election].into_iter().for_each(|port| ensemble.move_port(id, port));
        reconfigure(&ensemble, &clients, id)?;
    }
    let file = |ensemble: &Ensemble, id, name| ensemble.directory_of(id).join(name);
    let record = "data/version-2/zab-outdated-members";
    let is_recorded =
        || Ok(ALL.iter().all(|id| file(&ensemble, *id, record).exists()).then_some(()));
    poll_for(TIMEOUT, "the old list to be recorded", is_recorded)?;
    ALL.iter().try_for_each(|id| ensemble.kill(*id))?;
    // Server 1 has the data of an earlier release. The files of server 2 get their owner again, as
    // at each start of a container.
    fs::remove_file(file(&ensemble, 1, record))?;
    let incarnation = file(&ensemble, 2, "data/version-2/zab-incarnation");
    fs::set_permissions(&incarnation, incarnation.metadata()?.permissions())?;
    for id in ALL {
        ensemble.set_lines(id, &(original.join("\n") + "\n"));
        ensemble.start_among(id, &[])?;
    }
    ensemble.wait_until_new_leader(&ALL)?;
    ensemble.wait_for_members(&clients, &ALL, &lines(&ensemble)).map(drop)
}

#[test]
fn check_beside_a_busy_server_finds_only_real_damage() -> Result<()> {
    let clients = Clients::new()?;
    let mut server = Server::temporary("check", Zab, "preAllocSize=64\nsnapCount=200\n")?;
    let client = clients.connect(&server.client_address().to_string())?.0;
    let writer = clients.start::<()>(async move {
        loop {
            client.set_data("/", &[7; 20_000], -1).await?;
        }
    });
    let file = server.directory().join("zoo.cfg");
    let check = || run_server(&["--check", &file.to_string_lossy()]);
    for _ in 0..100 {
        let output = check()?;
        let has_finding = String::from_utf8_lossy(&output.stderr).contains("version-2");
        ensure!(output.status.success() && !has_finding, "{output:?}");
    }
    ensure!(!writer.is_finished(), "the writes have stopped");
    let damaged = server.data_directory().join("version-2/zab-members");
    fs::write(&damaged, "damaged")?;
    server.kill()?;
    ensure!(check()?.status.code() == Some(3));
    Ok(())
}
